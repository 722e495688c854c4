//! Node reports, and the requests for them. A *node report* is a node's description of itself and its links; the HTTP API
//! calls it `facts`. Nodes exchange reports only for people to see: replication does not depend on them. Times are in
//! milliseconds since 1970, by the reporting node's clock.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::group::reports::{GroupStatus, WritesWithoutQuorum};
use super::role::OrderedSettings;
use super::{FormatError, dto};
use crate::causality::Dot;
use crate::replica::ClusterId;
use crate::replica::TwoPrimaries;

const REQUEST: &str = "report request";
const REPORT: &str = "node report";
const VERSION: u8 = 1;

/// Asks a node for its [`NodeReport`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ReportRequest {
    /// The name of the sender's cluster. Nodes of other clusters reject the request.
    #[n(0)]
    pub cluster: String,
    /// The receiver's id; `None` while the sender knows only its address.
    #[n(1)]
    pub to: Option<u32>,
    /// The write whose [`WriteReceipt`] is wanted.
    #[n(2)]
    pub about: Option<Dot>,
    /// The sender's id.
    #[n(3)]
    pub from: u32,
    /// The sender's cluster id. A node with another id rejects the request.
    #[n(4)]
    pub cluster_id: Option<ClusterId>,
}

/// A node's report about itself. Fields that came after the first release are optional or have a default, so that operators
/// see the release of a peer that is too old to replicate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct NodeReport {
    #[n(0)]
    pub node: u32,
    /// The version of the program.
    #[n(1)]
    pub version: String,
    #[n(2)]
    pub started_ms: u64,
    /// The number of keys that have a value.
    #[n(3)]
    pub keys: u64,
    /// The number of values of all keys.
    #[n(4)]
    pub siblings: u64,
    /// The number of keys with several values.
    #[n(5)]
    pub conflicts: u64,
    /// The size of the node's data on disk.
    #[n(6)]
    pub disk_bytes: u64,
    /// Whether the node rejects writes because a commit failed.
    #[n(7)]
    pub read_only: bool,
    /// The number of writes and pushes that wait for the disk.
    #[n(8)]
    pub waiting_requests: u64,
    /// The number of received ops that wait for their dependencies.
    #[n(9)]
    pub waiting_ops: u64,
    /// The position of the last op in the log.
    #[n(10)]
    pub position: u64,
    /// The entries of the node's version vector.
    #[n(11)]
    pub vector: Vec<Dot>,
    /// One report per peer.
    #[n(12)]
    pub links: Vec<LinkReport>,
    /// The receipt of the write in [`ReportRequest::about`].
    #[n(13)]
    pub receipt: Option<WriteReceipt>,
    /// The state transfer to this node, if there is one.
    #[n(14)]
    pub incoming_transfer: Option<TransferReport>,
    /// The number of ops in the log.
    #[cbor(n(15), default)]
    pub log_ops: u64,
    /// The duplicate node ids that the node knows of; its own can be among them.
    #[n(16)]
    #[cbor(default)]
    #[cbor(skip_if = "Vec::is_empty")]
    pub duplicate_ids: Vec<u32>,
    #[cbor(n(17), default)]
    pub members: MembersReport,
    /// `None` if the node knows of no damage.
    #[n(18)]
    pub damage: Option<DamageReport>,
    /// The primary, according to the reporting node.
    #[n(19)]
    pub primary: Option<u32>,
    /// `None` if the node has no ordered databases.
    #[n(20)]
    pub ordered: Option<OrderedSettings>,
    #[n(21)]
    pub two_primaries: Option<TwoPrimariesReport>,
    /// `None` if the node has no ordered databases.
    #[n(22)]
    pub group: Option<GroupStatus>,
    /// `None` if the node has not written without a quorum since its start.
    #[n(23)]
    pub without_quorum: Option<WritesWithoutQuorum>,
    /// `None` if the node's settings name no cache database.
    #[n(24)]
    pub cache: Option<CacheReport>,
    /// `None` until the process has begun to measure its usage.
    #[n(25)]
    pub usage: Option<UsageReport>,
    /// The problems that the node has detected, except those that can be derived from the other fields.
    #[cbor(n(26), skip_if = "Vec::is_empty")]
    pub symptoms: Vec<Symptom>,
    /// The settings that all nodes should share, by the names of their variables.
    #[cbor(n(27), skip_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    #[cbor(n(28), default)]
    pub backup: BackupReport,
    /// Whether the node turns clients away until it has caught up with its peers.
    #[cbor(n(29), default, skip_if = "std::ops::Not::not")]
    pub is_catching_up: bool,
    /// `None` if the node's settings name no session database.
    #[n(30)]
    pub sessions: Option<SessionReport>,
    /// Whether the node has no Redis port. Release 0.8.0 does not report that.
    #[cbor(n(31), default, skip_if = "std::ops::Not::not")]
    pub is_http_only: bool,
}

