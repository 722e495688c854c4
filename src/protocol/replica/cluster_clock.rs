//! Cluster time: the time by which values expire. One wrong wall clock must not hide or remove values.
//!
//! Cluster time is the monotonic clock plus an offset. It passes through three states while a process runs:
//!
//! | state | from when | the offset |
//! |---|---|---|
//! | own | the start | follows this node's wall clock |
//! | *agreed* | the wall clocks of a majority, as last heard, agree within a minute | follows their median while they agree |
//! | *confirmed* | a majority's clocks bound it to a second on each side, or a peer has a confirmed time | stays |
//!
//! A confirmed time moves only if the agreeing clocks of a majority are all ahead of it, or all behind it, and only as far as they
//! all demand. So one wrong clock never moves it. But cluster time still follows when most clocks are corrected, and after the host
//! was suspended.

use super::effect::{LinkId, MonoMs, Now};
use super::members::majority;
use super::message::PeerState;
use crate::causality::WallMs;

/// Wall clocks agree if they differ by at most this much.
pub const CLOCK_AGREEMENT_MS: u64 = 60_000;

/// How far cluster time may differ from the clocks of a majority when it becomes *confirmed* (see the top of this module).
const PRECISION_MS: i64 = 1_000;

/// Smaller changes of a clock are ignored, so that rounding does not move cluster time back and forth.
const NOISE_MS: u64 = 25;

/// The longest round trip whose clock reading counts. A slower answer says too little about the peer's clock.
const MAX_ROUND_TRIP_MS: u64 = 10_000;

/// The assumed maximum network delay of a push.
const PUSH_DELAY_MS: u64 = 1_000;

/// Converts this process's monotonic time to [cluster time](self), the time by which values expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterTime {
    offset_ms: i64,
    /// Whether the wall clocks of a majority have agreed within a minute at some point since this node's start. Always set if
    /// `is_confirmed` is set.
    pub is_agreed: bool,
    pub is_confirmed: bool,
    /// How far this node's wall clock is ahead of the median of all known wall clocks of members, its own included.
    pub own_skew_ms: i64,
    /// When cluster time last jumped forward, as it does after the host was suspended. The monotonic clock stops during a
    /// suspension, so an event before this moment may be hours older than its monotonic timestamp suggests.
    pub(super) steady_since: MonoMs,
}

impl ClusterTime {
    pub fn at(self, mono: MonoMs) -> WallMs {
        WallMs(mono.0.saturating_add_signed(self.offset_ms))
    }

    /// Returns the cluster time of a past moment; `None` if cluster time has jumped forward since.
    pub(super) fn of_past(self, mono: MonoMs) -> Option<WallMs> {
        (mono >= self.steady_since).then(|| self.at(mono))
    }
}

/// The clock readings in a peer state.
#[derive(Clone, Copy)]
pub(super) struct PeerTimes {
    wall: Option<WallMs>,
    confirmed: Option<WallMs>,
}

impl PeerTimes {
    pub(super) fn of(peer_state: &PeerState) -> Self {
        Self { wall: peer_state.clock, confirmed: peer_state.confirmed_time }
    }
}

/// The members' wall clocks, each as its offset from this process's monotonic clock.
#[derive(Debug)]
pub(super) struct ClusterClock {
    own: Option<i64>,
    peers: Vec<Option<PeerClock>>,
    time: ClusterTime,
    /// The monotonic time at the last reading of the own clock.
    now: MonoMs,
}

/// A peer's wall clock, as its offset from this process's monotonic clock. The offset is a range, because the exact age of the
/// reading is unknown.
#[derive(Clone, Copy, Debug)]
struct PeerClock {
    least_ms: i64,
    most_ms: i64,
    from_answer: bool,
}

impl PeerClock {
    fn new(wall: WallMs, now: MonoMs, max_age_ms: u64, from_answer: bool) -> Self {
        let least_ms = offset(wall, now);
        Self { least_ms, most_ms: least_ms.saturating_add_unsigned(max_age_ms), from_answer }
    }

    /// Returns the possible offset of the peer's clock that is nearest to cluster time. This gives the clock the benefit of the
    /// doubt, so that a delay in the network does not look like a clock that is behind.
    fn nearest(self, time: ClusterTime) -> i64 {
        time.offset_ms.clamp(self.least_ms, self.most_ms)
    }
}

impl ClusterClock {
    pub(super) fn new(peers: usize) -> Self {
        Self { own: None, peers: vec![None; peers], time: ClusterTime::default(), now: MonoMs(0) }
    }

    pub(super) fn time(&self) -> ClusterTime {
        self.time
    }

