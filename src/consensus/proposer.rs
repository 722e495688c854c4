//! The primary's loop: computes an entry from the waiting batches, and proposes it. The loop begins when the term's blank entry
//! (Raft's no-op) is applied, and ends with the term.
//!
//! Several entries can be in flight, and each is computed on the results of those before it. The primary proposes an entry only when
//! the one before is in its log, and only in the same term. So if Raft drops an entry, it also drops all that were computed on it.
//!
//! The [pipeline](crate::pipeline) decides when the next entry begins.
//!
//! Even a batch that changes nothing needs an entry. Its replies could be stale if a newer primary has written meanwhile, and only
//! a commit proves that there is no such primary.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::format::group::{EntryWrites, GroupEntryId, LoggedOutcome, SharedWrites};
use causeway_protocol::format::op;
use causeway_protocol::replica::{Seed, TentativeEntry, TermWriter};
use futures_util::{FutureExt, StreamExt};
use openraft::errors::ClientWriteError;
use openraft::raft::WriteOption;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use crate::log::next_index;
use crate::member::RaftMember;
use crate::pipeline::{AppliedFuture, EntryPipeline, MAX_BYTES_IN_FLIGHT};
use crate::proposal::{EntryJob, JobCompletion};
use crate::raft::entry_id;
use crate::state::MemberState;

/// The primary adds no further batch to a tentative entry once the entry has `FULL_BYTES`, or has taken `ENTRY_TIME` to compute.
/// The time is limited because the node's other writes wait during that computation.
const FULL_BYTES: usize = 1 << 20;
const ENTRY_TIME: Duration = Duration::from_millis(10);
/// Larger replies stay out of the log. The primary keeps them, and the client's node fetches them.
const MAX_LOGGED_REPLY_BYTES: usize = 64 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Runs the jobs from `queue`, and proposes their writes as Raft entries. A *job* is a closure with which a batch reads and writes
/// keys. Returns only when the node stops or the term has ended.
pub(crate) async fn keep_proposing(
    member: &RaftMember,
    term: u64,
    mut queue: mpsc::UnboundedReceiver<EntryJob>,
) -> Option<()> {
    let MemberState { context, journal, watchdog, .. } = &*member.state;
    let mut writer = TermWriter::new(Seed { boot: context.random(), random: context.random() });
    let mut jobs = VecDeque::new();
    let mut pipeline = EntryPipeline::new();
    let mut awaits_side = context.awaits_side.subscribe();
    loop {
        while jobs.is_empty() {
            let _round = (!pipeline.is_empty()).then(|| watchdog.begin_round());
            tokio::select! {
                biased;
                applied = pipeline.until_one_applied(), if !pipeline.is_empty() => applied?,
                job = queue.recv() => jobs.push_back(job?),
            }
        }
        awaits_side.wait_for(|awaits| !awaits).await.ok()?;
        pipeline.gather(&mut jobs, &mut queue).await?;
        let _round = watchdog.begin_round();
        let (done, computed) = oneshot::channel();
        let (state, bytes_in_flight) = (member.state.clone(), pipeline.bytes());
        context.host.with_replica(Box::new(move |replica, stored| {
            let entry = TentativeEntry::begin(replica, stored, &mut writer);
            let entry = entry.map(|entry| fill_entry(entry, &mut jobs, &state, bytes_in_flight));
            let _ = done.send((entry, writer, jobs));
        }));
        let entry;
        (entry, writer, jobs) = computed.await.ok()?;
        match entry {
            None => pipeline.until_one_applied().await?,
            Some((_, completions)) if completions.is_empty() => {}
            Some((writes, completions)) => {
                let bytes = writes.size();
                let (id, applied) = propose(member, term, writes).await?;
                pipeline.push(bytes, applied, completions);
                pipeline.pause(journal.until_written(id)).await?;
            }
        }
    }
}

