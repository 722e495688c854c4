//! `GET /cluster` shows all nodes and the links between them. `GET /cluster/events` streams the same data. This node asks its
//! peers for their node reports. For a peer that does not respond, it shows the last report that it has.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::wall_now;
use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::{LatencyReport, LinkReport, NodeReport};
use causeway_protocol::replica::View;
use causeway_status::{PeerReport, REPORT_TIMEOUT};
use serde::Serialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::backup::BackupView;
use super::caches::CachesView;
use super::ordered::OrderedDatabasesView;
use super::sessions::SessionsView;
use super::status::{DamageView, ReachabilityView, TransferView, UnknownMemberView};
use super::usage::UsageView;
use super::{ClusterState, SharedClusterState};
use crate::common::access::KeyAccess;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::sse::{self, EventName, EventSender, StreamEnd};
use crate::common::view::{self, time, vector};
use crate::common::{blocking, query};

/// How long the first event of a stream waits for the reports of peers. The timeout is short, because a person may be waiting for
/// the console to load.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// The limit for concurrent streams of events.
pub(super) const MAX_WATCHERS: usize = 64;

/// The shortest and the longest interval between two events. Only a link that fails or recovers causes an event before the shortest
/// interval is over.
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The cluster as one node knows it.
#[derive(Serialize, ToSchema)]
#[schema(as = Cluster)]
struct ClusterView<'a> {
    node: u32,
    cluster: &'a str,
    #[schema(format = DateTime)]
    at: String,
    /// The URL of a trace; `{trace_id}` stands for its id.
    #[schema(required)]
    traces_url: Option<&'a str>,
    backup: BackupView,
    nodes: &'a [ClusterNodeView],
}

#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = NodeOfCluster)]
struct ClusterNodeView {
    /// The node's id; `null` until the node has reported it.
    #[schema(required)]
    node: Option<u32>,
    /// The address at which the responding node reaches it; `null` for itself.
    #[schema(required)]
    address: Option<String>,
    #[serde(rename = "self")]
    is_self: bool,
    /// The age of `facts`.
    #[schema(required)]
    age_ms: Option<u64>,
    #[schema(required)]
    facts: Option<NodeReportView>,
}

/// The report of a node about itself.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Facts)]
struct NodeReportView {
    version: String,
    #[schema(format = DateTime)]
    started: String,
    keys: u64,
    siblings: u64,
    conflicts: u64,
    disk_bytes: u64,
    read_only: bool,
    /// Duplicate node ids that the node knows of: ids that two running processes use.
    twins: Vec<u32>,
    /// The node that it names as the primary of ordered databases and of Sentinel clients; `null` if none.
    #[schema(required)]
    primary: Option<u32>,
    ordered: OrderedDatabasesView,
    /// `null` if the node has no cache databases.
    #[schema(required)]
    caches: Option<CachesView>,
    /// `null` if the node has no session databases.
    #[schema(required)]
    sessions: Option<SessionsView>,
    /// `null` if the node has not reported it.
    #[schema(required)]
    usage: Option<UsageView>,
    waiting_requests: u64,
    /// The number of received ops that can't be made visible yet.
    delivery_buffer: u64,
    log_ops: u64,
    /// The state transfer to the node; `null` if there is none.
    #[schema(required)]
    catching_up: Option<TransferView>,
    vector: BTreeMap<String, u64>,
    /// Node ids that its configuration lists as removed.
    removed: Vec<u32>,
    /// Nodes that sent it writes and are not in its list.
    unknown_members: Vec<UnknownMemberView>,
    /// Whether the node is being drained: it rejects writes, and is to be stopped permanently.
    draining: bool,
    /// Whether the node rejects all writes, because the other nodes have removed it.
    is_removed: bool,
    /// Damaged data that the node knows of; `null` if none.
    #[schema(required)]
    damage: Option<DamageView>,
    /// The links to the other nodes in its list.
    links: Vec<LinkReportView>,
}

/// The link from a node to one of its peers.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Link)]
struct LinkReportView {
    #[schema(required)]
    to: Option<u32>,
    #[serde(flatten)]
    way: ReachabilityView,
    #[schema(required)]
    latency_ms: Option<LatencyView>,
}

/// The time from the acceptance of writes to their acknowledgement, in milliseconds.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Latency)]
pub(super) struct LatencyView {
    ops: u64,
    p50: f64,
    p99: f64,
    max: f64,
}

