//! The messages between replicas. Ops travel only in a [`Push`], and only to the address of the node that needs them. A
//! [`PushAnswer`] carries only the receiver's progress, never ops, keys or values.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::caches::{CacheCapacity, CacheSettings};
use super::cluster_id::{ClusterId, ForeignCluster, WithoutClusterId};
use super::op::Op;
use super::protocol::Protocol;
use crate::causality::{Dot, Incarnation, NodeId, Origin, VersionVector, WallMs};
use crate::types::DatabaseSet;

/// A node's message about its own state. Of two peer states of one process, the one with the higher `number` *replaces* the other.
/// Peer states are never merged, because a node that was restored from an older copy has fewer ops than it reported before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerState {
    pub node: NodeId,
    /// Random bits that identify this process among all starts of its node.
    pub boot: u64,
    /// The sequence number among the peer states of this process, from 1.
    pub number: u64,
    /// All ops that are visible on the node.
    pub vector: VersionVector,
    /// The last incarnation under which this process has written; `None` before its first write.
    pub incarnation: Option<Incarnation>,
    /// The protocol versions that the node speaks.
    pub protocol: Protocol,
    /// Whether the node needs a state transfer from a peer: its stored data is damaged, its disk has no space for the ops, or an op
    /// needs too much memory to be applied.
    pub wants_state: bool,
    /// Whether the node's disk has no space for the ops of its peers, and so none for clients' writes either.
    pub is_full: bool,
    /// The node's own wall clock; `None` if the peer state does not include it.
    pub clock: Option<WallMs>,
    /// The node's [cluster time](super::cluster_clock), if the clocks of a majority have confirmed it to within a second.
    pub confirmed_time: Option<WallMs>,
    /// The ids that the node's settings name as removed.
    pub removed: BTreeSet<NodeId>,
    /// The visible ops that are on the node's disk; `None` if all are.
    pub synced: Option<VersionVector>,
    pub caches: CacheSettings,
    pub cache_capacity: CacheCapacity,
    /// The session databases in the node's settings.
    pub sessions: DatabaseSet,
    /// In a push: whether the receiver must sync its log to disk before it answers.
    pub wants_sync: bool,
    /// Whether the node is [loading](super::loading).
    pub is_loading: bool,
    /// Whether the node makes progress with an incoming state transfer. Its peers then keep the ops that it will need afterwards.
    pub is_receiving_state: bool,
    pub cluster_id: Option<ClusterId>,
    /// What the node sends in place of a cluster id. `None` if the node has a cluster id, or runs a release that predates cluster
    /// ids.
    pub without_cluster_id: Option<WithoutClusterId>,
}

impl PeerState {
    /// Returns the peer state of a healthy node of this release, without its clock.
    pub fn new(node: NodeId, boot: u64, number: u64, vector: VersionVector) -> Self {
        Self {
            node,
            boot,
            number,
            vector,
            incarnation: None,
            protocol: Protocol::OWN,
            wants_state: false,
            is_full: false,
            clock: None,
            confirmed_time: None,
            removed: BTreeSet::new(),
            synced: None,
            caches: CacheSettings::default(),
            cache_capacity: CacheCapacity::Free,
            sessions: DatabaseSet::default(),
            wants_sync: false,
            is_loading: false,
            is_receiving_state: false,
            cluster_id: None,
            without_cluster_id: None,
        }
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        Some(Origin::new(self.node, self.incarnation?))
    }
}

/// Ops for a peer. As far as the sender knows, the peer has each op's dependencies, or gets them earlier in the push. A push
/// without ops is a *digest*: it asks for the receiver's peer state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Push {
    /// The name of the sender's cluster. A node of another cluster rejects the push.
    pub cluster: Arc<str>,
    /// The intended receiver; `None` while the sender knows only the peer's address.
    pub to: Option<NodeId>,
    pub sender: PeerState,
    pub ops: Vec<Arc<Op>>,
    /// Identifies the peer state in the last answer that came from the receiver's address. It proves that the sender was alive
    /// after the receiver made that peer state.
    pub echo: Option<Echo>,
}

/// Identifies one [`PeerState`] of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Echo {
    pub boot: u64,
    pub number: u64,
}

/// The answer to a [`Push`]. The receiver sends it when all ops of the push are committed and visible, except those that still wait
/// for their dependencies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushAnswer {
    /// The receiver's peer state. It acknowledges all ops that its vector includes.
    pub receiver: PeerState,
    /// Ops that the receiver has, but that its vector covers only indirectly. A vector drops the entry of an incarnation once it
    /// has a later incarnation of the same node that depends on it. The sender may not know of that dependency, and would then
    /// think that the receiver lacks the earlier ops. So for each dropped origin that the push mentions, this list has the
    /// receiver's last op.
    pub implied: Vec<Dot>,
    /// The missing dependencies that the sender must push first. Set if the receiver rejected ops because its
    /// [buffer](super::delivery) for ops that wait for their dependencies was full.
    pub missing: Vec<Dot>,
    /// How many of the ops the receiver already had.
    pub redundant: u64,
    /// Set if the *sender* has a duplicate node id: how many milliseconds ago the other process with that id was last proven to be
    /// alive. The receiver knows this because both processes push to it.
    pub duplicate_ms: Option<u64>,
}

/// Why a push was rejected. After `Unreadable` or `ReadOnly`, the node may have taken some of its ops; sending them again is safe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The address belongs to another node now.
    #[error("this is node {actual}, not the intended receiver")]
    Misdirected { actual: NodeId },
    #[error("this node belongs to cluster '{actual}'")]
    WrongCluster { actual: Arc<str> },
    #[error("it belongs to another cluster of the same name")]
    OtherCluster(ForeignCluster),
    /// The receiver's configuration names the sender as removed. The sender stops serving if the removal [is
    /// agreed](super::members).
    #[error("node {by} lists this node as removed")]
    Removed { by: NodeId, is_agreed: bool },
    /// A commit failed on the receiver. It takes no ops until it is restarted.
    #[error("this node is read-only: a commit failed")]
    ReadOnly,
    /// The op's dot, one of its dependencies, or one of the earlier incarnations that it names as parents is impossible.
    #[error("op {dot} is not well formed: {problem}")]
    Malformed { dot: Dot, problem: Cow<'static, str> },
    /// The receiver could not read a stored record, so it could not apply the ops to their keys.
    #[error("a stored record can't be read: {0}")]
    Unreadable(String),
}
