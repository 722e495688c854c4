//! The replica's part of cache databases: which ops need no sync, and which ops are on the disk.
//!
//! A commit whose ops only write to caches, or publish at a node without peers, skips its sync. These ops are applied, shown and
//! pushed like any others, but a power failure can lose them. The node then looks like one that was restored from an older copy, and
//! incarnations make that safe. The next commit with another op syncs all that came before it. So the ops that are on the disk are
//! always a prefix of the log:
//!
//! ```text
//! log:   1 SET session   2 SET cache   3 SET session   4 SET cache   5 SET cache   6 (staged)
//!        |----------------- synced ------------------|
//!        |------------------------------- applied -------------------------------|
//! ```
//!
//! A [`PeerState`](super::PeerState) has both version vectors. Links use the applied vector to decide what to push. A
//! [`LinkView`](super::LinkView) shows only the synced one, so `acks`, the drain of a node and log trimming never count on an op
//! that a peer may lose. While a client waits for peers, pushes ask for a sync.
//!
//! The [committed ops](super::Input::Committed) of the consensus group can skip their sync in the same way.

use super::op::Op;
use super::view::View;
use crate::causality::{Dot, NodeId, VersionVector};
use crate::types::DatabaseSet;

/// A node's settings for cache databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSettings {
    pub databases: DatabaseSet,
    /// The limit for the total size of all keys and values in caches, in bytes; 0 without cache databases.
    pub max_bytes: u64,
}

/// How far the members agree on which databases of a node are caches. That matters for [invalidations](super::invalidation):
/// deletes in a cache that also win against concurrent writes. Each field is a superset of the next. A node without peers needs no
/// invalidations, so its sets are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheAgreement {
    /// The caches in the node's settings.
    pub named: DatabaseSet,
    /// The caches in `named`, except those that a member is known not to have configured as caches.
    pub undisputed: DatabaseSet,
    /// The caches that all members have reported in their settings.
    pub confirmed: DatabaseSet,
}

/// Whether the disk of a node has free space for writes to caches. If not, writes to caches wait or fail at all nodes that reach
/// this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum CacheCapacity {
    #[default]
    Free,
    /// The disk lacks space now, but evictions may free enough soon.
    Awaited,
    Exhausted,
}

impl DatabaseSet {
    /// Whether the commit of an op may skip its sync. An op with an idempotency key is always synced, because a repeated request
    /// must find that op even after a power failure. Messages need a sync only if a peer may still lack them.
    pub(super) fn may_lose(self, op: &Op, has_peers: bool) -> bool {
        (if op.publication.is_some() { !has_peers } else { !self.is_empty() })
            && op.idempotency_key.is_none()
            && !op.is_ordered
            && op.dot.origin.node != NodeId::GROUP
            && op.entries.iter().all(|entry| self.has_key(&entry.key))
    }
}

/// The prefix of the log that is synced to the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncedOps {
    pub position: u64,
    pub vector: VersionVector,
}

impl View {
    /// Returns the visible ops that are synced, and so survive a power failure.
    pub fn synced_vector(&self) -> &VersionVector {
        self.synced.as_ref().map_or(&self.vector, |synced| &synced.vector)
    }

    /// Whether an op is visible, and synced, so that it survives a power failure.
    pub fn has_synced(&self, dot: Dot) -> bool {
        self.ancestry.covers(self.synced_vector(), dot)
    }

    /// Whether all these ops are visible and synced.
    pub fn has_synced_all(&self, ops: &VersionVector) -> bool {
        self.ancestry.includes(self.synced_vector(), ops)
    }

    pub fn synced_position(&self) -> u64 {
        self.synced.as_ref().map_or(self.position, |synced| synced.position)
    }

    /// Returns the prefix of the log that will be durable after a sync that begins now.
    pub fn after_sync(&self) -> SyncedOps {
        SyncedOps { position: self.position, vector: self.vector.clone() }
    }
}
