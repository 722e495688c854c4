//! Notices a disk that hangs, or is very slow. A thread in a system call can't report that itself, so it first registers the start time of its
//! wait here, for other threads to check.
//!
//! A wait covers the writes before a sync, too: a frozen file system already stops those. Reads are registered only
//! while they are [slow](super::ReadSpeed), because that takes a lock. A wait must not cover long
//! computations or locks, or a busy node would seem stalled.

use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A wait for the disk that lasts longer than this is a *stall*.
pub const MAX_DISK_WAIT: Duration = Duration::from_secs(10);

/// A wait that lasts longer than this is a *long wait*. A peer's push times out after the same time.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// The disk counts as slow while two consecutive waits for it of more than `LONG_WAIT` have both ended within this time. A single
/// long wait proves little, because the process may have been frozen.
const SLOW_FOR: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub struct DiskWaits {
    /// The last two long waits that did not overlap, the older one first.
    long_waits: Mutex<[Option<Range<Instant>>; 2]>,
    /// The start time of each wait for the disk that is in progress.
    starts: Mutex<Vec<Instant>>,
}

/// A guard for one wait for the disk. The wait ends when the guard is dropped.
#[must_use]
pub(crate) struct DiskWait<'a> {
    waits: &'a DiskWaits,
    start: Instant,
}

impl DiskWaits {
    pub(crate) fn begin(&self) -> DiskWait<'_> {
        let start = Instant::now();
        self.starts.lock().push(start);
        DiskWait { waits: self, start }
    }

    /// Runs `work` as one wait for the disk. Use it for short work that does not register its own waits.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        let _wait = self.begin();
        work()
    }

    /// Returns how long the oldest wait for the disk has lasted, if that is long enough for the disk to count as stalled.
    pub fn stall(&self) -> Option<Duration> {
        self.stall_at(Instant::now())
    }

    /// If the disk is slow, returns the duration of the last wait that took more than two seconds.
    pub fn slowness(&self) -> Option<Duration> {
        self.slowness_at(Instant::now())
    }

    fn slowness_at(&self, now: Instant) -> Option<Duration> {
        let [Some(older), Some(newer)] = &*self.long_waits.lock() else { return None };
        (now.saturating_duration_since(older.end) <= SLOW_FOR).then(|| newer.end - newer.start)
    }

    fn record_ended(&self, wait: Range<Instant>) {
        if wait.end - wait.start <= LONG_WAIT {
            return;
        }
        let [older, newer] = &mut *self.long_waits.lock();
        if newer.as_ref().is_none_or(|newer| newer.end <= wait.start) {
            *older = newer.replace(wait);
        }
    }

    fn stall_at(&self, now: Instant) -> Option<Duration> {
        self.longest_at(now).filter(|waited| *waited > MAX_DISK_WAIT)
    }

    /// Returns how long the oldest wait in progress has lasted.
    pub(crate) fn longest_at(&self, now: Instant) -> Option<Duration> {
        self.starts.lock().iter().map(|start| now - *start).max()
    }
}

impl DiskWait<'_> {
    /// Resets the start time of the wait, because its work has made progress.
    pub(crate) fn renew(&mut self) {
        *self = self.waits.begin();
    }
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        let mut starts = self.waits.starts.lock();
        let index = starts.iter().position(|start| *start == self.start).expect("each wait has an entry");
        starts.swap_remove(index);
        drop(starts);
        // Logs the end of a stall here, because a short stall can fall between two checks for findings.
        let waited = self.start.elapsed();
        self.waits.record_ended(self.start..self.start + waited);
        if waited > MAX_DISK_WAIT && self.waits.stall().is_none() {
            tracing::warn!("the disk has responded after {} s", waited.as_secs());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_wait_is_a_stall_after_ten_seconds() {
        let waits = DiskWaits::default();
        let oldest = waits.begin();
        let start = oldest.start;
        let too_long = Duration::from_millis(10_001);
        drop(waits.begin());
        let newer = waits.begin();
        assert_eq!(waits.stall_at(start + Duration::from_secs(10)), None);
        assert_eq!(waits.stall_at(start + too_long), Some(too_long));
        drop((oldest, newer));
        assert_eq!(waits.stall_at(start + 2 * too_long), None);
    }

    #[test]
    fn disk_is_slow_for_twenty_seconds_after_the_first_of_two_long_waits() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let waits = DiskWaits::default();
        for (began, ended) in [(0, 2_001), (1_000, 4_000), (4_000, 6_000)] {
            waits.record_ended(at(began)..at(ended));
            assert_eq!(waits.slowness_at(at(ended)), None);
        }
        waits.record_ended(at(6_000)..at(10_000));
        assert_eq!([22_001, 22_002].map(|ms| waits.slowness_at(at(ms))), [Some(Duration::from_secs(4)), None]);
    }

    #[test]
    fn renewed_wait_forgets_its_first_start() {
        let start = Instant::now() - 2 * MAX_DISK_WAIT;
        let waits = DiskWaits { starts: Mutex::new(vec![start]), ..DiskWaits::default() };
        let mut wait = DiskWait { waits: &waits, start };
        assert!(waits.stall().is_some());
        wait.renew();
        assert_eq!(waits.stall_at(start + 3 * MAX_DISK_WAIT), None);
    }
}
