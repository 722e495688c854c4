//! Cache databases: their size, their eviction, and the backpressure on writes while they are full. `docs/redis/caches.md`
//! describes them for users, and [`causeway_protocol::replica`] has the rule by which their commits skip the sync.
//!
//! Each node knows the [`size`] of the caches. Above the limit, it deletes the keys that the eviction cursor ([`hand`]) chooses,
//! with ordinary ops. If the members have different limits, the largest applies. With a limit of 1,000 bytes:
//!
//! | size | then |
//! |---|---|
//! | above 1,000 | of the nodes that reach each other, the one with the lowest id evicts |
//! | above 1,040 | every node evicts, because the node with the lowest id may be slow, drained or read-only |
//! | above 1,080 | writes that add data wait, unless evictions have earned them a credit of bytes (the [`allowance`]) |
//!
//! Deleted keys give their disk space back only after a compaction, which itself needs free space. So the caches keep a *headroom*
//! of free space on top of the disk reserve. When the free space shrinks toward the headroom, the node lowers the size limit. Once
//! the headroom is in use, writes to caches wait, at this node and at its peers. The manual tells operators to add 4.5 GiB to a
//! cache's disk: that space is for the log, compactions, the disk reserve and the headroom.
//!
//! An eviction is an ordinary delete, so a concurrent write survives it. During a partition, each side evicts for itself. A node
//! that [may be behind](causeway_protocol::replica::View::may_be_behind) would mistake hot keys for cold ones. It leaves eviction
//! to its peers, unless its own clients wait for capacity or its own disk is nearly full.
//!
//! `INFO` and `CONFIG GET` give the eviction policy of the selected database, because Sidekiq and BullMQ expect `noeviction` in
//! their own database.

mod allowance;
mod endings;
pub(crate) mod hand;
mod recent_reads;
mod size;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::CacheReport;
use causeway_protocol::replica::{CacheCapacity, CacheSettings, DatabaseSet, Op, Write};
use causeway_protocol::types::{Change, Key};
use causeway_storage::{CommitBatch, Storage, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use self::allowance::Allowance;
use self::recent_reads::RecentReads;
use self::size::CacheSize;
use crate::channels::views::Views;

/// How long a client's write waits for capacity in the caches.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a peer's push waits for capacity in the caches. The wait is short, because the push's ops exist already and other ops
/// may depend on them.
const PUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// A write has waited too long for capacity in the caches. Nothing changed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum CacheFull {
    #[error("the caches are over their limit, and eviction does not keep up (CAUSEWAY_REDIS_CACHE_MAX_BYTES)")]
    OverLimit,
    #[error("the disk of a node has no space for caches above its reserve (CAUSEWAY_MIN_FREE_BYTES)")]
    NearReserve,
}

pub struct Caches {
    own: NodeId,
    configured: DatabaseSet,
    views: Arc<Views>,
    pub(crate) size: CacheSize,
    pub(crate) reads: RecentReads,
    /// The position in the log that the next op gets.
    next_position: AtomicU64,
    /// The current size limit of the caches: [`max_bytes`](Self::max_bytes), or less while the disk is nearly full.
    pub(crate) limit: AtomicU64,
    allowance: Allowance,
    pub(crate) is_near_headroom: AtomicBool,
    /// Whether this node's disk has free space for the caches.
    pub(crate) capacity: Mutex<CacheCapacity>,
    /// Whether a write has timed out while it waited for capacity, and the caches have been full since then. Further writes then
    /// fail at once.
    pub(crate) has_waited_in_vain: AtomicBool,
    /// Whether a write has had to wait for capacity, and the caches have been full since then.
    pub(crate) has_waiting_write: AtomicBool,
    pub(crate) over_limit: Notify,
    /// Wakes the waiting writes whenever the caches may have capacity again.
    pub(crate) changed: Notify,
    hits: AtomicU64,
    misses: AtomicU64,
    pub(crate) evicted_keys: AtomicU64,
}

/// Returns the size above which every node evicts.
pub(crate) fn shared_limit(limit: u64) -> u64 {
    limit + limit / 25
}

/// Returns the size above which writes that add data wait.
pub(crate) fn hard_limit(limit: u64) -> u64 {
    limit + limit / 25 * 2
}

impl Caches {
    pub(crate) fn new(own: NodeId, members: usize, settings: CacheSettings, views: Arc<Views>) -> Self {
        let view = views.latest().clone();
        let configured = settings.databases;
        let max_bytes = view.max_cache_bytes;
        Self {
            own,
            configured,
            next_position: (view.position + 1).into(),
            views,
            size: CacheSize::default(),
            reads: RecentReads::new(if configured.is_empty() { 0 } else { max_bytes }),
            limit: max_bytes.into(),
            allowance: Allowance::new(members),
            is_near_headroom: false.into(),
            capacity: Mutex::default(),
            has_waited_in_vain: false.into(),
            has_waiting_write: false.into(),
            over_limit: Notify::new(),
            changed: Notify::new(),
            hits: 0.into(),
            misses: 0.into(),
            evicted_keys: 0.into(),
        }
    }

    /// Returns the databases that this node's settings name as caches.
    pub fn configured(&self) -> DatabaseSet {
        self.configured
    }

    /// Returns the configured size limit of the caches. If the members' settings differ, the largest limit applies.
    pub fn max_bytes(&self) -> u64 {
        self.views.latest().max_cache_bytes
    }

    pub fn report(&self) -> Option<CacheReport> {
        (!self.configured.is_empty()).then(|| CacheReport {
            configured: self.configured.0,
            common: self.views.latest().caches.0,
            bytes: self.size.bytes(),
            max_bytes: self.limit.load(Relaxed),
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
            evicted_keys: self.evicted_keys.load(Relaxed),
        })
    }

