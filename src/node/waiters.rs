//! Clients that wait for an element of a list or a sorted set. Each key has a queue of them, and only the first may take an
//! element. The node wakes it when the key has changed, and when the waiter before it has left.
//!
//! A waiter enters and takes its element inside a transaction. So it misses no write: an earlier one is part of the state that
//! it has read, and a later one wakes it.
//!
//! In an ordered database, a waiter *fetches* its element from the primary. Meanwhile the next one has the turn, but only for
//! further elements.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::NodeHandle;
use crate::types::{CollectionType, ElementEntry, Entry, Key};

/// The waiters of one key, by the type that they wait for and by ticket.
type WaiterQueue = BTreeMap<(CollectionType, u64), QueuedWaiter>;

struct QueuedWaiter {
    signal: Arc<Notify>,
    is_fetching: bool,
}

#[derive(Default)]
pub(super) struct KeyWaiters {
    queues: Mutex<HashMap<Key, WaiterQueue>>,
    next_ticket: AtomicU64,
}

/// A place in the queues of some keys. It is left on drop.
pub struct Waiter {
    waiters: Arc<KeyWaiters>,
    kind: CollectionType,
    ticket: u64,
    keys: Vec<Key>,
    signal: Arc<Notify>,
}

fn first(queue: &WaiterQueue, kind: CollectionType) -> Option<(u64, &Notify)> {
    let mut waiters = queue.range((kind, 0)..=(kind, u64::MAX));
    waiters.find(|(_, waiter)| !waiter.is_fetching).map(|((_, ticket), waiter)| (*ticket, &*waiter.signal))
}

fn wake_first(queue: &WaiterQueue) {
    CollectionType::ALL.into_iter().filter_map(|kind| first(queue, kind)).for_each(|(_, signal)| signal.notify_one());
}

impl KeyWaiters {
    /// Wakes the first waiters of the keys of an op. Even a delete can uncover a list, which a concurrent value had hidden.
    pub(super) fn changed(&self, entries: &[Entry]) {
        let queues = self.queues.lock();
        let only_pops = |entry: &Entry| !entry.elements.is_empty() && entry.elements.iter().all(ElementEntry::is_pop);
        let entries = entries.iter().take_while(|_| !queues.is_empty()).filter(|entry| !only_pops(entry));
        entries.filter_map(|entry| queues.get(&entry.key)).for_each(wake_first);
    }

    pub(super) fn all_changed(&self) {
        self.queues.lock().values().for_each(wake_first);
    }
}

impl NodeHandle {
    /// Returns a waiter that comes after all present ones. It is in no queue until it [enters](Waiter::enter).
    pub fn waiter(&self, keys: Vec<Key>, kind: CollectionType) -> Waiter {
        let waiters = self.shared.waiters.clone();
        let ticket = waiters.next_ticket.fetch_add(1, Ordering::Relaxed);
        Waiter { waiters, kind, ticket, keys, signal: Arc::default() }
    }

    /// Whether no other client waits for this key before `waiter`, or before a client that does not wait yet.
    pub fn has_turn(&self, key: &str, kind: CollectionType, waiter: Option<&Waiter>) -> bool {
        let first = self.shared.waiters.queues.lock().get(key).and_then(|queue| Some(first(queue, kind)?.0));
        first.is_none_or(|first| waiter.is_some_and(|waiter| waiter.ticket <= first))
    }
}

impl Waiter {
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub fn kind(&self) -> CollectionType {
        self.kind
    }

    /// Returns how many waiters before this one fetch an element of the key; `None` if one before it still waits.
    pub fn fetchers_before(&self, key: &str) -> Option<usize> {
        let queues = self.waiters.queues.lock();
        let before = queues.get(key)?.range((self.kind, 0)..(self.kind, self.ticket));
        before.map(|(_, waiter)| waiter.is_fetching.then_some(1)).sum()
    }

    /// Enters the queues as one that fetches or waits, and wakes those who have the turn then.
    pub fn set_fetching(&self, is_fetching: bool) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let queue = queues.entry(key.clone()).or_default();
            queue.insert((self.kind, self.ticket), QueuedWaiter { signal: self.signal.clone(), is_fetching });
            wake_first(queue);
        }
    }

    /// Enters the queues of its keys, unless it is in them. A waiter that enters again has its old place.
    pub fn enter(&self) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let waiter = QueuedWaiter { signal: self.signal.clone(), is_fetching: false };
            queues.entry(key.clone()).or_default().insert((self.kind, self.ticket), waiter);
        }
    }

    /// Leaves its queues, and gives the turn to the next waiters.
    pub fn leave(&self) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let Some(queue) = queues.get_mut(key) else { continue };
            let was_first = first(queue, self.kind).is_some_and(|(ticket, _)| ticket == self.ticket);
            let was_fetching = queue.remove(&(self.kind, self.ticket)).is_some_and(|waiter| waiter.is_fetching);
            if queue.is_empty() {
                queues.remove(key);
            } else if was_first || was_fetching {
                wake_first(queue);
            }
        }
        let kept = 4 * queues.len().max(64);
        queues.shrink_to(kept);
    }

    /// Waits until an element may be there.
    pub async fn woken(&self) {
        self.signal.notified().await;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.leave();
    }
}
