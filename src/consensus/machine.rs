//! Raft's state machine: passes the ops of committed entries to the replica, and then the outcomes to the waiting clients.
//!
//! An entry is *applied* when its ops, and all ops that its batches could read, are durable and visible on this node. Pushes may
//! have brought these ops earlier. A snapshot contains no ops: [`inbound`](crate::inbound) accepts it only when the replica has
//! all ops of its version vector.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::FormatError;
use causeway_protocol::format::group::{EntryWrites, GroupEntry, GroupPayload, SharedWrites};
use causeway_protocol::replica::{Op, View};
use futures_util::{Stream, TryStreamExt};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use tokio::time::{Instant, timeout};

use crate::context::{GroupContext, compute, disk_timeout};
use crate::log::{contradiction, next_index};
use crate::raft::{self, RaftSnapshot, RaftTypes};
use crate::state::MemberState;

/// Committed ops are delivered again if the replica has not applied them within this time. The replica may have dropped them, or
/// have had no capacity for them.
const REDELIVERY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct StateMachine(pub(crate) Arc<MemberState>);

/// Hands the ops of the entries to the replica, and retries until the replica has applied them. After each attempt, calls
/// `record_taken`: with `true` if the ops are now in the replica's queue, and with `false` if the node could not accept them.
async fn deliver(
    context: &GroupContext,
    entries: &[GroupEntry],
    record_taken: impl Fn(bool),
) -> Result<(), FormatError> {
    let Some(last) = entries.iter().rev().find_map(GroupEntry::writes) else { return Ok(()) };
    let mut lock = None;
    if let Some(bytes) = longest_op_of_peers(context, entries).filter(|bytes| *bytes > Op::LONG_ENCODING_BYTES) {
        // Decode a large op only under the memory pool's `large_work_lock`. The same op may also be arriving in a push, and each
        // decoding needs much memory.
        record_taken(true);
        lock = Some((
            context.options.memory_pool.large_work_lock().lock_owned().await,
            Instant::now() + disk_timeout(bytes),
        ));
    }
    let mut lacking = Vec::new();
    let durable = context.durable();
    for entry in entries {
        if let GroupPayload::Writes(shared @ SharedWrites(writes)) = &entry.payload
            && lacks_ops(&durable, writes)
        {
            let shared = shared.clone();
            lacking.push((writes.primary, compute(writes.size(), move || shared.decode_ops()).await?));
        }
    }
    context.host.load(lacking.iter().flat_map(|(_, ops)| ops).cloned().collect()).await;
    let heaviest = lacking.iter().flat_map(|(_, ops)| ops).map(|op| op.weight()).max();
    let _large_reservation = context.options.memory_pool.reserve_for_write(heaviest.unwrap_or(0), 0).await;
    let wanted = last.vector_after();
    loop {
        record_taken(lacking.iter().all(|(primary, ops)| context.host.deliver(*primary, ops.clone())));
        if timeout(REDELIVERY, context.until_has(&wanted)).await.is_ok() {
            return Ok(());
        }
        // The ops may be waiting for disk space or for a state transfer, which can take long. Release the lock for large work once
        // its deadline has passed, so that other large commands and pushes can run meanwhile.
        lock.take_if(|(_, deadline)| *deadline < Instant::now());
    }
}

/// Returns the encoded size of the largest op that this node still lacks. The caller takes the lock for large work if that op is
/// large. Skips the entries that this node has proposed, because the batches that produced their large ops already hold that lock.
fn longest_op_of_peers(context: &GroupContext, entries: &[GroupEntry]) -> Option<usize> {
    let durable = context.durable();
    let of_peers =
        entries.iter().filter_map(GroupEntry::writes).filter(|writes| writes.primary != context.options.node);
    of_peers.filter(|writes| lacks_ops(&durable, writes)).flat_map(|writes| &writes.ops).map(|op| op.len()).max()
}

fn lacks_ops(view: &View, writes: &EntryWrites) -> bool {
    writes.last_op.is_some_and(|last| !view.is_visible(last))
}

