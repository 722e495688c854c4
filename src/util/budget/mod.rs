//! Byte budgets: each bounds the memory of one kind of buffer, over all requests and connections. The budgets for requests and
//! replies draw from one [`MemoryPool`].
//!
//! If a budget has no capacity for a buffer, the caller either rejects the request or [waits](Reservation::take). Two rules keep
//! the waiting fair:
//!
//! - **Small buffers pass large ones.** The smallest waiting buffer is served first. Each buffer must leave a quarter of its own
//!   size free for smaller ones.
//! - **No buffer starves.** One buffer at a time may exceed the budget, in the order of arrival. This right is the *overdraft*. It
//!   also resolves the deadlock in which unfinished buffers fill the budget, and all wait for more.

mod pool;
mod waitlist;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::{Mutex, OwnedMutexGuard};

pub use self::pool::{LargeReservation, MemoryPool, ORDINARY_BYTES, WRITE_FACTOR};
use self::waitlist::Waitlist;

/// A limit of bytes, as one *user* sees it. A user is a component of the node, such as the HTTP port or the Redis port.
#[derive(Debug)]
pub struct Budget {
    pool: Arc<MemoryPool>,
    limit: usize,
    own: Arc<BudgetUser>,
    /// If two components [share](MemoryPool::shared_budgets) the limit, the memory use of the other one.
    other: Arc<BudgetUser>,
    /// The bytes of a shared limit that are kept free for the other component, even if that component needs none now.
    reserve: usize,
}

#[derive(Debug, Default)]
struct BudgetUser {
    used: AtomicUsize,
    /// The buffers that wait for capacity, the smallest first.
    waiting_buffers: Waitlist,
    waiting_conditions: Waitlist,
    overdraft: Arc<Mutex<()>>,
}

impl BudgetUser {
    fn wake(&self) {
        self.waiting_buffers.wake();
        self.waiting_conditions.wake();
    }
}

impl Budget {
    /// Returns a budget with an unlimited memory pool of its own, so that no [`LargeReservation`] reduces it.
    pub fn new(limit: usize) -> Arc<Self> {
        MemoryPool::unlimited().budget(limit)
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn used(&self) -> usize {
        self.own.used.load(SeqCst)
    }

    /// Returns how many bytes this budget's reservations may total at the moment, including those that are already reserved.
    pub fn capacity(&self) -> usize {
        self.limit.saturating_sub(self.other.used.load(SeqCst).max(self.reserve)).min(self.pool.left_to(self))
    }

    pub fn is_half_free(&self) -> bool {
        self.used() < self.capacity() / 2
    }

    pub fn has_capacity_for(&self, bytes: usize) -> bool {
        self.admits(self.used(), bytes)
    }

    /// Whether a buffer of `bytes` fits into the budget, if the budget's other buffers take `others` bytes. This is the rule for
    /// callers that can't wait. If there are no other buffers, any size fits, because an oversized buffer could otherwise never be
    /// served.
    fn admits(&self, others: usize, bytes: usize) -> bool {
        others == 0 || others + bytes <= self.capacity()
    }

    /// Returns an empty reservation. Its first `allowance` bytes don't count against the budget.
    pub fn new_reservation(self: &Arc<Self>, allowance: usize) -> Reservation {
        Reservation { budget: self.clone(), allowance, counted: 0, overdraft: None }
    }

    /// Reserves `bytes` if the budget has capacity for them. A failed attempt never counts against the budget, so it can't make
    /// another attempt fail.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.new_reservation(0);
        (bytes == 0 || reservation.count_if(bytes, |others| self.admits(others, bytes))).then_some(reservation)
    }

    /// Returns how many buffers [wait](Reservation::take).
    pub fn waiting_buffers(&self) -> usize {
        self.own.waiting_buffers.length()
    }

    /// Waits for earlier callers, and then until `condition` returns a value. Calls `condition` again whenever a reservation
    /// shrinks or is dropped.
    pub async fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> T {
        let waiting = &self.own.waiting_conditions;
        match waiting.would_be_first(0).then(&mut condition).flatten() {
            Some(value) => value,
            None => waiting.until(0, condition).await,
        }
    }

    fn wake(&self) {
        self.own.wake();
        self.other.wake();
        self.pool.record_freed();
    }
}

