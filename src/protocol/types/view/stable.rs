//! Decides when a reset is *spent*: no longer needed, so that its tombstone may be reaped before the usual week is over.
//!
//! A reset is needed only for an increment that continues the reset's counter shard without knowing of the delete. Only the process
//! that wrote the shard can continue it. So a reset is spent once three things hold: that process has sent a peer state that
//! includes the tombstone, this node has all ops in that peer state, and the record holds no shard from the
//! [run](crate::types::CounterShard::run) (the series of increments) that the reset undoes.
//!
//! A peer state from a later process of the same node is not enough. That process may have a new disk or an older copy of the disk,
//! while a third node or a backup has the last increments. Likewise, a primary can't vouch for an earlier term. So the resets for
//! shards of earlier processes and terms stay for the full week.

use std::sync::Arc;

use crate::causality::{Ancestry, Dot, Origin, VersionVector};
use crate::types::record::{Reset, Sibling, Siblings};

/// Tells which ops are *stable* at this node. An op is stable once each peer has reported a version vector that includes the op, and
/// this node has all ops of these vectors.
#[derive(Clone, Debug)]
pub struct StableOps {
    /// For each peer, a version vector that the peer has reported. This node has all ops of these vectors.
    pub(crate) peers: Vec<VersionVector>,
    /// The origins of the processes that sent the version vectors in `peers`, and the origin of this process.
    pub(crate) writers: Vec<Origin>,
    pub(crate) ancestry: Arc<Ancestry>,
}

impl StableOps {
    /// Whether an op that this node has is *stable*: each peer has reported that it has the op, too, in one of the vectors in `peers`.
    pub fn has(&self, op: Dot) -> bool {
        self.peers.iter().all(|ops| self.ancestry.covers(ops, op))
    }

    /// Whether a sibling of a record is a tombstone that no node needs any more.
    pub fn is_spent(&self, record: &Siblings, sibling: &Sibling) -> bool {
        let is_spent = |reset: &Reset| self.writers.contains(&reset.shard.origin) && !record.has_shard_of(reset);
        sibling.value.is_tombstone() && self.has(sibling.dot) && sibling.meta().resets.iter().all(is_spent)
    }
}
