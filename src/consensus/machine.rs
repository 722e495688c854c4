//! Raft's state machine: passes the ops of committed entries to the replica, and then the outcomes to the waiting clients.
//!
//! An entry is *applied* when its ops, and all ops that its batches could read, are visible on this node. They are synced by then,
//! unless the node [applies the entry early](crate::early_apply). Pushes may have brought these ops earlier. A snapshot contains
//! no ops: [`inbound`](crate::inbound) accepts it only when the replica has all ops of its version vector.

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
use crate::early_apply::MAX_UNSYNCED_BYTES;
use crate::log::{advance, contradiction, next_index};
use crate::raft::{self, RaftSnapshot, RaftTypes};
use crate::state::MemberState;

/// Committed ops are delivered again if the replica has not applied them within this time. The replica may have dropped them, or
/// have had no capacity for them.
const REDELIVERY: Duration = Duration::from_millis(500);
/// Other voters can commit an entry before this node's journal has it. The node waits this long for its journal, so that it can
/// apply the entry early. After that, it syncs the ops in its store instead.
const JOURNAL_WAIT: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(crate) struct StateMachine(pub(crate) Arc<MemberState>);

/// Hands the ops of the entries to the replica, and retries until the replica has applied them. After each attempt, calls
/// `record_taken`: with `true` if the ops are now in the replica's queue, and with `false` if the node could not accept them.
async fn deliver(
    context: &GroupContext,
    entries: &[GroupEntry],
    may_skip_sync: bool,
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
    let durable = context.replica_view();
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
        record_taken(lacking.iter().all(|(primary, ops)| context.host.deliver(*primary, ops.clone(), may_skip_sync)));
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
    let durable = context.replica_view();
    let of_peers =
        entries.iter().filter_map(GroupEntry::writes).filter(|writes| writes.primary != context.options.node);
    of_peers.filter(|writes| lacks_ops(&durable, writes)).flat_map(|writes| &writes.ops).map(|op| op.len()).max()
}

fn lacks_ops(view: &View, writes: &EntryWrites) -> bool {
    writes.last_op.is_some_and(|last| !view.is_visible(last))
}

/// Applies an entry that may be uncommitted. Returns `false` if the store lacks the entry's dependencies, or the entry is damaged.
pub(crate) async fn apply_without_primary(context: &GroupContext, entry: GroupEntry) -> bool {
    let has_dependencies = entry.writes().is_none_or(|writes| context.replica_view().includes(&writes.vector));
    has_dependencies && deliver(context, &[entry], false, |_| {}).await.is_ok()
}

/// Applies the unapplied entries of a group that [can never have a quorum again](crate::rules::forming). Stops at the first entry
/// that can't be applied, or that a later primary has replaced: the store then has ops of the group that are neither in the entry nor
/// among its dependencies.
pub(crate) async fn apply_rest(context: &GroupContext, entries: Vec<GroupEntry>) {
    for entry in entries {
        let view = context.replica_view();
        let Some(writes) = entry.writes().filter(|writes| !view.includes(&writes.vector_after())) else { continue };
        let of_group = view.vector.entries_of(NodeId::GROUP).collect();
        let continues = view.ancestry.includes(&writes.vector_after(), &of_group);
        if !continues || !apply_without_primary(context, entry).await {
            return;
        }
    }
}

impl StateMachine {
    /// Makes the ops of committed entries visible.
    async fn show(&self, entries: &[GroupEntry]) -> io::Result<()> {
        let MemberState { context, journal, is_applying, .. } = &*self.0;
        let Some(last) = entries.last().map(|last| last.id) else { return Ok(()) };
        let (applied, unsynced_bytes) = {
            let log = journal.log.lock();
            (log.applied.last, log.bytes_after(log.synced.last) - log.bytes_after(Some(last)))
        };
        // The entries of a new term may have replaced others. The journal must lose those before any node sends their batches again.
        if applied.is_some_and(|applied| applied.term < last.term) {
            journal.flush().await?;
        }
        let is_small = unsynced_bytes <= MAX_UNSYNCED_BYTES;
        if is_small && !journal.recovers(last) && journal.allows_early_apply() {
            let _ = timeout(JOURNAL_WAIT, journal.until_written(last)).await;
        }
        let record_taken = |is_taken| is_applying.store(is_taken, Ordering::Relaxed);
        deliver(context, entries, is_small && journal.recovers(last), record_taken).await.map_err(io::Error::other)?;
        record_taken(false);
        Ok(())
    }

    fn record_applied(&self, entry: &GroupEntry) {
        let member = &self.0;
        let view = member.context.replica_view();
        let mut log = member.journal.log.lock();
        let begins_term = log.applied.last.is_none_or(|last| last.term < entry.id.term);
        advance(&mut log.applied, entry);
        log.record_synced(&view);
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
        tokio::select! {
            biased;
            shown = self.show(&entries) => shown?,
            () = member.until_ended() => return Err(io::Error::other("this node has left the group")),
        }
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
            log.synced = snapshot.clone();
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
        log.snapshot = log.synced.clone();
        Ok(raft::raft_snapshot(&log.snapshot))
    }
}
