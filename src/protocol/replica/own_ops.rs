//! Assigns to this node's own ops their dots, their dependencies and their clock readings.

use std::collections::BTreeMap;

use super::SplitMix64;
use super::log::LogState;
use crate::causality::{Dot, Hlc, HybridClock, NodeId, Origin, Parents, WallMs};
use crate::types::NextOp;

#[derive(Debug)]
pub(super) struct OwnOps {
    node: NodeId,
    max_incarnations: usize,
    /// The current incarnation; `None` before the first write after a start.
    origin: Option<Origin>,
    /// The version vector's entries for other nodes that changed since this origin's last op. They become the next op's dependencies.
    changed: BTreeMap<Origin, u64>,
    pub(super) clock: HybridClock,
}

impl OwnOps {
    pub(super) fn new(node: NodeId, max_incarnations: usize, last_hlc: Hlc) -> Self {
        Self { node, max_incarnations, origin: None, changed: BTreeMap::new(), clock: HybridClock::resume(last_hlc) }
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// Makes the next op depend on the op `dot`, if another node has made that op.
    pub(super) fn record_dependency(&mut self, dot: Dot) {
        if dot.origin.node != self.node {
            self.changed.insert(dot.origin, dot.counter);
        }
    }

    /// Makes the next op list the whole version vector as its dependencies, and not only the entries that have changed.
    pub(super) fn depend_on_all(&mut self, log: &LogState) {
        log.staged().vector.entries().for_each(|last| self.record_dependency(last));
    }

    /// Returns the origin, the counter and the times that the next op would get. Changes nothing.
    pub(super) fn next_op(&self, log: &LogState, wall: WallMs, cluster_time: WallMs, resets_end: WallMs) -> NextOp {
        let last = self.last(log);
        NextOp {
            origin: last.map(|last| last.origin),
            counter: last.map_or(1, |last| last.counter + 1),
            hlc: self.clock.next(wall),
            now: cluster_time,
            resets_end,
        }
    }

    /// Returns the last op of the current incarnation. Returns `None` if the next write must open a new incarnation: either this
    /// process has not opened one yet, or the version vector also lists another incarnation of this node.
    fn last(&self, log: &LogState) -> Option<Dot> {
        let mut own = log.staged().vector.entries_of(self.node);
        match (self.origin, own.next(), own.next()) {
            (Some(origin), Some(last), None) if last.origin == origin => Some(last),
            _ => None,
        }
    }

    /// Whether the next write would open an incarnation beyond the maximum.
    pub(super) fn is_out_of_incarnations(&self, log: &LogState) -> bool {
        let had = || log.ancestry().incarnations(&log.staged().vector, self.node);
        self.last(log).is_none() && had() >= self.max_incarnations
    }

    /// Returns the next op's dot and parents. Only an op that opens an incarnation has parents: this node's entries in
    /// the version vector.
    pub(super) fn next_dot(&mut self, log: &LogState, random: &mut SplitMix64) -> (Dot, Parents) {
        match self.last(log) {
            Some(last) => (last.origin.dot(last.counter + 1), Parents::new()),
            None => {
                let own: Parents = log.staged().vector.entries_of(self.node).collect();
                let origin = Origin::new(self.node, random.incarnation());
                self.origin = Some(origin);
                self.changed = log.staged().vector.entries().map(|dot| (dot.origin, dot.counter)).collect();
                (origin.dot(1), own)
            }
        }
    }

    /// Returns the next op's dependencies: the version vector's entries for other nodes that have changed since the previous op of
    /// this origin.
    pub(super) fn take_deps(&mut self, log: &LogState) -> Vec<Dot> {
        let changed = std::mem::take(&mut self.changed);
        let others = changed.into_iter().filter(|(origin, _)| origin.node != self.node);
        // Skip an origin that the version vector no longer lists. The vector drops an origin when a later incarnation of the same
        // node depends on all its ops. That later incarnation is among the changed origins, too, so the next op still depends on
        // these ops.
        others
            .filter(|(origin, counter)| log.staged().vector.get(*origin) == *counter)
            .map(|(origin, counter)| origin.dot(counter))
            .collect()
    }
}
