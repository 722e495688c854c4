//! Role reports, with which nodes choose the primary for Sentinel clients, and find the members of their group. Their request is a
//! [`ReportRequest`](super::report::ReportRequest). Replication does not depend on them.

use minicbor::{Decode, Encode};

use super::group::reports::VoterReport;
use super::{FormatError, dto};
use crate::causality::VersionVector;

const REPORT: &str = "role report";
const VERSION: u8 = 1;

/// What a node says about itself and the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RoleReport {
    #[n(0)]
    pub node: u32,
    /// `None` if none is configured.
    #[n(1)]
    pub address: Option<ClientAddress>,
    /// Whether the node accepts writes and has caught up.
    #[n(2)]
    pub is_serving: bool,
    /// The node that it names as the primary. Its own id is a claim to the role.
    #[n(3)]
    pub primary: Option<u32>,
    /// The number of its claim, or else the highest number that it has seen.
    #[n(4)]
    pub term: u64,
    /// How many peers name this node as the primary. Only peers of release 0.3.0 read it.
    #[n(5)]
    pub followers: u32,
    #[n(6)]
    pub demand: SentinelDemand,
    /// The peers that answer it. Release 0.3.0 has neither this field nor the following ones.
    #[n(7)]
    pub reached: Option<Vec<u32>>,
    /// Its primary, or the last one that it had.
    #[n(8)]
    pub last_primary: Option<u32>,
    /// Whether only its disk keeps it from serving.
    #[n(9)]
    pub is_read_only: Option<bool>,
    /// The address of its Sentinel port.
    #[n(10)]
    pub sentinel: Option<ClientAddress>,
    /// Set while it orders writes as release 0.4.0 does.
    #[n(11)]
    pub order: Option<OrderReport>,
    /// `None` if it has no ordered databases, or an older release than 0.5.0.
    #[n(12)]
    pub voter: Option<VoterReport>,
}

impl RoleReport {
    /// Whether the node takes part in the choice of the primary.
    pub fn takes_part(&self) -> bool {
        self.address.is_some() || self.has_ordered_databases()
    }

    pub(crate) fn has_ordered_databases(&self) -> bool {
        self.order.is_some() || self.voter.is_some()
    }

    /// Returns the tenure of its claim.
    pub(crate) fn tenure(&self) -> Option<Tenure> {
        let order = self.order.as_ref().filter(|_| self.claims())?;
        Some(Tenure { node: self.node, boot: order.boot, term: self.term })
    }

    pub(crate) fn followed(&self) -> Option<Tenure> {
        self.order.as_ref()?.followed
    }

    pub fn claims(&self) -> bool {
        self.primary == Some(self.node)
    }

    /// Returns the node to which it sends clients of `primary`.
    pub(crate) fn named(&self) -> Option<u32> {
        self.primary.or(self.last_primary)
    }

    pub(crate) fn reaches(&self, node: u32) -> bool {
        self.reached.as_ref().is_none_or(|reached| reached.contains(&node))
    }
}

/// What a node says about its ordered writes while it uses [tenures](Tenure).
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct OrderReport {
    #[n(0)]
    pub settings: OrderedSettings,
    /// Random bits of the node's process. They also change when it loses the majority that it needs.
    #[n(1)]
    pub boot: u64,
    /// It replies to no write of another tenure.
    #[n(2)]
    pub followed: Option<Tenure>,
    /// The ops that it had when it began to follow.
    #[n(3)]
    pub had: VersionVector,
    /// Whether it can't store new ops soon, and so is no witness.
    #[n(4)]
    pub is_lagging: bool,
    /// Whether its own clients have finished their last write under a tenure. Release 0.4.0 leaves it out.
    #[n(5)]
    pub is_retired: Option<bool>,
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

/// The time for which one claim to the role lasts. Terms alone can repeat, because no node stores them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Tenure {
    #[n(0)]
    pub node: u32,
    #[n(1)]
    pub boot: u64,
    #[n(2)]
    pub term: u64,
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

/// The Sentinel names that clients have asked for, at any node. Each level includes the ones before it.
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
