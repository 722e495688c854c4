//! Group commit: a short wait for more writes before a commit.
//!
//! A commit takes as much CPU time as several short writes, so fewer commits are cheaper. Clients that write in a loop tend to
//! split into two sets: one set's writes queue up while the other set's writes are committed. To merge the sets, the node counts
//! the *open* writes (those without a response yet) at the end of a commit. If there are several, the next commit waits until that
//! many writes are queued. PostgreSQL's `commit_delay` and `commit_siblings` do much the same.
//!
//! A *short* wait ends at eight writes, or after a millisecond. But a write that misses a commit must wait for a whole further
//! sync. So if a sync takes long enough for all these clients to write again, the node uses a *long* wait. A long wait ends when as
//! many writes are queued as were open, or after most of the time of a sync. Clients that write at their own pace don't write again
//! right after a response, so the node backs off from long waits if they keep timing out.
//!
//! A node that uses group commit counts as *busy*. A busy node delays two more inputs in the same way as writes: the pushes from
//! its peers, and the peers' responses to its own pushes.

use std::time::{Duration, Instant};

use causeway_protocol::replica::{BEAT_MS, HURRY_MS};

/// If fewer writes than this await a response at the end of a commit, the next commit does not wait for more writes.
const MIN_WRITES: usize = 5;
/// A short wait for more writes ends once this many are queued. On a fast disk, a larger commit would save little, and the disk
/// would be idle during the wait.
const SHORT_WAIT_WRITES: usize = 8;
const SHORT_WAIT: Duration = Duration::from_millis(1);
/// The estimated time to send one client its response and to receive its next write. To collect `n` writes, a commit must wait `n`
/// times as long.
const WAIT_PER_WRITE: Duration = Duration::from_micros(64);
/// The longest time that a commit waits for more writes. The wait also delays the peers' pushes.
const MAX_WAIT: Duration = Duration::from_millis(4);
pub(crate) const MAX_WRITES: usize = MAX_WAIT.div_duration_f64(WAIT_PER_WRITE) as usize;
/// A *long* wait for more writes may last nearly as long as a sync. If this many long waits in a row end with too few writes, the
/// node backs off: for the duration of [`BACKOFF`], each commit waits at most [`SHORT_WAIT`].
const MAX_TIMEOUTS: usize = 3;
const BACKOFF: Duration = Duration::from_millis(100);
const BEAT: Duration = Duration::from_millis(BEAT_MS);

#[derive(Default)]
pub(crate) struct GroupCommit {
    awaited: Option<AwaitedWrites>,
    busy_until: Option<Instant>,
    suspended_until: Option<Instant>,
    /// The durations of the last commits.
    commit_times: [Duration; 16],
    timeouts_in_a_row: usize,
    backoff_until: Option<Instant>,
}

#[derive(Clone, Copy)]
struct AwaitedWrites {
    count: usize,
    deadline: Instant,
    is_long: bool,
}

impl GroupCommit {
    pub(crate) fn record_commit_time(&mut self, time: Duration) {
        self.commit_times.rotate_right(1);
        self.commit_times[0] = time;
    }

    fn long_wait(&self, now: Instant, open_writes: usize) -> Option<AwaitedWrites> {
        // The shortest recent commit is the best estimate of how long a sync takes: it includes the fewest other delays, such as
        // waits for a processor.
        let sync_time = self.commit_times.into_iter().min()?;
        // Waits for less than the time of one sync. Otherwise it would be quicker to commit now, and to give the writes that arrive
        // later a commit of their own.
        let wait = (sync_time * 3 / 4).min(MAX_WAIT);
        let max_writes = wait.div_duration_f64(WAIT_PER_WRITE) as usize;
        let backs_off = self.backoff_until.is_some_and(|until| now < until);
        let is_useful = wait > SHORT_WAIT && open_writes <= max_writes && !backs_off;
        is_useful.then(|| AwaitedWrites { count: open_writes, deadline: now + wait, is_long: true })
    }

