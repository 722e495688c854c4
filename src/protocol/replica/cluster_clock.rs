//! Cluster time: the time by which values expire. One wrong wall clock must not hide or remove values.
//!
//! Cluster time is the monotonic clock plus an offset. Whenever the wall clocks of a majority of the members, as last
//! heard, agree within a minute, the offset follows their median. Otherwise it stays. Until a majority has agreed for
//! the first time since the start, the offset follows this node's own wall clock.

use super::effect::{LinkId, MonoMs, Now};
use crate::causality::WallMs;

/// Wall clocks agree if they differ by at most this much.
pub const CLOCK_AGREEMENT_MS: u64 = 60_000;

/// Smaller changes of a clock are ignored, so that rounding does not move cluster time back and forth.
const NOISE_MS: u64 = 25;

/// A slower answer says too little about the peer's clock.
const MAX_ROUND_TRIP_MS: u64 = 10_000;

/// How long a push is assumed to travel at most.
const PUSH_DELAY_MS: u64 = 1_000;

/// Converts this process's monotonic time to cluster time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterTime {
    offset_ms: i64,
    /// Whether the clocks of a majority have agreed since the start.
    pub is_agreed: bool,
    /// How far this node's wall clock is ahead of the median of all members that it has heard, itself included.
    pub own_skew_ms: i64,
}

impl ClusterTime {
    pub fn at(self, mono: MonoMs) -> WallMs {
        WallMs(mono.0.saturating_add_signed(self.offset_ms))
    }
}

/// The members' wall clocks, each as its offset from this process's monotonic clock.
#[derive(Debug)]
pub(super) struct ClusterClock {
    own: Option<i64>,
    peers: Vec<Option<PeerClock>>,
    time: ClusterTime,
}

#[derive(Clone, Copy, Debug)]
struct PeerClock {
    offset_ms: i64,
    from_answer: bool,
}

impl ClusterClock {
    pub(super) fn new(peers: usize) -> Self {
        Self { own: None, peers: vec![None; peers], time: ClusterTime::default() }
    }

    pub(super) fn time(&self) -> ClusterTime {
        self.time
    }

    /// Whether cluster time follows this node's own clock, although it has heard peers and none agrees with that clock.
    pub(super) fn is_disputed(&self) -> bool {
        let distances = self.peers.iter().flatten().map(|peer| peer.offset_ms.abs_diff(self.time.offset_ms));
        !self.time.is_agreed && distances.min().is_some_and(|nearest| nearest > CLOCK_AGREEMENT_MS)
    }

    pub(super) fn read_own(&mut self, now: Now) {
        let offset_ms = offset(now.wall, now.mono);
        if self.own.is_none_or(|own| own.abs_diff(offset_ms) > NOISE_MS) {
            self.own = Some(offset_ms);
            self.adjust();
        }
    }

    /// Takes the clock reading in the answer to a push that was sent at `sent`.
    pub(super) fn read_answer(&mut self, link: LinkId, wall: WallMs, sent: MonoMs, now: MonoMs) {
        if now.since(sent) <= MAX_ROUND_TRIP_MS {
            let offset_ms = self.nearest_offset(wall, now, now.since(sent));
            self.read_peer(link, PeerClock { offset_ms, from_answer: true });
        }
    }

    /// Takes the clock reading in a peer's push, unless the peer has answered. The age of a push is unknown: it may
    /// have waited for hours while this process was paused. So a reading is ignored if it is behind by less than the
    /// process has run.
    pub(super) fn read_push(&mut self, link: LinkId, wall: WallMs, now: MonoMs) {
        let offset_ms = self.nearest_offset(wall, now, PUSH_DELAY_MS);
        let may_have_waited = offset_ms < self.time.offset_ms && offset_ms.abs_diff(self.time.offset_ms) <= now.0;
        if !may_have_waited && self.peers[link.0].is_none_or(|known| !known.from_answer) {
            self.read_peer(link, PeerClock { offset_ms, from_answer: false });
        }
    }

    /// Returns the offset nearest to cluster time that explains a reading up to `max_age_ms` old. So a slow network does
    /// not look like a slow clock.
    fn nearest_offset(&self, wall: WallMs, now: MonoMs, max_age_ms: u64) -> i64 {
        let least = offset(wall, now);
        self.time.offset_ms.clamp(least, least.saturating_add_unsigned(max_age_ms))
    }

