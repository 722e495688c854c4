//! `POST /bootstrap`: tells a node with a new data directory to stop waiting for the cluster's data (to stop *loading*). A new
//! cluster can then start although some of its hosts are missing.

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use crate::common::problem::{self, Problem};
use crate::common::refusals::refusals;
use crate::common::{query, view};

/// The node is not loading.
#[derive(Serialize, ToSchema)]
struct Bootstrapped {
    node: u32,
    /// Whether the request has ended its loading.
    was_loading: bool,
}

refusals!(Refusals: query::NONE_KNOWN, problem::OF_STORE);

/// End the loading of this node
///
/// The node then serves the data that it has, also after a restart. The peers that reach it stop loading, too. Use this only for a
/// new cluster, or if all nodes that had the data are lost.
#[utoipa::path(
    post, path = "/bootstrap", operation_id = "bootstrap", tag = "node",
    responses((status = 200, description = "The node is not loading", body = Bootstrapped), Refusals),
)]
pub(super) async fn bootstrap(State(state): SharedClusterState, uri: Uri) -> Result<Response, Problem> {
    let [] = query::params(uri.query(), [])?;
    let was_loading = state.node.end_loading().await?;
    if was_loading {
        tracing::info!("a client has ended the loading: this node serves the data that it has");
    }
    Ok(view::json(&Bootstrapped { node: state.node.members().own.0, was_loading }))
}
