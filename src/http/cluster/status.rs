//! `GET /status`: this node's view of itself and its peers. The node sends no request to a peer for it.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format::report::{DamageReport, LinkReport, TransferReport, UnknownMember};
use causeway_protocol::replica::{LinkId, Protocol, View};
use causeway_status::Inspector;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use super::caches::CachesView;
use super::draining::DrainView;
use super::ordered::OrderedDatabasesView;
use super::sessions::SessionsView;
use crate::common::access::KeyAccess;
use crate::common::problem::{self, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, time, vector};
use crate::common::{blocking, query};

/// How many incarnations of each node the JSON field `ancestry` shows.
const SHOWN_INCARNATIONS: usize = 256;

/// This node's view of itself and its peers.
#[derive(Serialize, ToSchema)]
#[schema(as = Status)]
struct StatusView {
    /// This node's id.
    node: u32,
    /// The cluster's name.
    cluster: String,
    /// The cluster's id; `null` until all members have reached each other with release 0.9.0 or later.
    #[schema(required)]
    cluster_id: Option<String>,
    /// The version of the node's binary.
    version: String,
    /// The source revision that the node's binary was built from; `null` if unknown.
    #[schema(required)]
    revision: Option<&'static str>,
    protocol: ProtocolView,
    /// The number of nodes in the configured list.
    members: usize,
    /// The time by which values expire. It follows the clocks of a majority of the members.
    #[schema(format = DateTime)]
    cluster_time: String,
    /// This node's clock minus the median of the members' clocks, as last heard.
    clock_offset_seconds: f64,
    /// Whether the clocks of a majority have agreed since this node started, or a peer has passed such a time on. Until then,
    /// `cluster_time` is this node's own clock, and the node removes no expired values.
    clocks_agreed: bool,
    /// For each origin, the last of its ops that is visible on this node.
    vector: BTreeMap<String, u64>,
    /// For each node, the number of its incarnations: starts that were followed by a write. The id 4294967295 stands for
    /// ordered writes, which have an incarnation for each term, without a limit.
    incarnations: BTreeMap<String, usize>,
    /// For each origin, the last ops of earlier incarnations of its node. A node that has the origin's first op also
    /// has these. Shows the newest 256 incarnations of each node.
    ancestry: BTreeMap<String, Vec<String>>,
    /// The number of keys that have a value.
    keys: u64,
    /// The number of values of all keys.
    siblings: u64,
    /// The number of keys with more than one sibling.
    conflicts: u64,
    /// The size of the node's data on disk.
    disk_bytes: u64,
    /// `serving`, `stalled`, `catching-up`, `draining` or `read-only`; of several, the last. Only a serving node passes
    /// `/readyz/strict`.
    state: &'static str,
    /// Whether this node has caught up, since its start, with the peers that it reaches. Also true if it reaches none, unless it is loading.
    caught_up: bool,
    /// Whether the data directory is new, and this node still waits for the cluster's data. It then rejects most requests.
    loading: bool,
    /// Whether a commit failed. The node then rejects writes until it is restarted.
    read_only: bool,
    /// Damaged data on this node that is not repaired yet; `null` if none is known.
    #[schema(required)]
    damage: Option<DamageView>,
    /// Duplicate node ids: ids of this node or of others that two running processes use.
    twins: Vec<DuplicateIdView>,
    /// The node that this node names as the primary of ordered databases and of Sentinel clients; `null` if none.
    #[schema(required)]
    primary: Option<u32>,
    ordered: OrderedDatabasesView,
    /// The peers whose settings for ordered databases differ from this node's, as last heard. Nodes without a Redis port don't count.
    ordered_differs: Vec<u32>,
    /// `null` if the node has no cache databases.
    #[schema(required)]
    caches: Option<CachesView>,
    /// `null` if the node has no session databases.
    #[schema(required)]
    sessions: Option<SessionsView>,
    /// The progress of draining this node; `null` if it is not being drained.
    #[schema(required)]
    draining: Option<DrainView>,
    /// Node ids that the configuration lists as removed. This node rejects their writes.
    removed: Vec<u32>,
    /// Whether this node rejects all writes, because the other nodes have removed it.
    is_removed: bool,
    /// Nodes that sent writes since this node started, but are not in the configured list; at most 16.
    unknown_members: Vec<UnknownMemberView>,
    /// Requests of clients and peers whose writes wait for the disk.
    waiting_requests: u64,
    delivery_buffer: DeliveryBufferView,
    received_ops: ReceivedOpsView,
    /// The state transfer to this node; `null` if there is none.
    #[schema(required)]
    catching_up: Option<TransferView>,
    /// The other nodes, in the configured order.
    peers: Vec<PeerView>,
}

