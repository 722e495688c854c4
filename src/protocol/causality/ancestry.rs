//! Ancestry removes the entries of a node's earlier incarnations from version vectors (*folding*).
//!
//! The first op of an incarnation names its *parents*: all entries of its own node in the writer's version vector. It
//! depends on them, so a state that includes the op includes the parents, too. Each node can therefore drop their
//! entries without asking others. If a node was restored from an older copy, its old incarnation may have ops *above*
//! the parents' counters. These are not implied: their entry stays until a later incarnation names it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::lineage::Lineage;
use super::{Dot, NodeId, Origin, VersionVector};

/// The maximum number of incarnations of a node. A node that is restarted and written to every minute reaches it after
/// half a year; with one restart a day, never. Each node of the cluster needs some 90 bytes of memory and 60 bytes of
/// disk per incarnation: at most 23 MB and 16 MB for the incarnations of one node.
pub const MAX_INCARNATIONS: usize = 262_144;

/// The parents of one incarnation: earlier incarnations of the same node. Each dot is the last op of a parent that the
/// incarnation's first op depends on.
pub type Parents = Vec<Dot>;

/// The parents of every incarnation whose first op is known, even if version vectors no longer have an entry for that incarnation.
///
/// An ancestry may know incarnations that a given vector does not include. They don't affect queries about that vector.
///
/// No incarnation is ever dropped: a client's context, a sibling, a restored copy or a returning peer may name any of them. So each
/// process that writes an op costs some bytes forever, and a node has at most [`MAX_INCARNATIONS`]. The cost of a query hardly
/// depends on their number. Clones are copy-on-write, and share their unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ancestry(BTreeMap<NodeId, Arc<Lineage>>);

/// All ops that a version vector includes, as the last counter of each origin. Unlike the vector, it also lists the earlier
/// incarnations that the vector's entries only imply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<Origin, u64>);

impl Coverage {
    /// Whether the op named by `dot` is included.
    pub fn covers(&self, dot: Dot) -> bool {
        self.0.get(&dot.origin).is_some_and(|counter| *counter >= dot.counter)
    }
}

impl Ancestry {
    pub fn new() -> Self {
        Self::default()
    }

    /// Stores the parents of `origin`. An incarnation without parents is not stored.
    pub fn insert(&mut self, origin: Origin, parents: &[Dot]) {
        if !parents.is_empty() {
            Arc::make_mut(self.0.entry(origin.node).or_default()).insert(origin.incarnation, parents);
        }
    }

    /// The parents of `origin`; none if it is the node's first incarnation or unknown.
    pub fn parents(&self, origin: Origin) -> &[Dot] {
        self.0.get(&origin.node).map_or(&[], |lineage| lineage.parents(origin.incarnation))
    }

    /// All incarnations that have parents, in order.
    pub fn iter(&self) -> impl Iterator<Item = (Origin, &[Dot])> {
        self.0.iter().flat_map(|(node, lineage)| {
            lineage.iter().map(|(incarnation, parents)| (Origin::new(*node, incarnation), parents))
        })
    }

    /// Returns the most recent incarnations: for each node, at most `limit` incarnations with their parents. The search begins at
    /// the entries of `vector`, and follows the parents breadth-first. Incarnations without parents are left out.
    pub fn nearest(&self, vector: &VersionVector, limit: usize) -> BTreeMap<Origin, &[Dot]> {
        let mut nearest = BTreeMap::new();
        for (node, lineage) in &self.0 {
            let mut left = limit;
            let mut open: VecDeque<Origin> = vector.entries_of(*node).map(|last| last.origin).collect();
            while let Some(origin) = open.pop_front().filter(|_| left > 0) {
                let parents = lineage.parents(origin.incarnation);
                if !parents.is_empty() && nearest.insert(origin, parents).is_none() {
                    left -= 1;
                    open.extend(parents.iter().map(|parent| parent.origin));
                }
            }
        }
        nearest
    }

