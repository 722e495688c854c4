//! Gathering: a short wait for more writes before a commit.
//!
//! A commit takes as much CPU time as several short writes. Clients that write again and again fall into two groups that take turns
//! at the disk. So if several writes are open at the end of a commit, the next one waits until as many are there again, for
//! at most a millisecond. PostgreSQL's `commit_delay` and `commit_siblings` do much the same.
//!
//! The node then counts as *busy*, and the pushes and answers of its peers wait like writes.

use std::time::{Duration, Instant};

use causeway_protocol::replica::{BEAT_MS, HURRY_MS};

/// Fewer clients never wait for each other.
const MIN_WRITES: usize = 5;
/// A larger group would save little, and leave the disk idle.
pub(super) const FULL_WRITES: usize = 8;
const MAX_WAIT: Duration = Duration::from_millis(1);
const BEAT: Duration = Duration::from_millis(BEAT_MS);

#[derive(Default)]
pub(super) struct Gathering {
    awaited: Option<AwaitedWrites>,
    busy_until: Option<Instant>,
    suspended_until: Option<Instant>,
}

#[derive(Clone, Copy)]
struct AwaitedWrites {
    count: usize,
    deadline: Instant,
}

impl Gathering {
    /// Notes the end of a commit. `open_writes` counts its writes, and those that came meanwhile. It never extends a wait.
    pub(super) fn begin(&mut self, now: Instant, open_writes: usize) {
        if open_writes >= MIN_WRITES && self.suspended_until.is_none_or(|until| until <= now) {
            self.awaited.get_or_insert(AwaitedWrites { count: open_writes.min(FULL_WRITES), deadline: now + MAX_WAIT });
            self.busy_until = Some(now + BEAT);
        }
    }

    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.busy_until.is_some_and(|until| now < until)
    }

    pub(super) fn end(&mut self) {
        self.awaited = None;
    }

    /// Clients that wait for peers don't come back in time, and must not wait for others.
    pub(super) fn suspend(&mut self, now: Instant) {
        *self = Self { suspended_until: Some(now + Duration::from_millis(HURRY_MS)), ..Self::default() };
    }

    /// Returns until when so many queued writes wait for more.
    pub(super) fn deadline(&self, queued_writes: usize) -> Option<Instant> {
        self.awaited.filter(|awaited| queued_writes < awaited.count).map(|awaited| awaited.deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_several_clients_wait_and_for_a_limited_group() {
        for (open_writes, awaited) in [(1, 0), (4, 0), (5, 5), (8, 8), (9, 8)] {
            let mut gathering = Gathering::default();
            gathering.begin(Instant::now(), open_writes);
            assert_eq!((0..20).find(|queued| gathering.deadline(*queued).is_none()), Some(awaited));
        }
    }

    #[test]
    fn further_commit_does_not_extend_the_wait() {
        let mut gathering = Gathering::default();
        let now = Instant::now();
        gathering.begin(now, 6);
        gathering.begin(now + MAX_WAIT, 6);
        assert_eq!(gathering.deadline(1), Some(now + MAX_WAIT));
    }

    #[test]
    fn suspension_lasts_two_beats() {
        let mut gathering = Gathering::default();
        let now = Instant::now();
        gathering.begin(now, 6);
        assert!(gathering.is_busy(now) && !gathering.is_busy(now + BEAT));
        gathering.suspend(now);
        assert!(!gathering.is_busy(now));
        for (later_ms, waits) in [(2 * BEAT_MS - 1, false), (2 * BEAT_MS, true)] {
            gathering.begin(now + Duration::from_millis(later_ms), 6);
            assert_eq!(gathering.deadline(1).is_some(), waits);
        }
    }
}