/// Which records of this node are damaged.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Damage)]
pub(super) struct DamageView {
    /// Whether records of keys are damaged. Reads of some keys then fail until a state transfer from a peer replaces
    /// them.
    keys: bool,
    /// Whether the op log is damaged. The node then drops the log up to there within a few seconds.
    log: bool,
}

impl From<DamageReport> for DamageView {
    fn from(DamageReport { keys, log }: DamageReport) -> Self {
        Self { keys, log }
    }
}

/// The progress of a state transfer: one node sends another its whole state.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = StateTransfer)]
pub(super) struct TransferView {
    /// The other node.
    peer: u32,
    #[schema(format = DateTime)]
    began: String,
    /// The number of keys transferred so far; `bytes` is their size.
    keys: u64,
    bytes: u64,
    /// The approximate number of all keys.
    all_keys: u64,
    /// The approximate time that the rest takes; `null` if unknown.
    #[schema(required)]
    left_seconds: Option<f64>,
}

impl From<TransferReport> for TransferView {
    fn from(report: TransferReport) -> Self {
        let TransferReport { peer, began_ms, keys, bytes, all_keys, left_ms } = report;
        let left_seconds = left_ms.map(|ms| ms as f64 / 1e3);
        Self { peer, began: time(WallMs(began_ms)), keys, bytes, all_keys, left_seconds }
    }
}

/// A node of the same cluster that is not in the configured list.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = UnknownMember)]
pub(super) struct UnknownMemberView {
    node: u32,
    /// When it last sent writes.
    #[schema(format = DateTime)]
    heard: String,
}

impl From<&UnknownMember> for UnknownMemberView {
    fn from(unknown: &UnknownMember) -> Self {
        Self { node: unknown.node, heard: time(WallMs(unknown.heard_ms)) }
    }
}

/// Received ops that can't be made visible yet.
#[derive(Serialize, ToSchema)]
#[schema(as = DeliveryBuffer)]
struct DeliveryBufferView {
    ops: usize,
    /// The missing ops that they wait for.
    waits_for: Vec<String>,
}

/// A node id that two running processes use: a copied volume was started, or two nodes were given the same id.
#[derive(Serialize, ToSchema)]
#[schema(as = Twin)]
struct DuplicateIdView {
    node: u32,
    /// When this node noticed it.
    #[schema(format = DateTime)]
    since: String,
}

/// The ops that peers sent since this node started.
#[derive(Serialize, ToSchema)]
#[schema(as = ReceivedOps)]
struct ReceivedOpsView {
    total: u64,
    /// Ops that this node already had.
    redundant: u64,
    /// The number of requests in which they came.
    pushes: u64,
}

/// A configured peer.
#[derive(Serialize, ToSchema)]
#[schema(as = Peer)]
struct PeerView {
    /// The peer's id; `null` until the peer has reported it.
    #[schema(required)]
    node: Option<u32>,
    /// The version of the peer's binary; `null` until the peer has reported it.
    #[schema(required)]
    version: Option<String>,
    /// `null` until this node has heard from the peer.
    #[schema(required)]
    protocol: Option<ProtocolView>,
    #[serde(flatten)]
    way: ReachabilityView,
}

/// The versions of the replication protocol that a node speaks, both ends included.
#[derive(Serialize, ToSchema)]
#[schema(as = Protocol)]
struct ProtocolView {
    oldest: u32,
    newest: u32,
}

impl From<Protocol> for ProtocolView {
    fn from(Protocol { oldest, newest }: Protocol) -> Self {
        Self { oldest, newest }
    }
}

/// The state of the link to a peer.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Way)]
pub(super) struct ReachabilityView {
    address: String,
    /// Since when the peer is unreachable; `null` while it is reachable.
    #[schema(required, format = DateTime)]
    pub(super) away_since: Option<String>,
    /// Why the peer is unreachable or can't get the ops that it lacks, in a sentence; `null` if all is well.
    #[schema(required)]
    why: Option<String>,
    /// When the peer last responded or sent something.
    #[schema(required, format = DateTime)]
    heard: Option<String>,
    /// Whether the peer has all ops that are visible on this node; `null` until the peer has reported it.
    #[schema(required)]
    pub(super) up_to_date: Option<bool>,
    /// The number of ops in this node's log that the peer lacks.
    pub(super) ops_to_ship: u64,
    /// The bytes of these ops, as they are sent.
    bytes_to_ship: u64,
    /// When the oldest of these ops was accepted.
    #[schema(required, format = DateTime)]
    oldest_waiting: Option<String>,
    /// The state transfer to the peer, which lacks ops that the log no longer contains; `null` if there is none.
    #[schema(required)]
    state_transfer: Option<TransferView>,
}

