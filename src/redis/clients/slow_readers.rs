//! Disconnects a slow reader: a client whose unread replies use up the memory that other clients need for their
//! replies.
//!
//! All connections that hold or await memory for replies have an equal *share* of it. A waiting connection can get
//! another one disconnected only if it asks for no more than its share. So if all clients want more than their share,
//! they are served one after the other, however slowly they read.

use std::sync::Arc;
use std::time::Duration;

use causeway_util::budget::Budget;
use causeway_util::throttle::Throttle;
use tokio::time::sleep;

use super::ClientRegistry;
use crate::limits::memory::pipeline_bytes;

/// If a reply waits for memory for this long, the node assumes that other clients read too slowly.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(1);
/// The minimum time between two searches for a slow reader. A search visits all connections, and thousands may ask for
/// one.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct SlowReaders {
    answers: Arc<Budget>,
    searches: Throttle,
    warnings: Throttle,
}

impl SlowReaders {
    pub(crate) fn new(answers: Arc<Budget>) -> Self {
        Self { answers, searches: Throttle::new(SEARCH_INTERVAL), warnings: Throttle::new(LOG_INTERVAL) }
    }

    /// Disconnects slow readers periodically, and never returns. Run it concurrently with a client's wait for `wanted`
    /// bytes.
    pub(crate) async fn keep_closing_for(&self, wanted: usize, clients: &ClientRegistry) {
        loop {
            sleep(MEMORY_TIMEOUT).await;
            self.close_one_for(wanted, clients);
        }
    }

    /// Disconnects the client that holds the most memory, for a client that wants `wanted` bytes in total. Returns
    /// whether it found one.
    fn close_one_for(&self, wanted: usize, clients: &ClientRegistry) -> bool {
        let capacity = pipeline_bytes(&self.answers);
        let waiters = self.answers.waiting_buffers();
        if wanted * waiters > capacity || !self.searches.allows() {
            return false;
        }
        let open = clients.all();
        let held = Vec::from_iter(open.iter().map(|client| client.activity().buffers.charged_output));
        let Some(index) = greediest(&held, waiters, wanted, capacity) else { return false };
        let client = &open[index];
        let bytes = held[index];
        clients.kill(client);
        tracing::warn!(
            client = %client.endpoints.remote,
            bytes,
            "a Redis client was disconnected, because its unread replies kept others waiting: let it read faster, or raise \
             CAUSEWAY_MAX_ANSWERS_BYTES"
        );
        true
    }

    /// Tries to free memory for a deadlocked pipeline, whose unread replies take `held` bytes. If a client reads only
    /// after it has sent its whole pipeline, and the node has stopped reading, only more memory lets it continue.
    pub(crate) fn relieve_pipeline(&self, held: usize, clients: &ClientRegistry) {
        if !self.close_one_for(held, clients) && self.warnings.allows() {
            tracing::warn!(
                "a Redis client reads no replies, and its pipeline has no memory left, so it will be disconnected: send \
                 shorter pipelines, or raise CAUSEWAY_MAX_ANSWERS_BYTES"
            );
        }
    }
}

/// Chooses the connection to disconnect, and returns its index in `held`, which lists the bytes that each connection holds. It
/// chooses the one that holds the most. Returns `None` if that connection is within its equal share of `capacity`, or if the
/// waiting client wants more than such a share.
fn greediest(held: &[usize], waiters: usize, wanted: usize, capacity: usize) -> Option<usize> {
    let share = capacity.checked_div(waiters + held.iter().filter(|bytes| **bytes > 0).count())?;
    (0..held.len()).max_by_key(|index| held[*index]).filter(|index| wanted <= share && held[*index] > share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_within_its_share_closes_only_one_above_it() {
        assert_eq!(greediest(&[10, 0, 31], 1, 30, 90), Some(2));
        assert_eq!(greediest(&[10, 0, 31], 1, 31, 90), None);
        assert_eq!(greediest(&[10, 0, 30], 1, 30, 90), None);
        assert_eq!(greediest(&[0], 0, 0, 90), None);
    }
}
