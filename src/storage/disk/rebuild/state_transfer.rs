//! Builds the state of a state transfer on disk, as a new copy of the keys in a directory of its own (a *generation*).
//!
//! The peer's keys and this node's keys are merged one by one, in order. Then the builder replays the ops that have reached this
//! node's log since the transfer began. If some of this node's keys can't be read, the builder replays the whole log instead of
//! merging these keys. The new state has no effect until the log names its generation as the current one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format;
use causeway_protocol::replica::{Checkpoint, IncomingState, InstalledState, KeptBytes, Op, RecordChange};
use causeway_protocol::types::{Address, Key, KeySummary, Siblings};
use parking_lot::MutexGuard;

use super::replay_pace::ReplayPace;
use super::replayed::ReplayedChanges;
use crate::disk::CommitState;
use crate::disk::directory::generation::{Generation, Generations};
use crate::disk::elements::gc::GcPassRound;
use crate::disk::engine::{CommitChanges, Engine};
use crate::disk::record;
use crate::disk::snapshot::DiskSnapshot;
use crate::oplog::{self, OpLog};
use crate::{BatchLimit, GcPins, LogPin, MergeBase, Snapshot, StorageError, StoredOp, TransferredState};

/// The limits for one write to the LSM tree, while a state transfer merges this node's records with the peer's.
const BATCH: BatchLimit = BatchLimit { ops: 1_024, bytes: 4 << 20 };
/// The limits for one batch of replayed ops. Batches are small, because a [pause of writes](super::replay_pace) can begin or end only
/// between two batches.
const REPLAY_BATCH: BatchLimit = BatchLimit { ops: 1_024, bytes: 256 << 10 };

/// How much of the log a replay has handled.
#[derive(Default)]
pub struct ReplayedOps {
    pub count: u64,
    pub bytes: usize,
}

/// Builds the new copy of all keys during a state transfer. No reader sees that copy. If the builder is dropped before the copy
/// replaces the current keys, it leaves nothing behind.
pub struct StateBuilder {
    generation: Generation,
    incoming: IncomingState,
    /// This node's state at the start of the transfer, which is merged with the peer's state. `None` after the merge, or if some of
    /// this node's keys can't be read.
    own: Option<Arc<DiskSnapshot>>,
    /// Prevents the log from dropping the ops that are not replayed yet.
    pin: LogPin,
    /// Decides when writes must pause, so that the replay of this node's recent ops onto the new copy of the keys can catch up. It
    /// is reset when the last chunk of the peer's state arrives.
    pace: ReplayPace,
    shared: SharedComponents,
}

/// The components of a store that its state builders use, too.
#[derive(Clone)]
pub(crate) struct SharedComponents {
    pub(crate) log: Arc<OpLog>,
    pub(crate) pins: GcPins,
    /// The snapshot of the last commit.
    pub(crate) published: Arc<ArcSwap<DiskSnapshot>>,
    /// The number of the newest [generation](crate::disk::directory::generation) of the keys.
    pub(crate) newest: Arc<AtomicU64>,
}

impl StateBuilder {
    /// Begins a new copy of all keys for a state transfer, based on the store's state between two commits. Releases the lock
    /// `commits` before it creates the new engine, so that the next commit does not wait for that.
    pub(crate) fn begin(
        shared: SharedComponents,
        generations: &Generations,
        peer: TransferredState,
        basis: MergeBase,
        commits: MutexGuard<'_, CommitState>,
    ) -> Result<Self, StorageError> {
        let CommitState { checkpoint: Checkpoint { position, vector, .. }, ancestry, log_start_vector, .. } = &*commits;
        let ancestry = ancestry.clone();
        let (incoming, own) = match basis {
            MergeBase::State => {
                (IncomingState::new(vector, *position, ancestry, peer), Some(shared.published.load_full()))
            }
            MergeBase::Log => (IncomingState::on_log(log_start_vector, *position, ancestry, peer)?, None),
        };
        let pin = shared.pins.pin(|| incoming.position());
        // From here on, the result of an earlier state transfer can't be installed any more.
        let number = shared.newest.fetch_add(1, Ordering::SeqCst) + 1;
        drop(commits);
        let generation = generations.create(number)?;
        let ancestry = incoming.ancestry().iter();
        let records = ancestry.map(|(origin, parents)| record::ancestry(origin, parents)).collect();
        generation.engine().write(CommitChanges { records, ..CommitChanges::default() })?;
        let pace = ReplayPace::begin(shared.log.appended_bytes());
        Ok(Self { generation, incoming, own, pin, pace, shared })
    }

