//! Clients that wait for an element. Each key has a queue for each thing that they await, and only the first may take an
//! element. The node wakes it when the key has changed, and when the waiter before it has left.
//!
//! A waiter enters and takes its element inside a transaction. So it misses no write: an earlier one is part of the state that
//! it has read, and a later one wakes it.
//!
//! In an ordered database, a waiter *fetches* its element from the primary. Meanwhile the next one has the turn, but only for
//! further elements.
//!
//! No write announces an expiry. So the consumer of a group, which must fail without its stream, sets an alarm.
//!
//! The readers of a stream take nothing, and read snapshots. So the node wakes all of them, and only when a change is visible.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use causeway_protocol::types::{CollectionType, ElementEntry, Entry, Key, Keyspace, KeyspaceError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitTarget {
    /// To pop it.
    Element(CollectionType),
    /// An entry of a stream, from this consumer group.
    Delivery(Arc<[u8]>),
    /// An entry of a stream, only to read it.
    Entry,
}

/// By ticket.
type WaiterQueue = BTreeMap<u64, QueuedWaiter>;
type KeyQueues = BTreeMap<WaitTarget, WaiterQueue>;

struct QueuedWaiter {
    signal: Arc<Notify>,
    is_fetching: bool,
}

#[derive(Default)]
pub struct KeyWaiters {
    queues: Mutex<HashMap<Key, KeyQueues>>,
    next_ticket: AtomicU64,
}

/// A place in the queues of some keys. It is left on drop.
pub struct Waiter {
    waiters: Arc<KeyWaiters>,
    awaited: WaitTarget,
    ticket: u64,
    keys: Vec<Key>,
    signal: Arc<Notify>,
    /// When the first of its streams expires.
    alarm: Mutex<Option<Instant>>,
}

fn first(queue: &WaiterQueue) -> Option<(u64, &Notify)> {
    queue.iter().find(|(_, waiter)| !waiter.is_fetching).map(|(ticket, waiter)| (*ticket, &*waiter.signal))
}

fn wake_first(queue: &WaiterQueue) {
    if let Some((_, signal)) = first(queue) {
        signal.notify_one();
    }
}

fn wake_takers(queues: &KeyQueues) {
    queues.range(..WaitTarget::Entry).for_each(|(_, queue)| wake_first(queue));
}

fn wake_readers(queues: &KeyQueues) {
    queues.get(&WaitTarget::Entry).into_iter().flatten().for_each(|(_, reader)| reader.signal.notify_one());
}

impl KeyWaiters {
    /// Wakes the first waiters of the keys of a staged op.
    pub(crate) fn changed(&self, entries: &[Entry]) {
        self.wake(entries, ElementEntry::is_pop, wake_takers);
    }

    /// Wakes the readers of the keys of a visible op.
    pub(crate) fn visible(&self, entries: &[Entry]) {
        self.wake(entries, |element| element.name.is_note(), wake_readers);
    }

    /// Skips an entry only if it has elements, and all are irrelevant. Even a delete can uncover a collection, which a concurrent
    /// value had hidden.
    fn wake(&self, entries: &[Entry], is_irrelevant: fn(&ElementEntry) -> bool, wake: fn(&KeyQueues)) {
        let queues = self.queues.lock();
        let matters = |entry: &&Entry| entry.elements.is_empty() || !entry.elements.iter().all(is_irrelevant);
        let entries = entries.iter().take_while(|_| !queues.is_empty()).filter(matters);
        entries.filter_map(|entry| queues.get(&entry.key)).for_each(wake);
    }

    pub(crate) fn all_changed(&self) {
        for queues in self.queues.lock().values() {
            wake_takers(queues);
            wake_readers(queues);
        }
    }

    /// Returns a waiter that comes after all present ones. It is in no queue until it [enters](Waiter::enter).
    pub fn waiter(self: &Arc<Self>, keys: Vec<Key>, awaited: WaitTarget) -> Waiter {
        let ticket = self.next_ticket.fetch_add(1, Ordering::Relaxed);
        Waiter { waiters: self.clone(), awaited, ticket, keys, signal: Arc::default(), alarm: Mutex::default() }
    }

    /// Whether no other client waits for this key before `waiter`, or before a client that does not wait yet.
    pub fn has_turn(&self, key: &str, awaited: &WaitTarget, waiter: Option<&Waiter>) -> bool {
        let first = self.queues.lock().get(key).and_then(|queues| Some(first(queues.get(awaited)?)?.0));
        first.is_none_or(|first| waiter.is_some_and(|waiter| waiter.ticket <= first))
    }
}

impl Waiter {
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub fn awaited(&self) -> &WaitTarget {
        &self.awaited
    }

    /// Returns how many waiters before this one fetch an element of the key; `None` if one before it still waits.
    pub fn fetchers_before(&self, key: &str) -> Option<usize> {
        let queues = self.waiters.queues.lock();
        let before = queues.get(key)?.get(&self.awaited)?.range(..self.ticket);
        before.map(|(_, waiter)| waiter.is_fetching.then_some(1)).sum()
    }

    /// Enters the queues as one that fetches or waits, and wakes those who have the turn then.
    pub fn set_fetching(&self, is_fetching: bool) {
        self.enter_as(is_fetching, wake_first);
    }

    /// Enters the queues of its keys, unless it is in them. A waiter that enters again has its old place.
    pub fn enter(&self) {
        self.enter_as(false, |_| {});
    }

    fn enter_as(&self, is_fetching: bool, then: fn(&WaiterQueue)) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let queue = queues.entry(key.clone()).or_default().entry(self.awaited.clone()).or_default();
            queue.insert(self.ticket, QueuedWaiter { signal: self.signal.clone(), is_fetching });
            then(queue);
        }
    }

    /// Leaves its queues, and gives the turn to the next waiters.
    pub fn leave(&self) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let Some(of_key) = queues.get_mut(key) else { continue };
            let Some(queue) = of_key.get_mut(&self.awaited) else { continue };
            let was_first = first(queue).is_some_and(|(ticket, _)| ticket == self.ticket);
            let was_fetching = queue.remove(&self.ticket).is_some_and(|waiter| waiter.is_fetching);
            if queue.is_empty() {
                of_key.remove(&self.awaited);
            } else if (was_first || was_fetching) && self.awaited != WaitTarget::Entry {
                wake_first(queue);
            }
            if of_key.is_empty() {
                queues.remove(key);
            }
        }
        let kept = 4 * queues.len().max(64);
        queues.shrink_to(kept);
    }

    pub fn wake(&self) {
        self.signal.notify_one();
    }

    /// Lets a consumer wake when the first of its streams expires. A change of an expiry wakes it too, and it sets the alarm again.
    pub fn set_alarm(&self, keys: &Keyspace) -> Result<(), KeyspaceError> {
        let WaitTarget::Delivery(_) = self.awaited else { return Ok(()) };
        let now = keys.now();
        let mut ends = Vec::new();
        for key in &self.keys {
            ends.extend(keys.outline(key)?.and_then(|outline| outline.expiry.end(now)));
        }
        let time_left = ends.into_iter().min().map(|end| Duration::from_millis(end.0.saturating_sub(now.0)));
        *self.alarm.lock() = time_left.and_then(|left| Instant::now().checked_add(left));
        Ok(())
    }

    /// Waits until an element may be there, or until the alarm.
    pub async fn woken(&self) {
        let alarm = *self.alarm.lock();
        match alarm {
            Some(alarm) => _ = timeout_at(alarm, self.signal.notified()).await,
            None => self.signal.notified().await,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.leave();
    }
}
