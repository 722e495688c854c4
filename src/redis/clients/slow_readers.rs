//! Closes a client whose unread replies keep modest clients from the memory for theirs.
//!
//! The connections that hold such memory or wait for it have equal *shares*. Only one that is within its share can have another
//! closed. So clients that all want more than there is take turns, however slowly they read.

use std::sync::Arc;
use std::time::Duration;

use causeway_util::budget::Budget;
use causeway_util::throttle::Throttle;
use tokio::time::sleep;

use super::ClientRegistry;
use crate::limits::memory::pipeline_bytes;

/// If a reply has no room for so long, other clients are slow to read theirs.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(1);
/// A search looks at all connections, and thousands may ask for one.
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

    /// Run this beside a client's wait for so many bytes. It never returns.
    pub(crate) async fn keep_closing_for(&self, wanted: usize, clients: &ClientRegistry) {
        loop {
            sleep(MEMORY_TIMEOUT).await;
            self.close_one_for(wanted, clients);
        }
    }

    /// Closes the connection that holds the most, for a client that wants so many bytes in all. Returns whether it did.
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

    /// Call this when a client that holds so many bytes has neither read nor been read from for a while. If it only reads when it
    /// has sent all, nothing but more memory lets it go on.
    pub(crate) fn relieve_pipeline(&self, held: usize, clients: &ClientRegistry) {
        if !self.close_one_for(held, clients) && self.warnings.allows() {
            tracing::warn!(
                "a Redis client reads no replies, and its pipeline has no more room, so it will be disconnected: send shorter \
                 pipelines, or raise CAUSEWAY_MAX_ANSWERS_BYTES"
            );
        }
    }
}

/// Returns the index of the most bytes in `held`, if they are above a share of `room`, and `wanted` is not.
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
