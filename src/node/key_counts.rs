//! How many keys the Redis port shows in each database, and the task that keeps these counts ready.

use std::time::{Duration, Instant};

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::KeyCounts;
use causeway_storage::{CountedKeys, StorageError};
use causeway_util::background::watched;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After the task has read all keys, it rests so many times as long.
const REST_FACTOR: u32 = 4;
const MAX_START_DELAY: Duration = Duration::from_secs(1);

impl NodeHandle {
    /// Returns the counts without waiting. While the keys are read again, they are the last known ones; before the first count
    /// has ended, there are none.
    pub fn key_counts(&self) -> Option<KeyCounts> {
        self.shared.storage.disk().recent_key_counts(self.cluster_time())
    }

    /// Returns the last commit's state with its exact counts. May read all keys, unless
    /// [`until_keys_are_counted`](Self::until_keys_are_counted) has just returned.
    pub fn count_keys(&self, now: WallMs) -> Result<CountedKeys, StorageError> {
        self.shared.storage.disk().count_keys(now)
    }

    pub async fn until_keys_are_counted(&self) -> Result<(), StorageError> {
        let (node, now) = (self.clone(), self.cluster_time());
        if self.shared.storage.disk().counted_keys(now).is_some() {
            return Ok(());
        }
        let counted = spawn_blocking(move || node.count_keys(now).map(drop)).await;
        counted.unwrap_or_else(|error| Err(StorageError::Engine(error.to_string())))
    }

    /// Starts a task that keeps the counts ready. Returns after the first count, or after a second.
    pub async fn start_counting_keys(self) {
        let (counted, first_count) = oneshot::channel::<()>();
        tokio::spawn(watched("the count of keys", async move {
            let mut counted = Some(counted);
            loop {
                let began = Instant::now();
                if let Err(error) = self.until_keys_are_counted().await {
                    // The store logs a damaged record itself.
                    tracing::debug!(%error, "the keys were not counted");
                }
                drop(counted.take());
                sleep(CHECK_INTERVAL.max(REST_FACTOR * began.elapsed())).await;
            }
        }));
        // The task only ever closes the channel.
        let _ = timeout(MAX_START_DELAY, first_count).await;
    }
}
