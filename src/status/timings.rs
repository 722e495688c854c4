//! Write timings, for status reports: when ops became visible at this node, and how long this node's writes took to reach each
//! peer. The timings are kept in a bounded amount of memory, and are lost at a restart.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::report::LatencyReport;
use parking_lot::Mutex;

/// How many commits are remembered. All ops of a commit become visible at the same time.
const MAX_COMMITS: usize = 65_536;

/// The latencies of writes are summarized in intervals of this length. The node keeps the last `MAX_INTERVALS` of them.
pub const STEP_MS: u64 = 5_000;
const MAX_INTERVALS: usize = 180;

/// How many intervals make up the last minute.
const RECENT_INTERVALS: u64 = 12;

/// The buckets (*classes*) of the latency histogram: one up to 64 µs, then four for each doubling, up to about a day.
const FIRST_CLASS_US: u64 = 64;
const CLASSES: usize = 128;

#[derive(Default)]
pub(super) struct WriteTimings {
    commits: Mutex<VecDeque<CommitTime>>,
    latencies: Mutex<BTreeMap<NodeId, VecDeque<LatencyInterval>>>,
}

struct CommitTime {
    /// The commit's ops have the log positions after this one, up to and including `through`.
    after: u64,
    through: u64,
    at: WallMs,
}

struct LatencyInterval {
    number: u64,
    ops: u64,
    max_us: u64,
    classes: Box<[u32; CLASSES]>,
}

impl WriteTimings {
    /// Records that the ops after the position `after`, up to and including `through`, became visible.
    pub(super) fn visible(&self, after: u64, through: u64, at: WallMs) {
        let mut commits = self.commits.lock();
        commits.push_back(CommitTime { after, through, at });
        if commits.len() > MAX_COMMITS {
            commits.pop_front();
        }
    }

    /// Returns when the op at this log position became visible; `None` if its commit is not among the remembered ones.
    pub(super) fn visible_at(&self, position: u64) -> Option<WallMs> {
        let visible = self.commits.lock();
        let index = visible.partition_point(|commit| commit.through < position);
        visible.get(index).filter(|commit| commit.after < position).map(|commit| commit.at)
    }

    /// Records that a peer has acknowledged ops of this node. Each pair in `taken` has a number of ops and their latency.
    pub(super) fn acknowledged(&self, peer: NodeId, taken: &[(u64, Duration)], wall: WallMs) {
        let mut latencies = self.latencies.lock();
        let intervals = latencies.entry(peer).or_default();
        let number = wall.0 / STEP_MS;
        // Begin a new interval only for a later time. If the clock has gone back, the ops count in the newest interval, so that no
        // two intervals cover the same time.
        if intervals.back().is_none_or(|last| last.number < number) {
            intervals.push_back(LatencyInterval { number, ops: 0, max_us: 0, classes: Box::new([0; CLASSES]) });
            if intervals.len() > MAX_INTERVALS {
                intervals.pop_front();
            }
        }
        let Some(interval) = intervals.back_mut() else { return };
        taken.iter().for_each(|(count, latency)| interval.record(*count, *latency));
    }

    /// Returns how long this node's writes took to reach a peer in the last minute.
    pub(super) fn recent_latency(&self, peer: NodeId, now: WallMs) -> Option<LatencyReport> {
        let latencies = self.latencies.lock();
        summary(since(latencies.get(&peer)?, now, RECENT_INTERVALS))
    }

    /// Returns how long this node's writes took to reach a peer in each interval of the last 15 minutes, with the interval's start
    /// time. Intervals without writes are left out.
    pub(super) fn latencies(&self, peer: NodeId, now: WallMs) -> Vec<(WallMs, LatencyReport)> {
        let latencies = self.latencies.lock();
        let intervals =
            latencies.get(&peer).into_iter().flat_map(|intervals| since(intervals, now, MAX_INTERVALS as u64));
        intervals
            .filter_map(|interval| Some((WallMs(interval.number * STEP_MS), summary([interval].into_iter())?)))
            .collect()
    }
}

impl LatencyInterval {
    fn record(&mut self, count: u64, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.ops += count;
        self.max_us = self.max_us.max(us);
        let class = &mut self.classes[class(us)];
        *class = class.saturating_add(u32::try_from(count).unwrap_or(u32::MAX));
    }
}