impl From<LatencyReport> for LatencyView {
    fn from(latency: LatencyReport) -> Self {
        let ms = |us: u64| us as f64 / 1e3;
        let LatencyReport { ops, p50_us, p99_us, max_us } = latency;
        Self { ops, p50: ms(p50_us), p99: ms(p99_us), max: ms(max_us) }
    }
}

impl NodeReportView {
    fn new(report: &NodeReport, access: &KeyAccess) -> Self {
        let members = &report.members;
        Self {
            version: report.version.clone(),
            started: time(WallMs(report.started_ms)),
            keys: report.keys,
            siblings: report.siblings,
            conflicts: report.conflicts,
            disk_bytes: report.disk_bytes,
            read_only: report.read_only,
            twins: report.duplicate_ids.clone(),
            primary: report.primary,
            ordered: OrderedDatabasesView::new(report, access),
            caches: report.cache.map(CachesView::from),
            sessions: report.sessions.map(SessionsView::from),
            usage: report.usage.map(UsageView::from),
            waiting_requests: report.waiting_requests,
            delivery_buffer: report.waiting_ops,
            log_ops: report.log_ops,
            catching_up: report.incoming_transfer.map(TransferView::from),
            vector: vector(report.vector.iter().copied()),
            removed: members.removed.clone(),
            unknown_members: members.unknown.iter().map(UnknownMemberView::from).collect(),
            draining: members.draining,
            is_removed: members.is_removed,
            damage: report.damage.map(DamageView::from),
            links: report.links.iter().map(LinkReportView::from).collect(),
        }
    }
}

impl From<&LinkReport> for LinkReportView {
    fn from(link: &LinkReport) -> Self {
        Self { to: link.to, way: link.into(), latency_ms: link.latency.map(LatencyView::from) }
    }
}

refusals!(Refusals: query::NONE_KNOWN, problem::OF_STORE);

/// Show all nodes and the links between them
///
/// The node asks the others for up to a second. For those that don't respond, it shows their last report.
#[utoipa::path(
    get, path = "/cluster", operation_id = "cluster", tag = "cluster",
    responses((status = 200, description = "The cluster", body = ClusterView), Refusals),
)]
pub(super) async fn cluster(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let reports = state.inspector.ask(None, REPORT_TIMEOUT).await;
    let nodes = nodes(&state, reports, &KeyAccess::of(request.extensions())).await?;
    Ok(view::json(&whole(&state, &nodes)))
}

fn whole<'a>(state: &'a ClusterState, nodes: &'a [ClusterNodeView]) -> ClusterView<'a> {
    let members = state.node.members();
    ClusterView {
        node: members.own.0,
        cluster: &members.cluster,
        at: time(wall_now()),
        traces_url: state.options.traces_url.as_deref(),
        backup: state.inspector.backup().into(),
        nodes,
    }
}

/// Returns all configured nodes, sorted by id. Nodes whose id is unknown come last.
async fn nodes(
    state: &Arc<ClusterState>,
    reports: Vec<Option<PeerReport>>,
    access: &KeyAccess,
) -> Result<Vec<ClusterNodeView>, Problem> {
    let inspector = state.inspector.clone();
    let own = blocking(move || Ok(inspector.recent_report()?)).await?;
    let ways = own.links.iter().zip(reports);
    let mut nodes: Vec<ClusterNodeView> = ways.map(|(link, report)| other(link, report, access)).collect();
    let facts = Some(NodeReportView::new(&own, access));
    nodes.push(ClusterNodeView { node: Some(own.node), address: None, is_self: true, age_ms: Some(0), facts });
    nodes.sort_by_key(|node| (node.node.is_none(), node.node));
    Ok(nodes)
}

fn other(link: &LinkReport, report: Option<PeerReport>, access: &KeyAccess) -> ClusterNodeView {
    // The address may now belong to a different node. In that case, ignore the last report from the address.
    let report = report.filter(|report| link.to.is_none_or(|node| node == report.content.node));
    ClusterNodeView {
        node: link.to,
        address: Some(link.address.clone()),
        is_self: false,
        age_ms: report.as_ref().map(|report| report.at.elapsed().as_millis() as u64),
        facts: report.map(|report| NodeReportView::new(&report.content, access)),
    }
}