    fn read_peer(&mut self, link: LinkId, clock: PeerClock) {
        match &mut self.peers[link.0] {
            Some(known) if known.offset_ms.abs_diff(clock.offset_ms) <= NOISE_MS => {
                known.from_answer = clock.from_answer
            }
            known => {
                *known = Some(clock);
                self.adjust();
            }
        }
    }

    fn adjust(&mut self) {
        let Some(own) = self.own else { return };
        let mut clocks: Vec<i64> = self.peers.iter().flatten().map(|peer| peer.offset_ms).chain([own]).collect();
        clocks.sort_unstable();
        let median = clocks[(clocks.len() - 1) / 2].midpoint(clocks[clocks.len() / 2]);
        self.time.own_skew_ms = own.saturating_sub(median);

        let agreeing = largest_agreeing_group(&clocks);
        if agreeing.len() >= majority(self.peers.len() + 1) {
            // Of two clocks in the middle, the earlier one counts: it hides nothing early.
            self.time.offset_ms = agreeing[(agreeing.len() - 1) / 2];
            self.time.is_agreed = true;
        } else if !self.time.is_agreed {
            self.time.offset_ms = own;
        }
    }
}

pub(super) fn majority(members: usize) -> usize {
    members / 2 + 1
}

fn offset(wall: WallMs, mono: MonoMs) -> i64 {
    i64::try_from(wall.0).unwrap_or(i64::MAX).saturating_sub_unsigned(mono.0)
}

/// Returns the most clocks that agree; of equally large groups, the earliest.
fn largest_agreeing_group(sorted: &[i64]) -> &[i64] {
    let groups = (0..sorted.len()).rev().map(|first| {
        let later = &sorted[first..];
        &later[..later.partition_point(|clock| clock.abs_diff(later[0]) <= CLOCK_AGREEMENT_MS)]
    });
    groups.max_by_key(|group| group.len()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const RIGHT: WallMs = WallMs(1_000 * HOUR_MS);
    const AHEAD: WallMs = WallMs(1_002 * HOUR_MS);
    const START: MonoMs = MonoMs(0);

    fn started(peers: usize, wall: WallMs) -> ClusterClock {
        let mut clock = ClusterClock::new(peers);
        clock.read_own(Now { mono: START, wall });
        clock
    }

    #[test]
    fn a_wrong_clock_counts_only_until_a_majority_agrees() {
        let mut clock = started(2, AHEAD);
        clock.read_answer(LinkId(0), RIGHT, START, START);
        assert_eq!((clock.time().at(START), clock.time().is_agreed), (AHEAD, false));
        clock.read_answer(LinkId(1), RIGHT, START, START);
        assert_eq!((clock.time().at(START), clock.time().is_agreed), (RIGHT, true));
        assert_eq!(clock.time().own_skew_ms, 2 * HOUR_MS as i64);
    }

    #[test]
    fn time_runs_on_while_two_members_disagree() {
        let mut clock = started(1, RIGHT);
        clock.read_answer(LinkId(0), RIGHT, START, START);
        clock.read_own(Now { mono: START, wall: AHEAD });
        assert_eq!(clock.time().at(MonoMs(5)), WallMs(RIGHT.0 + 5));
        clock.read_answer(LinkId(0), AHEAD, START, START);
        assert_eq!(clock.time().at(START), AHEAD);
    }

    #[test]
    fn pushes_set_time_back_only_beyond_their_delay() {
        for own in [RIGHT, AHEAD] {
            let mut clock = started(2, own);
            let now = if own == RIGHT { MonoMs(HOUR_MS) } else { START };
            clock.read_push(LinkId(0), RIGHT, now);
            clock.read_push(LinkId(1), RIGHT, now);
            assert!(clock.time().at(START).0.abs_diff(RIGHT.0) <= PUSH_DELAY_MS, "{clock:?}");
        }
    }

    #[test]
    fn late_messages_do_not_set_time_back() {
        let mut clock = started(2, RIGHT);
        for link in [LinkId(0), LinkId(1)] {
            clock.read_answer(link, RIGHT, START, MonoMs(900));
            clock.read_answer(link, RIGHT, START, MonoMs(HOUR_MS));
            clock.read_push(link, RIGHT, MonoMs(HOUR_MS));
        }
        assert_eq!(clock.time().at(START), RIGHT);
    }
}
