//! `PUT /fence`: makes this node reject client writes after a migration to another cluster. Unlike a drain, a fence survives a
//! restart, and keeps the node in its load balancer, so that a running `causeway copy` can end.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_storage::Marker;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use crate::common::problem::{Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::{body, json, query, view};

/// Whether this node is fenced.
#[derive(Serialize, ToSchema)]
#[schema(as = Fence)]
struct FenceView {
    node: u32,
    fenced: bool,
}

refusals!(Refusals: query::NONE_KNOWN, body::REFUSALS, json::OF_FLAG, &[Kind::ReadOnly]);

/// Set or remove the fence of this node
///
/// A fenced node rejects the writes of clients, also after a restart. Reads and replication continue, and the node stays ready.
#[utoipa::path(
    put, path = "/fence", operation_id = "set_fence", tag = "node",
    request_body(content = ref("#/components/schemas/FenceRequest"), content_type = "application/json"),
    responses((status = 200, description = "The state is on disk", body = FenceView), Refusals),
)]
pub(super) async fn set(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let text = body::json(&state.options, request).await?;
    let fenced = json::flag(&text.as_str()?, "fenced")?;
    let stored = state.node.set_marker(Marker::Fenced, fenced).await;
    stored.map_err(|error| Problem::new(Kind::ReadOnly, format!("can't store the fence: {error}")))?;
    match fenced {
        true => tracing::warn!("this node is fenced: it rejects all writes"),
        false => tracing::info!("this node is not fenced: it accepts writes"),
    }
    Ok(view::json(&FenceView { node: state.node.members().own.0, fenced }))
}
