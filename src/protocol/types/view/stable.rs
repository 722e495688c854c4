//! When a reset is *spent*, so that its tombstone may go before its week is over.
//!
//! A reset is needed only for an increment that continues its part without knowing of the delete. Only the process that made the
//! part can continue it. So a reset is spent once that process has stated that it has the tombstone, this node has all ops of
//! that statement, and the record holds no part from the reset's run.
//!
//! The statement of a later process of the same node is not enough. Its disk may be new or an older copy, while a third node or a
//! backup has the last increments. Likewise, no primary speaks for an earlier term. So the resets for parts of earlier processes
//! and terms stay for the full week.

use std::sync::Arc;

use crate::causality::{Ancestry, Dot, Origin, VersionVector};
use crate::types::record::{Reset, Sibling, Siblings};

/// An op is *stable* at a node once each peer has stated that it has the op, and the node has all that these statements include.
#[derive(Clone, Debug)]
pub struct StableOps {
    /// For each peer, the version vector of a statement whose ops have all arrived at this node.
    pub(crate) peers: Vec<VersionVector>,
    /// The origins of the processes that made these statements, and that of this process.
    pub(crate) writers: Vec<Origin>,
    pub(crate) ancestry: Arc<Ancestry>,
}

impl StableOps {
    /// Whether an op that this node has is stable.
    pub fn has(&self, op: Dot) -> bool {
        self.peers.iter().all(|ops| self.ancestry.covers(ops, op))
    }

    /// Whether a sibling of a record is a tombstone that no node needs any more.
    pub fn is_spent(&self, record: &Siblings, sibling: &Sibling) -> bool {
        let is_spent = |reset: &Reset| self.writers.contains(&reset.shard.origin) && !record.has_shard_of(reset);
        sibling.value.is_tombstone() && self.has(sibling.dot) && sibling.meta().resets.iter().all(is_spent)
    }
}
