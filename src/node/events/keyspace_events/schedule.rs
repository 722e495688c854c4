//! The schedule: the keys that expire next, kept in a bounded amount of memory. A worker *takes* each expired key out of the
//! schedule, and announces it: it sends the event `expired` to the subscribers.
//!
//! A scan of all stored keys, called a *walk*, fills the schedule, and each commit corrects it. If not all keys fit, the schedule
//! keeps those that expire first, and another walk finds the next ones before they are due.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::Key;

pub(super) const MAX_BYTES: usize = 8 << 20;
/// The approximate memory that one scheduled key takes, besides its name.
const ENTRY_BYTES: usize = 96;
/// If not all keys fit into the schedule, another scan of all keys must refill it. That scan may begin this long before the
/// schedule runs out, that is, before the first key that did not fit expires.
const WALK_LEAD_MS: u64 = 120_000;

/// The time at which a key expires (its *end*), and the key. The schedule also uses this pair as a *bound*: a position in the order
/// of expiries. A time alone would not do, because a bound may fall between two keys that expire at the same time.
pub(super) type Deadline = (WallMs, Key);

/// Returns the bound that separates the keys that have expired at `now` from those that expire later.
fn bound_after(now: WallMs) -> Deadline {
    (WallMs(now.0.saturating_add(1)), Key::default())
}

/// The keys that expire next, in the order of their expiry.
///
/// Three bounds divide that order, and `taken <= complete <= known` always holds. All scheduled keys (`counts`) lie between `taken`
/// and `known`.
pub(super) struct ExpirySchedule {
    /// The scheduled keys, each with the count 1. A *walk* (the scan that fills the schedule) reads an older snapshot, so a commit
    /// may cancel a deadline before the walk finds it. The count is then -1. When the walk finds the deadline, it adds 1, which
    /// removes the entry.
    counts: BTreeMap<Deadline, i8>,
    bytes: usize,
    max_bytes: usize,
    /// The schedule has passed this bound. Except for the keys in `late`, a key that expired before it needs no further `expired`
    /// event: the key was already handed out to be announced, or it expired while no client was subscribed.
    taken: Deadline,
    /// The schedule has all keys that expire before this bound.
    complete: Deadline,
    /// Once the current scan of all keys has ended, the schedule will have all keys that expire before this bound.
    known: Deadline,
    is_walking: bool,
    /// Keys that expire before the bound `taken`, but still need an `expired` event. Their ops arrived after the schedule had
    /// passed their expiry times.
    late: BTreeSet<Deadline>,
    late_bytes: usize,
}

impl ExpirySchedule {
    /// Returns an empty schedule for the keys that expire after `now`. The caller must fill it by a scan of all keys: see
    /// [`Self::begin_walk`].
    pub(super) fn new(now: WallMs, max_bytes: usize) -> Self {
        let [taken, complete, known] = [now; 3].map(bound_after);
        Self {
            counts: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            taken,
            complete,
            known,
            is_walking: false,
            late: BTreeSet::new(),
            late_bytes: 0,
        }
    }

    /// Forgets all keys, and aborts the scan that fills the schedule, if one is running.
    pub(super) fn clear(&mut self) {
        if self.known != self.taken {
            self.counts.clear();
            (self.complete, self.known) = (self.taken.clone(), self.taken.clone());
        }
        (self.bytes, self.is_walking) = (0, false);
        self.late.clear();
        self.late_bytes = 0;
    }

    /// Returns the time that the schedule has reached: it has handed out all keys that expire up to then, except the late ones.
    pub(super) fn time(&self) -> WallMs {
        WallMs(self.taken.0.0 - 1)
    }

    pub(super) fn was_taken(&self, end: WallMs, key: &str) -> bool {
        let is_late = || !self.late.is_empty() && self.late.contains(&(end, key.into()));
        (end, key) < (self.taken.0, &*self.taken.1) && !is_late()
    }

    /// Whether a scheduled key has expired at `now`, and still waits for its `expired` event.
    pub(super) fn has_ended(&self, now: WallMs) -> bool {
        self.counts.first_key_value().is_some_and(|((end, _), _)| *end <= now)
    }

    /// Adds a late key: one whose op arrived after the schedule had passed the key's expiry time.
    pub(super) fn add_late(&mut self, deadline: Deadline) {
        let bytes = size_of(&deadline);
        if self.late.insert(deadline) {
            self.late_bytes += bytes;
        }
    }