/// Watch all nodes and the links between them
///
/// Sends server-sent events `cluster`, each with the response of `GET /cluster`: at once, when something has changed,
/// and every two seconds. The last event is `closed`.
#[utoipa::path(
    get, path = "/cluster/events", operation_id = "cluster_events", tag = "cluster",
    responses((status = 200, description = "Events", body = sse::ServerSentEvent, content_type = "text/event-stream"), Refusals),
)]
pub(super) async fn events(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let place = state.watchers.clone().try_acquire_owned().map_err(|_| {
        let detail = "this node has reached its limit of cluster event streams";
        Problem::new(Kind::Overloaded, detail).with("limit", MAX_WATCHERS)
    })?;
    let access = KeyAccess::of(request.extensions());
    let nodes = nodes(&state, state.inspector.ask(None, FIRST_REPORT_TIMEOUT).await, &access).await?;
    let first = event(&state, &nodes);
    let write = |events| send_changes(state.clone(), access, nodes, events);
    Ok(sse::answer(&request, &state.options, &state.answers, first, place, write))
}

fn event(state: &ClusterState, nodes: &[ClusterNodeView]) -> Bytes {
    sse::event(EventName::Cluster, None, &whole(state, nodes))
}

async fn send_changes(
    state: Arc<ClusterState>,
    access: KeyAccess,
    mut shown: Vec<ClusterNodeView>,
    events: EventSender,
) -> Result<Infallible, StreamEnd> {
    loop {
        shown = changed(&state, &access, &shown).await?;
        events.send(event(&state, &shown)).await?;
    }
}

/// Waits until the cluster differs from `shown` (see [`same`]), or until [`LONGEST_PAUSE`] is over. Returns the new view of the
/// nodes.
async fn changed(
    state: &Arc<ClusterState>,
    access: &KeyAccess,
    shown: &[ClusterNodeView],
) -> Result<Vec<ClusterNodeView>, StreamEnd> {
    let began = Instant::now();
    loop {
        let node = &state.node;
        let before = unreachable(&node.view());
        // A link that fails or recovers is shown at once.
        node.views().until(SHORTEST_PAUSE, |view| unreachable(view) != before).await;
        // Once the node has stopped, the wait above returns at once. End the stream then, or this loop would spin.
        if node.views().has_ended() {
            return Err(StreamEnd::Stopping);
        }
        let asking = state.inspector.clone();
        // Asks in the background, because peers that don't respond must not delay this event. The next event has the new reports.
        tokio::spawn(async move { asking.ask(None, REPORT_TIMEOUT).await });
        // The error was logged already.
        let nodes = nodes(state, state.inspector.last_reports(), access).await.map_err(|_| StreamEnd::Failed)?;
        if began.elapsed() >= LONGEST_PAUSE || !same(&nodes, shown) {
            return Ok(nodes);
        }
    }
}

/// Returns for each peer whether it is unreachable.
fn unreachable(view: &View) -> Vec<bool> {
    view.links.iter().map(|link| link.unreachable_since.is_some()).collect()
}

/// Returns whether two descriptions of the cluster's nodes agree in the fields whose change triggers an event. Ages, times of
/// contact and usage numbers, for example, are not compared.
fn same(left: &[ClusterNodeView], right: &[ClusterNodeView]) -> bool {
    let same_link = |(left, right): (&LinkReportView, &LinkReportView)| {
        let ours = &left.way;
        let theirs = &right.way;
        (left.to, &ours.away_since, ours.ops_to_ship, ours.up_to_date)
            == (right.to, &theirs.away_since, theirs.ops_to_ship, theirs.up_to_date)
    };
    let same_report = |left: &NodeReportView, right: &NodeReportView| {
        (&left.vector, left.read_only, left.delivery_buffer, left.draining)
            == (&right.vector, right.read_only, right.delivery_buffer, right.draining)
            && left.twins == right.twins
            && left.primary == right.primary
            && left.ordered == right.ordered
            && left.damage == right.damage
            && left.links.len() == right.links.len()
            && left.links.iter().zip(&right.links).all(same_link)
    };
    let same_node = |(left, right): (&ClusterNodeView, &ClusterNodeView)| {
        left.node == right.node
            && match (&left.facts, &right.facts) {
                (Some(left), Some(right)) => same_report(left, right),
                (None, None) => true,
                _ => false,
            }
    };
    left.len() == right.len() && left.iter().zip(right).all(same_node)
}
