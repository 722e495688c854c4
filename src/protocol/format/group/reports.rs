//! What a node with ordered databases reports about its state in the group: to its peers, and to operators.
//!
//! A *side* is a set of nodes that reach each other. A side *writes without a quorum* if it runs ordered writes without a primary.
//! A *bundle* is a call that carries batches of clients to the primary.

use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

use super::{GroupEntryId, VoterId};
use crate::causality::{NodeId, VersionVector};

/// Whether a node has a primary, and what it does without one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum GroupState {
    /// The node has had no primary for a moment. Its ordered writes wait.
    #[default]
    #[n(0)]
    Searching,
    /// The node is the primary and a majority answers it, or it follows such a primary.
    #[n(1)]
    Led,
    /// The node has had no primary for five seconds, and rejects ordered writes.
    #[n(2)]
    Partitioned,
    /// The node has had no primary for five seconds. It and the nodes that it still reaches write without a quorum.
    #[n(3)]
    WithoutQuorum,
    /// No group can form yet, because a peer has no ordered databases in its settings. This node accepts writes as in an
    /// active-active database.
    #[n(4)]
    Unordered,
    /// The node has no peer with a Redis port, and so needs no group.
    #[n(6)]
    Alone,
}

impl GroupState {
    pub const ALL: [Self; 6] =
        [Self::Searching, Self::Led, Self::Partitioned, Self::WithoutQuorum, Self::Unordered, Self::Alone];

    pub fn name(self) -> &'static str {
        match self {
            Self::Searching => "searching",
            Self::Led => "led",
            Self::Partitioned => "cut-off",
            Self::WithoutQuorum => "apart",
            Self::Unordered => "unordered",
            Self::Alone => "alone",
        }
    }
}

/// A node's state as a Raft voter. Its peers get it as a part of the [`RoleReport`](crate::format::role::RoleReport).
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct VoterReport {
    #[n(0)]
    pub voter: VoterId,
    /// The node's URL, according to its own configuration.
    #[n(1)]
    pub address: String,
    /// The ids of all configured nodes that may have a Redis port, this one included, in order; `None` while the node knows only the
    /// address of a peer.
    #[n(2)]
    pub list: Option<Vec<NodeId>>,
    /// The peers that answer the node directly. The primary is left out if it fails to answer the calls that carry this node's
    /// writes.
    #[n(3)]
    pub reached: Vec<NodeId>,
    #[n(4)]
    pub group_state: GroupState,
    /// Whether the node would be a good primary: it serves clients, its disk works, and it is neither draining nor stopping.
    #[n(5)]
    pub is_fit: bool,
    /// Whether the node applies the group's entries within a second of their commit.
    #[n(6)]
    pub is_current: bool,
    #[n(7)]
    pub group: Option<GroupPosition>,
    /// Whether the node is in a group, or has been in one since it got ordered databases.
    #[n(8)]
    pub was_member: bool,
    /// The node's version vector, from which a new group would begin. Set only if the node has no primary and may form a group. If
    /// the node is still running writes outside of a group, it sets the field only once they have finished, so that the vector
    /// includes them. A node that is writing without a quorum does not wait for that, because its writes go on until there is a
    /// primary.
    #[n(9)]
    pub vector: Option<VersionVector>,
    /// The [weight](crate::types::OpSize::weight) of the largest write that the node has the memory for.
    #[n(10)]
    pub largest_write: usize,
    #[cbor(n(11), skip_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// Whether the clocks of a majority have confirmed the node's [cluster time](crate::replica::ClusterTime) to within a second.
    #[cbor(n(12), skip_if = "std::ops::Not::not")]
    pub has_confirmed_time: bool,
    /// Set if the primary has just failed to answer a call with this node's writes (a bundle): the term of that primary.
    #[n(13)]
    pub unanswered_term: Option<u64>,
    /// Set while the node is partitioned, and for a few seconds afterwards.
    #[n(14)]
    pub side: Option<SideReport>,
    /// The [voters](super::GroupMembers::voters) of the node's group, according to the node's log. `None` outside a group.
    #[n(15)]
    pub voters: Option<Vec<Vec<VoterId>>>,
    /// Whether the node neither votes nor leads at present: it has just started, is removed, or its group gives way to a second
    /// group in the cluster.
    #[cbor(n(16), skip_if = "std::ops::Not::not")]
    pub is_suspended: bool,
    /// The peers to which the node relays the calls of other nodes. Release 0.8.0 relays none.
    #[cbor(n(17), default, skip_if = "Vec::is_empty")]
    pub relays_to: Vec<NodeId>,
    /// The peers that the node reaches only through a relay.
    #[cbor(n(18), default, skip_if = "Vec::is_empty")]
    pub reached_by_relay: Vec<NodeId>,
    /// The voter reports that this node passes on, from peers that some other peer can't reach directly. These reports contain no
    /// relayed reports themselves.
    #[cbor(n(19), default, skip_if = "Vec::is_empty")]
    pub relayed_reports: Vec<RelayedReport>,
    /// The peers that have told the node that they have no Redis port.
    #[cbor(n(20), default, skip_if = "Vec::is_empty")]
    pub http_only_peers: Vec<NodeId>,
    /// Whether the node's peers may apply entries before they have synced the ops. The node must then ask them for a sync in `WAIT`,
    /// and must not send a batch again that they could recover. Release 0.8.0 does neither, nor does a node that requires a quorum.
    #[cbor(n(21), skip_if = "std::ops::Not::not")]
    pub allows_early_apply: bool,
}