/// Iterates over the intervals of the last `count` × [`STEP_MS`] milliseconds, and the current one.
fn since(intervals: &VecDeque<LatencyInterval>, now: WallMs, count: u64) -> impl Iterator<Item = &LatencyInterval> {
    let first = (now.0 / STEP_MS).saturating_sub(count);
    intervals.iter().filter(move |interval| interval.number >= first)
}

fn summary<'a>(intervals: impl Iterator<Item = &'a LatencyInterval>) -> Option<LatencyReport> {
    let mut ops = 0;
    let mut max_us = 0;
    let mut classes = [0u64; CLASSES];
    for interval in intervals {
        ops += interval.ops;
        max_us = max_us.max(interval.max_us);
        classes.iter_mut().zip(interval.classes.iter()).for_each(|(all, of_interval)| *all += u64::from(*of_interval));
    }
    let quantile = |wanted: u64| {
        let mut seen = 0;
        let class = classes.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        class.map_or(max_us, |class| end_us(class).min(max_us))
    };
    (ops > 0).then(|| LatencyReport {
        ops,
        p50_us: quantile(ops.div_ceil(2)),
        p99_us: quantile((ops * 99).div_ceil(100)),
        max_us,
    })
}

fn class(us: u64) -> usize {
    if us < FIRST_CLASS_US {
        return 0;
    }
    let doubling = us.ilog2();
    let quarter = (us >> (doubling - 2)) & 3;
    let class = 1 + (u64::from(doubling - FIRST_CLASS_US.ilog2()) * 4 + quarter) as usize;
    class.min(CLASSES - 1)
}

/// Returns the upper bound of a bucket of the latency histogram, in microseconds.
fn end_us(class: usize) -> u64 {
    if class == 0 {
        return FIRST_CLASS_US;
    }
    let doubling = (class as u64 - 1) / 4;
    let quarter = (class as u64 - 1) % 4;
    (FIRST_CLASS_US << doubling) / 4 * (5 + quarter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_classes_are_contiguous() {
        let mut last = 0;
        for us in (0..2_000).chain([1 << 30, (1 << 30) + 1, 1 << 36, u64::MAX]) {
            let class = class(us);
            assert!(class >= last, "{us}");
            assert!(us < end_us(class) || class == CLASSES - 1, "{us}");
            assert!(class == 0 || us >= end_us(class - 1), "{us}");
            last = class;
        }
    }

    #[test]
    fn visibility_time_is_recorded_since_the_start() {
        let timings = WriteTimings::default();
        for (after, through, at) in [(8, 10, 1_000), (10, 12, 2_000), (12, 13, 3_000)] {
            timings.visible(after, through, WallMs(at));
        }
        let at = |position| timings.visible_at(position).map(|at| at.0);
        assert_eq!(
            [at(8), at(9), at(10), at(11), at(12), at(13), at(14)],
            [None, Some(1_000), Some(1_000), Some(2_000), Some(2_000), Some(3_000), None]
        );
    }

    #[test]
    fn latencies_are_summarized_for_each_peer_and_interval() {
        let timings = WriteTimings::default();
        let peer = NodeId(1);
        let taken = [(90, Duration::from_millis(10)), (10, Duration::from_millis(5))];
        timings.acknowledged(peer, &taken, WallMs(1_000_000));
        let latency = timings.recent_latency(peer, WallMs(1_000_000)).expect("of a hundred ops");
        assert_eq!((latency.ops, latency.max_us), (100, 10_000));
        assert!((8_000..=10_000).contains(&latency.p50_us), "{latency:?}");
        let intervals_at = |now| timings.latencies(peer, WallMs(now));
        assert_eq!(intervals_at(1_000_000), [(WallMs(1_000_000), latency)]);
        assert_eq!(intervals_at(1_900_000), [(WallMs(1_000_000), latency)], "15 minutes later");
        assert_eq!(intervals_at(1_905_000), [], "not longer, however few intervals there are");
        assert_eq!(timings.recent_latency(peer, WallMs(2_000_000)), None);
        assert_eq!(timings.recent_latency(NodeId(2), WallMs(1_000_000)), None);
    }
}
