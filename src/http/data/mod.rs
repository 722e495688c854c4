//! The routes that applications use: read, write, list and watch keys.

pub(super) mod delete_prefix;
pub(super) mod elements;
pub(super) mod groups;
pub(super) mod key;
pub(super) mod keys;
pub(super) mod read;
pub(super) mod read_many;
pub(super) mod session;
pub(super) mod set;
pub(super) mod watch;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, patch};
use causeway_node::NodeHandle;
use causeway_status::Inspector;
use session::StateContexts;
use tokio::sync::Semaphore;
use watch::{ProcessId, WatchDispatcher, WatchedLog};

use super::common::answers::AnswerMemory;
use super::common::options::HttpOptions;
use super::common::routes;

struct DataState {
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
    contexts: StateContexts,
    /// Limits concurrent watches.
    watchers: Arc<Semaphore>,
    /// Limits how many watches read collections concurrently.
    collection_readers: Arc<Semaphore>,
    watched_log: Arc<WatchedLog>,
    dispatcher: WatchDispatcher,
    process: ProcessId,
}

type SharedDataState = State<Arc<DataState>>;

pub(super) fn router(
    node: NodeHandle,
    inspector: Inspector,
    options: Arc<HttpOptions>,
    answers: Arc<AnswerMemory>,
) -> Router {
    let state = DataState {
        contexts: StateContexts::new(),
        watchers: Arc::new(Semaphore::new(options.limits.watchers)),
        collection_readers: Arc::new(Semaphore::new(watch::COLLECTION_READERS)),
        watched_log: Arc::default(),
        dispatcher: WatchDispatcher::default(),
        process: ProcessId::new(),
        node,
        inspector,
        options,
        answers,
    };
    Router::new()
        .route(routes::READ, get(read::read).post(read_many::read_many))
        .route(routes::SET, patch(set::set))
        .route(routes::KEYS, get(keys::keys).delete(delete_prefix::delete_prefix))
        .route(&format!("{}{{*key}}", routes::BEFORE_KEY), get(key::get).put(key::put).delete(key::delete))
        .route(routes::ELEMENTS, get(elements::elements))
        .route(routes::GROUPS, get(groups::groups))
        .route(routes::CONFLICTS, get(keys::conflicts))
        .route(routes::WATCH, get(watch::watch))
        .with_state(Arc::new(state))
}
