//! The workers of a node that has caches: they watch the disk, count the size, evict, and clean up.

mod clean_up;
mod eviction;
mod excess;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use causeway_protocol::replica::{CacheCapacity, Input};
use causeway_util::background::{Worker, WorkerState};
use tokio::task::spawn_blocking;

use self::clean_up::CleanUpWorker;
use self::eviction::EvictionWorker;
use crate::handle::NodeHandle;
use crate::observer::Observer;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// After a scan that counts the size of the caches, the next scan waits this many times as long as that scan took.
const COUNT_PAUSE_FACTOR: u32 = 10;

/// The *headroom* is the disk space that the caches must leave free above the disk reserve. It is the space that a compaction may
/// need, at most `MAX_COMPACTION_BYTES`, plus `UNDER_WAY_BYTES` for the writes in flight.
const MAX_COMPACTION_BYTES: u64 = 1_280 << 20;
const UNDER_WAY_BYTES: u64 = 64 << 20;
/// The *headroom* is the disk space that the caches must leave free. While the free space is close to the headroom, the node lowers
/// the caches' size limit by an eighth once in this interval. The store needs that time to give the space of evicted keys back.
const SHRINK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the workers of the caches, if the node has any caches.
pub(super) fn spawn_workers(node: &NodeHandle, observer: Arc<dyn Observer>) {
    if node.caches().configured().is_empty() {
        return;
    }
    if node.caches().configured().has(0) {
        tracing::warn!("database 0 is a cache (CAUSEWAY_REDIS_CACHE), so the keys of the HTTP API are evicted, too");
    }
    HeadroomWorker { node: node.clone(), next_shrink: Instant::now() }.spawn();
    CacheSizeWorker { node: node.clone(), next_count: Instant::now() }.spawn();
    EvictionWorker::new(node.clone(), observer).spawn();
    CleanUpWorker { node: node.clone() }.spawn();
}

/// Lowers the size limit of the caches while the disk's free space is close to the *headroom*: the space that must stay free for
/// compactions and for writes in flight.
struct HeadroomWorker {
    node: NodeHandle,
    next_shrink: Instant,
}

impl Worker for HeadroomWorker {
    const NAME: &str = "the check of the disk's space for caches";

    async fn work(&mut self) -> WorkerState {
        let node = &self.node;
        let caches = node.caches();
        let asking = node.clone();
        let space = spawn_blocking(move || asking.shared.storage.disk_space()).await;
        let free = if let Ok(Ok(space)) = space { space.free } else { u64::MAX };
        let spare = free.saturating_sub(node.min_free_bytes());
        let headroom = UNDER_WAY_BYTES + node.disk().key_bytes().min(MAX_COMPACTION_BYTES);
        let is_near = spare < headroom + headroom / 4;
        let is_within = spare < headroom;
        if !is_near {
            caches.limit.store(caches.max_bytes(), Relaxed);
        } else if self.next_shrink <= Instant::now() {
            caches.limit.store(caches.max_bytes().min(caches.size.bytes() / 8 * 7), Relaxed);
            self.next_shrink = Instant::now() + SHRINK_INTERVAL;
        }
        caches.is_near_headroom.store(is_near, Relaxed);
        let capacity = match is_within {
            false => CacheCapacity::Free,
            true if spare > 0 && caches.limit.load(Relaxed) > 0 => CacheCapacity::Awaited,
            true => CacheCapacity::Exhausted,
        };
        if std::mem::replace(&mut *caches.capacity.lock(), capacity) != capacity {
            node.shared.inbox.feed(Input::CacheCapacity(capacity));
        }
        if caches.check_capacity().is_ok() {
            caches.has_waited_in_vain.store(false, Relaxed);
            caches.has_waiting_write.store(false, Relaxed);
        }
        // Wakes the waiting writes in every round, because a peer's disk may have free space again, too.
        caches.changed.notify_waiters();
        WorkerState::Idle(CHECK_INTERVAL)
    }
}

/// Recounts the bytes in the cache databases when the set of these databases has changed, or when the tracked size may be wrong, as
/// after a state transfer.
struct CacheSizeWorker {
    node: NodeHandle,
    next_count: Instant,
}

impl Worker for CacheSizeWorker {
    const NAME: &str = "the count of the caches' size";

    async fn work(&mut self) -> WorkerState {
        let size = &self.node.caches().size;
        let databases = self.node.view().caches;
        if databases != size.databases() || (size.is_in_doubt() && self.next_count <= Instant::now()) {
            let counting = self.node.clone();
            let began = Instant::now();
            let count = move || counting.caches().size.count(databases, &*counting.shared.storage);
            if !matches!(spawn_blocking(count).await, Ok(Ok(()))) {
                size.doubt();
            }
            self.next_count = Instant::now() + began.elapsed() * COUNT_PAUSE_FACTOR;
        }
        WorkerState::Idle(CHECK_INTERVAL)
    }
}