    /// Whether cluster time follows this node's own clock, although the node knows the clocks of some peers and none of them agrees
    /// with its own.
    pub(super) fn is_disputed(&self) -> bool {
        let distances = self.peers.iter().flatten().map(|peer| peer.nearest(self.time).abs_diff(self.time.offset_ms));
        !self.time.is_agreed && distances.min().is_some_and(|nearest| nearest > CLOCK_AGREEMENT_MS)
    }

    pub(super) fn read_own(&mut self, now: Now) {
        self.now = now.mono;
        let offset_ms = offset(now.wall, now.mono);
        if self.own.is_none_or(|own| own.abs_diff(offset_ms) > NOISE_MS) {
            self.own = Some(offset_ms);
            self.adjust();
        }
    }

    /// Records the clock readings in the answer to a push that was sent at `sent`.
    pub(super) fn read_answer(&mut self, link: LinkId, times: PeerTimes, sent: MonoMs, now: MonoMs) {
        let round_trip_ms = now.since(sent);
        if let Some(confirmed) = times.confirmed
            && !self.time.is_confirmed
            && round_trip_ms <= PRECISION_MS.unsigned_abs()
        {
            self.adopt(offset(confirmed, now));
        }
        if let Some(wall) = times.wall.filter(|_| round_trip_ms <= MAX_ROUND_TRIP_MS) {
            self.read_peer(link, PeerClock::new(wall, now, round_trip_ms, true));
        }
    }

    /// Adopts a peer's cluster time, which the clocks of a majority have confirmed. If this node's wall clock is within
    /// [`PRECISION_MS`] of that time, the node uses its own clock's reading instead, which has no network delay. Otherwise the
    /// delays would add up as restarted nodes adopt the time from each other.
    fn adopt(&mut self, offset_ms: i64) {
        let own = self.own.filter(|own| own.abs_diff(offset_ms) <= PRECISION_MS.unsigned_abs());
        self.set_offset(own.unwrap_or(offset_ms));
        self.time = ClusterTime { is_agreed: true, is_confirmed: true, ..self.time };
    }

    fn set_offset(&mut self, offset_ms: i64) {
        if offset_ms > self.time.offset_ms.saturating_add(PRECISION_MS) {
            self.time.steady_since = self.now;
        }
        self.time.offset_ms = offset_ms;
    }

    /// Records the clock reading in a peer's push, unless this node has a reading from an answer of that peer.
    ///
    /// A push may have waited for hours while this process was paused, and its old reading then looks like a clock that is behind.
    /// So a reading that is behind cluster time is ignored. It does count if it is behind by more than the uptime of this process,
    /// because no push can have waited that long.
    pub(super) fn read_push(&mut self, link: LinkId, wall: WallMs, now: MonoMs) {
        let clock = PeerClock::new(wall, now, PUSH_DELAY_MS, false);
        let offset_ms = clock.nearest(self.time);
        let may_have_waited = offset_ms < self.time.offset_ms && offset_ms.abs_diff(self.time.offset_ms) <= now.0;
        if !may_have_waited && self.peers[link.0].is_none_or(|known| !known.from_answer) {
            self.read_peer(link, clock);
        }
    }

    fn read_peer(&mut self, link: LinkId, clock: PeerClock) {
        self.peers[link.0] = Some(clock);
        self.adjust();
    }

    fn adjust(&mut self) {
        let Some(own) = self.own else { return };
        let mut clocks: Vec<i64> =
            self.peers.iter().flatten().map(|peer| peer.nearest(self.time)).chain([own]).collect();
        clocks.sort_unstable();
        let median = clocks[(clocks.len() - 1) / 2].midpoint(clocks[clocks.len() / 2]);
        self.time.own_skew_ms = own.saturating_sub(median);

        let agreeing = largest_agreeing_group(&clocks);
        let majority = majority(self.peers.len() + 1);
        if agreeing.len() < majority {
            if !self.time.is_agreed {
                self.set_offset(own);
            }
            return;
        }
        let wanted_ms = if self.time.is_confirmed {
            self.time.offset_ms.clamp(agreeing[agreeing.len() - majority], agreeing[majority - 1])
        } else {
            // With an even number of clocks, use the earlier of the two in the middle, so that no value expires early.
            agreeing[(agreeing.len() - 1) / 2]
        };
        if wanted_ms.abs_diff(self.time.offset_ms) > NOISE_MS {
            self.set_offset(wanted_ms);
        }
        self.time.is_agreed = true;
        self.time.is_confirmed = self.time.is_confirmed || self.is_bounded_by(majority, own);
    }

    /// Whether the clocks confirm cluster time: a majority of them must show at least cluster time minus a second, and a majority
    /// must show at most cluster time plus a second.
    fn is_bounded_by(&self, majority: usize, own: i64) -> bool {
        let answers = || self.peers.iter().flatten().filter(|peer| peer.from_answer);
        let earliest_ms = self.time.offset_ms.saturating_sub(PRECISION_MS);
        let latest_ms = self.time.offset_ms.saturating_add(PRECISION_MS);
        let not_behind = answers().map(|peer| peer.least_ms).chain([own]).filter(|clock| *clock >= earliest_ms);
        let not_ahead = answers().map(|peer| peer.most_ms).chain([own]).filter(|clock| *clock <= latest_ms);
        not_behind.count() >= majority && not_ahead.count() >= majority
    }
}