/// The session databases of a node, with a bit for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SessionReport {
    /// The session databases in the node's settings.
    #[n(0)]
    pub configured: u16,
    /// The databases in `configured` that all members have reported as session databases.
    #[n(1)]
    pub common: u16,
}

/// What a node knows of the continuous backup. Its durations are by the monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct BackupReport {
    /// `None` if neither a backup agent nor a peer has told the node of a backup since its start.
    #[n(0)]
    pub progress: Option<BackupProgress>,
    /// If the backup is older than this, the node reports a finding. `None` if no backup is expected.
    #[n(1)]
    pub max_age_ms: Option<u64>,
    /// How long the node has been running. A backup agent has had only this much time to contact it.
    #[n(2)]
    pub uptime_ms: u64,
}

/// How far a continuous backup has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct BackupProgress {
    /// The archive has all ops that a majority of the members had at this cluster time.
    #[n(0)]
    pub horizon_ms: u64,
    /// The age of the continuous backup: the time that has passed since `horizon_ms`.
    #[n(1)]
    pub age_ms: u64,
}

/// One fault at one node. Equal symptoms of several nodes become one finding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Symptom {
    /// The name of a kind of finding.
    #[n(0)]
    pub kind: String,
    /// The node with the fault. It can be a peer of the reporting node.
    #[n(1)]
    pub node: u32,
    #[n(2)]
    pub database: Option<u32>,
    /// Completes a sentence that begins with "At node 1, ".
    #[n(3)]
    pub text: String,
    #[n(4)]
    pub keys: Vec<String>,
    /// The number of events, if the fault is an *incident*: something that happens at single moments, not a lasting state.
    #[n(5)]
    pub count: Option<u64>,
    #[n(6)]
    pub since_ms: Option<u64>,
}

/// How busy and how full a node is. Two reports give the rate of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct UsageReport {
    #[n(0)]
    pub measured_ms: u64,
    /// The HTTP requests for keys and the Redis commands since the node's start.
    #[n(1)]
    pub requests: u64,
    /// The resident memory of the process; `None` if the system does not tell it.
    #[n(2)]
    pub memory_bytes: Option<u64>,
    /// The memory limit from which the node derives its budgets.
    #[n(3)]
    pub max_memory_bytes: u64,
    /// The free space of the data directory's disk; `None` if the system does not tell it.
    #[n(4)]
    pub free_disk_bytes: Option<u64>,
}

/// The cache databases of a node. The counts begin at the node's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct CacheReport {
    /// A bit for each database that the node's settings name as a cache.
    #[n(0)]
    pub configured: u16,
    /// A bit for each database that all members last reported as a cache.
    #[n(1)]
    pub common: u16,
    /// The total size of the keys and values in the caches.
    #[n(2)]
    pub bytes: u64,
    /// The limit for the total size of the caches. It is below the configured limit while the disk is nearly full.
    #[n(3)]
    pub max_bytes: u64,
    #[n(4)]
    pub hits: u64,
    #[n(5)]
    pub misses: u64,
    /// The number of evicted keys, whichever node has evicted them.
    #[n(6)]
    pub evicted_keys: u64,
}

/// The encoding of [`TwoPrimaries`]: the concurrent writes to ordered databases that a node has noticed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct TwoPrimariesReport {
    #[n(0)]
    pub writes: u64,
    #[n(1)]
    pub nodes: Vec<u32>,
    #[n(2)]
    pub first_written_ms: u64,
    #[n(3)]
    pub last_written_ms: u64,
    #[n(4)]
    pub noticed_ms: u64,
    /// Up to five example keys from the latest series of concurrent ordered writes, in the form in which the store names them. Each
    /// has at most 1 KiB.
    #[n(5)]
    #[cbor(default)]
    #[cbor(skip_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

impl From<&TwoPrimaries> for TwoPrimariesReport {
    fn from(counted: &TwoPrimaries) -> Self {
        Self {
            writes: counted.writes,
            nodes: counted.nodes.iter().map(|node| node.0).collect(),
            first_written_ms: counted.first_written.0,
            last_written_ms: counted.last_written.0,
            noticed_ms: counted.noticed.0,
            keys: counted.keys.clone(),
        }
    }
}

/// Where a node has records that it can't read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DamageReport {
    /// Whether records of keys are damaged.
    #[n(0)]
    pub keys: bool,
    /// Whether the op log is damaged.
    #[n(1)]
    pub log: bool,
}

