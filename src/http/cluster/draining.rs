//! `/draining`: prepares this node to be stopped permanently. A draining node rejects writes, and shows which ops its peers still
//! lack.

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use causeway_node::{DrainProgress, NodeHandle, PeerBehind};
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use crate::common::problem::Problem;
use crate::common::refusals::refusals;
use crate::common::view::{self, time};
use crate::common::{body, json, query};

/// Whether this node is being drained, and the progress.
#[derive(Serialize, ToSchema)]
#[schema(as = Draining)]
struct DrainingView {
    node: u32,
    draining: bool,
    /// `null` if the node is not being drained.
    #[schema(required)]
    drain: Option<DrainView>,
}

/// The progress of draining a node.
#[derive(Serialize, ToSchema)]
#[schema(as = Drain)]
pub(super) struct DrainView {
    #[schema(format = DateTime)]
    since: String,
    /// Whether there are other configured nodes, and all of them are known to have everything that this node had.
    done: bool,
    /// Writes that were accepted before draining began and have no response yet. The clean-up of the caches counts as one.
    writes_under_way: usize,
    /// The peers that are not known to have everything.
    behind: Vec<BehindView>,
}

/// A configured peer that is not known to have everything.
#[derive(Serialize, ToSchema)]
#[schema(as = PeerBehind)]
struct BehindView {
    /// The peer's id; `null` until the peer has reported it.
    #[schema(required)]
    node: Option<u32>,
    address: String,
    /// How many ops the peer lacks, by what it last reported; `null` until it has reported.
    #[schema(required)]
    ops: Option<u64>,
    /// Since when the peer is unreachable. What it reported earlier then does not count.
    #[schema(required, format = DateTime)]
    away_since: Option<String>,
    /// Why the peer is unreachable.
    #[schema(required)]
    why: Option<String>,
}

impl From<DrainProgress> for DrainView {
    fn from(drain: DrainProgress) -> Self {
        Self {
            since: time(drain.since),
            done: drain.done,
            writes_under_way: drain.writes_under_way,
            behind: drain.behind.into_iter().map(BehindView::from).collect(),
        }
    }
}

impl From<PeerBehind> for BehindView {
    fn from(behind: PeerBehind) -> Self {
        Self {
            node: behind.node.map(|node| node.0),
            address: behind.address,
            ops: behind.ops,
            away_since: behind.unreachable_since.map(time),
            why: behind.why,
        }
    }
}

fn answer(node: &NodeHandle) -> Response {
    let drain = node.drain_progress().map(DrainView::from);
    view::json(&DrainingView { node: node.members().own.0, draining: drain.is_some(), drain })
}

refusals!(ShownRefusals: query::NONE_KNOWN);

/// Show whether this node is being drained
///
/// The response lists the peers that lack something that the node had when draining began.
#[utoipa::path(
    get, path = "/draining", operation_id = "draining", tag = "node",
    responses((status = 200, description = "The progress", body = DrainingView), ShownRefusals),
)]
pub(super) async fn shown(State(state): SharedClusterState, uri: Uri) -> Result<Response, Problem> {
    let [] = query::params(uri.query(), [])?;
    Ok(answer(&state.node))
}

refusals!(Refusals: query::NONE_KNOWN, body::REFUSALS, json::OF_FLAG);

/// Start or end the draining of this node
///
/// While it is being drained, the node rejects writes of clients (`503`), also in `/readyz`. Reads and replication
/// continue. A restart ends draining. Starting it again extends it to what the node has now.
#[utoipa::path(
    put, path = "/draining", operation_id = "set_draining", tag = "node",
    request_body(content = ref("#/components/schemas/DrainingRequest"), content_type = "application/json"),
    responses((status = 200, description = "The progress", body = DrainingView), Refusals),
)]
pub(super) async fn set(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let text = body::json(&state.options, request).await?;
    let draining = json::flag(&text.as_str()?, "draining")?;
    state.node.set_draining(draining);
    match draining {
        true => tracing::warn!("this node is being drained: it rejects writes"),
        false => tracing::info!("this node is no longer being drained: it accepts writes"),
    }
    Ok(answer(&state.node))
}