fn offset(wall: WallMs, mono: MonoMs) -> i64 {
    i64::try_from(wall.0).unwrap_or(i64::MAX).saturating_sub_unsigned(mono.0)
}

/// Returns the largest group of clocks that agree. Of equally large groups, it returns the one whose clocks show the earliest time.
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

    fn unconfirmed(wall: WallMs) -> PeerTimes {
        PeerTimes { wall: Some(wall), confirmed: None }
    }

    fn off_by(error_ms: i64) -> WallMs {
        WallMs(RIGHT.0.strict_add_signed(error_ms))
    }

    /// Just beyond the precision, within the minute in which clocks agree, and far beyond it.
    const ERRORS_MS: [i64; 6] = [1_001, -1_001, 50_000, -50_000, 3_600_000, -3_600_000];

    #[test]
    fn a_node_that_starts_adopts_a_confirmed_time() {
        let times = PeerTimes { wall: Some(RIGHT), confirmed: Some(RIGHT) };
        for error_ms in ERRORS_MS {
            let mut clock = started(2, off_by(error_ms));
            clock.read_answer(LinkId(0), times, START, START);
            assert_eq!((clock.time().at(START), clock.time().is_confirmed), (RIGHT, true), "{error_ms}");
        }
        for (round_trip_ms, is_adopted) in [(1_000, true), (1_001, false)] {
            let mut clock = started(2, AHEAD);
            clock.read_answer(LinkId(0), times, START, MonoMs(round_trip_ms));
            assert_eq!(clock.time().is_confirmed, is_adopted, "{round_trip_ms}");
        }
    }

    #[test]
    fn one_clock_does_not_move_a_confirmed_time() {
        for error_ms in ERRORS_MS {
            let mut clock = started(2, RIGHT);
            clock.read_answer(LinkId(0), unconfirmed(RIGHT), START, START);
            let wrong = off_by(error_ms);
            clock.read_answer(LinkId(0), PeerTimes { wall: Some(wrong), confirmed: Some(wrong) }, START, START);
            assert_eq!(clock.time().at(START), RIGHT, "a peer's clock is off by {error_ms}");
            clock.read_answer(LinkId(0), unconfirmed(RIGHT), START, START);
            clock.read_own(Now { mono: START, wall: wrong });
            assert_eq!(clock.time().at(START), RIGHT, "the own clock is off by {error_ms}");
        }
    }

    #[test]
    fn two_clocks_that_differ_need_a_third_to_confirm_a_time() {
        for error_ms in ERRORS_MS.into_iter().chain([1_000, -1_000]) {
            let mut clock = started(2, RIGHT);
            clock.read_answer(LinkId(0), unconfirmed(off_by(error_ms)), START, START);
            assert_eq!(clock.time().is_confirmed, error_ms.abs() <= 1_000, "{error_ms}");
            clock.read_answer(LinkId(1), unconfirmed(RIGHT), START, START);
            assert_eq!((clock.time().at(START), clock.time().is_confirmed), (RIGHT, true), "{error_ms}");
        }
    }

    #[test]
    fn a_wrong_clock_counts_only_until_a_majority_agrees() {
        let mut clock = started(2, AHEAD);
        clock.read_answer(LinkId(0), unconfirmed(RIGHT), START, START);
        assert_eq!((clock.time().at(START), clock.time().is_agreed), (AHEAD, false));
        clock.read_answer(LinkId(1), unconfirmed(RIGHT), START, START);
        assert_eq!((clock.time().at(START), clock.time().is_agreed), (RIGHT, true));
        assert_eq!(clock.time().own_skew_ms, 2 * HOUR_MS as i64);
    }

    #[test]
    fn time_runs_on_while_two_members_disagree() {
        let mut clock = started(1, RIGHT);
        clock.read_answer(LinkId(0), unconfirmed(RIGHT), START, START);
        clock.read_own(Now { mono: START, wall: AHEAD });
        assert_eq!(clock.time().at(MonoMs(5)), WallMs(RIGHT.0 + 5));
        clock.read_answer(LinkId(0), unconfirmed(AHEAD), START, START);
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
            clock.read_answer(link, unconfirmed(RIGHT), START, MonoMs(900));
            clock.read_answer(link, unconfirmed(RIGHT), START, MonoMs(HOUR_MS));
            clock.read_push(link, RIGHT, MonoMs(HOUR_MS));
        }
        assert_eq!(clock.time().at(START), RIGHT);
    }
}
