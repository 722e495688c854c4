//! `GET /writes/{dot}`: which nodes have a write and since when, and why the others lack it.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use causeway_node::wall_now;
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format::report::{NodeReport, WriteReceipt};
use causeway_protocol::format::{self, MAX_COUNTER};
use causeway_protocol::replica::{LinkView, OpRange, View};
use causeway_status::{PeerReport, REPORT_TIMEOUT};
use serde::Serialize;
use utoipa::ToSchema;

use super::status::names;
use super::{ClusterState, SharedClusterState};
use crate::common::params::DotInPath;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, time, trace_id};
use crate::common::{blocking, query};

/// The response names at most this many keys.
const MAX_KEYS: usize = 100;

/// A write, and the nodes that have it.
#[derive(Serialize, ToSchema)]
#[schema(as = Receipt)]
struct WriteView {
    dot: String,
    /// The node that accepted the write, or 4294967295 for a write that the Raft group has ordered.
    node: u32,
    /// This, `trace_id`, `keys` and `messages` are known only while this node's log contains the write.
    #[schema(required, format = DateTime)]
    written_at: Option<String>,
    #[schema(required)]
    trace_id: Option<String>,
    keys: Vec<String>,
    keys_left_out: usize,
    /// How many pub/sub messages the write publishes.
    messages: usize,
    nodes: Vec<WriteNodeView>,
}

/// What is known about the write on one node.
#[derive(Serialize, ToSchema)]
#[schema(as = NodeOfReceipt)]
struct WriteNodeView {
    #[schema(required)]
    node: Option<u32>,
    /// The address at which this node reaches the other; `null` for itself.
    #[schema(required)]
    address: Option<String>,
    /// Whether the node has the write; `null` if unknown.
    #[schema(required)]
    has: Option<bool>,
    /// Since when the write is visible there; `null` if the node lacks it or does not remember.
    #[schema(required, format = DateTime)]
    visible_at: Option<String>,
    /// The time at which `has` was known to be true or false.
    #[schema(required, format = DateTime)]
    as_of: Option<String>,
    #[schema(required)]
    blocked_by: Option<BlockedView>,
}

/// Why a node lacks the write.
#[derive(Serialize, ToSchema)]
#[schema(as = Blocked)]
struct BlockedView {
    /// `away`: the node is unreachable from here. `behind`: it gets other writes first. `waits`: it holds back writes
    /// that wait for others. `unknown`.
    kind: &'static str,
    #[schema(required, format = DateTime)]
    since: Option<String>,
    /// How many earlier writes of the same origin the node lacks.
    ops_before: u64,
    waits_for: Vec<String>,
    detail: String,
}

refusals!(Refusals: query::NONE_KNOWN, problem::OF_STORE, &[Kind::BadDot, Kind::UnknownWrite]);

/// Show which nodes have a write
///
/// The response shows since when a node has it, or why the node lacks it. This node asks all peers for up to a second.
#[utoipa::path(
    get, path = "/writes/{dot}", operation_id = "receipt", tag = "cluster",
    params(DotInPath),
    responses((status = 200, description = "The receipt", body = WriteView), Refusals),
)]
pub(super) async fn receipt(
    State(state): SharedClusterState,
    dot: Result<Path<String>, PathRejection>,
    uri: Uri,
) -> Result<Response, Problem> {
    let [] = query::params(uri.query(), [])?;
    let Path(dot) = dot.map_err(|_| Problem::new(Kind::BadDot, "the path is not UTF-8"))?;
    let dot: Dot = dot.parse().map_err(|error| Problem::new(Kind::BadDot, format!("{error}")))?;
    if dot.counter > MAX_COUNTER {
        return Err(Problem::new(Kind::BadDot, format!("{dot} has an invalid counter")));
    }
    let reports = state.inspector.ask(Some(dot), REPORT_TIMEOUT).await;
    let view = state.node.view();
    let includes = |link: &LinkView| link.vector.as_ref().is_some_and(|theirs| view.ancestry.covers(theirs, dot));
    let says = |report: &Option<PeerReport>| of_write(report.as_ref(), dot).is_some_and(|receipt| receipt.has);
    if !view.ancestry.covers(&view.vector, dot) && !view.links.iter().any(includes) && !reports.iter().any(says) {
        return Err(unknown(&state, dot, &reports));
    }
    blocking(move || Ok(view::json(&report(&state, dot, &reports)?))).await
}

/// Returns the receipt for the write `dot` from a peer's report, however old the report is.
fn of_write(report: Option<&PeerReport>, dot: Dot) -> Option<&WriteReceipt> {
    report?.content.receipt.as_ref().filter(|receipt| receipt.dot == dot)
}

/// Returns the error for a write that none of the responding nodes has. The error lists the peers that did not respond, because
/// they may have the write.
fn unknown(state: &ClusterState, dot: Dot, reports: &[Option<PeerReport>]) -> Problem {
    let answered = |report: &Option<PeerReport>| {
        report.as_ref().is_some_and(|report| report.at.elapsed() <= 2 * REPORT_TIMEOUT)
            && of_write(report.as_ref(), dot).is_some()
    };
    let addresses = state.node.members().addresses.iter().zip(reports);
    let silent: Vec<String> =
        addresses.filter(|(_, report)| !answered(report)).map(|(address, _)| address.clone()).collect();
    let detail = match silent.is_empty() {
        true => format!("no node has a write {dot}"),
        false => format!("this node does not know a write {dot}, and {} can't be asked now", silent.join(" and ")),
    };
    Problem::new(Kind::UnknownWrite, detail).with("dot", dot.to_string()).with("not_asked", silent)
}