    /// Checks that this state transfer belongs to the store that owns `shared`, and that no newer one has begun there.
    pub(crate) fn check(&self, shared: &SharedComponents) -> Result<(), StorageError> {
        let is_of_store = Arc::ptr_eq(&self.shared.newest, &shared.newest);
        if is_of_store && self.generation.number == shared.newest.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err(StorageError::Engine("a newer state transfer has replaced this one".to_owned()))
        }
    }

    /// Replays the log up to a position.
    fn replay_to<P>(&mut self, to: u64, pause_writes: impl Fn() -> P) -> Result<ReplayedOps, StorageError> {
        let mut replayed = ReplayedOps::default();
        let mut pause = None;
        while self.incoming.position() < to {
            let mut ops = self.next_ops()?;
            let has_long_op = ops.iter().any(|op| op.bytes.len() > Op::LONG_ENCODING_BYTES);
            if has_long_op {
                // Drops the ops now, and reads them again once the node's writes are paused. Pausing may have to wait for another
                // large write, and that write needs the memory that these ops take.
                drop(ops);
                self.flush()?;
                self.generation.engine().compactor.wait_for_compactions()?;
                pause.get_or_insert_with(&pause_writes);
                ops = self.next_ops()?;
            } else if self.is_outrun() {
                pause.get_or_insert_with(&pause_writes);
            }
            let Some(last) = ops.last().map(|op| op.position) else { break };
            let (count, bytes) = (ops.len() as u64, ops.iter().map(|op| op.bytes.len()).sum());
            let decode = |StoredOp { position, bytes, .. }| {
                Ok((position, format::op::decode(&bytes).map_err(|error| oplog::unreadable(position, error))?))
            };
            // A replayed op may write to records that now also have concurrent values from the peer. These values must be loaded and
            // written back. If they exceed the memory limit, this transfer fails. The next transfer need not replay the op, because
            // it begins from a state that already includes it.
            self.redo(ops.into_iter().map(decode).collect::<Result<_, StorageError>>()?, KeptBytes::DEFAULT_LIMIT)?;
            if has_long_op {
                self.flush()?;
            }
            self.incoming.reached(last);
            self.pin = self.shared.pins.pin(|| last);
            self.pace.record_replayed(bytes);
            pause.take_if(|_| !self.is_outrun());
            replayed.count += count;
            replayed.bytes += bytes;
        }
        Ok(replayed)
    }

    fn next_ops(&self) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.log.retained_ops_after(self.incoming.position(), REPLAY_BATCH)
    }

    fn is_outrun(&self) -> bool {
        self.pace.is_outrun(self.shared.log.appended_bytes())
    }

    /// Applies further ops on top of the transferred state. These ops are not in this node's log, so the caller passes a log position
    /// with each op, which is stored in the siblings that the op writes.
    pub(super) fn continue_with(&mut self, ops: Vec<(u64, Op)>) -> Result<(), StorageError> {
        self.incoming.check_whole()?;
        self.generation
            .engine()
            .directory
            .allow(ops.iter().map(|(_, op)| op.min_protocol()).max().unwrap_or_default())?;
        self.redo(ops, usize::MAX)?;
        // Finishes all GC passes now, because each remaining mask would slow all later ops on its key.
        let engine = self.generation.engine();
        while let Some(mut round) = GcPassRound::begin(engine) {
            engine.wait_for_capacity()?;
            round.search(engine)?;
            round.finish(engine)?;
            seal_if_full(engine)?;
        }
        Ok(())
    }

    fn redo(&mut self, ops: Vec<(u64, Op)>, max_kept_bytes: usize) -> Result<(), StorageError> {
        let Self { generation, incoming, .. } = self;
        let engine = generation.engine();
        let mut redo = ReplayedChanges::new(engine);
        redo.read_ahead(ops.iter().map(|(_, op)| op));
        for (position, op) in ops {
            incoming.check_follows(&op)?;
            let mut kept = KeptBytes::at_most(max_kept_bytes);
            redo.op(&op, |entry, records| incoming.apply(position, &op, entry, records, &mut kept))?;
            incoming.advance(&op);
            drop(op);
            if redo.is_large() {
                redo.write()?;
                seal_if_full(engine)?;
            }
        }
        redo.write()?;
        seal_if_full(engine)
    }

    /// Completes the state that a state transfer has built, and flushes it. `own` is the checkpoint of the node's current state, and
    /// `log_start_vector` covers the ops that its log no longer has. No commit may run meanwhile.
    ///
    /// Returns the new copy of the keys, the state that the replica installs, and the stored checkpoint. The stored checkpoint has
    /// this node's own clock reading, because a restart continues from that reading, and a peer's clock may be far ahead.
    pub(crate) fn finish(
        mut self,
        own: &Checkpoint,
        log_start_vector: &VersionVector,
    ) -> Result<(Generation, InstalledState, Checkpoint), StorageError> {
        self.incoming.check_whole()?;
        self.replay_to(own.position, || ())?;
        let installed = self.incoming.installed(own, log_start_vector)?;
        let stored = Checkpoint { hlc: own.hlc, ..installed.checkpoint.clone() };
        let engine = self.generation.engine();
        engine.seal(&stored);
        engine.compactor.wait_for_flush()?;
        Ok((self.generation, installed, stored))
    }

    /// Adds the next records of the peer's state, in order. `keys` holds all of the peer's records from the end of the
    /// last call up to `through`. In the last call, `through` is `None`.
    pub fn put(&mut self, keys: Vec<(Address, Siblings)>, through: Option<&Address>) -> Result<(), StorageError> {
        self.check(&self.shared)?;
        self.incoming.check(&keys, through)?;
        let needed = keys.iter().map(|(_, siblings)| siblings.min_protocol()).max().unwrap_or_default();
        self.generation.engine().directory.allow(needed)?;
        let is_behind = |key: &Address| through.is_some_and(|through| key > through);
        let own = self.own.as_ref().map(|own| own.records_after(self.incoming.through())).into_iter().flatten();
        let own = own.take_while(|own| own.as_ref().map_or(true, |(key, _)| !is_behind(key)));
        let mut written = PendingKeys::new(self.generation.engine());
        self.incoming.merge(own, keys, through, |key, siblings| written.add(key, siblings))?;
        if through.is_none() {
            // Releases this node's snapshot, because it keeps replaced tables on the disk, and the replay can take minutes.
            self.own = None;
            self.pace = ReplayPace::begin(self.shared.log.appended_bytes());
        }
        written.write()
    }

    /// Returns about how many bytes of the new copy of the keys are only in memory.
    pub fn unflushed_bytes(&self) -> u64 {
        self.generation.engine().unflushed_bytes()
    }

    /// Replays the ops that this node has committed since the transfer began, or since the last call. Ops that are committed during
    /// the call may be left out. Call after the last [`put`](Self::put).
    ///
    /// Before it replays a large op, this method calls `pause_writes`. It holds the returned guard until the op is flushed from memory.
    /// It also holds such a guard while writes [outrun](super::replay_pace) the replay.
    pub fn replay_log<P>(&mut self, pause_writes: impl Fn() -> P) -> Result<ReplayedOps, StorageError> {
        self.check(&self.shared)?;
        self.incoming.check_whole()?;
        // Reads the position in a separate statement, so that the snapshot is released before the replay.
        let newest = self.shared.published.load().position();
        let replayed = self.replay_to(newest, pause_writes)?;
        // Flush now, so that little is left to flush during the switch to the new copy of the keys, which blocks commits.
        self.flush()?;
        Ok(replayed)
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.generation.engine().seal_without_checkpoint();
        self.generation.engine().compactor.wait_for_flush()
    }
}

