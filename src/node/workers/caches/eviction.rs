//! The worker that evicts keys while the caches are above their limit. The [`Hand`] chooses these keys, the *victims*: it circles
//! over all keys, as in the CLOCK algorithm.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use causeway_protocol::replica::Write;
use causeway_protocol::types::{Change, KeyCause, Unreadable};
use causeway_storage::StorageError;
use causeway_util::background::{Worker, WorkerState};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use super::excess::ExcessLog;
use crate::admission::SubmitError;
use crate::caches::hand::{CacheKeys, Hand, Victim};
use crate::caches::{hard_limit, shared_limit};
use crate::handle::NodeHandle;
use crate::handle::transaction::{KeyReader, TransactionWrite};
use crate::limits::disk_reserve::Growth;
use crate::observer::Observer;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// While the total size of the expired keys exceeds the caches' limit divided by this number, the [`Hand`] picks only expired keys.
/// If expired keys are rarer, the hand would take too long to find them, so it also picks live keys.
const EXPIRED_DIVISOR: u64 = 32;

pub(super) struct EvictionWorker {
    node: NodeHandle,
    hand: Hand,
    excess_log: ExcessLog,
    /// Whether the last eviction has failed, because the node is drained, read-only or damaged. The peers evict meanwhile.
    is_failing: bool,
}

impl EvictionWorker {
    pub(super) fn new(node: NodeHandle, observer: Arc<dyn Observer>) -> Self {
        Self { node, hand: Hand::default(), excess_log: ExcessLog::new(observer), is_failing: false }
    }
}

impl Worker for EvictionWorker {
    const NAME: &str = "the eviction from caches";

    async fn work(&mut self) -> WorkerState {
        let node = &self.node;
        let caches = node.caches();
        self.is_failing = false;
        self.excess_log.record(node);
        let expired_bytes = caches.size.expired_bytes(node.views().present());
        let limit = caches.limit.load(Relaxed);
        let own_limit = own_limit(node, limit);
        if caches.size.bytes() <= own_limit {
            return WorkerState::Idle(CHECK_INTERVAL);
        }
        let searching = node.clone();
        let mut hand = std::mem::take(&mut self.hand);
        // While expired keys take much space, eviction spares the live keys. But if the `hand` (the cursor that chooses the keys to
        // evict) has passed all keys twice without finding an expired one, the clock for expiries has gone back: the keys that were
        // counted as expired are live again. The hand must then pick live keys, too.
        let spares_live_keys = expired_bytes > limit / EXPIRED_DIVISOR && hand.idle_laps < 2;
        let round = move || (find_victims(&searching, &mut hand, own_limit, spares_live_keys), hand);
        let Ok((victims, hand)) = spawn_blocking(round).await else { return WorkerState::Failed };
        self.hand = hand;
        self.is_failing = match victims {
            Ok(victims) if victims.is_empty() => return WorkerState::Busy,
            Ok(victims) => evict(node, victims).await.is_err(),
            Err(_) => true,
        };
        caches.changed.notify_waiters();
        if self.is_failing { WorkerState::Idle(CHECK_INTERVAL) } else { WorkerState::Busy }
    }

    fn wakeup(&self) -> Option<&Notify> {
        (!self.is_failing).then(|| &self.node.caches().over_limit)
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

/// Whether this node is the first to evict, because it has the lowest id among the members that it reaches.
fn evicts_first(node: &NodeHandle) -> bool {
    let view = node.views().latest();
    let own = node.members().own;
    !view.links.iter().any(|link| link.unreachable_since.is_none() && link.node.is_some_and(|peer| peer < own))
}

/// Returns the next keys to evict. First checks the size of the caches again, in the same snapshot that it searches. If it relied
/// on a size from before a large delete, the [`Hand`] would evict the few keys that are left, however new they are.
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
    // Frees a little more than the excess, so that each op evicts many keys.
    hand.round(&keys, bytes - limit + limit / 128)
}

/// Deletes the keys that were chosen for eviction, except those that were written since they were chosen.
async fn evict(node: &NodeHandle, mut victims: Vec<Victim>) -> Result<(), EvictionFailure> {
    // An op must list its evictions first, because `Op::evicted_keys` counts only the leading ones. The delete of an expired key
    // does not count as an eviction, so these keys go last.
    victims.sort_by_key(|victim| victim.has_expired);
    let keys = victims.iter().map(|victim| victim.key.clone()).collect();
    node.disk_reads().load_for_delete(keys).await.map_err(SubmitError::from)?;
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
