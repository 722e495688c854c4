//! Runs the test suite of `openraft` on our log and state machine.
//!
//! The suite skips indexes, which Raft never does, and which our storage refuses as a sign of a rolled-back directory. So [`Gapless`]
//! fills the gaps with blank entries, and changes nothing else.

use std::io;
use std::sync::Arc;

use causeway_protocol::causality::{Incarnation, NodeId, Origin, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::{
    BatchId, EntryWrites, GroupEntry, GroupEntryId, GroupPayload, LoggedOutcome, SharedWrites,
};
use causeway_protocol::replica::{Op, View};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, TryStreamExt, stream};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{LogState, StorageError};
use tokio::sync::watch;

use super::{GROUP, voter};
use crate::context::GroupContext;
use crate::host::{GroupHost, HostCondition, JournalWrite, ReplicaTask, RunMode};
use crate::journal::RaftLog;
use crate::log::{GroupLog, joining, next_index};
use crate::machine::StateMachine;
use crate::options::GroupOptions;
use crate::raft::{self, RaftSnapshot, RaftTypes, SeededRuntime};
use crate::state::MemberState;

#[tokio::test(start_paused = true)]
async fn storage_passes_the_suite_of_openraft() {
    SeededRuntime::scope(0, Box::pin(Suite::test_all(NewMember))).await.unwrap();
}

#[test]
fn log_counts_its_unapplied_bytes() {
    let id = |index| GroupEntryId { term: 0, index };
    let assert_unapplied = |log: &GroupLog, entries| assert_eq!(log.unapplied_bytes(), entries * blank(0).size());
    let mut log = GroupLog::new(joining(GROUP, voter(0), voter(0)));
    (0..9).for_each(|index| log.append(blank(index)).unwrap());
    assert_unapplied(&log, 9);
    log.applied.last = Some(id(3));
    log.record_synced(&View::default());
    log.purge(id(1));
    assert_unapplied(&log, 5);
    log.truncate_after(Some(id(5))).unwrap();
    log.append(blank(6)).unwrap();
    assert_unapplied(&log, 3);
    assert_unapplied(&GroupLog::new(log.take_record(true)), 3);
    assert!(log.append(blank(8)).is_err() && log.truncate_after(Some(id(2))).is_err());
}

#[test]
fn old_applied_entries_depend_on_their_ops_and_keep_their_outcomes() {
    let dot = |index| Origin { node: NodeId::GROUP, incarnation: Incarnation(1) }.dot(index + 1);
    let entry = |index| {
        let outcomes = vec![(BatchId { sender: 1, number: index }, LoggedOutcome::HalfDone)];
        let ops = vec![vec![0; 1_000].into()];
        let writes = EntryWrites { ops, last_op: Some(dot(index)), outcomes, ..EntryWrites::default() };
        GroupEntry { payload: GroupPayload::Writes(SharedWrites(writes.into())), ..blank(index) }
    };
    let size = entry(0).size();
    let mut log = GroupLog::new(joining(GROUP, voter(0), voter(0)));
    (0..5).for_each(|index| log.append(entry(index)).unwrap());
    log.applied.last = Some(entry(3).id);
    log.record_synced(&View::default());
    for (max_bytes, first_with_ops) in [(4 * size, 0), (2 * size, 2), (2 * size - 1, 3), (0, 4)] {
        log.drop_old_ops(max_bytes);
        assert_eq!(log.unapplied_bytes(), size);
        assert!(log.range(first_with_ops..5).cloned().eq((first_with_ops..5).map(entry)));
        for old in log.range(0..first_with_ops) {
            let writes = old.writes().unwrap();
            assert!(writes.ops.is_empty() && writes.last_op.is_none());
            assert_eq!(Vec::from_iter(writes.vector.entries()), [dot(old.id.index)]);
            assert_eq!(writes.outcomes, entry(old.id.index).writes().unwrap().outcomes);
        }
    }
}

struct NewMember;

