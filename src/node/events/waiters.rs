//! Clients that are blocked until a key has an element. Each key has one queue for each [`WaitTarget`], and only the first waiter
//! in a queue may take an element. The node wakes that waiter when the key has changed, and when the waiter before it has left.
//!
//! A waiter enters its queues, and takes its element, inside a transaction. So the waiter misses no write: it has read the effect
//! of each earlier write, and each later write wakes it.
//!
//! In an ordered database, a waiter *fetches* its element: it asks the primary to pop it. Meanwhile the next waiter gets the turn,
//! but may take an element only if the key has more elements than the waiters ahead of it are fetching.
//!
//! A key expires without a write, so its expiry wakes no waiter. But a consumer in a consumer group must get an error when its
//! stream expires. So such a waiter sets an alarm.
//!
//! Plain readers of a stream consume nothing, and read from snapshots. So the node wakes all of them, and only once a change is
//! visible.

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
    /// An element of a collection of this type, which the waiter pops.
    Element(CollectionType),
    /// An entry of a stream that is delivered to a consumer of this consumer group, as in `XREADGROUP`.
    Delivery(Arc<[u8]>),
    /// An entry of a stream that the waiter reads without consuming it, as in `XREAD`.
    Entry,
}

/// The waiters by their ticket numbers, and so in the order of their arrival.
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

/// A blocked client's place in the queues of its keys. Dropping the waiter removes it from the queues.
pub struct Waiter {
    waiters: Arc<KeyWaiters>,
    awaited: WaitTarget,
    ticket: u64,
    keys: Vec<Key>,
    signal: Arc<Notify>,
    /// For a consumer in a consumer group: the earliest time at which one of the streams that it waits for expires.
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
    /// For each key that a staged op changes, wakes the first waiter of each queue. Skips the clients that only read a stream, as
    /// in `XREAD`: [`Self::visible`] wakes those.
    pub(crate) fn changed(&self, entries: &[Entry]) {
        self.wake(entries, ElementEntry::is_pop, wake_takers);
    }

    /// For each key that a visible op has changed, wakes all clients that only read the stream, as in `XREAD`
    /// ([`WaitTarget::Entry`]).
    pub(crate) fn visible(&self, entries: &[Entry]) {
        self.wake(entries, |element| element.name.is_note(), wake_readers);
    }

    /// Calls `wake` with the queues of each key that an op changes; `entries` has one change for each key. Skips a change of
    /// elements if `is_irrelevant` holds for all of these elements. Never skips a change of the key itself, not even a delete:
    /// deleting a value can uncover a concurrent collection that the value had hidden.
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

    /// Returns a waiter that comes after all existing waiters. It is in no queue until it [enters](Waiter::enter).
    pub fn waiter(self: &Arc<Self>, keys: Vec<Key>, awaited: WaitTarget) -> Waiter {
        let ticket = self.next_ticket.fetch_add(1, Ordering::Relaxed);
        Waiter { waiters: self.clone(), awaited, ticket, keys, signal: Arc::default(), alarm: Mutex::default() }
    }

    /// Whether no other client waits for this key ahead of `waiter`. Pass `None` for a client that does not wait yet: it has the
    /// turn only if nobody waits.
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

    /// Returns how many waiters ahead of this one are *fetching*: they have asked the primary to pop an element of the key. Returns
    /// `None` if some waiter ahead of this one has not asked yet.
    pub fn fetchers_before(&self, key: &str) -> Option<usize> {
        let queues = self.waiters.queues.lock();
        let before = queues.get(key)?.get(&self.awaited)?.range(..self.ticket);
        before.map(|(_, waiter)| waiter.is_fetching.then_some(1)).sum()
    }

    /// Puts the waiter into its queues, and records whether it is fetching an element from the primary. Then wakes, in each queue,
    /// the first waiter that is not fetching.
    pub fn set_fetching(&self, is_fetching: bool) {
        self.enter_as(is_fetching, wake_first);
    }

    /// Enters the queues of its keys, unless the waiter is in them already. A waiter that enters again gets its old place.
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

    /// Removes the waiter from its queues. In each queue where another waiter may now take an element, wakes that waiter.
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

    /// If the waiter is a consumer in a consumer group, sets its alarm to the earliest time at which one of its streams expires. A
    /// change of a stream's expiry also wakes the consumer, which then sets the alarm again.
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

    /// Waits until one of the keys may have an element for this waiter, or until the time of its [alarm](Self::set_alarm).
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
