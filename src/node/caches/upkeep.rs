//! The tasks of a node that has caches: they sync the log, watch the disk, count the size, evict, and clean up.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use causeway_protocol::replica::{CacheRoom, Input, Write};
use causeway_protocol::types::{Change, KeyCause, Unreadable};
use causeway_storage::StorageError;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::clean_up::keep_cleaning_up;
use super::excess::ExcessLog;
use super::hand::{CacheKeys, Hand, Victim};
use super::{hard_limit, shared_limit};
use crate::{Growth, KeyReader, NodeHandle, SubmitError, TransactionWrite};

/// With the time that a sync takes, a power cut loses less than a second of writes.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// After a count, the next one waits so many times as long as it took.
const COUNT_PAUSE_FACTOR: u32 = 10;
/// While expired keys take more than the limit divided by this number, the hand evicts no other keys. With fewer expired keys, it
/// would take long to find them.
const EXPIRED_DIVISOR: u64 = 32;

/// The headroom has the bytes that a compaction may take, and some more for the writes that are under way.
const MAX_COMPACTION_BYTES: u64 = 1_280 << 20;
const UNDER_WAY_BYTES: u64 = 64 << 20;
/// Near the headroom, the limit falls by an eighth in each such interval. The store needs that time to give space back.
const SHRINK_INTERVAL: Duration = Duration::from_secs(1);

/// Never returns.
pub async fn keep_caches(node: NodeHandle) {
    if node.caches().configured.is_empty() {
        return std::future::pending().await;
    }
    if node.caches().configured.has(0) {
        tracing::warn!("database 0 is a cache (CAUSEWAY_REDIS_CACHE), so the keys of the HTTP API are evicted, too");
    }
    tokio::join!(
        keep_syncing(&node),
        keep_checking_disk(&node),
        keep_counting(&node),
        keep_evicting(&node),
        keep_cleaning_up(&node)
    );
}

async fn keep_syncing(node: &NodeHandle) {
    loop {
        let _ = timeout(SYNC_INTERVAL, node.views().sync_requests.notified()).await;
        let view = node.view();
        let syncing = node.clone();
        // After a failure, the store's next check makes the node read-only.
        if view.synced.is_some() && matches!(spawn_blocking(move || syncing.disk().sync_log()).await, Ok(Ok(()))) {
            node.shared.inbox.feed(Input::Synced(view.after_sync()));
        }
    }
}

async fn keep_checking_disk(node: &NodeHandle) {
    let caches = node.caches();
    let mut next_shrink = Instant::now();
    loop {
        let asking = node.clone();
        let space = spawn_blocking(move || asking.shared.storage.disk_space()).await;
        let free = if let Ok(Ok(space)) = space { space.free } else { u64::MAX };
        let spare = free.saturating_sub(node.shared.admission.disk_reserve.min_free());
        let headroom = UNDER_WAY_BYTES + node.disk().key_bytes().min(MAX_COMPACTION_BYTES);
        let is_near = spare < headroom + headroom / 4;
        let is_within = spare < headroom;
        if !is_near {
            caches.limit.store(caches.max_bytes(), Relaxed);
        } else if next_shrink <= Instant::now() {
            caches.limit.store(caches.max_bytes().min(caches.size.bytes() / 8 * 7), Relaxed);
            next_shrink = Instant::now() + SHRINK_INTERVAL;
        }
        caches.is_near_headroom.store(is_near, Relaxed);
        let room = match is_within {
            false => CacheRoom::Free,
            true if spare > 0 && caches.limit.load(Relaxed) > 0 => CacheRoom::Awaited,
            true => CacheRoom::Exhausted,
        };
        if std::mem::replace(&mut *caches.room.lock(), room) != room {
            node.shared.inbox.feed(Input::CacheRoom(room));
        }
        if caches.check_room().is_ok() {
            caches.has_waited_in_vain.store(false, Relaxed);
            caches.has_waiting_write.store(false, Relaxed);
        }
        // A peer's disk may have room again, too.
        caches.changed.notify_waiters();
        sleep(CHECK_INTERVAL).await;
    }
}

