//! What the replica knows of its log: the ops that are staged, those that are applied, and those that were trimmed.

use std::collections::VecDeque;
use std::sync::Arc;

use super::caches::{CacheAgreement, SyncedOps};
use super::effect::{Append, Checkpoint, Replaces, RequestId, Totals, WriteResults};
use super::invalidation::Suspects;
use super::op::Op;
use crate::causality::{Ancestry, Dot, Hlc, NodeId, VersionVector, WallMs};

/// Invariant: `staged` consists of the ops of `applied`, followed by the `pending` ops.
#[derive(Debug)]
pub(super) struct LogState {
    /// All ops that have a position in the log.
    staged: LogPrefix,
    /// All ops that are committed and visible.
    applied: LogPrefix,
    /// The applied ops that are on the disk; `None` if all are.
    synced: Option<SyncedOps>,
    /// The position of the last staged op that needs a synced commit.
    must_sync: u64,
    pending: VecDeque<StagedOp>,
    /// The memory of the concurrent values that the ops in `pending` don't replace. An op rewrites whole records, so it
    /// [holds](super::apply) these values until its commit.
    kept_bytes: usize,
    ancestry: Arc<Ancestry>,
    /// The ops that the log no longer contains.
    log_start_vector: VersionVector,
    /// The values in caches that may be stale, as of the last staged op.
    suspects: Suspects,
    /// Whether a commit has failed.
    read_only: bool,
}

/// All ops up to a position.
#[derive(Clone, Debug)]
pub(super) struct LogPrefix {
    pub(super) vector: VersionVector,
    pub(super) position: u64,
    pub(super) totals: Totals,
}

/// An op between its staging and its commit.
#[derive(Debug)]
pub(super) struct StagedOp {
    position: u64,
    pub(super) op: Arc<Op>,
    pub(super) source: OpSource,
    pub(super) received: WallMs,
    /// The counts of keys, conflicts and values after this op.
    totals: Totals,
    kept_bytes: usize,
}

#[derive(Debug)]
pub(super) enum OpSource {
    /// A client of this node, which waits for a response. The causal context in that response depends on which siblings the write
    /// [`Replaces`].
    Client(RequestId, Replaces, Option<Arc<WriteResults>>),
    /// This node itself, when it deletes [stale values](super::invalidation) from a cache.
    CleanUp,
    /// A peer, or the primary that proposed an op of the group. Unlike `Client`, this has no request id, because the peer gets one
    /// answer for its whole push. A `PendingAnswer` sends that answer once the log is durable far enough.
    Peer(NodeId),
}

impl LogState {
    pub(super) fn new(checkpoint: Checkpoint, ancestry: Ancestry, log_start_vector: VersionVector) -> Self {
        let Checkpoint { vector, position, totals, suspects, .. } = checkpoint;
        let applied = LogPrefix { vector, position, totals };
        let pending = VecDeque::new();
        let ancestry = Arc::new(ancestry);
        Self {
            staged: applied.clone(),
            applied,
            synced: None,
            must_sync: 0,
            pending,
            kept_bytes: 0,
            ancestry,
            log_start_vector,
            suspects,
            read_only: false,
        }
    }

    /// Returns a private copy for a tentative entry, in which all ops that are staged here count as applied.
    pub(super) fn fork(&self) -> Self {
        Self {
            staged: self.staged.clone(),
            applied: self.staged.clone(),
            synced: None,
            must_sync: 0,
            pending: VecDeque::new(),
            kept_bytes: 0,
            ancestry: self.ancestry.clone(),
            log_start_vector: self.log_start_vector.clone(),
            suspects: Suspects::default(),
            read_only: self.read_only,
        }
    }

    /// Makes a [fork](Self::fork) include the tentative ops up to `last`, which has the position `position`.
    pub(super) fn skip_to(&mut self, last: Dot, position: u64) {
        self.ancestry.advance(&mut self.staged.vector, last);
        self.staged.position = self.staged.position.max(position);
    }

    /// Gives an op the next position, and adds it to the staged version vector.
    pub(super) fn advance(&mut self, op: &Op) {
        self.staged.position += 1;
        if !op.parents.is_empty() {
            Arc::make_mut(&mut self.ancestry).insert(op.dot.origin, &op.parents);
        }
        self.ancestry.advance(&mut self.staged.vector, op.dot);
    }

    pub(super) fn staged(&self) -> &LogPrefix {
        &self.staged
    }

    pub(super) fn applied(&self) -> &LogPrefix {
        &self.applied
    }

    pub(super) fn synced(&self) -> Option<&SyncedOps> {
        self.synced.as_ref()
    }

    /// Records that the last staged op must be on the disk before it is applied.
    pub(super) fn require_sync(&mut self) {
        self.must_sync = self.staged.position;
    }

