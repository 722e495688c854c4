//! The *cluster id*: random bits that tell clusters of the same name apart. Nodes with different ids exchange nothing.
//!
//! A node without an id works with any peer, and adopts the first id that it hears. Only the member with the lowest node id makes
//! one, and only when all members answer with the same list of members, and have no id. So two wiped nodes can't make a new id that
//! excludes the third node. The node stores a new id before the replica uses it: after a crash, the node could otherwise make a
//! second one.
//!
//! A backup of release 0.8.0 or older has no id. A node that was restored from one sends the dots of its earliest ops instead. A
//! peer that has data, but none of these ops, rejects that node. So a restored node adopts an id only from the response to its own
//! push, which shows that the peer has accepted the node.

use std::collections::BTreeSet;
use std::fmt;

use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Replica;
use super::message::{PeerState, Rejection};
use crate::causality::{Dot, NodeId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct ClusterId(#[n(0)] pub u64);

impl ClusterId {
    /// Returns the cluster id for a copy of this cluster's data that runs under the new cluster name `name`. All nodes of the copy
    /// compute the same id, in all releases.
    pub fn renamed(self, name: &str) -> Self {
        Self(xxh3_64_with_seed(name.as_bytes(), self.0))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What a node without a cluster id sends in its peer state instead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct WithoutClusterId {
    /// The ids of the node itself and of its peers, as far as the node knows them.
    #[n(0)]
    pub members: BTreeSet<NodeId>,
    /// If the node was restored from a backup: the [earliest ops](crate::causality::Ancestry::first_ops) of its data. A peer that
    /// has one of them belongs to the same cluster.
    #[n(1)]
    pub restored_ops: BTreeSet<Dot>,
}

/// The cluster of a node with which this node exchanges nothing. `id` is `None` if that node has no id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignCluster {
    pub id: Option<ClusterId>,
}

impl Replica {
    /// Checks that a peer state comes from this node's cluster.
    pub(super) fn is_of_own_cluster(&self, peer: &PeerState) -> bool {
        if let (Some(own), Some(theirs)) = (self.own_state.cluster_id, peer.cluster_id) {
            return own == theirs;
        }
        let Some(WithoutClusterId { restored_ops, .. }) = &peer.without_cluster_id else { return true };
        // A peer that was restored from a backup without a cluster id must normally have an op in common with this node. But the
        // ops of a loading node may all come from its own clients, and then say nothing about its cluster. So a loading node
        // accepts such a peer without a common op, and loads its data, unless it can load from another reachable peer that has a
        // cluster id and has finished loading.
        let is_source = |other: &PeerState| other.node != peer.node && !other.is_loading && other.cluster_id.is_some();
        let has_ops = match self.own_state.is_loading {
            true => self.links.answering_peer_states().any(is_source),
            false => !self.log.staged().vector.is_empty(),
        };
        !has_ops || restored_ops.is_empty() || restored_ops.iter().any(|dot| self.log.has_staged(*dot))
    }

    pub(super) fn check_cluster_of_push(&mut self, sender: &PeerState) -> Result<(), Rejection> {
        if !self.is_of_own_cluster(sender) {
            return Err(Rejection::OtherCluster(ForeignCluster { id: self.own_state.cluster_id }));
        }
        if !self.options.is_restored {
            self.adopt_cluster_id(sender.cluster_id);
        }
        Ok(())
    }

    pub(super) fn adopt_cluster_id(&mut self, id: Option<ClusterId>) {
        self.own_state.cluster_id = self.own_state.cluster_id.or(id);
    }

    /// Whether this node must make the cluster id now.
    pub(super) fn makes_cluster_id(&self) -> bool {
        if self.own_state.cluster_id.is_some() {
            return false;
        }
        let members = &self.own_state.without_cluster_id.members;
        let agrees = |peer: &PeerState| peer.without_cluster_id.as_ref().is_some_and(|peer| peer.members == *members);
        members.first() == Some(&self.options.node)
            && self.links.current_peer_states(self.now.mono).all(|peer| peer.is_some_and(agrees))
    }
}
