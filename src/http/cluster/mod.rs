//! The routes about nodes and the links between them: status, findings, receipts, latencies, draining, fencing and bootstrapping.

mod backup;
pub(super) mod bootstrap;
mod caches;
pub(super) mod draining;
pub(super) mod fence;
pub(super) mod findings;
pub(super) mod latency;
mod ordered;
pub(super) mod overview;
pub(super) mod pending;
mod sessions;
pub(super) mod status;
mod usage;
pub(super) mod writes;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post, put};
use causeway_node::NodeHandle;
use causeway_status::Inspector;
use tokio::sync::Semaphore;

use super::common::answers::AnswerMemory;
use super::common::options::HttpOptions;
use super::common::routes;

struct ClusterState {
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
    /// Limits concurrent streams of `GET /cluster/events`.
    watchers: Arc<Semaphore>,
}

type SharedClusterState = State<Arc<ClusterState>>;

pub(super) fn router(
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
) -> Router {
    let state =
        ClusterState { watchers: Arc::new(Semaphore::new(overview::MAX_WATCHERS)), node, inspector, options, answers };
    Router::new()
        .route(routes::STATUS, get(status::status))
        .route(routes::FINDINGS, get(findings::findings))
        .route(routes::CLUSTER, get(overview::cluster))
        .route(routes::CLUSTER_EVENTS, get(overview::events))
        .route(routes::WRITES, get(writes::receipt))
        .route(routes::PENDING, get(pending::pending))
        .route(routes::LATENCY, get(latency::latency))
        .route(routes::DRAINING, get(draining::shown).put(draining::set))
        .route(routes::FENCE, put(fence::set))
        .route(routes::BOOTSTRAP, post(bootstrap::bootstrap))
        .with_state(Arc::new(state))
}
