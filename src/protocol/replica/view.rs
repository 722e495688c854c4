//! The view: the state of the replica that other threads read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::caches::{CacheAgreement, CacheCapacity, CacheSettings, SyncedOps};
use super::cluster_clock::ClusterTime;
use super::cluster_id::{ClusterId, ForeignCluster};
use super::effect::Totals;
use super::horizon::{Horizon, PeerContact};
use super::invalidation::Suspects;
use super::members::AgreedRemovals;
use super::protocol::Protocol;
use super::two_primaries::TwoPrimaries;
use crate::causality::{Ancestry, Dot, NodeId, VersionVector, WallMs};
use crate::types::{DatabaseSet, ReapHorizon, StableOps};

/// A copy of the replica's state for other threads, such as those of status pages and waiting requests. The node publishes one
/// after each commit.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// All ops that are visible.
    pub vector: VersionVector,
    /// The log position of the last visible op; 0 before the first.
    pub position: u64,
    /// The visible ops that are on the disk; `None` if all are.
    pub synced: Option<SyncedOps>,
    /// The databases that all members last reported as caches.
    pub caches: DatabaseSet,
    pub cache_agreement: CacheAgreement,
    /// The largest size limit for caches that any member has reported.
    pub max_cache_bytes: u64,
    /// The session databases in this node's settings.
    pub named_sessions: DatabaseSet,
    /// The databases in `named_sessions` that all members have reported as session databases.
    pub confirmed_sessions: DatabaseSet,
    /// The values in caches that may be stale, and that a [search](Self::suspect_search) has yet to find.
    pub suspects: Suspects,
    /// The *parents* of the incarnations in `vector`: the earlier incarnations of the same node that each one depends on. They tell
    /// which ops of earlier incarnations the vector includes without listing them.
    pub ancestry: Arc<Ancestry>,
    /// The version vector at which the log begins: its ops are visible, but are not in the log.
    pub log_start_vector: VersionVector,
    /// The peers, in the order of the configured list.
    pub links: Vec<LinkView>,
    pub totals: Totals,
    /// Whether a commit failed.
    pub read_only: bool,
    /// Whether this node rejects writes because the next one would begin a new incarnation, and the node has already had the
    /// maximum number of incarnations.
    pub out_of_incarnations: bool,
    pub waiting_ops: usize,
    /// The total size in bytes of the keys, values and pub/sub messages in the received ops that wait for their dependencies.
    pub waiting_bytes: usize,
    /// Whether the [buffer](super::delivery) for received ops that wait for their dependencies has rejected ops, and is still more
    /// than half full.
    pub buffer_full: bool,
    /// Whether the node asks for a state transfer because an op [needs too much memory](super::deferred).
    pub has_oversized_op: bool,
    /// The first few missing dependencies for which received ops are waiting.
    pub waiting_for: BTreeSet<Dot>,
    /// Ops that peers sent, including those that this node already had.
    pub received_ops: u64,
    /// Ops that peers sent although this node already had them.
    pub redundant_ops: u64,
    /// Pushes that carried ops.
    pub received_pushes: u64,
    /// How many incoming state transfers this node has completed since its start.
    pub installations: u64,
    /// The duplicate node ids, this node's or others', and since when each is known.
    pub duplicate_ids: BTreeMap<NodeId, WallMs>,
    /// Nodes that pushed but are not configured here, and when each was last heard. Limited to a few.
    pub unknown_members: BTreeMap<NodeId, WallMs>,
    pub agreed_removals: AgreedRemovals,
    pub time: ClusterTime,
    /// The [horizons](Horizon): the times up to which this node has all ops of other members. `None` if they are unknown.
    pub horizon: Option<Horizon>,
    /// The time up to which this node may [reap](super::reaping) expired values; `None` if it must not reap anything.
    pub reap_horizon: Option<ReapHorizon>,
    /// See [`ReplicaOptions::expiry_wait_ms`](super::ReplicaOptions::expiry_wait_ms).
    pub expiry_wait_ms: u64,
    /// Whether the node is [loading](super::loading). When the loading ends, the caller of the replica must store that fact.
    pub is_loading: bool,
    /// The node's cluster id. When the replica adopts the id of a peer, its caller must store that id.
    pub cluster_id: Option<ClusterId>,
    /// Whether the caller of the replica must generate a random cluster id, store it, and then pass it as [`Input::ClusterId`](super::Input::ClusterId).
    pub makes_cluster_id: bool,
    /// The ops that all peers have, according to their peer states; `None` if that is unknown.
    pub stable_ops: Option<StableOps>,
    /// The number of keys from which this node has reaped expired values since the start.
    pub expired_keys: u64,
    /// How many keys of caches this node has [cleaned up](super::invalidation) since the start.
    pub stale_keys: u64,
    /// How many writes to sessions have become [stale](crate::types::Siblings::stale) since the start. It counts them when this node applies an
    /// op, and so misses those that become stale through a state transfer.
    pub stale_writes: u64,
    /// How many pub/sub messages this node has dropped since the start, because they came too late.
    pub late_messages: u64,
    /// How many [duplicate deliveries](super::duplicate_deliveries) of popped elements this node has noticed since the start.
    pub duplicate_deliveries: u64,
    /// How many stream entries a consumer group has delivered twice, as far as this node has noticed since the start.
    pub duplicate_stream_deliveries: u64,
    /// How many [lost updates](super::statistics) this node has noticed since the start.
    pub lost_updates: u64,
    /// How many entries of streams have arrived after one with a greater id, since the start.
    pub late_entries: u64,
    /// `None` if this node has not noticed [two primaries](super::two_primaries) since the start.
    pub two_primaries: Option<TwoPrimaries>,
}

