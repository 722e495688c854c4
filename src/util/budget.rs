//! Byte budgets: each bounds the memory of one kind of buffer, over all requests and connections.
//!
//! A budget only counts, and never waits. Its user decides what happens without room: a refusal, or a place on a
//! [`Waitlist`].

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::sleep;

/// One user's access to a limit of bytes.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    used: Arc<AtomicUsize>,
    /// The bytes of the other user of a [shared](Self::shared) limit.
    used_by_other: Arc<AtomicUsize>,
    /// The bytes that stay for the other user, even if it needs none now.
    reserve: usize,
}

impl Budget {
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: Arc::default(), used_by_other: Arc::default(), reserve: 0 })
    }

    /// Returns budgets for two users that share a limit. Each leaves `reserve` bytes to the other, so neither can starve it.
    pub fn shared(limit: usize, reserve: usize) -> [Arc<Self>; 2] {
        let (one, other) = (Arc::default(), Arc::default());
        [(Arc::clone(&one), Arc::clone(&other)), (other, one)]
            .map(|(used, used_by_other)| Arc::new(Self { limit, used, used_by_other, reserve }))
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// The bytes that this user may have now, including those that it has.
    pub fn capacity(&self) -> usize {
        self.limit.saturating_sub(self.used_by_other.load(SeqCst).max(self.reserve))
    }

    pub fn is_half_free(&self) -> bool {
        self.used() < self.capacity() / 2
    }

    pub fn has_room_for(&self, bytes: usize) -> bool {
        self.admits(self.used(), bytes)
    }

    /// Whether a buffer fits beside this user's others. Alone, one of any size fits: else it could never be served.
    fn admits(&self, others: usize, bytes: usize) -> bool {
        others == 0 || others + bytes <= self.capacity()
    }

    /// Returns an empty lease, whose first `allowance` bytes don't count.
    pub fn lease(self: &Arc<Self>, allowance: usize) -> Lease {
        Lease { budget: self.clone(), allowance, counted: 0 }
    }

    /// Counts a buffer if there is room for it. A buffer without room never counts, so it can't keep out another.
    pub fn try_lease(self: &Arc<Self>, bytes: usize) -> Option<Lease> {
        let mut lease = self.lease(0);
        lease.try_resize(bytes).then_some(lease)
    }
}

/// The memory of one buffer. It counts until the lease is dropped, even if it does not [fit](Self::fits).
pub struct Lease {
    pub budget: Arc<Budget>,
    allowance: usize,
    counted: usize,
}

impl Lease {
    /// The bytes beyond the allowance.
    pub fn counted(&self) -> usize {
        self.counted
    }

    pub fn is_within_allowance(&self) -> bool {
        self.counted == 0
    }

    pub fn resize(&mut self, bytes: usize) {
        let counted = bytes.saturating_sub(self.allowance);
        if counted != self.counted {
            self.budget.used.fetch_add(counted.wrapping_sub(self.counted), SeqCst);
            self.counted = counted;
        }
    }

    /// Resizes the lease if the buffer fits then. Returns whether it does.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let counted = bytes.saturating_sub(self.allowance);
        if counted == 0 {
            self.resize(0);
            return true;
        }
        let resized = |used| Some(used - self.counted).filter(|others| self.budget.admits(*others, counted));
        let fits = self.budget.used.fetch_update(SeqCst, SeqCst, |used| Some(resized(used)? + counted)).is_ok();
        if fits {
            self.counted = counted;
        }
        fits
    }

    /// Counts more bytes. Returns all bytes that the budget's user has then.
    pub fn grow(&mut self, bytes: usize) -> usize {
        self.counted += bytes;
        self.budget.used.fetch_add(bytes, SeqCst) + bytes
    }

    /// Whether the buffer may stay.
    pub fn fits(&self) -> bool {
        self.is_within_allowance() || self.budget.admits(self.budget.used() - self.counted, self.counted)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Tasks that wait for room, in the order of their arrival. Only the first one looks for room, so a long list costs no
/// CPU time, and small buffers don't pass a large one.
#[derive(Default)]
pub struct Waitlist {
    first: Mutex<()>,
    /// Each task holds a clone.
    tasks: Arc<()>,
}

impl Waitlist {
    const INTERVAL: Duration = Duration::from_millis(2);

    pub fn is_empty(&self) -> bool {
        Arc::strong_count(&self.tasks) == 1
    }

    /// Waits for its turn, and then until `take_room` succeeds. Can be cancelled.
    pub async fn until<T>(&self, mut take_room: impl FnMut() -> Option<T>) -> T {
        let _listed = self.tasks.clone();
        let _turn = self.first.lock().await;
        loop {
            match take_room() {
                Some(room) => return room,
                None => sleep(Self::INTERVAL).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn fill(budget: &Arc<Budget>) -> Vec<Lease> {
        (0..200).map_while(|_| budget.try_lease(1)).collect()
    }

    #[test]
    fn two_users_share_a_limit_and_neither_starves() {
        let [one, other] = Budget::shared(100, 10);
        for (first, second) in [(&one, &other), (&other, &one)] {
            let (mut flood, rest) = (fill(first), fill(second));
            assert_eq!((flood.len(), rest.len()), (90, 10));
            flood.truncate(30);
            assert_eq!((second.capacity(), fill(second).len()), (70, 60));
        }
        assert_eq!((one.used(), other.used()), (0, 0));
    }

    #[tokio::test]
    async fn a_small_buffer_does_not_pass_a_large_one_that_waits() {
        let (budget, waitlist) = (Budget::new(100), Waitlist::default());
        let held = budget.try_lease(50);
        let mut large = Box::pin(waitlist.until(|| budget.try_lease(60)));
        let mut small = Box::pin(waitlist.until(|| budget.try_lease(10)));
        assert!(large.as_mut().now_or_never().is_none() && small.as_mut().now_or_never().is_none());
        assert!(!waitlist.is_empty());
        drop(held);
        let _leases = (large.await, small.await);
        assert!(waitlist.is_empty() && budget.used() == 70);
    }

    #[test]
    fn only_a_lone_buffer_may_exceed_the_limit() {
        let budget = Budget::new(100);
        let (mut large, mut small) = (budget.lease(0), budget.lease(10));
        large.resize(500);
        small.resize(10);
        assert!(large.fits() && small.fits() && budget.try_lease(1).is_none());
        small.resize(11);
        assert!(!large.fits() && !small.fits());
        drop(large);
        assert!(small.fits() && budget.used() == 1);
    }
}
