//! Tasks that wait for capacity. Only the first task is woken, and it wakes the next one when it leaves the list. So a long list
//! costs no CPU time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A queue of waiting tasks. The task with the lowest rank comes first; tasks of equal rank are in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Waitlist {
    tasks: Mutex<BTreeMap<(usize, u64), Waker>>,
    /// The number of waiting tasks. Callers read it to skip the lock while the list is empty.
    length: AtomicUsize,
    arrivals: AtomicU64,
}

/// Keeps a task on the list until it is dropped.
struct ListPlace<'a> {
    list: &'a Waitlist,
    key: (usize, u64),
}

impl Waitlist {
    pub(super) fn length(&self) -> usize {
        self.length.load(SeqCst)
    }

    /// Whether a new task would be at the head of the queue. A lower `rank` means a higher priority.
    pub(super) fn would_be_first(&self, rank: usize) -> bool {
        self.length() == 0 || self.tasks.lock().keys().next().is_none_or(|(first, _)| rank < *first)
    }

    pub(super) fn wake(&self) {
        if self.length() > 0
            && let Some((_, first)) = self.tasks.lock().first_key_value()
        {
            first.wake_by_ref();
        }
    }

    /// Waits until the task is the first, and `take_capacity` succeeds. This method is cancel safe.
    pub(super) async fn until<T>(&self, rank: usize, mut take_capacity: impl FnMut() -> Option<T>) -> T {
        self.length.fetch_add(1, SeqCst);
        let place = ListPlace { list: self, key: (rank, self.arrivals.fetch_add(1, SeqCst)) };
        // Registers the waker before it checks the capacity, so that the task misses no capacity that is freed in between.
        poll_fn(|context| {
            place.is_first(context.waker()).then(&mut take_capacity).flatten().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl ListPlace<'_> {
    fn is_first(&self, waker: &Waker) -> bool {
        let mut tasks = self.list.tasks.lock();
        tasks.insert(self.key, waker.clone());
        tasks.keys().next() == Some(&self.key)
    }
}

impl Drop for ListPlace<'_> {
    fn drop(&mut self) {
        self.list.tasks.lock().remove(&self.key);
        self.list.length.fetch_sub(1, SeqCst);
        self.list.wake();
    }
}
