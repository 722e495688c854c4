//! Peer progress: which ops a peer lacks, according to its peer states.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::effect::OpRange;
use super::message::PeerState;
use super::view::{LinkView, View};
use crate::causality::{Ancestry, Dot, NodeId, Origin, VersionVector};

/// The newest peer state of a link. Also holds the *implied* ops: those that the peer has reported to have although its version
/// vector does not list them, because a later incarnation includes them.
#[derive(Clone, Debug)]
pub(super) struct PeerProgress {
    pub(super) peer_state: PeerState,
    pub(super) implied: Vec<Dot>,
    /// Whether the peer has answered a push since it started. Only then is `implied` complete. That field has the ops that the peer
    /// has although its version vector does not list them, and the peer reports these only in its answers.
    pub(super) answered: bool,
    /// The last result of `lacks`. It may have tens of thousands of origins and is needed several times for each
    /// answer.
    cached: Option<MissingOps>,
}

#[derive(Clone, Debug)]
struct MissingOps {
    /// This node's version vector and ancestry (its record of incarnations) at the time when `ranges` was computed.
    vector: VersionVector,
    ancestry: Arc<Ancestry>,
    ranges: Arc<[OpRange]>,
}

impl PeerProgress {
    pub(super) fn new(peer_state: PeerState, implied: Vec<Dot>, answered: bool) -> Self {
        Self { peer_state, implied, answered, cached: None }
    }

    /// Returns the *unclear* nodes: those for which this node can't tell yet which of their ops the peer lacks. A node is unclear
    /// if the peer's vector lists an incarnation of it that is unknown here, and the peer has not answered a push yet.
    ///
    /// A version vector omits the earlier incarnations of a node that a later one depends on. For an unknown incarnation, this node
    /// can't tell which ones those are. So the peer would seem to lack all earlier incarnations of that node, perhaps a hundred
    /// thousand, and this node would waste work on them after each start.
    pub(super) fn unclear(&self, vector: &VersionVector, ancestry: &Ancestry) -> BTreeSet<NodeId> {
        let is_new = |last: &Dot| ancestry.covered_up_to(vector, last.origin) == 0;
        let new = self.peer_state.vector.entries().filter(|last| !self.answered && is_new(last));
        new.map(|last| last.origin.node).collect()
    }

    /// Returns the ops that `vector` includes and the peer lacks, as one range for each origin, sorted. Leaves out the ops of
    /// [unclear](Self::unclear) nodes, for which this node can't tell yet what the peer lacks.
    pub(super) fn lacks(&mut self, vector: &VersionVector, ancestry: &Arc<Ancestry>) -> Arc<[OpRange]> {
        let is_of = |cached: &&MissingOps| cached.vector == *vector && Arc::ptr_eq(&cached.ancestry, ancestry);
        if let Some(cached) = self.cached.as_ref().filter(is_of) {
            return cached.ranges.clone();
        }
        let theirs = &self.peer_state.vector;
        let unclear = self.unclear(vector, ancestry);
        let open = vector.above(theirs).filter(|last| !unclear.contains(&last.origin.node)).collect();
        let ranges: Arc<[OpRange]> = walk(theirs, &self.implied, open, ancestry).into();
        let vector = vector.clone();
        let ancestry = ancestry.clone();
        self.cached.insert(MissingOps { vector, ancestry, ranges }).ranges.clone()
    }
}

impl View {
    /// Returns the visible ops that the peer lacks, according to the newest peer state.
    pub fn lacks(&self, link: &LinkView) -> Vec<OpRange> {
        self.lacks_of(link, &self.vector)
    }

    /// Returns the ops of `vector` that the peer lacks. This node's version vector must include `vector`.
    pub fn lacks_of(&self, link: &LinkView, vector: &VersionVector) -> Vec<OpRange> {
        let Some(theirs) = &link.vector else { return Vec::new() };
        walk(theirs, &link.implied, vector.above(theirs).collect(), &self.ancestry)
    }
}

/// Whether some of these ops were trimmed from the log, which means that `log_start_vector` includes them.
pub(super) fn is_trimmed(ops: &[OpRange], log_start_vector: &VersionVector, ancestry: &Ancestry) -> bool {
    ops.iter().any(|range| ancestry.covers(log_start_vector, range.origin.dot(range.first)))
}

/// Returns the ops that the peer lacks. `open` has the last op of each origin for which this node's version vector is ahead of the
/// peer's (`theirs`). A vector omits an incarnation's *parents*: the earlier incarnations of the same node that its first op names.
/// So this function also visits the parents, their parents, and so on. It stops at an incarnation of which the peer has an op,
/// because a node that has the first op of an incarnation also has its parents.
fn walk(theirs: &VersionVector, implied: &[Dot], mut open: Vec<Dot>, ancestry: &Ancestry) -> Vec<OpRange> {
    // Convert the list for fast lookups, because it can be long: it has a dot for each origin whose ops the peer has just received.
    let implied: VersionVector = implied.iter().copied().collect();
    let mut ranges = Vec::new();
    let mut visited = BTreeSet::new();
    while let Some(last) = open.pop() {
        let have = ancestry.covered_up_to(theirs, last.origin).max(implied.get(last.origin));
        if have < last.counter {
            ranges.push(OpRange { origin: last.origin, first: have + 1, last: last.counter });
        }
        if have == 0 && visited.insert(last.origin) {
            open.extend(ancestry.parents(last.origin));
        }
    }
    merge(ranges)
}

/// Returns the range of `origin`. `ranges` must be in order.
pub(super) fn range_of(ranges: &[OpRange], origin: Origin) -> Option<&OpRange> {
    ranges.binary_search_by_key(&origin, |range| range.origin).ok().map(|place| &ranges[place])
}

/// Sorts the ranges, and merges those of the same origin. An origin has two ranges if two later incarnations both continue it (it
/// is their *parent*), but from different ops.
fn merge(mut ranges: Vec<OpRange>) -> Vec<OpRange> {
    ranges.sort();
    ranges.dedup_by(|next, kept| {
        let same = next.origin == kept.origin;
        if same {
            kept.last = kept.last.max(next.last);
        }
        same
    });
    ranges
}

/// Whether the peer has received further ops of one origin. `lacking` is the range of that origin's ops that the peer lacks now,
/// and `before` has the ranges that it lacked earlier.
pub(super) fn has_progressed(lacking: &OpRange, before: &[OpRange]) -> bool {
    range_of(before, lacking.origin).is_some_and(|before| before.first < lacking.first)
}

/// Returns the part of `range` that the peer no longer lacks.
pub(super) fn acknowledged_range(range: &OpRange, lacks: &[OpRange]) -> Option<OpRange> {
    let last = match range_of(lacks, range.origin) {
        Some(still) => range.last.min(still.first - 1),
        None => range.last,
    };
    Some(OpRange { last, ..*range }).filter(|gained| gained.count() > 0)
}
