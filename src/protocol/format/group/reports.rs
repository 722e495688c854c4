//! What a node with ordered databases says about its part in the group: to its peers, and to people.

use minicbor::{Decode, Encode};

use super::{GroupEntryId, VoterId};
use crate::causality::{NodeId, VersionVector};

/// Whether a node has a primary, and what it does without one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Standing {
    /// It has had no primary for a moment. Its ordered writes wait.
    #[default]
    #[n(0)]
    Searching,
    /// It is the primary and a majority answers it, or it follows such a primary.
    #[n(1)]
    Led,
    /// It has had no primary for five seconds, and refuses ordered writes.
    #[n(2)]
    CutOff,
    /// It has had no primary for five seconds, and its side writes apart.
    #[n(3)]
    Apart,
    /// No group can form yet, because a peer lacks the setting. Its writes are local.
    #[n(4)]
    Unordered,
    /// Only release 0.5.0 reports this: it orders writes as 0.4.0 does, because a peer may still run that.
    #[n(5)]
    Upgrading,
    /// It has no peers, and so needs no group.
    #[n(6)]
    Alone,
}

impl Standing {
    pub const ALL: [Self; 7] =
        [Self::Searching, Self::Led, Self::CutOff, Self::Apart, Self::Unordered, Self::Upgrading, Self::Alone];

    pub fn name(self) -> &'static str {
        match self {
            Self::Searching => "searching",
            Self::Led => "led",
            Self::CutOff => "cut-off",
            Self::Apart => "apart",
            Self::Unordered => "unordered",
            Self::Upgrading => "upgrading",
            Self::Alone => "alone",
        }
    }
}

/// A part of the role report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct VoterReport {
    #[n(0)]
    pub voter: VoterId,
    /// Its URL by its own configuration.
    #[n(1)]
    pub address: String,
    /// The nodes of its configuration with itself, in order; `None` while it knows only the address of one.
    #[n(2)]
    pub list: Option<Vec<NodeId>>,
    /// The peers that answer it, except for a primary that leaves its bundles without an answer.
    #[n(3)]
    pub reached: Vec<NodeId>,
    #[n(4)]
    pub standing: Standing,
    /// Whether it would be a good primary: it serves, its disk works, and it neither drains nor stops.
    #[n(5)]
    pub is_fit: bool,
    /// Whether it applies the entries within a second of their commit.
    #[n(6)]
    pub is_current: bool,
    #[n(7)]
    pub group: Option<GroupPosition>,
    /// Whether it is in a group, or has been in one since it got the setting.
    #[n(8)]
    pub was_member: bool,
    /// Its ops, if it has no primary and no write runs outside of a group. A new group begins with these.
    #[n(9)]
    pub vector: Option<VersionVector>,
    /// The [weight](crate::types::OpSize::weight) of the largest write that it has the memory for.
    #[n(10)]
    pub largest_write: usize,
    #[cbor(n(11), skip_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// Whether its [cluster time](crate::replica::ClusterTime) is confirmed.
    #[cbor(n(12), skip_if = "std::ops::Not::not")]
    pub has_confirmed_time: bool,
    /// The term whose primary has just left a bundle of it without an answer.
    #[n(13)]
    pub unanswered_term: Option<u64>,
    /// Set while it is cut off, and for a few seconds afterwards. Release 0.5.0 never sets it.
    #[n(14)]
    pub side: Option<SideReport>,
}

/// A node's part in the choice of the *writer*: the node that runs the writes of a side without a primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct SideReport {
    /// The ops that a writer must have. They include all ordered writes that the node has, except for those of the present writer.
    #[n(0)]
    pub needed: VersionVector,
    /// The claim that the node supports. It may be its own.
    #[n(1)]
    pub supported: Option<WriterClaim>,
    /// Whether writes may have run that `needed` lacks.
    #[n(2)]
    pub has_written: bool,
}

/// A node's offer to be the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WriterClaim {
    #[n(0)]
    pub voter: VoterId,
    /// New for each offer, so that the support of an earlier one does not count.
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
    /// Whether so many voters are gone for good that the group can't have a majority again.
    #[n(2)]
    pub is_doomed: bool,
}

/// A part of the node report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct GroupStatus {
    #[n(0)]
    pub standing: Standing,
    /// The node that runs this node's ordered writes: the primary, or the node at which its side writes apart.
    #[n(1)]
    pub primary: Option<NodeId>,
    /// The term of the last entry that it has applied.
    #[n(2)]
    pub term: u64,
    /// In order. While the voters change, the old and the new ones. Empty if the node is in no group.
    #[n(3)]
    pub voters: Vec<NodeId>,
    /// The members that get the log, and don't vote yet.
    #[n(4)]
    pub learners: Vec<NodeId>,
    /// The members that don't answer this node, or are more than a second behind the primary.
    #[n(5)]
    pub lagging: Vec<NodeId>,
    /// What keeps the node from voting or from having a primary, and the remedy, if it takes an operator. Sentences for people.
    #[n(6)]
    pub obstacle: Option<String>,
    /// What can make ordered writes pause, or their expiries wrong. Sentences for people.
    #[cbor(n(7), skip_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The writes that a node has run apart. All fields but the first describe the latest incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ApartWrites {
    /// The count since the start.
    #[n(0)]
    pub writes: u64,
    #[n(1)]
    pub first_written_ms: u64,
    #[n(2)]
    pub last_written_ms: u64,
}
