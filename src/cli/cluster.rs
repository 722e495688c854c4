//! The answer of `GET /cluster`, as far as `status` and `members` show it.

use std::collections::BTreeSet;

use serde::Deserialize;

#[derive(Clone, Debug, Deserialize)]
pub(super) struct ClusterAnswer {
    pub(super) node: u32,
    pub(super) cluster: String,
    pub(super) at: String,
    pub(super) nodes: Vec<ClusterNode>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct ClusterNode {
    pub(super) node: Option<u32>,
    pub(super) address: Option<String>,
    #[serde(rename = "self")]
    pub(super) is_self: bool,
    pub(super) age_ms: Option<u64>,
    pub(super) facts: Option<NodeFacts>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct NodeFacts {
    pub(super) version: String,
    pub(super) keys: u64,
    pub(super) conflicts: u64,
    pub(super) disk_bytes: u64,
    pub(super) read_only: bool,
    // Older versions do not report `twins`, `removed`, `unknown_members`, `draining`, `damage`, `primary` and `ordered`.
    #[serde(default)]
    pub(super) twins: Vec<u32>,
    pub(super) removed: Option<BTreeSet<u32>>,
    pub(super) unknown_members: Option<Vec<UnlistedMember>>,
    pub(super) draining: Option<bool>,
    pub(super) damage: Option<DamageFacts>,
    pub(super) primary: Option<u32>,
    #[serde(default)]
    pub(super) ordered: OrderedFacts,
    pub(super) waiting_requests: u64,
    pub(super) delivery_buffer: u64,
    pub(super) catching_up: Option<TransferFacts>,
    pub(super) links: Vec<LinkFacts>,
}

/// Where a node has records that can't be read any more: in its keys or in its log.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct DamageFacts {
    pub(super) keys: bool,
    pub(super) log: bool,
}

/// A state transfer between two nodes.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct TransferFacts {
    pub(super) peer: u32,
    pub(super) keys: u64,
    pub(super) all_keys: u64,
    pub(super) left_seconds: Option<f64>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct LinkFacts {
    pub(super) to: Option<u32>,
    pub(super) address: Option<String>,
    pub(super) away_since: Option<String>,
    pub(super) why: Option<String>,
    pub(super) heard: Option<String>,
    pub(super) ops_to_ship: u64,
    pub(super) bytes_to_ship: u64,
    pub(super) oldest_waiting: Option<String>,
    pub(super) state_transfer: Option<TransferFacts>,
    pub(super) latency_ms: Option<LatencyFacts>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct LatencyFacts {
    pub(super) p50: f64,
    pub(super) p99: f64,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct OrderedFacts {
    pub(super) databases: Vec<u32>,
    pub(super) majority: bool,
    pub(super) two_primaries: Option<TwoPrimariesFacts>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct TwoPrimariesFacts {
    pub(super) writes: u64,
    pub(super) nodes: Vec<u32>,
    pub(super) first_written: String,
    pub(super) last_written: String,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct UnlistedMember {
    pub(super) node: u32,
}