impl VoterReport {
    /// Whether a peer answers the node, directly or through a relay.
    pub fn has_path_to(&self, peer: NodeId) -> bool {
        [&self.reached, &self.relays_to, &self.reached_by_relay].iter().any(|peers| peers.contains(&peer))
    }
}

/// A peer's report that a node passes on.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct RelayedReport {
    /// The time since the relaying node asked the peer for this report.
    #[n(0)]
    pub age_ms: u64,
    /// The encoded [`VoterReport`]. It is stored as bytes, because with a nested type, a deeply nested report could overflow the
    /// decoder's stack.
    #[n(1)]
    encoded: ByteVec,
}

impl RelayedReport {
    pub fn new(report: &VoterReport, age_ms: u64) -> Self {
        let report = VoterReport { relayed_reports: Vec::new(), ..report.clone() };
        Self { age_ms, encoded: minicbor::to_vec(report).expect("a vector takes all bytes").into() }
    }

    /// Returns `None` if the report is malformed.
    pub fn report(&self) -> Option<VoterReport> {
        minicbor::decode(&self.encoded).ok()
    }
}

/// The part of a report with which the nodes on one side of a partition choose their *writer*: the node that runs their ordered
/// writes while they have no primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct SideReport {
    /// The ops that a node must have before it may become the writer of this side. They include all ordered writes that the
    /// reporting node has, except those that the current writer has run.
    #[n(0)]
    pub needed: VersionVector,
    /// The offer to become this side's writer that the reporting node supports. It may be the reporting node's own offer.
    #[n(1)]
    pub supported: Option<WriterClaim>,
    /// Whether the node that this side of the partition has chosen to run its ordered writes may already have run some. `needed`
    /// does not include those writes yet.
    #[n(2)]
    pub has_written: bool,
}

/// A node's offer to run the ordered writes for its side of a partition, without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WriterClaim {
    #[n(0)]
    pub voter: VoterId,
    /// The node gives each of its offers to run the writes a new number, so that a peer's support for an earlier offer does not
    /// count for this one.
    #[n(1)]
    pub number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct GroupPosition {
    #[n(0)]
    pub id: u64,
    /// The last entry in the node's log.
    #[n(1)]
    pub last: Option<GroupEntryId>,
    /// Whether so many voters are gone permanently that the group can't have a majority again.
    #[n(2)]
    pub is_doomed: bool,
}

/// A node's view of the group, as its node report shows it to operators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct GroupStatus {
    #[n(0)]
    pub group_state: GroupState,
    /// The node that runs this node's ordered writes. That is the primary, or during writes without a quorum, the node that this
    /// side of the partition has chosen.
    #[n(1)]
    pub primary: Option<NodeId>,
    /// The term of the last entry that the node has applied.
    #[n(2)]
    pub term: u64,
    /// The voters, in order. During a change, both the old and the new ones. Empty if the node is in no group.
    #[n(3)]
    pub voters: Vec<NodeId>,
    /// The members that get the log, and don't vote yet.
    #[n(4)]
    pub learners: Vec<NodeId>,
    /// The members that don't answer this node, or are more than a second behind the primary.
    #[n(5)]
    pub lagging: Vec<NodeId>,
    /// Why the node can't vote or has no primary, and the remedy, in sentences for people. Set only if an operator must act.
    #[n(6)]
    pub obstacle: Option<String>,
    /// Sentences for operators, about conditions that can pause ordered writes or make their expiries wrong.
    #[cbor(n(7), skip_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The ordered writes that a node has run without a quorum. All fields but the first describe only the latest period without a
/// quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct WritesWithoutQuorum {
    /// The number of writes that the node has run without a quorum since its start.
    #[n(0)]
    pub writes: u64,
    #[n(1)]
    pub first_written_ms: u64,
    #[n(2)]
    pub last_written_ms: u64,
}
