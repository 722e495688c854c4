//! Reports large evictions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use causeway_util::throttle::Throttle;

use crate::caches::shared_limit;
use crate::handle::NodeHandle;
use crate::observer::{NodeIncident, Observer};

/// The least time between two warnings. Each write of a very large value can take the caches far over their limit.
const EXCESS_INTERVAL: Duration = Duration::from_secs(60);

/// Logs a warning when the caches are far over their limit, for example after a large database has become a cache. Once they are
/// within the limit again, logs how many keys were evicted.
pub(super) struct ExcessLog {
    observer: Arc<dyn Observer>,
    warnings: Throttle,
    /// The total of evicted keys at the time of the last warning; `None` once the caches are within their limit again.
    evicted_before: Option<u64>,
}

impl ExcessLog {
    pub(super) fn new(observer: Arc<dyn Observer>) -> Self {
        Self { observer, warnings: Throttle::new(EXCESS_INTERVAL), evicted_before: None }
    }

    pub(super) fn record(&mut self, node: &NodeHandle) {
        let caches = node.caches();
        let bytes = caches.size.bytes();
        let limit = caches.max_bytes();
        let evicted = caches.evicted_keys.load(Relaxed);
        if self.evicted_before.is_none() && bytes > limit + limit / 4 && self.warnings.allows() {
            tracing::warn!(
                "the caches hold {bytes} bytes, and their limit is {limit} (CAUSEWAY_REDIS_CACHE_MAX_BYTES): about {} % of \
                 their keys are evicted",
                100 - limit * 100 / bytes
            );
            self.observer.incident(NodeIncident::CacheExcess);
            self.evicted_before = Some(evicted);
        } else if let Some(before) = self.evicted_before.take_if(|_| bytes <= shared_limit(limit)) {
            tracing::info!("the caches are within their limit again: {} keys were evicted", evicted - before);
        }
    }
}
