//! The tentative entry: ops that the primary computes for the consensus group, on a private layer above its staged state.
//!
//! ```text
//! tentative   n = 12 (op g.8)    n = 13 (op g.9)      only the entry's own writes read this layer
//! staged      n = 11 (op g.7)
//! store       n = 10 (op g.6)
//! ```
//!
//! A tentative entry leaves the replica's keys and log as they are. If its ops are never committed, no node has seen their dots.
//! The ops belong to [`NodeId::GROUP`], a node id that stands for the group. Each term uses a new random incarnation with that id.
//! So no dot is used twice, even by a primary whose disk was rolled back.

use std::sync::Arc;

use super::deferred::Scans;
use super::effect::{Append, Replaces, Write, WriteError};
use super::log::{LogState, OpSource};
use super::op::Op;
use super::overlay::StagedState;
use super::own_ops::OwnOps;
use super::preparation::{Preparation, PreparedWrite};
use super::staged_keys::StagedKeys;
use super::{KeyStates, Replica, Seed, SplitMix64};
use crate::causality::{Dot, Hlc, NodeId, VersionVector};
use crate::types::Key;

/// Assigns dots to the ops of one Raft term. A tentative entry may begin only when the ops of the term's earlier entries are
/// staged.
#[derive(Debug)]
pub struct TermWriter {
    own: OwnOps,
    seed: Seed,
    random: SplitMix64,
    /// The number of ops in this term so far. Tentative ops use it in place of a log position, because log positions differ from
    /// node to node.
    ops: u64,
}

impl TermWriter {
    pub fn new(seed: Seed) -> Self {
        // The group has a node id of its own, and each term uses a new incarnation with it. Unlike a node, the group has no limit on
        // its incarnations: a node that reaches its limit can be replaced by a new node, but the group can't be replaced.
        let own = OwnOps::new(NodeId::GROUP, usize::MAX, Hlc::default());
        Self { own, seed, random: SplitMix64(seed.random), ops: 0 }
    }
}

/// The ops of the group's next entry.
pub struct TentativeEntry<'a> {
    replica: &'a mut Replica,
    stored: &'a dyn KeyStates,
    writer: &'a mut TermWriter,
    log: LogState,
    keys: StagedKeys,
    ops: Vec<Arc<Op>>,
}

#[derive(Debug)]
pub struct TentativeOp {
    pub dot: Dot,
    /// See [`Effect::ResetsLeftOut`](super::Effect::ResetsLeftOut).
    pub keys_without_resets: Vec<Key>,
}

impl<'a> TentativeEntry<'a> {
    /// Begins a tentative entry at the replica's [time](Replica::set_time). `stored` gives access to the store, like the argument
    /// `states` of [`Replica::handle`].
    pub fn new(replica: &'a mut Replica, stored: &'a dyn KeyStates, writer: &'a mut TermWriter) -> Self {
        writer.own.clock = replica.own.clock.clone();
        let log = replica.log.fork();
        let keys = StagedKeys::new(0, writer.seed);
        Self { replica, stored, writer, log, keys, ops: Vec::new() }
    }

    /// Returns the version vector of the staged ops, on which the tentative ops are based.
    pub fn base(&self) -> &VersionVector {
        &self.replica.log.staged().vector
    }

    /// Returns the two layers above the store: the staged one, then the tentative one. The caller must take the next op's
    /// [settings](StagedState::op) from the tentative layer.
    pub fn layers(&self) -> [StagedState<'_>; 2] {
        let staged = self.replica.staged();
        [staged, StagedState { overlay: self.keys.overlay(), position: self.writer.ops, ..staged }]
    }

    /// Adds a write as one op, or rejects it and changes nothing. The write has no context and no idempotency key.
    pub fn write(&mut self, mut write: Write) -> Result<TentativeOp, WriteError> {
        debug_assert!(matches!(write.replaces, Replaces::Held) && write.once.is_none());
        let Self { replica, stored, writer, log, keys, .. } = self;
        let states = &replica.keys.over(*stored);
        let preparation = Preparation { replica, log, own: &writer.own, keys, base: Some(&replica.keys), states };
        let prepared = preparation.prepare(std::mem::take(&mut write.entries), &write, &mut Scans::new())?;
        let PreparedWrite { entries, before, notes, reaped_keys, .. } =
            prepared.expect("only a write with a context waits");
        replica.statistics.expired_keys += reaped_keys;

        let (dot, parents) = writer.own.next_dot(log, &mut writer.random);
        writer.own.depend_on_all(log);
        writer.ops += 1;
        let op = Arc::new(Op {
            parents,
            deps: writer.own.take_deps(log),
            trace: write.trace,
            publication: replica.publication(write.messages),
            is_ordered: write.is_ordered,
            ..Op::new(dot, writer.own.clock.tick(replica.now.wall), entries)
        });

        let position = log.staged().position + 1;
        let updates = op.entries.iter().zip(before.keys).map(|(entry, key)| key.apply(&op, position, entry));
        let states: Vec<_> = updates.inspect(|update| keys.insert(position, update)).collect();
        let source = OpSource::Peer(replica.options.node);
        log.stage(&Append { position, op: op.clone(), states }, source, replica.now.wall, 0);
        self.ops.push(op);
        let without_resets = notes.into_iter().filter(|(_, notes)| notes.lacks_resets);
        Ok(TentativeOp { dot, keys_without_resets: without_resets.map(|(key, _)| key).collect() })
    }

    /// Returns the ops that were written since the last call.
    pub fn take_ops(&mut self) -> Vec<Arc<Op>> {
        std::mem::take(&mut self.ops)
    }
}
