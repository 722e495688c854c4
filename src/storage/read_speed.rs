//! Notices when reads of files are slow, which happens when the files are not in the kernel's cache. The node then moves reads to
//! the read pool. It does not move quick reads, because the move would take longer than the read.
//!
//! Each read that takes longer than usual adds its time to a *delay*, and each quick read subtracts a little. Reads count as slow
//! from the moment when the delay reaches its limit, until ten seconds after it last did. Only a later read can end that state, so
//! an idle node stays in it. A read that hangs adds no time until it ends, so the state also lasts while a wait for the disk hangs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::DiskWaits;

/// The longest time that a lookup takes if it does not reach the disk.
pub(crate) const USUAL_LOOKUP: Duration = Duration::from_micros(50);
/// The most that one read adds to the accumulated delay, which decides whether reads count as slow. A single long read proves little,
/// because its thread may have been preempted.
const MAX_ADDED_MICROS: u64 = 1_000;
/// How much each quick read subtracts from the accumulated delay. This is about the cost of moving a read to another thread.
const TAKEN_OFF_MICROS: u64 = 25;
const MAX_DELAY_MICROS: u64 = 8 * MAX_ADDED_MICROS;
const SLOW_FOR: Duration = Duration::from_secs(10);
/// A wait for the disk that has lasted longer than this counts as hanging.
const HANGS_AFTER: Duration = Duration::from_millis(100);

/// The maximum number of slow reads that clients may have in flight. Each kind of background work gets the same number, so that it
/// keeps up with the clients.
pub const PARALLEL_READS: usize = 32;
/// A commit may have to read the records that it replaces. It reads them in parallel, in batches of this many keys, to bound the
/// memory that they take.
pub(crate) const KEYS_READ_AT_ONCE: usize = 256;

#[derive(Debug)]
pub struct ReadSpeed {
    waits: Arc<DiskWaits>,
    /// The accumulated delay of slow reads. Concurrent updates may overwrite each other, which only makes the value less exact.
    delay_micros: AtomicU64,
    is_slow: AtomicBool,
    is_assumed_slow: AtomicBool,
    /// When the accumulated delay of slow reads last reached its limit.
    last_delayed: Mutex<Instant>,
}

impl ReadSpeed {
    pub(crate) fn new(waits: Arc<DiskWaits>) -> Self {
        Self {
            waits,
            delay_micros: AtomicU64::new(0),
            is_slow: AtomicBool::new(false),
            is_assumed_slow: AtomicBool::new(false),
            last_delayed: Instant::now().into(),
        }
    }

    #[inline]
    pub fn is_slow(&self) -> bool {
        self.is_slow.load(Relaxed)
    }

    /// Makes reads count as slow permanently. Call it before the first client reads.
    pub fn assume_slow(&self) {
        self.is_assumed_slow.store(true, Relaxed);
        self.is_slow.store(true, Relaxed);
    }

    /// Runs and times one read. `usual` is the longest time that the read takes if it does not reach the disk. While reads are slow,
    /// this method also registers a wait for the disk, so that a read that hangs counts as a stall.
    pub(crate) fn read<T>(&self, usual: Duration, read: impl FnOnce() -> T) -> T {
        let _wait = self.is_slow().then(|| self.waits.begin());
        self.time(usual, read)
    }

    /// Like [`read`](Self::read), but never counts as a stall. Use it for work that can take long on a healthy disk.
    pub(crate) fn time<T>(&self, usual: Duration, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();
        self.record(began, began.elapsed(), usual);
        result
    }