    /// Returns the first op of each incarnation that has no parents. Two copies of one cluster's data have such an op in common,
    /// and two different clusters don't.
    pub fn first_ops(&self, vector: &VersionVector) -> BTreeSet<Dot> {
        let named = self.iter().flat_map(|(_, parents)| parents).copied().chain(vector.entries());
        named.filter(|dot| self.parents(dot.origin).is_empty()).map(|dot| dot.origin.dot(1)).collect()
    }

    /// The number of incarnations of `node` that this ancestry or `vector` names.
    pub fn incarnations(&self, vector: &VersionVector, node: NodeId) -> usize {
        let lineage = self.0.get(&node);
        let is_new = |last: &Dot| lineage.is_none_or(|lineage| !lineage.knows(last.origin.incarnation));
        lineage.map_or(0, |lineage| lineage.len()) + vector.entries_of(node).filter(is_new).count()
    }

    /// Returns the counter of the last op of `origin` that `vector` includes; 0 if there is none. The vector may list `origin`
    /// itself, or a later incarnation that depends on it.
    pub fn covered_up_to(&self, vector: &VersionVector, origin: Origin) -> u64 {
        // If the vector lists `origin`, its counter is the answer. No later incarnation in the vector implies more ops of `origin`,
        // because `fold` would then have removed `origin` from the vector.
        match vector.get(origin) {
            0 => self.implied_up_to(vector, origin),
            counter => counter,
        }
    }

    /// Whether `vector` includes the op named by `dot`.
    pub fn covers(&self, vector: &VersionVector, dot: Dot) -> bool {
        self.covered_up_to(vector, dot.origin) >= dot.counter
    }

    /// Computes all ops that `vector` includes, for callers that ask about many.
    pub fn coverage(&self, vector: &VersionVector) -> Coverage {
        let mut covered: BTreeMap<Origin, u64> = BTreeMap::new();
        let mut open: Vec<Dot> = vector.entries().collect();
        while let Some(Dot { origin, counter }) = open.pop() {
            let known = covered.insert(origin, counter.max(covered.get(&origin).copied().unwrap_or(0)));
            if known.is_none() {
                open.extend(self.parents(origin));
            }
        }
        Coverage(covered)
    }

    /// Whether `vector` includes all ops of `other`.
    pub fn includes(&self, vector: &VersionVector, other: &VersionVector) -> bool {
        other.entries().all(|dot| self.covers(vector, dot))
    }

    /// Adds an op to `vector`, which must include the op's predecessors. If the op begins an incarnation, this drops the entries of
    /// the earlier incarnations that it depends on.
    pub fn advance(&self, vector: &mut VersionVector, dot: Dot) {
        vector.raise(dot);
        if dot.counter == 1 {
            self.fold(vector);
        }
    }

    /// Adds all ops of `other` to `vector`.
    pub fn join(&self, vector: &mut VersionVector, other: &VersionVector) {
        for dot in other.entries() {
            if !self.covers(vector, dot) {
                vector.raise(dot);
            }
        }
        self.fold(vector);
    }

    /// Drops each entry whose ops are all dependencies of a later incarnation in the vector. In this *normal form*, equal sets of
    /// ops have equal vectors.
    fn fold(&self, vector: &mut VersionVector) {
        let implied: Vec<Dot> =
            vector.entries().filter(|dot| self.implied_up_to(vector, dot.origin) >= dot.counter).collect();
        for dot in implied {
            vector.remove(dot.origin);
        }
    }

    /// Returns the counter of the last op of `origin` that `vector` covers indirectly, through its entries for *other* incarnations
    /// of the same node.
    fn implied_up_to(&self, vector: &VersionVector, origin: Origin) -> u64 {
        let others = vector.entries_of(origin.node).map(|last| last.origin.incarnation);
        let mut others = others.filter(|other| *other != origin.incarnation).peekable();
        match self.0.get(&origin.node) {
            Some(lineage) if others.peek().is_some() => lineage.implied_up_to(others, origin.incarnation),
            _ => 0,
        }
    }
}