    /// Records that a commit has changed a key's expiry from `old` to `new`.
    pub(super) fn change(&mut self, key: &Key, old: WallMs, new: WallMs) {
        if old != new {
            let old = (old, key.clone());
            if self.late.remove(&old) {
                self.late_bytes -= size_of(&old);
            }
            self.count(old, -1);
            self.count((new, key.clone()), 1);
        }
    }

    fn count(&mut self, deadline: Deadline, delta: i8) {
        if deadline < self.taken || deadline >= self.known {
            return;
        }
        let bytes = size_of(&deadline);
        match self.counts.entry(deadline) {
            Entry::Vacant(new) => {
                new.insert(delta);
                self.bytes += bytes;
            }
            Entry::Occupied(old) if *old.get() == -delta => {
                old.remove();
                self.bytes -= bytes;
            }
            Entry::Occupied(_) => {}
        }
        while self.bytes > self.max_bytes
            && let Some((last, _)) = self.counts.pop_last()
        {
            self.bytes -= size_of(&last);
            self.complete = last.clone().min(self.complete.clone());
            self.known = last;
        }
    }

    /// Removes and returns at most `limit` keys that have expired at `now`, the earliest first. The caller must announce them.
    pub(super) fn take_ended(&mut self, now: WallMs, limit: usize) -> Vec<Key> {
        debug_assert!(self.taken <= self.complete && self.complete <= self.known);
        let bound = bound_after(now).clamp(self.taken.clone(), self.complete.clone());
        let mut keys = self.take_late(now, limit);
        while let Some(first) = self.counts.first_entry().filter(|first| *first.key() < bound) {
            if keys.len() == limit {
                self.taken = first.key().clone();
                return keys;
            }
            let (deadline, count) = first.remove_entry();
            self.bytes -= size_of(&deadline);
            // Skips negative counts, which stand for deadlines that a commit has cancelled. Such a count remains if the scan that
            // fills the schedule has stopped at a damaged record, before it reached the key.
            keys.extend((count > 0).then_some(deadline.1));
        }
        self.taken = bound;
        keys
    }

    /// Removes and returns the [late](Self::add_late) keys that have expired at `now`. If the remaining late keys need too much
    /// memory, also returns some before they are due, in the order of their expiry. That risks an `expired` event for a key that an
    /// op in flight renews. The risk is lowest for the earliest keys, because missed ops arrive roughly oldest first.
    fn take_late(&mut self, now: WallMs, limit: usize) -> Vec<Key> {
        let mut keys = Vec::new();
        while keys.len() < limit
            && self.late.first().is_some_and(|(end, _)| *end <= now || self.late_bytes > self.max_bytes)
            && let Some(first) = self.late.pop_first()
        {
            self.late_bytes -= size_of(&first);
            keys.push(first.1);
        }
        keys
    }

    /// Begins a *walk*, the scan of all keys that fills the schedule, if one is due. Returns whether it did. The caller must then
    /// scan a snapshot that includes exactly the commits that were passed to [`change`](Self::change).
    pub(super) fn begin_walk(&mut self, now: WallMs) -> bool {
        let is_due = self.bytes <= self.max_bytes / 2 && self.complete.0.0 <= now.0.saturating_add(WALK_LEAD_MS);
        if is_due {
            (self.known, self.is_walking) = (bound_after(WallMs(u64::MAX)), true);
        }
        is_due
    }

    /// Adds keys that the scan of all keys has found. Returns whether the scan should continue.
    pub(super) fn add_walked(&mut self, deadlines: Vec<Deadline>) -> bool {
        for deadline in deadlines {
            if deadline >= self.complete {
                self.count(deadline, 1);
            }
        }
        self.is_walking
    }

    pub(super) fn end_walk(&mut self) {
        (self.complete, self.is_walking) = (self.known.clone(), false);
    }
}

