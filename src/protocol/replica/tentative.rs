//! The tentative entry: ops that the primary computes for the consensus group, on a private layer above its staged state.
//!
//! ```text
//! tentative   n = 12 (op g.8)    n = 13 (op g.9)      only the primary's ordered writes read this layer
//! staged      n = 11 (op g.7)
//! store       n = 10 (op g.6)
//! ```
//!
//! A tentative entry leaves the replica's keys and log as they are. If its ops are never committed, no node has seen their dots.
//! The ops belong to [`NodeId::GROUP`], a node id that stands for the group. Each term uses a new random incarnation with that id.
//! So no dot is used twice, even by a primary whose disk was rolled back.
//!
//! The replica can keep the layer while the entry is in flight, so that the primary computes the next entry on top of it. The layer
//! holds whole records. If the replica stages another op for one of its keys, such as an HTTP write, the layer would hide that op.
//! So the replica then drops the layer, and no entry begins until the entries in flight are staged.

use std::collections::VecDeque;
use std::sync::Arc;

use super::deferred::Scans;
use super::effect::{Replaces, Write, WriteError};
use super::log::LogState;
use super::op::Op;
use super::overlay::StagedState;
use super::own_ops::OwnOps;
use super::preparation::{Preparation, PreparedWrite};
use super::staged_keys::StagedKeys;
use super::{KeyStates, Replica, Seed, SplitMix64};
use crate::causality::{Dot, Hlc, HybridClock, NodeId, VersionVector};
use crate::types::Key;

/// The most keys that the writes of a [shared op](Write::may_share_op) change together.
const MAX_SHARED_KEYS: usize = 64;
/// A shared op takes no further write once it [keeps](super::KeptBytes) this many bytes of concurrent values in memory.
const MAX_SHARED_KEPT_BYTES: usize = 64 << 10;

/// Assigns dots to the ops of one Raft term.
#[derive(Debug)]
pub struct TermWriter {
    own: OwnOps,
    seed: Seed,
    random: SplitMix64,
    /// The number of writes in this term so far. Their [ids](crate::types::OpSettings::id) derive from it, and not from a log
    /// position, because log positions differ from node to node.
    writes: u64,
    last_op: Option<Dot>,
}

impl TermWriter {
    pub fn new(seed: Seed) -> Self {
        // The group has a node id of its own, and each term uses a new incarnation with it. Unlike a node, the group has no limit on
        // its incarnations: a node that reaches its limit can be replaced by a new node, but the group can't be replaced.
        let own = OwnOps::new(NodeId::GROUP, usize::MAX, Hlc::default());
        Self { own, seed, random: SplitMix64(seed.random), writes: 0, last_op: None }
    }
}

/// The records that tentative ops have written.
#[derive(Debug)]
pub(super) struct TentativeLayer {
    keys: StagedKeys,
    /// The ops that are not staged yet, oldest first. Each has the position under which `keys` holds its records.
    ops: VecDeque<(Dot, u64)>,
}

impl TentativeLayer {
    /// Records that the replica has staged `op`. Returns whether the layer is still needed and valid.
    pub(super) fn outlasts(&mut self, op: &Op) -> bool {
        if op.dot.origin.node == NodeId::GROUP {
            self.ops.pop_front_if(|(dot, _)| *dot == op.dot).is_some() && !self.ops.is_empty()
        } else {
            op.entries.iter().all(|entry| self.keys.overlay().get(&entry.key).is_none())
        }
    }
}

/// The ops of the group's next entry.
pub struct TentativeEntry<'a> {
    replica: &'a mut Replica,
    stored: &'a dyn KeyStates,
    writer: &'a mut TermWriter,
    log: LogState,
    layer: TentativeLayer,
    base: VersionVector,
    /// The last op, if further writes may join it. `log` and the clock of `writer` don't include this op yet, so a joining write is
    /// prepared with its dot and its time.
    open: Option<OpenOp>,
    ops: Vec<Arc<Op>>,
}

struct OpenOp {
    op: Op,
    kept_bytes: usize,
}

impl OpenOp {
    fn takes(&self, write: &Write) -> bool {
        let has_key = |key: &Key| self.op.entries.iter().any(|entry| entry.key == *key);
        write.may_share_op
            && write.is_ordered == self.op.is_ordered
            && self.op.entries.len() + write.entries.len() <= MAX_SHARED_KEYS
            && self.kept_bytes < MAX_SHARED_KEPT_BYTES
            && !write.entries.iter().any(|(key, _)| has_key(key))
    }
}

#[derive(Debug)]
pub struct TentativeOp {
    pub dot: Dot,
    /// See [`Effect::ResetsLeftOut`](super::Effect::ResetsLeftOut).
    pub keys_without_resets: Vec<Key>,
}