/// Runs jobs from the front of the queue until the entry is full. Returns the entry's writes, and the callbacks to run once it is
/// applied. If there are no callbacks, the entry is empty and needs no commit.
fn fill_entry(
    mut entry: TentativeEntry<'_>,
    jobs: &mut VecDeque<EntryJob>,
    member: &MemberState,
    bytes_in_flight: usize,
) -> (EntryWrites, Vec<JobCompletion>) {
    let mut writes = EntryWrites { primary: member.own.node, vector: entry.base().clone(), ..EntryWrites::default() };
    let mut completions = Vec::new();
    let mut bytes = 0;
    let began = Instant::now();
    while bytes < FULL_BYTES
        && began.elapsed() < ENTRY_TIME
        && let Some(EntryJob { batch, work }) = jobs.pop_front()
    {
        let writes_before = entry.write_count();
        let (outcome, complete) = work(&mut entry);
        if entry.write_count() == writes_before && outcome.is_none() {
            complete();
            continue;
        }
        completions.push(complete);
        bytes += encode_ops(&mut entry, &mut writes);
        let Some(batch) = batch else { continue };
        let logged = match outcome {
            None => LoggedOutcome::HalfDone,
            Some(outcome) if outcome.size() <= MAX_LOGGED_REPLY_BYTES => LoggedOutcome::Final(outcome),
            Some(outcome) => {
                member.kept.keep(batch, outcome);
                LoggedOutcome::KeptBy(member.own)
            }
        };
        bytes += logged.size();
        writes.outcomes.push((batch, logged));
    }
    entry.close_op();
    encode_ops(&mut entry, &mut writes);
    if bytes_in_flight + writes.size() < MAX_BYTES_IN_FLIGHT {
        entry.keep();
    }
    (writes, completions)
}

/// Moves the closed ops of the tentative entry to `writes`, and returns their encoded size.
fn encode_ops(entry: &mut TentativeEntry<'_>, writes: &mut EntryWrites) -> usize {
    let mut bytes = 0;
    for op in entry.take_ops() {
        let encoded = op::encode(&op);
        bytes += encoded.len();
        writes.ops.push(encoded.into());
        writes.last_op = Some(op.dot);
    }
    bytes
}

/// Proposes an entry, and returns its id when it is in this node's log. Returns `None` if the term has ended.
async fn propose(member: &RaftMember, term: u64, writes: EntryWrites) -> Option<(GroupEntryId, AppliedFuture)> {
    let MemberState { context, journal, .. } = &*member.state;
    let (before, in_log) = {
        let log = journal.log.lock();
        (log.last(), log.vector_before(u64::MAX))
    };
    // The primary counts towards the quorum, so it must have the entry's dependencies on its disk, too.
    context.until_on_disk(&writes.vector.above(&in_log).collect()).await;
    context.hurry_with(&writes.vector);
    let writes = SharedWrites(Arc::new(writes));
    // Only the proposer adds writes to the log in this term.
    let find_in_log = || {
        let log = journal.log.lock();
        let mut ids = log.range(next_index(before)..u64::MAX).filter(|it| it.writes().is_some()).map(|it| it.id);
        ids.find(|id| id.term == term)
    };
    loop {
        let mut appended = journal.appended.subscribe();
        // Propose only in this term. If this node leads a later term, other entries may have changed the state on which the
        // tentative entry was computed.
        let only_in_term = WriteOption::expect_leader(term);
        let mut results = member.raft.client_write_many([writes.clone()], only_in_term).await.ok()?;
        let mut result = async move { results.next().await?.ok() }.boxed();
        tokio::select! {
            biased;
            _ = appended.wait_for(|()| find_in_log().is_some()).map(drop) => {
                return Some((find_in_log()?, result.map(|result| result?.ok().map(drop)).boxed()));
            }
            result = &mut result => match result? {
                // The entry was not appended to any log, so a retry is safe. The primary may regain its quorum in this term.
                Err(ClientWriteError::ForwardToLeader(_)) => sleep(RETRY_PAUSE).await,
                Err(_) => return None,
                // The entry has been applied and purged meanwhile.
                Ok(applied) => return Some((entry_id(applied.log_id), ready(Some(())).boxed())),
            },
        }
    }
}
