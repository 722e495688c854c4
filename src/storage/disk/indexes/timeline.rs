//! The number of keys in each database, as a function of time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Bound, Range};

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::key_name::DATABASES;
use causeway_protocol::types::{KeyCount, KeyCounts, ShownSpan};

/// The most moments at which counts change. Each takes up to 50 bytes.
pub(super) const MAX_MOMENTS: usize = 250_000;
/// Readers whose time is so much behind the latest can still be answered.
const MAX_LAG_MS: u64 = 10_000;

pub(super) struct Timeline {
    now: WallMs,
    /// As of `now`.
    databases: [DatabaseSums; DATABASES.len()],
    /// The changes of the counts, by their moment and database.
    changes: BTreeMap<(WallMs, u8), CountChange>,
    /// The times between which no change was forgotten.
    known: Range<WallMs>,
    max_moments: usize,
}

/// How the counts of a database change at one moment.
#[derive(Clone, Copy, Default, PartialEq)]
struct CountChange {
    keys: i32,
    expiring: i32,
}

#[derive(Clone, Copy, Default)]
struct DatabaseSums {
    keys: i64,
    expiring: i64,
    /// The sum of the ends of the expiring keys.
    ends: i128,
}

impl DatabaseSums {
    /// Notes that a change has happened (`sign` 1), or not yet (-1).
    fn pass(&mut self, at: WallMs, change: CountChange, sign: i32) {
        self.keys += i64::from(sign * change.keys);
        self.expiring += i64::from(sign * change.expiring);
        self.ends += i128::from(sign * change.expiring) * i128::from(at.0);
    }
}

impl Timeline {
    pub(super) fn new(now: WallMs, max_moments: usize) -> Self {
        let (databases, changes) = Default::default();
        Self { now, databases, changes, known: WallMs(0)..WallMs(u64::MAX), max_moments }
    }

    /// Counts a key (`sign` 1), or takes it back (-1). The order of the calls does not matter.
    pub(super) fn add(&mut self, database: usize, span: ShownSpan, sign: i32) {
        let change = |keys| CountChange { keys, expiring: if span.has_expiry { keys } else { 0 } };
        self.add_change(database, span.from, change(sign));
        if let Some(until) = span.until {
            self.add_change(database, until, change(-sign));
        }
    }

    fn add_change(&mut self, database: usize, at: WallMs, change: CountChange) {
        let sums = &mut self.databases[database];
        sums.ends -= i128::from(change.expiring) * i128::from(at.0);
        if at <= self.now {
            sums.pass(at, change, 1);
        }
        if at <= self.known.start || at >= self.known.end {
            return;
        }
        match self.changes.entry((at, database as u8)) {
            Entry::Vacant(new) => drop(new.insert(change)),
            Entry::Occupied(mut old) => {
                let CountChange { keys, expiring } = *old.get();
                old.insert(CountChange { keys: keys + change.keys, expiring: expiring + change.expiring });
                if *old.get() == CountChange::default() {
                    old.remove();
                }
            }
        }
        if self.changes.len() > self.max_moments {
            self.forget_a_moment();
        }
    }

    /// Forgets the earliest moment if it is past, and otherwise the latest.
    fn forget_a_moment(&mut self) {
        let (Some((&(first, _), _)), Some((&(last, _), _))) =
            (self.changes.first_key_value(), self.changes.last_key_value())
        else {
            return;
        };
        if first.0.saturating_add(MAX_LAG_MS) <= self.now.0 || last <= self.now {
            self.known.start = self.known.start.max(first);
            self.changes.pop_first();
        } else {
            self.known.end = self.known.end.min(last);
            self.changes.pop_last();
        }
    }

    /// Returns the counts at a time, unless a moment was forgotten that lies between it and the previous time.
    pub(super) fn at(&mut self, now: WallMs) -> Option<KeyCounts> {
        if !self.known.contains(&now) {
            return None;
        }
        let passed = (Bound::Excluded((self.now.min(now), u8::MAX)), Bound::Included((self.now.max(now), u8::MAX)));
        for (&(at, database), change) in self.changes.range(passed) {
            self.databases[usize::from(database)].pass(at, *change, if now > self.now { 1 } else { -1 });
        }
        self.now = now;
        Some(self.databases.map(|DatabaseSums { keys, expiring, ends }| {
            let mean_end = ends.checked_div(expiring.into()).unwrap_or(0) as u64;
            KeyCount { keys: keys as u64, expiring: expiring as u64, mean_ttl_ms: mean_end.saturating_sub(now.0) }
        }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: u64 = 1_000;

    fn counted(keys: &[(usize, Option<u64>)], database: usize, now: u64) -> KeyCount {
        let live = keys.iter().filter(|(of, end)| *of == database && end.is_none_or(|end| now < end));
        let left: Vec<_> = live.clone().filter_map(|(_, end)| Some((*end)? - now)).collect();
        let keys = live.count() as u64;
        let expiring = left.len() as u64;
        KeyCount { keys, expiring, mean_ttl_ms: left.iter().sum::<u64>().checked_div(expiring).unwrap_or(0) }
    }

    proptest! {
        #[test]
        fn counts_are_exact_or_missing(
            max_moments in 1..40_usize,
            steps in prop::collection::vec((0..2_usize, prop::option::weighted(0.9, 0..60_u64), 0..3, 0..60_u64), 1..80),
        ) {
            let span = |end: Option<u64>| ShownSpan::until(WallMs(end.unwrap_or(u64::MAX)));
            let mut timeline = Timeline::new(WallMs(30 * SECOND), max_moments);
            let mut keys = Vec::new();
            let mut most = 0;
            for (database, end, action, now) in steps {
                if action == 0 && !keys.is_empty() {
                    let (database, end) = keys.swap_remove(now as usize % keys.len());
                    timeline.add(database, span(end), -1);
                } else {
                    keys.push((database, end.map(|end| end * SECOND)));
                    timeline.add(database, span(end.map(|end| end * SECOND)), 1);
                }
                most = most.max(keys.len());
                prop_assert!(timeline.changes.len() <= max_moments);
                prop_assert!(timeline.known.contains(&timeline.now));
                match timeline.at(WallMs(now * SECOND)) {
                    Some(counts) => prop_assert_eq!(&counts[..2], [0, 1].map(|it| counted(&keys, it, now * SECOND))),
                    None => prop_assert!(most > max_moments),
                }
            }
        }
    }
}