impl<'a> TentativeEntry<'a> {
    /// Begins a tentative entry at the replica's [time](Replica::set_time). `stored` gives access to the store, like the argument
    /// `states` of [`Replica::handle`]. Returns `None` if the term's earlier ops are neither staged nor in a [kept](Self::keep)
    /// layer. The caller must then wait until they are staged.
    pub fn begin(replica: &'a mut Replica, stored: &'a dyn KeyStates, writer: &'a mut TermWriter) -> Option<Self> {
        let mut log = replica.log.fork();
        let kept = replica.tentative.take();
        let layer = match writer.last_op.filter(|last| !log.has_staged(*last)) {
            None => TentativeLayer { keys: StagedKeys::new(0, writer.seed), ops: VecDeque::new() },
            Some(last) => {
                let mut layer = kept?;
                let (first, first_position) = *layer.ops.front()?;
                // The first op of an incarnation changes the ancestry, which the layer does not keep.
                let (_, position) = *layer.ops.back().filter(|(dot, _)| *dot == last && first.counter > 1)?;
                layer.keys.record_durable(first_position - 1);
                log.skip_to(last, position);
                layer
            }
        };
        writer.own.clock = HybridClock::resume(writer.own.clock.last().max(replica.own.clock.last()));
        let base = log.staged().vector.clone();
        Some(Self { replica, stored, writer, log, layer, base, open: None, ops: Vec::new() })
    }

    /// Returns the version vector of the ops on which this entry is based: the staged ones, and those of the entries in flight.
    pub fn base(&self) -> &VersionVector {
        &self.base
    }

    /// Returns the two layers above the store: the staged one, then the tentative one. The caller must take the next write's
    /// [settings](StagedState::op) from the tentative layer.
    pub fn layers(&self) -> [StagedState<'_>; 2] {
        let staged = self.replica.staged();
        [staged, StagedState { overlay: self.layer.keys.overlay(), position: self.writer.writes, ..staged }]
    }

    /// Returns the number of writes in this term so far.
    pub fn write_count(&self) -> u64 {
        self.writer.writes
    }

    /// Adds a write, or rejects it and changes nothing. The write has no context and no idempotency key.
    pub fn write(&mut self, mut write: Write) -> Result<TentativeOp, WriteError> {
        debug_assert!(matches!(write.replaces, Replaces::Held) && write.once.is_none());
        write.may_share_op &= write.trace.is_none() && write.messages.is_empty();
        if self.open.as_ref().is_some_and(|open| !open.takes(&write)) {
            self.close_op();
        }
        let Self { replica, stored, writer, log, layer: TentativeLayer { keys, .. }, open, .. } = self;
        let states = &replica.keys.over(*stored);
        let preparation = Preparation { replica, log, own: &writer.own, keys, base: Some(&replica.keys), states };
        let prepared = preparation.prepare(std::mem::take(&mut write.entries), &write, &mut Scans::new())?;
        let PreparedWrite { mut entries, before, notes, reaped_keys, .. } =
            prepared.expect("only a write with a context waits");
        replica.statistics.expired_keys += reaped_keys;
        writer.writes += 1;

        let OpenOp { op, kept_bytes } = open.get_or_insert_with(|| {
            let (dot, parents) = writer.own.next_dot(log, &mut writer.random);
            writer.own.depend_on_all(log);
            let op = Op {
                parents,
                deps: writer.own.take_deps(log),
                trace: write.trace,
                publication: replica.publication(write.messages),
                is_ordered: write.is_ordered,
                ..Op::new(dot, writer.own.clock.next(replica.now.wall), Vec::new())
            };
            OpenOp { op, kept_bytes: 0 }
        });
        let position = log.staged().position + 1;
        *kept_bytes += before.kept.used;
        for (entry, key) in entries.iter().zip(before.keys) {
            keys.insert(position, &key.apply(op, position, entry));
        }
        op.entries.append(&mut entries);
        let dot = op.dot;
        if !write.may_share_op {
            self.close_op();
        }
        let without_resets = notes.into_iter().filter(|(_, notes)| notes.lacks_resets);
        Ok(TentativeOp { dot, keys_without_resets: without_resets.map(|(key, _)| key).collect() })
    }

    /// Ends the last op, so that no further write joins it.
    pub fn close_op(&mut self) {
        let Some(OpenOp { op, .. }) = self.open.take() else { return };
        self.writer.own.clock = HybridClock::resume(op.hlc);
        self.writer.last_op = Some(op.dot);
        self.log.advance(&op);
        self.layer.ops.push_back((op.dot, self.log.staged().position));
        self.ops.push(op.into());
    }

    /// Returns the ops that were [closed](Self::close_op) since the last call.
    pub fn take_ops(&mut self) -> Vec<Arc<Op>> {
        std::mem::take(&mut self.ops)
    }

    /// Leaves the layer with the replica, so that the next entry can begin before this one is staged. The layer takes about as much
    /// memory as the staged ops will.
    pub fn keep(self) {
        debug_assert!(self.open.is_none() && self.ops.is_empty(), "all ops are in the entry");
        self.replica.tentative = Some(self.layer).filter(|layer| !layer.ops.is_empty());
    }
}