    /// Records that a client has used a key.
    pub fn record_use(&self, key: &str) {
        if self.configured.has_key(key) {
            self.reads.record(key, self.next_position.load(Relaxed));
        }
    }

    pub fn record_lookups(&self, database: usize, hits: u64, misses: u64) {
        if self.configured.has(database) {
            self.hits.fetch_add(hits, Relaxed);
            self.misses.fetch_add(misses, Relaxed);
        }
    }

    /// Whether the write must [wait](Self::until_capacity) before it runs, because it adds data to a cache and the caches are full.
    pub fn holds_back(&self, write: &Write) -> bool {
        let adds = |(key, change): &(Key, Change)| {
            self.configured.has_key(key) && !change.only_removes() && !change.is_touch()
        };
        !self.configured.is_empty() && write.entries.iter().any(adds) && self.check_capacity().is_err()
    }

    pub async fn until_capacity(&self) -> Result<(), CacheFull> {
        let is_hopeless = || self.least_capacity() == CacheCapacity::Exhausted || self.has_waited_in_vain.load(Relaxed);
        // Keeps the result of the check that ends the wait, and returns that result. A new check after the wait could fail, because
        // another write may have used the capacity by then.
        let mut capacity = Ok(());
        let is_decided = || {
            capacity = self.check_capacity();
            self.has_waiting_write.fetch_or(capacity.is_err(), Relaxed);
            capacity.is_ok() || is_hopeless()
        };
        self.until(WRITE_TIMEOUT, is_decided).await;
        capacity.inspect_err(|_| self.has_waited_in_vain.store(true, Relaxed))
    }

    /// Delays a peer's push that adds data to a cache, while this node's disk has no free space for the caches. The delay is at
    /// most [`PUSH_TIMEOUT`], and gives eviction time to free space.
    pub(crate) async fn pace(&self, ops: &[Arc<Op>]) {
        let is_freeing = || *self.capacity.lock() != CacheCapacity::Free && self.size.bytes() > 0;
        let adds = |op: &Arc<Op>| op.adding_entries().any(|entry| self.configured.has_key(&entry.key));
        if is_freeing() && ops.iter().any(adds) {
            Box::pin(self.until(PUSH_TIMEOUT, || !is_freeing())).await;
        }
    }

    async fn until(&self, max_wait: Duration, mut condition: impl FnMut() -> bool) {
        let waiting = async {
            loop {
                let changed = self.changed.notified();
                if condition() {
                    return;
                }
                changed.await;
            }
        };
        let _ = timeout(max_wait, waiting).await;
    }

    /// Returns whether the disks have space for the caches: the worst [`CacheCapacity`] among this node and the peers that it reaches.
    fn least_capacity(&self) -> CacheCapacity {
        let own = *self.capacity.lock();
        let view = self.views.latest();
        view.links
            .iter()
            .filter(|link| link.unreachable_since.is_none())
            .map(|link| link.cache_capacity)
            .fold(own, Ord::max)
    }

    /// Returns the bytes by which the caches exceed their [`hard_limit`], the size above which writes that add data wait.
    fn above_hard_limit(&self) -> u64 {
        self.size.bytes().saturating_sub(hard_limit(self.max_bytes()))
    }

    pub(crate) fn check_capacity(&self) -> Result<(), CacheFull> {
        if self.least_capacity() != CacheCapacity::Free {
            Err(CacheFull::NearReserve)
        } else if self.above_hard_limit() > 0 && !self.allowance.is_left() {
            Err(CacheFull::OverLimit)
        } else {
            Ok(())
        }
    }

    pub fn is_limited_by_disk(&self) -> bool {
        self.is_near_headroom.load(Relaxed)
    }

    /// Whether the caches hold data while the disk is nearly full. The store then reclaims disk space even if that takes much work.
    pub(crate) fn is_short_of_disk(&self) -> bool {
        self.is_limited_by_disk() && self.size.bytes() > 0
    }

    /// Calls `commit`, which must store the ops in `batch`. Then updates the size of the caches, the count of evicted keys, and the
    /// [`allowance`]: the bytes that clients may still add to overfull caches.
    pub(crate) fn follow_commit(
        &self,
        batch: &CommitBatch,
        storage: &dyn Storage,
        commit: impl FnOnce() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut updates = batch.appends().iter().flat_map(|append| &append.states);
        if self.configured.is_empty() || !updates.any(|update| self.configured.has_key(&update.key)) {
            return commit();
        }
        let turnover = self.size.follow_commit(self.own, batch.appends(), storage, commit)?;
        self.allowance.record(turnover, self.above_hard_limit());
        for append in batch.appends() {
            // A *touch* is a write that changes only a key's expiry. Eviction judges a key's age by the log position of its
            // siblings, which a touch leaves unchanged. So this records the touch separately as a use of the key.
            for entry in append.op.entries.iter().filter(|entry| entry.is_touch()) {
                self.record_use(&entry.key);
            }
            self.next_position.store(append.position + 1, Relaxed);
        }
        // Several nodes can evict the same key. Count only the first eviction, which is the one that still finds a value.
        let evictions = batch.appends().iter().flat_map(|append| append.states.iter().take(append.op.evicted_keys()));
        let evicted = evictions.filter(|update| update.before.values > 0).count();
        self.evicted_keys.fetch_add(evicted as u64, Relaxed);
        if self.size.bytes() > self.limit.load(Relaxed) {
            self.over_limit.notify_one();
        }
        Ok(())
    }

    pub(crate) fn record_installed_state(&self) {
        self.size.doubt();
    }
}