fn size_of((_, key): &Deadline) -> usize {
    ENTRY_BYTES + key.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A schedule, with the keys of a store and a walk over them that advances a few keys at a time.
    struct Model {
        schedule: ExpirySchedule,
        ends: BTreeMap<Key, WallMs>,
        walk: Option<Vec<Deadline>>,
        walks: usize,
        /// The keys whose end the subscribers have not heard of.
        unheard: BTreeMap<Key, WallMs>,
    }

    impl Model {
        fn new(capacity: usize) -> Self {
            let schedule = ExpirySchedule::new(WallMs(0), capacity * (ENTRY_BYTES + 4));
            Self { schedule, ends: BTreeMap::new(), walk: None, walks: 0, unheard: BTreeMap::new() }
        }

        fn write(&mut self, key: usize, end: WallMs) {
            let key = Key::from(format!("{key:04}"));
            let old = self.ends.insert(key.clone(), end).unwrap_or_default();
            assert_eq!(self.unheard.insert(key.clone(), end).is_none(), self.schedule.was_taken(old, &key));
            self.schedule.change(&key, old, end);
        }

        fn advance_walk(&mut self, now: WallMs, keys: usize) {
            if let Some(mut rest) = self.walk.take() {
                let found = rest.split_off(rest.len().saturating_sub(keys));
                match self.schedule.add_walked(found) && !rest.is_empty() {
                    true => self.walk = Some(rest),
                    false => self.schedule.end_walk(),
                }
            } else if self.schedule.begin_walk(now) {
                self.walk = Some(self.ends.iter().map(|(key, end)| (*end, key.clone())).collect());
                self.walks += 1;
            }
        }

        fn take(&mut self, now: WallMs, limit: usize) {
            for key in self.schedule.take_ended(now, limit) {
                assert!(self.unheard.remove(&key).is_some_and(|end| end <= now), "{key} at {now:?}");
            }
            assert!(self.schedule.bytes <= self.schedule.max_bytes);
            assert_eq!(self.schedule.bytes, self.schedule.counts.keys().map(size_of).sum::<usize>());
        }

        fn take_all(&mut self, now: WallMs) {
            for _ in 0..100 {
                self.advance_walk(now, usize::MAX);
                self.take(now, usize::MAX);
            }
            assert_eq!(self.unheard, BTreeMap::new());
        }
    }

    proptest! {
        #[test]
        fn each_end_is_taken_once(
            capacity in 1..16_usize,
            steps in prop::collection::vec((0..20, 0..12_usize, 1..5_u64), 1..200),
        ) {
            let mut model = Model::new(capacity);
            let mut now = WallMs(0);
            for (action, key, amount) in steps {
                match action {
                    0..8 => model.write(key, WallMs(now.0 + amount)),
                    8..14 => model.advance_walk(now, amount as usize),
                    14..17 => model.take(now, amount as usize),
                    17..19 => now.0 += 1,
                    _ => model.schedule.clear(),
                }
            }
            model.take_all(WallMs(now.0 + 5));
        }
    }

    #[test]
    fn late_key_is_taken_once_unless_it_is_renewed() {
        let mut schedule = ExpirySchedule::new(WallMs(100), MAX_BYTES);
        let [renewed, ended] = ["renewed", "ended"].map(Key::from);
        schedule.add_late((WallMs(10), renewed.clone()));
        schedule.add_late((WallMs(20), ended.clone()));
        assert!(!schedule.was_taken(WallMs(10), &renewed) && schedule.take_ended(WallMs(9), 10).is_empty());
        schedule.change(&renewed, WallMs(10), WallMs::NEVER);
        assert_eq!(schedule.take_ended(WallMs(100), 10), ["ended".into()]);
        assert!(schedule.was_taken(WallMs(20), &ended) && schedule.late_bytes == 0);
    }

    #[test]
    fn late_keys_beyond_the_limit_are_taken_early() {
        let mut schedule = ExpirySchedule::new(WallMs(100), 2 * (ENTRY_BYTES + 1));
        (1..=2).for_each(|end| schedule.add_late((WallMs(end), end.to_string().into())));
        assert!(schedule.take_ended(WallMs(0), 10).is_empty());
        schedule.add_late((WallMs(3), "3".into()));
        assert_eq!(schedule.take_ended(WallMs(0), 10), [Key::from("1")]);
    }

    #[test]
    fn walks_follow_the_number_of_expired_keys() {
        let mut model = Model::new(100);
        let end = WallMs(10 * WALK_LEAD_MS);
        (0..1_000).for_each(|key| model.write(key, end));
        for now in (0..end.0).step_by(1_000).map(WallMs) {
            model.advance_walk(now, usize::MAX);
            model.take(now, usize::MAX);
        }
        assert_eq!((model.walks, model.unheard.len()), (1, 1_000));
        model.take_all(end);
        assert_eq!(model.walks, 10);
    }
}
