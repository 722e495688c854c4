//! The routes for operators' tools: health checks, metrics, backups and fingerprints.

pub(super) mod archive;
pub(super) mod backup;
pub(super) mod fingerprint;
pub(super) mod lookup;
pub(super) mod monitoring;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use causeway_node::NodeHandle;
use causeway_status::Inspector;
use tokio::sync::Semaphore;

use super::common::answers::AnswerMemory;
use super::common::options::HttpOptions;
use super::common::routes;

struct AdminState {
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
    /// Limits concurrent fingerprint requests, which scan the whole store.
    walks: Arc<Semaphore>,
    /// Limits concurrent backups.
    backups: Arc<Semaphore>,
}

type SharedAdminState = State<Arc<AdminState>>;

pub(super) fn router(
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
) -> Router {
    let state = AdminState {
        walks: Arc::new(Semaphore::new(fingerprint::MAX_WALKS)),
        backups: Arc::new(Semaphore::new(backup::MAX_BACKUPS)),
        node,
        inspector,
        options,
        answers,
    };
    Router::new()
        // HAProxy's health check sends `OPTIONS`, unless its configuration names a method.
        .route(routes::LIVEZ, get(monitoring::live).options(monitoring::live))
        .route(routes::READYZ, get(monitoring::ready).options(monitoring::ready))
        .route(routes::READYZ_REDIS, get(monitoring::ready_for_redis).options(monitoring::ready_for_redis))
        .route(routes::READYZ_STRICT, get(monitoring::strictly_ready).options(monitoring::strictly_ready))
        .route(routes::METRICS, get(monitoring::metrics))
        .route(routes::BACKUP, get(backup::backup))
        .route(routes::BACKUP_OPS, get(archive::fetch_ops))
        .route(routes::BACKUP_KEYS, post(archive::return_keys))
        .route(routes::BACKUP_LOOKUP, post(lookup::look_up))
        .route(routes::FINGERPRINT, get(fingerprint::fingerprint))
        .with_state(Arc::new(state))
}