    /// Called at the end of a commit. Makes the next commit wait for more writes, if `open_writes` is high enough. `open_writes`
    /// counts the writes of the finished commit, and those that arrived during it. A wait that is in progress is never extended.
    pub(crate) fn begin(&mut self, now: Instant, open_writes: usize) {
        if open_writes >= MIN_WRITES && self.suspended_until.is_none_or(|until| until <= now) {
            let count = open_writes.min(SHORT_WAIT_WRITES);
            let short_wait = AwaitedWrites { count, deadline: now + SHORT_WAIT, is_long: false };
            let wait = self.long_wait(now, open_writes).unwrap_or(short_wait);
            self.awaited.get_or_insert(wait);
            self.busy_until = Some(now + BEAT);
        }
    }

    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.busy_until.is_some_and(|until| now < until)
    }

    /// Ends the wait for more writes, because enough writes or bytes are queued, or its deadline has passed. A long wait that ends
    /// with too few writes counts toward [`MAX_TIMEOUTS`].
    pub(crate) fn finish(&mut self, queued_writes: usize) {
        let Some(awaited) = self.awaited.take().filter(|awaited| awaited.is_long) else { return };
        self.timeouts_in_a_row = if queued_writes < awaited.count { self.timeouts_in_a_row + 1 } else { 0 };
        if self.timeouts_in_a_row >= MAX_TIMEOUTS {
            self.backoff_until = Some(awaited.deadline + BACKOFF);
        }
    }

    /// Cancels the wait for more writes. That does not count toward [`MAX_TIMEOUTS`].
    pub(crate) fn end(&mut self) {
        self.awaited = None;
    }

    /// Turns group commit off for `HURRY_MS`. Call this when a client waits for the peers' acknowledgements. That client can't
    /// write again until it has them, so waiting for more writes would only delay it.
    pub(crate) fn suspend(&mut self, now: Instant) {
        *self = Self { suspended_until: Some(now + Duration::from_millis(HURRY_MS)), ..Self::default() };
    }

    /// Returns the deadline of the current wait; `None` if there is no wait, or if `queued_writes` is enough to end it.
    pub(crate) fn deadline(&self, queued_writes: usize) -> Option<Instant> {
        self.awaited.filter(|awaited| queued_writes < awaited.count).map(|awaited| awaited.deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_several_clients_wait_and_for_a_limited_group() {
        for (open_writes, awaited) in [(1, 0), (4, 0), (5, 5), (8, 8), (9, 8)] {
            let mut group_commit = GroupCommit::default();
            group_commit.begin(Instant::now(), open_writes);
            assert_eq!((0..20).find(|queued| group_commit.deadline(*queued).is_none()), Some(awaited));
        }
    }

    /// Returns the state after 16 commits whose durations alternate between the two values of `micros`.
    fn after_commits(micros: [u64; 2]) -> GroupCommit {
        let mut group_commit = GroupCommit::default();
        micros.repeat(8).into_iter().for_each(|time| group_commit.record_commit_time(Duration::from_micros(time)));
        group_commit
    }

    /// Returns for how many writes the next commit waits, and for how many microseconds.
    fn next_wait(group_commit: &mut GroupCommit, now: Instant, open_writes: usize) -> Option<(usize, u128)> {
        group_commit.begin(now, open_writes);
        group_commit.awaited.map(|awaited| (awaited.count, (awaited.deadline - now).as_micros()))
    }

    #[test]
    fn limits_follow_the_time_of_a_sync_within_bounds() {
        for (micros, open_writes, wait) in [
            ([1_300, 1_300], 12, Some((8, 1_000))),
            ([100, 9_000], 16, Some((8, 1_000))),
            ([9_000, 100], 16, Some((8, 1_000))),
            ([2_000, 2_000], 4, None),
            ([2_000, 2_000], 16, Some((16, 1_500))),
            ([2_000, 2_000], 23, Some((23, 1_500))),
            ([2_000, 2_000], 24, Some((8, 1_000))),
            ([900_000, 900_000], MAX_WRITES, Some((62, 4_000))),
            ([900_000, 900_000], MAX_WRITES + 1, Some((8, 1_000))),
        ] {
            assert_eq!(next_wait(&mut after_commits(micros), Instant::now(), open_writes), wait, "{micros:?}");
        }
    }

    #[test]
    fn long_waits_pause_while_they_keep_running_out() {
        let mut group_commit = after_commits([2_000, 2_000]);
        let start = Instant::now();
        // Each pair is one wait: the number of writes that it should await, and the number that arrive.
        let waits_by_ms: [(u64, &[(usize, usize)]); 4] = [
            (0, &[(16, 15), (16, 15), (16, 16), (16, 15), (16, 15), (16, 15)]),
            (101, &[(8, 8), (8, 8)]),
            (102, &[(16, 15), (8, 7)]),
            (204, &[(16, 16), (16, 15), (16, 16)]),
        ];
        for (ms, waits) in waits_by_ms {
            for (awaited, queued) in waits {
                let wait = next_wait(&mut group_commit, start + Duration::from_millis(ms), 16);
                assert_eq!(wait.map(|(count, _)| count), Some(*awaited), "after {ms} ms");
                group_commit.finish(*queued);
            }
        }
    }

    #[test]
    fn further_commit_does_not_extend_the_wait() {
        let mut group_commit = GroupCommit::default();
        let now = Instant::now();
        group_commit.begin(now, 6);
        group_commit.begin(now + SHORT_WAIT, 6);
        assert_eq!(group_commit.deadline(1), Some(now + SHORT_WAIT));
    }

    #[test]
    fn suspension_lasts_two_beats() {
        let mut group_commit = GroupCommit::default();
        let now = Instant::now();
        group_commit.begin(now, 6);
        assert!(group_commit.is_busy(now) && !group_commit.is_busy(now + BEAT));
        group_commit.suspend(now);
        assert!(!group_commit.is_busy(now));
        for (later_ms, waits) in [(2 * BEAT_MS - 1, false), (2 * BEAT_MS, true)] {
            group_commit.begin(now + Duration::from_millis(later_ms), 6);
            assert_eq!(group_commit.deadline(1).is_some(), waits);
        }
    }
}
