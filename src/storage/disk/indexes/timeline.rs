//! The number of keys in each database, as a function of time.

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::key_name::DATABASES;
use causeway_protocol::types::{KeyCount, KeyCounts, ShownSpan};

use super::moment_counts::{MomentCount, MomentCounts};

/// The timeline can answer a query for a time that is at most this far behind the latest time that was queried.
const MAX_LAG_MS: u64 = 60_000;

pub(super) struct Timeline {
    now: WallMs,
    /// The changes of the key counts up to this time may have been dropped, so a query for an earlier time can't be answered.
    forgotten: WallMs,
    databases: [DatabaseKeys; DATABASES.len()],
}

#[derive(Default)]
struct DatabaseKeys {
    lasting: KeySeries,
    expiring: KeySeries,
}

/// The number of keys over time. Each database has one series for its keys without an expiry, and one for its keys with an expiry.
#[derive(Default)]
struct KeySeries {
    /// The number of keys at the time `Timeline::now`.
    keys: i64,
    /// For expiring keys, the sum of their expiry times, from which the mean time to live follows.
    ends: i128,
    /// The times, in milliseconds, at which keys appear or expire, each with the resulting change of `keys`.
    changes: MomentCounts,
}

impl KeySeries {
    /// Applies (`sign` is 1) or reverts (`sign` is -1) a scheduled change of the key count, such as an expiry. The timeline applies a
    /// change when its clock moves past the change's time, and reverts it when the clock moves back.
    fn pass(&mut self, change: MomentCount, sign: i64) {
        self.keys += sign * change.count;
        self.ends += i128::from(sign * change.count) * i128::from(change.at);
    }

    fn move_time(&mut self, from: WallMs, to: WallMs) {
        let changes = std::mem::take(&mut self.changes);
        for change in changes.between(from.min(to).0, from.max(to).0) {
            self.pass(change, if to > from { 1 } else { -1 });
        }
        self.changes = changes;
    }
}

impl Timeline {
    pub(super) fn new(now: WallMs) -> Self {
        Self { now, forgotten: WallMs(now.0.saturating_sub(MAX_LAG_MS)), databases: Default::default() }
    }

    /// Counts a key that is visible during the period `span` (`sign` is 1), or stops counting it (-1). The order of the calls does not
    /// matter.
    pub(super) fn add(&mut self, database: usize, span: ShownSpan, sign: i64) {
        let keys = &mut self.databases[database];
        let series = if span.has_expiry { &mut keys.expiring } else { &mut keys.lasting };
        let beginning = MomentCount { at: span.from.0, count: sign };
        let end = span.until.map(|until| MomentCount { at: until.0, count: -sign });
        for change in [beginning].into_iter().chain(end) {
            series.ends -= i128::from(change.count) * i128::from(change.at);
            if change.at <= self.now.0 {
                series.pass(change, 1);
            }
            if change.at > self.forgotten.0 {
                series.changes.add(change);
            }
        }
    }

    /// Returns the counts at a time; `None` if that time is more than [`MAX_LAG_MS`] behind the time of an earlier call.
    pub(super) fn at(&mut self, now: WallMs) -> Option<KeyCounts> {
        if now < self.forgotten {
            return None;
        }
        self.forgotten = self.forgotten.max(WallMs(now.0.saturating_sub(MAX_LAG_MS)));
        for series in self.databases.iter_mut().flat_map(|keys| [&mut keys.lasting, &mut keys.expiring]) {
            series.move_time(self.now, now);
            series.changes.forget_before(self.forgotten.0);
        }
        self.now = now;
        Some(self.databases.each_ref().map(|DatabaseKeys { lasting, expiring }| {
            let mean_end = expiring.ends.checked_div(expiring.keys.into()).unwrap_or(0) as u64;
            KeyCount {
                keys: (lasting.keys + expiring.keys) as u64,
                expiring: expiring.keys as u64,
                mean_ttl_ms: mean_end.saturating_sub(now.0),
            }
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
        fn counts_are_exact_unless_the_time_lags_too_far(
            steps in prop::collection::vec((0..2_usize, prop::option::weighted(0.9, 0..90_u64), 0..3, 0..90_u64), 1..80),
        ) {
            let span = |end: Option<u64>| ShownSpan::until(WallMs(end.unwrap_or(u64::MAX)));
            let mut latest = 30 * SECOND;
            let mut timeline = Timeline::new(WallMs(latest));
            let mut keys = Vec::new();
            for (database, end, action, now) in steps {
                if action == 0 && !keys.is_empty() {
                    let (database, end) = keys.swap_remove(now as usize % keys.len());
                    timeline.add(database, span(end), -1);
                } else {
                    keys.push((database, end.map(|end| end * SECOND)));
                    timeline.add(database, span(end.map(|end| end * SECOND)), 1);
                }
                let now = now * SECOND;
                latest = latest.max(now);
                let expected = (now + MAX_LAG_MS >= latest).then(|| [0, 1].map(|it| counted(&keys, it, now)));
                prop_assert_eq!(timeline.at(WallMs(now)).map(|counts| [counts[0], counts[1]]), expected);
            }
        }
    }

    #[test]
    fn dense_expiries_stay_exact_in_flat_memory() {
        const TTL_MS: u64 = 300 * SECOND;
        let mut timeline = Timeline::new(WallMs(0));
        for now in 0..1_200 * SECOND {
            timeline.add(0, ShownSpan::until(WallMs(now + TTL_MS)), 1);
            if now % SECOND == 0 {
                assert_eq!(timeline.at(WallMs(now)).map(|counts| counts[0].keys), Some(TTL_MS.min(now + 1)));
                let bytes = timeline.databases[0].expiring.changes.memory_bytes() as u64;
                assert!(bytes < 4 * (TTL_MS + MAX_LAG_MS), "{bytes} bytes at {now}");
            }
        }
    }
}