/// The bytes that one buffer counts against a budget. They count until the reservation is dropped, even if they don't
/// [fit](Self::fits).
pub struct Reservation {
    pub budget: Arc<Budget>,
    allowance: usize,
    counted: usize,
    /// The *overdraft*: the right to exceed the budget, which one reservation has at a time. The reservation keeps this right until
    /// its buffer has shrunk to `allowance`, the size up to which a buffer does not count against the budget.
    overdraft: Option<OwnedMutexGuard<()>>,
}

impl Reservation {
    /// Returns the buffer's size minus its [allowance](Budget::new_reservation), the first bytes that don't count against the budget.
    pub fn counted(&self) -> usize {
        self.counted
    }

    /// Returns the bytes that this reservation takes from the budget. That is 0 while it has the overdraft, the right to exceed the
    /// budget.
    pub fn charged(&self) -> usize {
        if self.is_overdraft() { 0 } else { self.counted }
    }

    pub fn is_within_allowance(&self) -> bool {
        self.counted == 0
    }

    pub fn is_overdraft(&self) -> bool {
        self.overdraft.is_some()
    }

    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        // Fast path: most buffers never grow beyond their allowance, so they never touch the budget.
        if bytes > self.allowance || self.counted > 0 || self.is_overdraft() {
            self.recount(bytes);
        }
    }

    fn recount(&mut self, bytes: usize) {
        let before = self.charged();
        self.counted = bytes.saturating_sub(self.allowance);
        self.overdraft.take_if(|_| self.counted == 0);
        if self.charged() != before {
            self.budget.own.used.fetch_add(self.charged().wrapping_sub(before), SeqCst);
        }
        if self.charged() < before {
            self.budget.wake();
        }
    }

    /// Adds `bytes` to the reservation, without a check of the limit. Returns the new total of all reservations in this budget.
    pub fn grow(&mut self, bytes: usize) -> usize {
        debug_assert!(!self.is_overdraft(), "a buffer with the overdraft grows by `take`");
        self.counted += bytes;
        self.budget.own.used.fetch_add(bytes, SeqCst) + bytes
    }

    /// Whether the budget admits this buffer at its current size. It does if the buffer takes nothing from the budget, if it fits
    /// beside the other buffers, or if the budget has no other buffer.
    pub fn fits(&self) -> bool {
        self.charged() == 0 || self.budget.admits(self.budget.used() - self.counted, self.counted)
    }

    /// Waits until the budget has capacity, or until this reservation gets the *overdraft* (the right to exceed the budget, which one
    /// reservation has at a time). Then resizes the reservation to `bytes`. This method is cancel safe.
    pub async fn take(&mut self, bytes: usize) {
        let user = self.budget.own.clone();
        let counted = bytes.saturating_sub(self.allowance);
        if self.try_take(bytes) {
            return;
        }
        tokio::select! {
            biased;
            () = user.waiting_buffers.until(counted, || self.take_capacity(counted).then_some(())) => {}
            overdraft = user.overdraft.clone().lock_owned() => self.overdraw(overdraft, bytes),
        }
    }

    /// Like [`take`](Self::take), but never waits and never exceeds the budget by an overdraft. Returns whether the reservation was
    /// resized.
    pub fn try_take(&mut self, bytes: usize) -> bool {
        let counted = bytes.saturating_sub(self.allowance);
        if counted == 0 || self.is_overdraft() {
            self.resize(bytes);
            return true;
        }
        self.budget.own.waiting_buffers.would_be_first(counted) && self.take_capacity(counted)
    }

    /// Acquires the overdraft (the right to exceed the budget) and resizes the reservation, unless the overdraft is in use. Returns
    /// whether the reservation was resized.
    pub fn try_overdraw(&mut self, bytes: usize) -> bool {
        self.budget.own.overdraft.clone().try_lock_owned().map(|overdraft| self.overdraw(overdraft, bytes)).is_ok()
    }

    fn overdraw(&mut self, overdraft: OwnedMutexGuard<()>, bytes: usize) {
        self.resize(0);
        self.overdraft = Some(overdraft);
        self.resize(bytes);
    }

    fn take_capacity(&mut self, counted: usize) -> bool {
        let capacity = self.budget.capacity();
        self.count_if(counted, |others| others + counted + counted / 4 <= capacity)
    }

    /// Sets the bytes that this reservation counts against the budget, if `fits` allows that, and returns whether it did. `fits` gets
    /// the total size of the budget's other buffers.
    fn count_if(&mut self, counted: usize, fits: impl Fn(usize) -> bool) -> bool {
        let resized = |used| Some(used - self.counted).filter(|others| fits(*others)).map(|others| others + counted);
        let has_capacity = self.budget.own.used.fetch_update(SeqCst, SeqCst, resized).is_ok();
        if has_capacity && counted < std::mem::replace(&mut self.counted, counted) {
            self.budget.wake();
        }
        has_capacity
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.charged() > 0 {
            self.budget.own.used.fetch_sub(self.charged(), SeqCst);
        }
        self.budget.wake();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::task::{JoinHandle, yield_now};

    use super::*;

    fn fill(budget: &Arc<Budget>) -> Vec<Reservation> {
        (0..200).map_while(|_| budget.try_reserve(1)).collect()
    }

    #[test]
    fn two_users_share_a_limit_and_neither_starves() {
        let [one, other] = MemoryPool::unlimited().shared_budgets(100, 10);
        for (first, second) in [(&one, &other), (&other, &one)] {
            let mut flood = fill(first);
            let rest = fill(second);
            assert_eq!((flood.len(), rest.len()), (90, 10));
            flood.truncate(30);
            assert_eq!((second.capacity(), fill(second).len()), (70, 60));
        }
        assert_eq!((one.used(), other.used()), (0, 0));
    }

    /// Returns a task that has got its reservation, or waits for it. Only a wake-up lets it go on.
    async fn ask(budget: &Arc<Budget>, bytes: usize) -> JoinHandle<Reservation> {
        let mut reservation = budget.new_reservation(0);
        let task = tokio::spawn(async move {
            reservation.take(bytes).await;
            reservation
        });
        yield_now().await;
        task
    }

    #[tokio::test]
    async fn small_buffers_pass_large_ones_and_find_capacity_beside_them() {
        let budget = Budget::new(100);
        let [first, overdraft] = [ask(&budget, 80).await.await.unwrap(), ask(&budget, 20).await.await.unwrap()];
        assert!(!first.is_overdraft() && overdraft.is_overdraft());
        let large = ask(&budget, 70).await;
        let medium = ask(&budget, 40).await;
        let small = ask(&budget, 16).await.await.unwrap();
        assert_eq!((budget.used(), budget.waiting_buffers()), (96, 2));

        drop((first, small));
        let medium = medium.await.unwrap();
        assert!(!large.is_finished() && !medium.is_overdraft());
        assert!(!budget.new_reservation(0).try_take(70) && budget.new_reservation(0).try_take(10));
        drop(overdraft);
        assert!(large.await.unwrap().is_overdraft());
    }

    #[tokio::test]
    async fn waiters_are_woken_by_the_other_user_and_by_a_waiter_that_gives_up() {
        let [budget, other] = MemoryPool::unlimited().shared_budgets(100, 10);
        let _overdraft = ask(&budget, 500).await.await.unwrap();
        let held = other.try_reserve(90);
        let waiters = [ask(&budget, 20).await, ask(&budget, 20).await, ask(&budget, 20).await];
        let condition = budget.clone();
        let condition =
            tokio::spawn(async move { condition.until(|| (condition.capacity() > 50).then_some(())).await });
        yield_now().await;
        assert!(!condition.is_finished() && budget.waiting_buffers() == 3);

        let [first, second, third] = waiters;
        first.abort();
        drop(held);
        let _reservations = (second.await.unwrap(), third.await.unwrap());
        condition.await.unwrap();
        assert_eq!((budget.used(), budget.waiting_buffers()), (40, 0));
    }

    #[test]
    fn only_a_lone_buffer_may_exceed_the_limit() {
        let budget = Budget::new(100);
        let mut large = budget.new_reservation(0);
        let mut small = budget.new_reservation(10);
        large.resize(500);
        small.resize(10);
        assert!(large.fits() && small.fits() && budget.try_reserve(1).is_none());
        small.resize(11);
        assert!(!large.fits() && !small.fits());
        drop(large);
        assert!(small.fits() && budget.used() == 1);
    }
}