impl StoreBuilder<RaftTypes, Gapless<RaftLog>, Gapless<StateMachine>> for NewMember {
    async fn build(&self) -> Result<((), Gapless<RaftLog>, Gapless<StateMachine>), StorageError<RaftTypes>> {
        let context = GroupContext::new(GroupOptions::new(NodeId(0), 0), Arc::new(EmptyHost));
        let state = Arc::new(MemberState::new(context.into(), joining(GROUP, voter(0), voter(0))));
        let writer = state.clone();
        tokio::spawn(async move { writer.journal.keep_writing(&*writer.context.host).await });
        Ok(((), Gapless(RaftLog(state.journal.clone())), Gapless(StateMachine(state))))
    }
}

struct Gapless<T>(T);

fn blank(index: u64) -> GroupEntry {
    GroupEntry { id: GroupEntryId { term: 0, index }, payload: GroupPayload::Blank }
}

fn blanks_between(last: Option<GroupEntryId>, next: &EntryOf<RaftTypes>) -> Vec<EntryOf<RaftTypes>> {
    (next_index(last)..next.log_id.index).map(|index| raft::raft_entry(&blank(index))).collect()
}

impl RaftLogStorage<RaftTypes> for Gapless<RaftLog> {
    type LogReader = RaftLog;

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<RaftTypes>, IntoIter: Send> + Send,
    {
        let entries = Vec::from_iter(entries);
        let blanks = blanks_between(self.0.0.log.lock().last(), &entries[0]);
        self.0.append(blanks.into_iter().chain(entries), callback).await
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> RaftLog {
        self.0.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &VoteOf<RaftTypes>) -> io::Result<()> {
        self.0.save_vote(vote).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<RaftTypes>>) -> io::Result<()> {
        self.0.truncate_after(last).await
    }

    async fn purge(&mut self, through: LogIdOf<RaftTypes>) -> io::Result<()> {
        self.0.purge(through).await
    }
}

impl RaftStateMachine<RaftTypes> for Gapless<StateMachine> {
    type SnapshotData = VersionVector;
    type SnapshotBuilder = StateMachine;

    async fn apply<S>(&mut self, committed: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + Send,
    {
        let committed: Vec<_> = committed.try_collect().await?;
        let blanks = blanks_between(self.0.0.journal.log.lock().applied.last, &committed[0].0);
        let all = Vec::from_iter(blanks.into_iter().map(|entry| (entry, None)).chain(committed).map(Ok));
        self.0.apply(stream::iter(all)).await
    }

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<RaftTypes>>, StoredMembershipOf<RaftTypes>)> {
        self.0.applied_state().await
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<RaftTypes>, vector: VersionVector) -> io::Result<()> {
        self.0.install_snapshot(meta, vector).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        self.0.get_current_snapshot().await
    }
}

/// The suite has no ops and no restarts, so its host needs neither a replica nor a file.
struct EmptyHost;

impl GroupHost for EmptyHost {
    fn write_journal(&self, _: JournalWrite) -> BoxFuture<'static, io::Result<()>> {
        std::future::ready(Ok(())).boxed()
    }

    fn views(&self) -> watch::Receiver<Arc<View>> {
        watch::channel(Arc::default()).1
    }

    fn sync(&self) {
        unreachable!()
    }

    fn readable(&self) -> VersionVector {
        unreachable!()
    }

    fn with_replica(&self, _: ReplicaTask) {
        unreachable!()
    }

    fn load(&self, _: Vec<Arc<Op>>) -> BoxFuture<'_, ()> {
        unreachable!()
    }

    fn deliver(&self, _: NodeId, _: Vec<Arc<Op>>, _: bool) -> bool {
        unreachable!()
    }

    fn hurry(&self) {
        unreachable!()
    }

    fn forward_ops(&self) {}

    fn condition(&self) -> HostCondition {
        unreachable!()
    }

    fn run(&self, _: ForwardedBatch, _: RunMode) -> BoxFuture<'static, BatchOutcome> {
        unreachable!()
    }
}