refusals!(StatusRefusals: query::NONE_KNOWN, problem::OF_STORE);

/// Show this node's view of itself and its peers
///
/// The node asks no other node for this.
#[utoipa::path(
    get, path = "/status", operation_id = "status", tag = "node",
    responses((status = 200, description = "The node's status", body = StatusView), StatusRefusals),
)]
pub(super) async fn status(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let access = KeyAccess::of(request.extensions());
    blocking(move || Ok(view::json(&report(&state.inspector, state.options.revision, &access)?))).await
}

fn report(inspector: &Inspector, revision: Option<&'static str>, access: &KeyAccess) -> Result<StatusView, Problem> {
    let node = inspector.node();
    // Reads whether the node has caught up before it reads the view, which has the version vector. So a response that says "caught
    // up" also shows the ops with which the node caught up.
    let state = node.health().state().name();
    let loading = node.health().is_loading();
    let caught_up = !node.health().catch_up().is_behind() && !loading;
    let view: &View = &node.view();
    let report = inspector.report(None)?;
    let ancestry = view.ancestry.nearest(&view.vector, SHOWN_INCARNATIONS);
    let ordered = OrderedDatabasesView::new(&report, access);
    let members = report.members;
    let twins = view.duplicate_ids.iter().map(|(node, since)| DuplicateIdView { node: node.0, since: time(*since) });
    Ok(StatusView {
        node: report.node,
        cluster: node.members().cluster.to_string(),
        cluster_id: view.cluster_id.map(|id| id.to_string()),
        version: report.version,
        revision,
        protocol: Protocol::OWN.into(),
        members: node.members().count,
        cluster_time: time(node.cluster_time()),
        clock_offset_seconds: view.time.own_skew_ms as f64 / 1e3,
        clocks_agreed: view.time.is_agreed,
        vector: vector(report.vector),
        incarnations: view.incarnations().into_iter().map(|(node, count)| (node.to_string(), count)).collect(),
        ancestry: ancestry.into_iter().map(|(origin, parents)| (origin.to_string(), names(parents))).collect(),
        keys: report.keys,
        siblings: report.siblings,
        conflicts: report.conflicts,
        disk_bytes: report.disk_bytes,
        state,
        caught_up,
        loading,
        read_only: report.read_only,
        damage: report.damage.map(DamageView::from),
        twins: twins.collect(),
        primary: report.primary,
        ordered,
        caches: report.cache.map(CachesView::from),
        sessions: report.sessions.map(SessionsView::from),
        ordered_differs: inspector.differently_ordered_peers(),
        draining: node.drain_progress().map(DrainView::from),
        removed: members.removed,
        is_removed: members.is_removed,
        unknown_members: members.unknown.iter().map(UnknownMemberView::from).collect(),
        waiting_requests: report.waiting_requests,
        delivery_buffer: DeliveryBufferView { ops: view.waiting_ops, waits_for: names(&view.waiting_for) },
        received_ops: ReceivedOpsView {
            total: view.received_ops,
            redundant: view.redundant_ops,
            pushes: view.received_pushes,
        },
        catching_up: report.incoming_transfer.map(TransferView::from),
        peers: report.links.iter().enumerate().map(|(index, link)| peer(inspector, view, index, link)).collect(),
    })
}

pub(super) fn names<'a>(dots: impl IntoIterator<Item = &'a Dot>) -> Vec<String> {
    dots.into_iter().map(Dot::to_string).collect()
}

fn peer(inspector: &Inspector, view: &View, index: usize, link: &LinkReport) -> PeerView {
    let protocol = view.links.get(index).and_then(|link| link.protocol);
    PeerView {
        node: link.to,
        version: inspector.version_of(LinkId(index)),
        protocol: protocol.map(ProtocolView::from),
        way: link.into(),
    }
}

impl From<&LinkReport> for ReachabilityView {
    fn from(link: &LinkReport) -> Self {
        let time = |at: Option<u64>| at.map(|at| time(WallMs(at)));
        Self {
            address: link.address.clone(),
            away_since: time(link.unreachable_since_ms),
            why: link.why.clone(),
            heard: time(link.heard_ms),
            up_to_date: link.up_to_date,
            ops_to_ship: link.ops_to_ship,
            bytes_to_ship: link.bytes_to_ship,
            oldest_waiting: time(link.oldest_waiting_ms),
            state_transfer: link.state_transfer.map(TransferView::from),
        }
    }
}
