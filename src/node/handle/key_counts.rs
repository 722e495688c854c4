//! How many keys the Redis port shows in each database, and the worker that keeps these counts ready.
//!
//! The worker counts all keys after a start and after a state transfer. `DBSIZE` waits for the result, while other commands go on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_protocol::types::KeyCounts;
use causeway_storage::{Storage, StorageError};
use causeway_util::background::{Worker, WorkerState};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::channels::views::Views;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a count, the worker pauses for at least this multiple of the time that the count took.
const REST_FACTOR: u32 = 4;
const MAX_START_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct KeyCounter {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) views: Arc<Views>,
}

impl KeyCounter {
    /// Returns the counts without waiting. During a new count, returns the last known counts. Returns `None` until the first count
    /// has ended.
    pub fn recent(&self) -> Option<KeyCounts> {
        self.storage.disk().recent_key_counts(self.views.cluster_time())
    }

    pub async fn until_counted(&self) -> Result<(), StorageError> {
        let storage = self.storage.clone();
        let now = self.views.cluster_time();
        if self.storage.disk().counted_keys(now).is_some() {
            return Ok(());
        }
        let counted = spawn_blocking(move || storage.disk().count_keys(now).map(drop)).await;
        counted.unwrap_or_else(|error| Err(StorageError::Engine(error.to_string())))
    }

    /// Starts the worker that keeps the counts ready. Returns after the first count, or after a second.
    pub async fn start(self) {
        let (first_count, counted) = oneshot::channel();
        KeyCountWorker { counter: self, first_count: Some(first_count) }.spawn();
        // The worker sends nothing: it drops the sender after its first count.
        let _ = timeout(MAX_START_DELAY, counted).await;
    }
}

struct KeyCountWorker {
    counter: KeyCounter,
    first_count: Option<oneshot::Sender<()>>,
}

impl Worker for KeyCountWorker {
    const NAME: &str = "the count of keys";

    async fn work(&mut self) -> WorkerState {
        let began = Instant::now();
        if let Err(error) = self.counter.until_counted().await {
            // The store logs a damaged record itself.
            tracing::debug!(%error, "the keys were not counted");
        }
        self.first_count = None;
        WorkerState::Idle(CHECK_INTERVAL.max(REST_FACTOR * began.elapsed()))
    }
}