    /// Calls `read` for each item, and returns the results in order. While reads are slow, it uses several threads.
    pub(crate) fn read_all<T: Sync, R: Send>(&self, items: &[T], read: impl Fn(&T) -> R + Sync) -> Vec<R> {
        if !self.is_slow() {
            return items.iter().map(read).collect();
        }
        let next = AtomicUsize::new(0);
        let results = Vec::from_iter(items.iter().map(|_| Mutex::new(None)));
        let work = || {
            let indexes = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
            indexes
                .take_while(|index| *index < items.len())
                .for_each(|index| *results[index].lock() = Some(read(&items[index])));
        };
        thread::scope(|scope| {
            // If a thread can't be spawned, the other threads do its share of the work.
            for _ in (1..PARALLEL_READS).take_while(|_| next.load(Relaxed) + 1 < items.len()) {
                let _ = thread::Builder::new().name("read-ahead".to_owned()).spawn_scoped(scope, work);
            }
            work();
        });
        results.into_iter().filter_map(Mutex::into_inner).collect()
    }

    fn record(&self, began: Instant, took: Duration, usual: Duration) {
        let before = self.delay_micros.load(Relaxed);
        let delay = if took > usual {
            (before + MAX_ADDED_MICROS.min(took.as_micros() as u64)).min(MAX_DELAY_MICROS)
        } else {
            before.saturating_sub(TAKEN_OFF_MICROS)
        };
        if delay != before {
            self.delay_micros.store(delay, Relaxed);
        }
        if delay == MAX_DELAY_MICROS {
            *self.last_delayed.lock() = began + took;
            self.is_slow.store(true, Relaxed);
        } else if self.is_slow() && began > *self.last_delayed.lock() + SLOW_FOR {
            let hangs = self.waits.longest_at(began).is_some_and(|waited| waited > HANGS_AFTER);
            self.is_slow.store(hangs || self.is_assumed_slow.load(Relaxed), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    fn read_times(speed: &ReadSpeed, count: usize, began: Instant, took: Duration) -> bool {
        (0..count).for_each(|_| speed.record(began, took, USUAL_LOOKUP));
        speed.is_slow()
    }

    #[test]
    fn eight_reads_of_a_millisecond_or_more_are_slow() {
        for took in [MILLISECOND, 1_000 * MILLISECOND] {
            let speed = ReadSpeed::new(Arc::default());
            assert!(!read_times(&speed, 1_000, Instant::now(), USUAL_LOOKUP));
            assert!(!read_times(&speed, 7, Instant::now(), took));
            assert!(read_times(&speed, 1, Instant::now(), took));
        }
    }

    #[test]
    fn rare_delays_among_quick_reads_are_not_slow() {
        for (quick_reads, is_slow) in [(40, false), (39, true)] {
            let speed = ReadSpeed::new(Arc::default());
            for _ in 0..1_000 {
                read_times(&speed, 1, Instant::now(), MILLISECOND);
                read_times(&speed, quick_reads, Instant::now(), Duration::ZERO);
            }
            assert_eq!(speed.is_slow(), is_slow, "{quick_reads} quick reads for each slow one");
        }
    }

    #[test]
    fn reads_stay_slow_while_another_read_hangs() {
        let speed = ReadSpeed::new(Arc::default());
        let before = Instant::now();
        read_times(&speed, 8, before - 2 * SLOW_FOR, MILLISECOND);
        speed.read(Duration::MAX, || {
            assert!(read_times(&speed, 1, Instant::now() + HANGS_AFTER + MILLISECOND, Duration::ZERO));
            assert!(!read_times(&speed, 1, before + HANGS_AFTER, Duration::ZERO));
        });
    }

    #[test]
    fn reads_stay_slow_for_ten_seconds_or_for_good_if_assumed() {
        for is_assumed in [false, true] {
            let speed = ReadSpeed::new(Arc::default());
            if is_assumed {
                speed.assume_slow();
            }
            let start = Instant::now();
            read_times(&speed, 8, start, MILLISECOND);
            assert!(read_times(&speed, 1_000, start + SLOW_FOR, Duration::ZERO));
            assert_eq!(read_times(&speed, 1, start + SLOW_FOR + 2 * MILLISECOND, Duration::ZERO), is_assumed);
        }
    }
}
