//! The primary's loop: computes an entry from the waiting batches, proposes it, and waits until it is applied.
//!
//! Only one entry is in flight at a time, and the batches that arrive meanwhile form the next entry. So each tentative entry
//! begins on a replica that has applied all earlier entries. The loop begins when the term's blank entry (Raft's no-op) is
//! applied, and ends with the term.
//!
//! Even a batch that changes nothing needs an entry. Its replies could be stale if a newer primary has written meanwhile, and only
//! a commit proves that there is no such primary.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::format::group::{EntryWrites, LoggedOutcome, SharedWrites};
use causeway_protocol::format::op;
use causeway_protocol::replica::{Seed, TentativeEntry, TermWriter};
use futures_util::StreamExt;
use openraft::errors::ClientWriteError;
use openraft::raft::WriteOption;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use crate::member::RaftMember;
use crate::proposal::{EntryJob, JobCompletion};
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
    let context = &member.state.context;
    let mut writer = TermWriter::new(Seed { boot: context.random(), random: context.random() });
    let mut jobs = VecDeque::new();
    let mut awaits_side = context.awaits_side.subscribe();
    loop {
        if jobs.is_empty() {
            jobs.push_back(queue.recv().await?);
        }
        awaits_side.wait_for(|awaits| !awaits).await.ok()?;
        jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        let _round = member.state.watchdog.begin_round();
        let (done, computed) = oneshot::channel();
        let state = member.state.clone();
        context.host.with_replica(Box::new(move |replica, stored| {
            let entry = fill_entry(&mut TentativeEntry::new(replica, stored, &mut writer), &mut jobs, &state);
            let _ = done.send((entry, writer, jobs));
        }));
        let (writes, completions);
        ((writes, completions), writer, jobs) = computed.await.ok()?;
        if !completions.is_empty() {
            commit(member, term, writes).await?;
            completions.into_iter().for_each(|complete| complete());
        }
    }
}

/// Runs jobs from the front of the queue until the entry is full. Returns the entry's writes, and the callbacks to run once it is
/// applied. If there are no callbacks, the entry is empty and needs no commit.
fn fill_entry(
    entry: &mut TentativeEntry<'_>,
    jobs: &mut VecDeque<EntryJob>,
    member: &MemberState,
) -> (EntryWrites, Vec<JobCompletion>) {
    let mut writes = EntryWrites { primary: member.own.node, vector: entry.base().clone(), ..EntryWrites::default() };
    let mut completions = Vec::new();
    let mut bytes = 0;
    let began = Instant::now();
    while bytes < FULL_BYTES
        && began.elapsed() < ENTRY_TIME
        && let Some(EntryJob { batch, work }) = jobs.pop_front()
    {
        let (outcome, complete) = work(entry);
        let ops = entry.take_ops();
        if ops.is_empty() && outcome.is_none() {
            complete();
            continue;
        }
        completions.push(complete);
        for op in ops {
            let encoded = op::encode(&op);
            bytes += encoded.len();
            writes.ops.push(encoded.into());
            writes.last_op = Some(op.dot);
        }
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
    (writes, completions)
}

/// Proposes an entry, and returns when this node has applied it. Returns `None` if the term has ended.
async fn commit(member: &RaftMember, term: u64, writes: EntryWrites) -> Option<()> {
    let context = &member.state.context;
    // The primary counts towards the quorum, so it must have the entry's dependencies on its disk, too.
    context.until_on_disk(&writes.vector).await;
    context.host.hurry();
    member.state.watchdog.record_proposed(writes.size());
    let writes = SharedWrites(Arc::new(writes));
    loop {
        // Propose only in this term. If this node leads a later term, other entries may have changed the state on which the
        // tentative entry was computed.
        let only_in_term = WriteOption::expect_leader(term);
        match member.raft.client_write_many([writes.clone()], only_in_term).await.ok()?.next().await?.ok()? {
            Ok(_) => return Some(()),
            // The entry was not appended to any log, so a retry is safe. The primary may regain its quorum in this term.
            Err(ClientWriteError::ForwardToLeader(_)) => sleep(RETRY_PAUSE).await,
            Err(_) => return None,
        }
    }
}
