//! When this node accepted its own writes, to measure how long peers take to get them. The memory is bounded, even if a peer is
//! unreachable for a long time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use causeway_protocol::causality::Origin;
use causeway_protocol::replica::OpRange;

/// The most groups of ops whose acceptance time is remembered. Each commit adds one group. Beyond this number, neighboring groups
/// are merged, so the measured latency of the oldest ops is higher than the real one.
const MAX_GROUPS: usize = 16_384;

/// When the ops of this node's current origin were accepted.
#[derive(Debug, Default)]
pub(crate) struct AcceptTimes {
    origin: Option<Origin>,
    /// The oldest group is first. Each group ends where the next begins.
    groups: VecDeque<AcceptedGroup>,
    last: u64,
}

/// Ops that were accepted at about the same time.
#[derive(Clone, Copy, Debug)]
struct AcceptedGroup {
    first: u64,
    at: Instant,
}

impl AcceptTimes {
    /// Records that this node accepted `ops`, its newest writes, at the time `at`.
    pub(crate) fn record(&mut self, ops: OpRange, at: Instant) {
        if self.origin != Some(ops.origin) {
            *self = Self { origin: Some(ops.origin), ..Self::default() };
        }
        self.last = ops.last;
        if self.groups.back().is_some_and(|group| group.at == at) {
            return;
        }
        if self.groups.len() == MAX_GROUPS {
            self.thin_out();
        }
        self.groups.push_back(AcceptedGroup { first: ops.first, at });
    }

    /// Merges every second group into the older one before it. The oldest ops are merged most often, so their times are
    /// the least exact.
    fn thin_out(&mut self) {
        let mut is_kept = false;
        self.groups.retain(|_| {
            is_kept = !is_kept;
            is_kept
        });
    }

    /// Returns pairs of a number of ops and the time from their acceptance until `now`. Leaves out ops whose time is not known.
    pub(crate) fn latencies(&self, ops: &[OpRange], now: Instant) -> Vec<(u64, Duration)> {
        let groups = ops.iter().flat_map(|range| self.of(*range));
        groups.map(|(at, count)| (count, now.saturating_duration_since(at))).collect()
    }

    /// When the ops of a range were accepted, and how many at each time. Ops of other origins, such as those from
    /// before a restart, are left out.
    fn of(&self, range: OpRange) -> impl Iterator<Item = (Instant, u64)> {
        let first = range.first.max(self.groups.front().map_or(0, |group| group.first));
        let last = if self.origin == Some(range.origin) { range.last.min(self.last) } else { 0 };
        let from = self.groups.partition_point(|group| group.first <= first).saturating_sub(1);
        let ends = self.groups.iter().skip(from + 1).map(|next| next.first - 1).chain([self.last]);
        let groups = self.groups.iter().skip(from).zip(ends).take_while(move |(group, _)| group.first <= last);
        groups.filter_map(move |(group, end)| {
            let count = (end.min(last) + 1).saturating_sub(group.first.max(first));
            (count > 0).then_some((group.at, count))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use causeway_protocol::causality::{Dot, Incarnation, NodeId};

    use super::*;

    const ORIGIN: Origin = Origin { node: NodeId(0), incarnation: Incarnation(7) };

    /// Records and returns times as milliseconds since `start`.
    struct TimedWrites {
        accepted: AcceptTimes,
        start: Instant,
    }

    impl TimedWrites {
        fn new() -> Self {
            Self { accepted: AcceptTimes::default(), start: Instant::now() }
        }

        fn record(&mut self, Dot { origin, counter }: Dot, at: u64) {
            let ops = OpRange { origin, first: counter, last: counter };
            self.accepted.record(ops, self.start + Duration::from_millis(at));
        }

        fn of(&self, first: u64, last: u64) -> Vec<(u64, u64)> {
            let found = self.accepted.of(OpRange { origin: ORIGIN, first, last });
            found.map(|(at, count)| ((at - self.start).as_millis() as u64, count)).collect()
        }
    }

    #[test]
    fn accept_times_are_found_by_op_range() {
        let mut writes = TimedWrites::new();
        assert_eq!(writes.of(1, 9), []);
        for (counter, at) in [(1, 10), (2, 10), (3, 12), (4, 20), (5, 20)] {
            writes.record(ORIGIN.dot(counter), at);
        }
        assert_eq!(writes.of(1, 5), [(10, 2), (12, 1), (20, 2)]);
        assert_eq!(writes.of(2, 4), [(10, 1), (12, 1), (20, 1)]);
        assert_eq!(writes.of(5, 9), [(20, 1)], "not those that are still to come");
        let other = Origin { incarnation: Incarnation(8), ..ORIGIN };
        assert_eq!(writes.accepted.of(OpRange { origin: other, first: 1, last: 5 }).count(), 0);
        writes.record(other.dot(1), 30);
        assert_eq!(writes.of(1, 5), []);
    }

    #[test]
    fn accept_times_count_all_ops_in_bounded_memory() {
        let mut writes = TimedWrites::new();
        let ops = 10 * MAX_GROUPS as u64;
        (1..=ops).for_each(|counter| writes.record(ORIGIN.dot(counter), counter));
        assert!(writes.accepted.groups.len() <= MAX_GROUPS);
        let found = writes.of(1, ops);
        assert_eq!(found.iter().map(|(_, count)| count).sum::<u64>(), ops);
        assert_eq!(found.first().map(|(at, _)| *at), Some(1));
        assert_eq!(writes.of(ops, ops), [(ops, 1)], "the newest is known exactly");
    }

    #[test]
    fn latencies_cover_only_known_ops() {
        let own = Origin::new(NodeId(0), Incarnation(7));
        let ops = |origin, first, last| OpRange { origin, first, last };
        let start = Instant::now();
        let ms = Duration::from_millis;
        let mut times = AcceptTimes::default();
        times.record(ops(own, 1, 90), start);
        times.record(ops(own, 91, 100), start + ms(5));
        let acknowledged = [ops(own, 1, 100), ops(own, 500, 600), ops(Origin { node: NodeId(9), ..own }, 1, 9)];
        assert_eq!(times.latencies(&acknowledged, start + ms(10)), [(90, ms(10)), (10, ms(5))]);
    }
}