/// The nodes that a node knows of, besides itself and its configured peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct MembersReport {
    /// The node ids that the reporting node's configuration lists as removed.
    #[n(0)]
    pub removed: Vec<u32>,
    /// The nodes that pushed to the reporting node, but are not in its configuration.
    #[n(1)]
    pub unknown: Vec<UnknownMember>,
    /// Whether the node rejects writes because it is about to be stopped.
    #[n(2)]
    pub draining: bool,
    /// Whether the node has stopped serving, because its peers have removed it.
    #[cbor(n(3), skip_if = "std::ops::Not::not")]
    pub is_removed: bool,
}

/// A node that has pushed to the reporting node, but is not in that node's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct UnknownMember {
    #[n(0)]
    pub node: u32,
    /// When the last push from the unknown node arrived.
    #[n(1)]
    pub heard_ms: u64,
}

/// A node's view of a peer and of the connection to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LinkReport {
    /// The peer's id, once the peer has told it.
    #[n(0)]
    pub to: Option<u32>,
    /// The configured address of the peer.
    #[n(1)]
    pub address: String,
    /// Since when the peer is unreachable.
    #[n(2)]
    pub unreachable_since_ms: Option<u64>,
    /// A sentence that says why the peer does not answer, or can't get the ops that it lacks.
    #[n(3)]
    pub why: Option<String>,
    /// When the last message from the peer arrived.
    #[n(4)]
    pub heard_ms: Option<u64>,
    /// Whether the peer has all ops that are visible on this node, according to the newest peer state.
    #[n(5)]
    pub up_to_date: Option<bool>,
    /// The number of ops in this node's log that the peer lacks.
    #[n(6)]
    pub ops_to_ship: u64,
    /// The size of the ops in this node's log that the peer lacks.
    #[n(7)]
    pub bytes_to_ship: u64,
    /// When the first of the ops that the peer lacks was accepted.
    #[n(8)]
    pub oldest_waiting_ms: Option<u64>,
    /// How long this node's latest writes took to reach the peer.
    #[n(9)]
    pub latency: Option<LatencyReport>,
    /// The state transfer to the peer, if there is one.
    #[n(10)]
    pub state_transfer: Option<TransferReport>,
}

/// The progress of a state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct TransferReport {
    /// The other node.
    #[n(0)]
    pub peer: u32,
    #[n(1)]
    pub began_ms: u64,
    /// The number of keys sent so far.
    #[n(2)]
    pub keys: u64,
    /// The number of bytes sent so far.
    #[n(3)]
    pub bytes: u64,
    /// The approximate number of keys that the whole state transfer has to send.
    #[n(4)]
    pub all_keys: u64,
    /// The estimated time that is left, if known.
    #[n(5)]
    pub left_ms: Option<u64>,
}

/// The time from a write's acceptance to its acknowledgement by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LatencyReport {
    /// The number of measured writes.
    #[n(0)]
    pub ops: u64,
    #[n(1)]
    pub p50_us: u64,
    #[n(2)]
    pub p99_us: u64,
    #[n(3)]
    pub max_us: u64,
}

/// Whether and when a write arrived on a node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct WriteReceipt {
    #[n(0)]
    pub dot: Dot,
    /// Whether the write is visible on the node.
    #[n(1)]
    pub has: bool,
    /// Since when the write is visible, if the node still knows.
    #[n(2)]
    pub visible_ms: Option<u64>,
    /// If the write is not visible yet: a few ops that the node lacks, and for which ops that it has received are waiting.
    /// Otherwise empty.
    #[n(3)]
    pub waits_for: Vec<Dot>,
}

pub fn encode_request(request: &ReportRequest) -> Vec<u8> {
    dto::seal(VERSION, request)
}

pub fn decode_request(bytes: &[u8]) -> Result<ReportRequest, FormatError> {
    let request: ReportRequest = dto::open(REQUEST, VERSION, bytes)?;
    request.about.map_or(Ok(()), |dot| dto::check_dot(REQUEST, dot).map(drop))?;
    Ok(request)
}

pub fn encode_report(report: &NodeReport) -> Vec<u8> {
    dto::seal(VERSION, report)
}

pub fn decode_report(bytes: &[u8]) -> Result<NodeReport, FormatError> {
    let report: NodeReport = dto::open(REPORT, VERSION, bytes)?;
    let of_receipt = report.receipt.iter().flat_map(|receipt| receipt.waits_for.iter().chain([&receipt.dot]));
    report.vector.iter().chain(of_receipt).try_for_each(|dot| dto::check_dot(REPORT, *dot).map(drop))?;
    Ok(report)
}
