//! `GET /latency`: how long this node's writes took to reach each peer, over the last minutes.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_status::STEP_MS;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use super::overview::LatencyView;
use crate::common::problem::Problem;
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::view::{self, time};

/// The latencies of writes to each peer, in steps of time.
#[derive(Serialize, ToSchema)]
struct Latencies {
    step_ms: u64,
    peers: Vec<PeerLatencies>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = LatenciesOfPeer)]
struct PeerLatencies {
    #[schema(required)]
    node: Option<u32>,
    points: Vec<LatencyPoint>,
}

/// The writes that were acknowledged in one step.
#[derive(Serialize, ToSchema)]
#[schema(as = LatencyInterval)]
struct LatencyPoint {
    #[schema(format = DateTime)]
    at: String,
    #[serde(flatten)]
    latency: LatencyView,
}

refusals!(Refusals: query::NONE_KNOWN);

/// Show how long writes took to reach each peer
///
/// Covers this node's own writes of the last minutes, from acceptance to acknowledgement.
#[utoipa::path(
    get, path = "/latency", operation_id = "latency", tag = "cluster",
    responses((status = 200, description = "Steps by peer", body = Latencies), Refusals),
)]
pub(super) async fn latency(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let view = state.node.view();
    let peers = view.links.iter().map(|link| {
        let points = state.inspector.latencies(link).into_iter();
        let points = points.map(|(at, latency)| LatencyPoint { at: time(at), latency: latency.into() });
        PeerLatencies { node: link.node.map(|node| node.0), points: points.collect() }
    });
    Ok(view::json(&Latencies { step_ms: STEP_MS, peers: peers.collect() }))
}
