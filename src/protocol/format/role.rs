//! A *role report* tells a node's peers which node it regards as the primary, and its state in the group. With these reports, nodes
//! choose the primary for Sentinel clients, and find the members of their group. A node asks for one with a
//! [`ReportRequest`](super::report::ReportRequest). Replication does not depend on them.

use minicbor::{Decode, Encode};

use super::group::reports::VoterReport;
use super::{FormatError, dto};

const REPORT: &str = "role report";
const VERSION: u8 = 1;

/// What a node says about itself and the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RoleReport {
    #[n(0)]
    pub node: u32,
    /// The address at which clients reach the node's Redis port; `None` if none is configured.
    #[n(1)]
    pub address: Option<ClientAddress>,
    /// Whether the node accepts writes and has caught up.
    #[n(2)]
    pub is_serving: bool,
    /// The primary, according to this node. A node that names itself *claims* the role.
    #[n(3)]
    pub primary: Option<u32>,
    /// Orders the nodes' claims to be the primary: a newer claim has a higher number. If this node names itself as the primary,
    /// this is the number of its own claim. Otherwise it is the highest number that the node has seen.
    #[n(4)]
    pub term: u64,
    /// How many peers name this node as the primary.
    #[n(5)]
    pub followers: u32,
    #[n(6)]
    pub demand: SentinelDemand,
    /// The peers that answer the node.
    #[n(7)]
    pub reached: Vec<u32>,
    /// The node's primary, or the last one that it had.
    #[n(8)]
    pub last_primary: Option<u32>,
    /// Whether clients should use the node [only if no node is serving](crate::roles::Fitness::LastResort).
    #[n(9)]
    pub is_read_only: bool,
    /// The address of the node's Sentinel port.
    #[n(10)]
    pub sentinel: Option<ClientAddress>,
    /// `None` if the node has no ordered databases.
    #[n(12)]
    pub voter: Option<VoterReport>,
    /// Whether the node has no Redis port. Release 0.8.0 does not report that.
    #[cbor(n(13), default, skip_if = "std::ops::Not::not")]
    pub is_http_only: bool,
}

impl RoleReport {
    /// Whether the node takes part in the choice of the primary.
    pub fn takes_part(&self) -> bool {
        self.address.is_some() || self.voter.is_some()
    }

    pub fn claims(&self) -> bool {
        self.primary == Some(self.node)
    }

    /// Returns the node to which the reporting node sends clients that ask for the Sentinel name `primary`.
    pub(crate) fn named(&self) -> Option<u32> {
        self.primary.or(self.last_primary)
    }

    pub(crate) fn reaches(&self, node: u32) -> bool {
        self.reached.contains(&node)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct OrderedSettings {
    /// A bit for each ordered database; the lowest is for database 0.
    #[n(0)]
    pub databases: u16,
    #[n(1)]
    pub needs_majority: bool,
}

impl OrderedSettings {
    pub fn has(self, database: usize) -> bool {
        self.databases >> database & 1 == 1
    }

    /// Returns the numbers of the ordered databases.
    pub fn numbers(self) -> impl Iterator<Item = u32> {
        (0..u16::BITS).filter(move |number| self.has(*number as usize))
    }
}

/// Where clients reach a port of a node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ClientAddress {
    /// A name or an IP address, without brackets.
    #[n(0)]
    pub host: String,
    #[n(1)]
    pub port: u16,
}

/// Which Sentinel master names the clients have asked any node for: none, only `nearest`, or also `primary`. Each variant includes
/// the ones before it. Nodes pass this value on in their role reports. When a name moves to another node, nodes disconnect their
/// clients so that these ask again, but only if some client has ever asked for that name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum SentinelDemand {
    #[default]
    #[n(0)]
    None,
    #[n(1)]
    Nearest,
    #[n(2)]
    Primary,
}

pub fn encode(report: &RoleReport) -> Vec<u8> {
    dto::seal(VERSION, report)
}

pub fn decode(bytes: &[u8]) -> Result<RoleReport, FormatError> {
    dto::open(REPORT, VERSION, bytes)
}