impl View {
    pub fn is_visible(&self, dot: Dot) -> bool {
        self.ancestry.covers(&self.vector, dot)
    }

    /// Whether all ops of `vector` are visible.
    pub fn includes(&self, vector: &VersionVector) -> bool {
        self.ancestry.includes(&self.vector, vector)
    }

    /// Returns how many incarnations each node has had.
    pub fn incarnations(&self) -> BTreeMap<NodeId, usize> {
        let nodes: BTreeSet<NodeId> = self.vector.entries().map(|last| last.origin.node).collect();
        nodes.into_iter().map(|node| (node, self.ancestry.incarnations(&self.vector, node))).collect()
    }
}

/// What a node knows of one peer.
#[derive(Clone, Debug, Default)]
pub struct LinkView {
    /// The peer's id, if it is known.
    pub node: Option<NodeId>,
    /// Since when the peer is unreachable; `None` if it is reachable.
    pub unreachable_since: Option<WallMs>,
    /// When the peer last answered or pushed.
    pub heard: Option<WallMs>,
    pub contact: PeerContact,
    /// Set if a node of another cluster has the peer's address.
    pub foreign: Option<ForeignCluster>,
    /// Whether the peer lists this node as removed. The removal need not be [agreed](AgreedRemovals) yet.
    pub rejects_as_removed: bool,
    /// Whether the peer has answered a push since both nodes last started.
    pub has_answered: bool,
    /// The ops that the peer has on its disk, according to the newest peer state.
    pub vector: Option<VersionVector>,
    /// Ops that the peer has, but that `vector` covers only indirectly, through a later incarnation of their node. The list has the
    /// last such op of each origin. [`View::lacks`] needs them to compute what the peer lacks. It does that on demand, which saves
    /// the replica that work for each view.
    pub implied: Vec<Dot>,
    /// The protocol versions that the peer speaks, if it was ever heard.
    pub protocol: Option<Protocol>,
    /// Whether the newest peer state asks for a state transfer.
    pub wants_state: bool,
    /// See [`PeerState::is_receiving_state`](super::PeerState::is_receiving_state).
    pub is_receiving_state: bool,
    /// The cache settings that the peer last reported; `None` if it has reported none, or may have restarted with other settings
    /// since.
    pub caches: Option<CacheSettings>,
    /// The session databases that the peer last reported, maybe before this node's start.
    pub sessions: DatabaseSet,
    /// Whether the peer's disk has free space for caches, according to the newest peer state.
    pub cache_capacity: CacheCapacity,
}
