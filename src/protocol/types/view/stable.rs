//! When a reset is *spent*, so that its tombstone may go before its week is over.
//!
//! An op is *stable* at a node once each peer has stated that it has the op, and the node has all that these statements include. No
//! write that did not know of the op can come after that. A reset is needed only for such a write, so it is spent if its tombstone is
//! stable and no part of its run is there.

use std::sync::Arc;

use crate::causality::{Ancestry, Dot, NodeId, VersionVector};
use crate::types::record::{Reset, Sibling, Siblings};

#[derive(Clone, Debug)]
pub struct StableOps {
    pub(crate) own: NodeId,
    /// For each peer, the version vector of a statement whose ops have all arrived at this node.
    pub(crate) peers: Vec<(NodeId, VersionVector)>,
    pub(crate) ancestry: Arc<Ancestry>,
}

impl StableOps {
    /// Whether an op that this node has is stable.
    pub fn has(&self, op: Dot) -> bool {
        self.peers.iter().all(|(_, ops)| self.ancestry.covers(ops, op))
    }

    /// Whether a sibling of a record is a tombstone that no node needs any more.
    pub fn is_spent(&self, record: &Siblings, sibling: &Sibling) -> bool {
        let is_spent = |reset: &Reset| self.speaks_for(reset.part.origin.node, sibling) && !record.has_part_of(reset);
        sibling.value.is_tombstone() && self.has(sibling.dot) && sibling.meta().resets.iter().all(is_spent)
    }

    /// Whether the peers' statements include all increments that `writer` made without knowing of a stable tombstone. They
    /// don't if `writer` is not a configured node. The consensus group's increments are in no statement until they are
    /// committed, so the answer is true for the group only if it wrote the tombstone itself.
    fn speaks_for(&self, writer: NodeId, tombstone: &Sibling) -> bool {
        match writer {
            NodeId::GROUP => tombstone.dot.origin.node == NodeId::GROUP,
            _ => writer == self.own || self.peers.iter().any(|(peer, _)| *peer == writer),
        }
    }
}