async fn keep_counting(node: &NodeHandle) {
    let size = &node.caches().size;
    let mut next_count = Instant::now();
    loop {
        let databases = node.view().caches;
        if databases != size.databases() || (size.is_in_doubt() && next_count <= Instant::now()) {
            let counting = node.clone();
            let began = Instant::now();
            let count = move || counting.caches().size.count(databases, &*counting.shared.storage);
            if !matches!(spawn_blocking(count).await, Ok(Ok(()))) {
                size.doubt();
            }
            next_count = Instant::now() + began.elapsed() * COUNT_PAUSE_FACTOR;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn keep_evicting(node: &NodeHandle) {
    let caches = node.caches();
    let mut hand = Hand::default();
    let mut excess_log = ExcessLog::default();
    loop {
        excess_log.note(node);
        let expired_bytes = caches.size.expired_bytes(node.views().present());
        let limit = caches.limit.load(Relaxed);
        let own_limit = own_limit(node, limit);
        if caches.size.bytes() <= own_limit {
            let _ = timeout(CHECK_INTERVAL, caches.over_limit.notified()).await;
            continue;
        }
        let searching = node.clone();
        // If the hand finds none of the expired keys, cluster time has gone back.
        let spares_live_keys = expired_bytes > limit / EXPIRED_DIVISOR && hand.idle_laps < 2;
        let round = move || (find_victims(&searching, &mut hand, own_limit, spares_live_keys), hand);
        let Ok((victims, moved)) = spawn_blocking(round).await else { return };
        hand = moved;
        let has_evicted = match victims {
            Ok(victims) if victims.is_empty() => continue,
            Ok(victims) => evict(node, victims).await.is_ok(),
            Err(_) => false,
        };
        if !has_evicted {
            // The node is drained, read-only or damaged. The others evict meanwhile.
            sleep(CHECK_INTERVAL).await;
        }
        caches.changed.notify_waiters();
    }
}

/// Returns the size above which this node evicts.
fn own_limit(node: &NodeHandle, limit: u64) -> u64 {
    let caches = node.caches();
    if node.views().may_be_behind() && !caches.is_limited_by_disk() {
        if caches.has_waiting_write.load(Relaxed) { hard_limit(limit) } else { u64::MAX }
    } else if evicts_first(node) {
        limit
    } else {
        shared_limit(limit)
    }
}

/// Whether this node reaches no member with a lower id.
fn evicts_first(node: &NodeHandle) -> bool {
    let view = node.views().latest();
    let own = node.members().own;
    !view.links.iter().any(|link| link.away_since.is_none() && link.node.is_some_and(|peer| peer < own))
}

/// Moves the hand only over a snapshot that is above the limit. After a large delete, the hand would otherwise take the few keys
/// that are left, however new they are.
fn find_victims(
    node: &NodeHandle,
    hand: &mut Hand,
    limit: u64,
    spares_live_keys: bool,
) -> Result<Vec<Victim>, Unreadable> {
    let caches = node.caches();
    let (snapshot, bytes) = caches.size.with_snapshot(&*node.shared.storage)?;
    if bytes <= limit {
        return Ok(Vec::new());
    }
    let keys = CacheKeys {
        snapshot: &*snapshot,
        databases: node.view().caches,
        reads: &caches.reads,
        now: node.views().present(),
        spares_live_keys,
    };
    // A little more than the excess, so that each op evicts many keys.
    hand.round(&keys, bytes - limit + limit / 128)
}

/// Deletes the victims that were not written meanwhile.
async fn evict(node: &NodeHandle, mut victims: Vec<Victim>) -> Result<(), EvictionFailure> {
    // Evictions must come first in an op. The removal of an expired key does not count as an eviction.
    victims.sort_by_key(|victim| victim.has_expired);
    let keys = victims.iter().map(|victim| victim.key.clone()).collect();
    node.disk_reads().load_for_removal(keys).await.map_err(SubmitError::from)?;
    let key_bytes = victims.iter().map(|victim| victim.key.len()).sum();
    let decide = move |reader: &KeyReader<'_>| {
        let mut entries = Vec::with_capacity(victims.len());
        for Victim { key, dots, has_expired } in victims {
            let siblings =
                reader.with_records(|records| records.siblings_in_line(&key)).map_err(|_| EvictionFailure)?;
            let is_renewed = has_expired && siblings.last_expiry().is_some_and(|expiry| expiry.at > reader.now);
            if siblings.dots().eq(dots) && !is_renewed {
                let eviction = || Change::Caused(KeyCause::Evict, Change::Delete.into());
                entries.push((key, if has_expired { Change::Delete } else { eviction() }));
            }
        }
        let write = Write { may_skip_sync: true, ..Write::new(entries) };
        Ok(((), TransactionWrite { write, growth: Growth::None }))
    };
    node.transact(key_bytes, None, decide).await.map(drop)
}

/// An eviction has failed. The error has no details, because the node reports the cause elsewhere.
struct EvictionFailure;

impl From<SubmitError> for EvictionFailure {
    fn from(_: SubmitError) -> Self {
        Self
    }
}

impl From<StorageError> for EvictionFailure {
    fn from(_: StorageError) -> Self {
        Self
    }
}