/// Records that a state transfer has merged from this node's and the peer's keys, but has not written to the LSM tree yet.
struct PendingKeys<'a> {
    engine: &'a Engine,
    states: Vec<(Key, Siblings)>,
    elements: Vec<(Key, RecordChange)>,
    bytes: usize,
}

impl<'a> PendingKeys<'a> {
    fn new(engine: &'a Engine) -> Self {
        Self { engine, states: Vec::new(), elements: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, Address { key, element }: Address, siblings: Siblings) -> Result<(), StorageError> {
        self.bytes += siblings.size();
        match element {
            Some(name) => self.elements.push((key, (name, siblings).into())),
            None => self.states.push((key, siblings)),
        }
        let is_full = self.states.len() + self.elements.len() >= BATCH.ops || self.bytes >= BATCH.bytes;
        if is_full { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), StorageError> {
        let mut changes = CommitChanges::default();
        for (key, siblings) in &self.states {
            changes.indexes.record(key, KeySummary::default(), siblings.summary());
            changes.states.push((key, siblings));
        }
        changes.elements.extend(self.elements.iter().map(|(key, change)| (&**key, std::slice::from_ref(change))));
        self.engine.wait_for_capacity()?;
        self.engine.write(changes)?;
        *self = Self::new(self.engine);
        seal_if_full(self.engine)
    }
}

/// Seals the write buffer if the last write has filled it.
fn seal_if_full(engine: &Engine) -> Result<(), StorageError> {
    if engine.is_full() {
        // Waits for the previous flush, so that the new copy of the keys has at most two write buffers. The buffers of the copy that
        // is still in use take memory, too.
        engine.compactor.wait_for_flush()?;
        engine.seal_without_checkpoint();
    }
    Ok(())
}