    pub(super) fn needs_sync(&self) -> bool {
        self.must_sync > self.applied.position
    }

    pub(super) fn record_all_synced(&mut self) {
        self.synced = None;
    }

    /// Records that a commit has skipped its sync. Call this before the ops of that commit are applied.
    pub(super) fn record_skipped_sync(&mut self) {
        let LogPrefix { vector, position, .. } = &self.applied;
        self.synced.get_or_insert_with(|| SyncedOps { position: *position, vector: vector.clone() });
    }

    /// Records that a sync between commits has ended. Does nothing if a commit has synced more ops meanwhile.
    pub(super) fn record_sync(&mut self, synced: SyncedOps) {
        debug_assert!(synced.position <= self.applied.position, "a sync is about the ops of a view");
        if self.synced.as_ref().is_some_and(|before| before.position < synced.position) {
            self.synced = Some(synced).filter(|synced| synced.position < self.applied.position);
        }
    }

    pub(super) fn ancestry(&self) -> &Arc<Ancestry> {
        &self.ancestry
    }

    pub(super) fn log_start_vector(&self) -> &VersionVector {
        &self.log_start_vector
    }

    pub(super) fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    pub(super) fn suspects_mut(&mut self) -> &mut Suspects {
        &mut self.suspects
    }

    pub(super) fn adjust_suspects(&mut self, caches: CacheAgreement) {
        self.suspects.adjust(caches, &self.staged.vector);
    }

    pub(super) fn pending_ops(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.read_only
    }

    pub(super) fn has_staged(&self, dot: Dot) -> bool {
        self.ancestry.covers(&self.staged.vector, dot)
    }

    /// Returns the first op that must be staged before `op`; `None` if `op` can be staged now.
    pub(super) fn first_missing(&self, op: &Op) -> Option<Dot> {
        op.needs().find(|dot| !self.has_staged(*dot))
    }

    pub(super) fn checkpoint(&self, hlc: Hlc) -> Checkpoint {
        let LogPrefix { vector, position, totals } = self.staged.clone();
        Checkpoint { vector, position, hlc, totals, suspects: self.suspects.clone() }
    }

    pub(super) fn stage(&mut self, append: &Append, source: OpSource, received: WallMs, kept_bytes: usize) {
        let position = append.position;
        let op = append.op.clone();
        debug_assert_eq!(position, self.staged.position + 1, "positions have no gaps");
        self.suspects.record_op(&op, &self.staged.vector);
        self.advance(&op);
        for update in &append.states {
            self.staged.totals.remove(update.before.values);
            self.staged.totals.add(update.after.values);
        }
        self.kept_bytes += kept_bytes;
        self.pending.push_back(StagedOp { position, op, source, received, totals: self.staged.totals, kept_bytes });
    }

    /// Applies the next op up to the durable position `through`. Call until it returns `None`.
    pub(super) fn apply_next(&mut self, through: u64) -> Option<StagedOp> {
        self.applied.position = self.applied.position.max(through);
        let staged = self.pending.pop_front_if(|staged| staged.position <= through)?;
        self.kept_bytes -= staged.kept_bytes;
        self.applied.totals = staged.totals;
        self.ancestry.advance(&mut self.applied.vector, staged.op.dot);
        Some(staged)
    }

    /// Makes the log read-only after a failed commit. Removes and returns the ops that are staged but not applied.
    pub(super) fn fail(&mut self) -> VecDeque<StagedOp> {
        self.read_only = true;
        self.staged = self.applied.clone();
        self.kept_bytes = 0;
        std::mem::take(&mut self.pending)
    }

    /// Records that the log no longer contains the ops that `log_start_vector` includes.
    pub(super) fn trim(&mut self, log_start_vector: &VersionVector) {
        self.ancestry.join(&mut self.log_start_vector, log_start_vector);
    }

    /// Continues from the state that the store has after a state transfer.
    pub(super) fn install(&mut self, checkpoint: Checkpoint, ancestry: Ancestry, log_start_vector: VersionVector) {
        debug_assert!(self.pending.is_empty(), "a state is installed only while all staged ops are durable");
        *self = Self { read_only: self.read_only, ..Self::new(checkpoint, ancestry, log_start_vector) };
    }
}

impl Totals {
    /// Counts one more key, which has `siblings` values.
    pub fn add(&mut self, siblings: usize) {
        self.keys += u64::from(siblings > 0);
        self.conflicts += u64::from(siblings > 1);
        self.siblings += siblings as u64;
    }

    pub fn remove(&mut self, siblings: usize) {
        self.keys -= u64::from(siblings > 0);
        self.conflicts -= u64::from(siblings > 1);
        self.siblings -= siblings as u64;
    }
}