fn report(state: &ClusterState, dot: Dot, reports: &[Option<PeerReport>]) -> Result<WriteView, Problem> {
    let view = state.node.view();
    let stored = state.inspector.logged(dot)?;
    let op = stored.as_ref().map(|stored| format::op::outline(&stored.bytes)).transpose();
    let op = op.map_err(|error| Problem::new(Kind::StorageUnreadable, format!("op {dot}: {error}")))?;
    let own = state.inspector.report(Some(dot))?;
    let mut nodes: Vec<WriteNodeView> = (0..view.links.len())
        .map(|index| {
            let report = reports.get(index).and_then(Option::as_ref);
            let why = own.links.get(index).and_then(|link| link.why.clone());
            WriteNodeView {
                address: state.node.members().addresses.get(index).cloned(),
                ..on_peer(&view, index, report, why, dot)
            }
        })
        .collect();
    nodes.push(on_this(&own, wall_now()));
    nodes.sort_by_key(|node| (node.node.is_none(), node.node));
    let keys = op.iter().flat_map(|op| op.keys());
    Ok(WriteView {
        dot: dot.to_string(),
        node: dot.origin.node.0,
        written_at: op.as_ref().map(|op| time(op.hlc.wall())),
        trace_id: op.as_ref().and_then(|op| trace_id(op.trace)),
        keys: keys.clone().take(MAX_KEYS).map(str::to_owned).collect(),
        keys_left_out: keys.count().saturating_sub(MAX_KEYS),
        messages: op.as_ref().map_or(0, |op| op.message_count()),
        nodes,
    })
}

fn on_this(own: &NodeReport, now: WallMs) -> WriteNodeView {
    let receipt = own.receipt.as_ref();
    let has = receipt.is_some_and(|receipt| receipt.has);
    WriteNodeView {
        node: Some(own.node),
        address: None,
        has: Some(has),
        visible_at: receipt.and_then(|receipt| receipt.visible_ms).map(|at| time(WallMs(at))),
        as_of: Some(time(now)),
        blocked_by: (!has).then(|| waiting(receipt, "it has not arrived on this node")),
    }
}

/// Describes the write at one peer. Uses the peer's receipt if there is one, and otherwise the peer's last known version vector.
/// If the vector includes the write but the receipt does not, the vector takes precedence.
fn on_peer(view: &View, index: usize, report: Option<&PeerReport>, why: Option<String>, dot: Dot) -> WriteNodeView {
    let link = &view.links[index];
    let report = report.filter(|report| link.node.is_none_or(|node| node.0 == report.content.node));
    let receipt = of_write(report, dot);
    let said = link.vector.as_ref().map(|theirs| view.ancestry.covers(theirs, dot));
    let (has, as_of) = match (receipt, report) {
        (Some(receipt), Some(report)) if receipt.has || said != Some(true) => {
            let age_ms = report.at.elapsed().as_millis() as u64;
            (Some(receipt.has), Some(WallMs(wall_now().0.saturating_sub(age_ms))))
        }
        _ => (said, link.heard.filter(|_| said.is_some())),
    };
    WriteNodeView {
        node: link.node.map(|node| node.0),
        address: None,
        has,
        visible_at: receipt.and_then(|receipt| receipt.visible_ms).map(|at| time(WallMs(at))),
        as_of: as_of.map(time),
        blocked_by: (has != Some(true)).then(|| blocked(view, link, receipt, why, dot)),
    }
}

fn blocked(view: &View, link: &LinkView, receipt: Option<&WriteReceipt>, why: Option<String>, dot: Dot) -> BlockedView {
    let before = |range: &OpRange| range.origin == dot.origin && range.first < dot.counter;
    let lacks = view.lacks(link);
    let ops_before = lacks.iter().find(|range| before(range)).map_or(0, |range| dot.counter - range.first);
    let answer = match (link.unreachable_since, receipt) {
        (Some(since), _) => BlockedView {
            kind: "away",
            since: Some(time(since)),
            detail: format!("it is unreachable from this node: {}", why.as_deref().unwrap_or("it does not respond")),
            ..waiting(None, "")
        },
        (None, Some(receipt)) => waiting(Some(receipt), why.as_deref().unwrap_or("it is in transit")),
        (None, None) => BlockedView { kind: "unknown", ..waiting(None, "that node has not reported its progress") },
    };
    BlockedView { ops_before, ..answer }
}

fn waiting(receipt: Option<&WriteReceipt>, otherwise: &str) -> BlockedView {
    let waits_for = receipt.map_or_else(Vec::new, |receipt| names(&receipt.waits_for));
    let (kind, detail) = match waits_for.is_empty() {
        true => ("behind", otherwise.to_owned()),
        false => ("waits", "that node holds ops back until their dependencies arrive".to_owned()),
    };
    BlockedView { kind, since: None, ops_before: 0, waits_for, detail }
}