/// Applies the remaining entries of a group that [can never have a quorum again](crate::rules::forming), although they may be
/// uncommitted. Stops at the first entry that does not fit the store: either the store lacks the entry's dependencies, or the store
/// has ops of the group that the primary had not seen when it computed the entry.
pub(crate) async fn apply_rest(context: &GroupContext, entries: Vec<GroupEntry>) {
    for entry in entries {
        let view = context.durable();
        let Some(writes) = entry.writes().filter(|writes| !view.includes(&writes.vector_after())) else { continue };
        let of_group = view.vector.entries_of(NodeId::GROUP).collect();
        let continues = view.includes(&writes.vector) && view.ancestry.includes(&writes.vector, &of_group);
        if !continues || deliver(context, &[entry], |_| {}).await.is_err() {
            return;
        }
    }
}

impl StateMachine {
    fn record_applied(&self, entry: &GroupEntry) {
        let member = &self.0;
        let mut log = member.journal.log.lock();
        let begins_term = log.applied.last.is_none_or(|last| last.term < entry.id.term);
        log.applied.last = Some(entry.id);
        match &entry.payload {
            GroupPayload::Blank => {}
            GroupPayload::Writes(SharedWrites(writes)) => log.applied.vector = writes.vector_after(),
            GroupPayload::Members(members) => {
                log.applied.members = members.clone();
                log.applied.members_since = Some(entry.id);
            }
        }
        log.drop_old_ops(member.context.options.log_bytes / 4);
        drop(log);
        member.open.record_entry(entry.id.term, entry.writes().map_or(&[], |writes| &writes.outcomes));
        if begins_term || matches!(entry.payload, GroupPayload::Members(_)) {
            member.context.wake.notify_one();
        }
    }
}

impl RaftStateMachine<RaftTypes> for StateMachine {
    type SnapshotData = VersionVector;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<RaftTypes>>, StoredMembershipOf<RaftTypes>)> {
        let meta = raft::raft_snapshot(&self.0.journal.log.lock().applied).meta;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, committed: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + Send,
    {
        let member = &self.0;
        let committed = committed.map_ok(|(entry, responder)| (raft::group_entry(entry), responder));
        let (entries, responders): (Vec<_>, Vec<_>) = committed.try_collect().await?;
        if entries.first().is_some_and(|first| first.id.index != next_index(member.journal.log.lock().applied.last)) {
            return Err(contradiction());
        }
        // Report progress to the watchdog only for an entry of the current term. An entry of an earlier term may have been
        // committed long ago, so it does not prove that the group can commit now.
        let term = member.journal.log.lock().ballot.map(|ballot| ballot.term);
        if entries.iter().any(|entry| entry.writes().is_some()) && entries.last().map(|last| last.id.term) == term {
            member.watchdog.record_committed();
        }
        let record_taken = |is_taken| member.is_applying.store(is_taken, Ordering::Relaxed);
        tokio::select! {
            biased;
            delivered = deliver(&member.context, &entries, record_taken) => delivered.map_err(io::Error::other)?,
            () = member.until_ended() => return Err(io::Error::other("this node has left the group")),
        }
        record_taken(false);
        entries.iter().for_each(|entry| self.record_applied(entry));
        responders.into_iter().flatten().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<RaftTypes>, vector: VersionVector) -> io::Result<()> {
        let member = &self.0;
        let snapshot = raft::group_snapshot(meta, vector);
        member.open.skip_to(snapshot.last.map_or(0, |last| last.term));
        {
            let mut log = member.journal.log.lock();
            log.applied = snapshot.clone();
            log.snapshot = snapshot;
        }
        member.journal.flush().await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let log = self.0.journal.log.lock();
        Ok(log.snapshot.last.map(|_| raft::raft_snapshot(&log.snapshot)))
    }
}

impl RaftSnapshotBuilder<RaftTypes> for StateMachine {
    type SnapshotData = VersionVector;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let mut log = self.0.journal.log.lock();
        log.snapshot = log.applied.clone();
        Ok(raft::raft_snapshot(&log.snapshot))
    }
}
