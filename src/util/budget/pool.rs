//! The memory pool: the memory that a node has for all requests, replies and ops in flight.
//!
//! All [budgets](Budget) together fit into the pool, but a large write needs most of the pool. So a large write first makes a
//! *large reservation*. The budgets then share the rest, and the write waits briefly until their buffers have shrunk to that size.
//! The *weight* of a write is its size, plus a fixed amount for each key and element. With a pool of 512 MiB:
//!
//! | a write that weighs | reserves | and the budgets may have |
//! |---|---|---|
//! | up to 16 MiB | nothing | their limits, 416 MiB in all |
//! | 40 MiB | 200 MiB | 312 MiB |
//! | 80 MiB | 400 MiB | 112 MiB |
//!
//! Large reservations don't add up, because a node stages one large write at a time. Each budget keeps an eighth of its limit, so
//! that small requests go on.
//!
//! A large op or HTTP write reserves [`WRITE_FACTOR`] times its weight. A Redis command does not know its weight in advance, so it
//! reserves memory for a write of `CAUSEWAY_MAX_RESULT_BYTES`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::timeout;

use super::{Budget, BudgetUser};

/// A write is *large* if its weight exceeds this number of bytes, and a reply if its length does. The *weight* of a write is its
/// bytes, plus a fixed amount for each key and element.
pub const ORDINARY_BYTES: usize = 16 << 20;

/// Until it is committed, a write needs about this many times its [weight](ORDINARY_BYTES) (size plus overhead) in memory. That is
/// because it exists in several forms at once: as changes, as an op, as records, and encoded.
pub const WRITE_FACTOR: usize = 5;

/// The longest time for which a large reservation waits for free memory. The buffers of a slow client may stay for minutes.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct MemoryPool {
    size: usize,
    /// The largest value in `reservations`, or 0. While it is 0, a budget can compute its capacity without a lock.
    largest_reservation: AtomicUsize,
    reservations: Mutex<Vec<usize>>,
    users: Mutex<Vec<Arc<BudgetUser>>>,
    freed: Notify,
    large_work_lock: Arc<AsyncMutex<()>>,
}

/// Keeps memory free for a large command or op, until it is dropped.
#[derive(Debug)]
pub struct LargeReservation {
    pool: Arc<MemoryPool>,
    bytes: usize,
}

impl MemoryPool {
    pub fn new(size: usize) -> Arc<Self> {
        let (largest_reservation, reservations, users, freed, large_work_lock) = Default::default();
        Arc::new(Self { size, largest_reservation, reservations, users, freed, large_work_lock })
    }

    pub fn unlimited() -> Arc<Self> {
        Self::new(usize::MAX)
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the largest [weight](ORDINARY_BYTES) (size plus overhead) with which a write fits into the pool.
    pub fn largest_write(&self) -> usize {
        self.size / WRITE_FACTOR
    }

    pub fn budget(self: &Arc<Self>, limit: usize) -> Arc<Budget> {
        Arc::new(Budget { pool: self.clone(), limit, own: self.new_user(), other: Arc::default(), reserve: 0 })
    }

    /// Returns budgets for two users that share a limit. Each leaves `reserve` bytes to the other, so neither can starve it.
    pub fn shared_budgets(self: &Arc<Self>, limit: usize, reserve: usize) -> [Arc<Budget>; 2] {
        let one = self.new_user();
        let other = self.new_user();
        [(one.clone(), other.clone()), (other, one)]
            .map(|(own, other)| Arc::new(Budget { pool: self.clone(), limit, own, other, reserve }))
    }

    fn new_user(&self) -> Arc<BudgetUser> {
        let user = Arc::<BudgetUser>::default();
        self.users.lock().push(user.clone());
        user
    }

    /// Returns the lock for work that takes much memory before the node stages it: a large command, or the decoding of a large op.
    /// Take the lock before you make the large reservation.
    pub fn large_work_lock(&self) -> Arc<AsyncMutex<()>> {
        self.large_work_lock.clone()
    }

    /// Makes a large reservation, and waits until the budgets have freed that much memory. After `RESERVE_TIMEOUT`, returns the
    /// reservation anyway. This method is cancel safe.
    pub async fn reserve_large(self: &Arc<Self>, bytes: usize) -> LargeReservation {
        let reservation = self.add_reservation(bytes);
        let until_free = async {
            loop {
                let freed = self.freed.notified();
                if self.has_capacity_for(reservation.bytes) {
                    return;
                }
                freed.await;
            }
        };
        let _ = timeout(RESERVE_TIMEOUT, until_free).await;
        reservation
    }

    /// Makes the [large reservation](Self::reserve_large) that a write of this [weight](ORDINARY_BYTES) needs. Returns `None` if the
    /// write is not large. `reserved` is the number of bytes that the caller has already reserved for the write.
    pub async fn reserve_for_write(self: &Arc<Self>, weight: usize, reserved: usize) -> Option<LargeReservation> {
        if weight <= ORDINARY_BYTES {
            return None;
        }
        Some(Box::pin(self.reserve_large((weight * WRITE_FACTOR).saturating_sub(reserved))).await)
    }

    /// Makes a [large reservation](Self::reserve_large) for a write of unknown size. Reserves four fifths of the pool, which is as
    /// much as the largest Redis command reserves. The budgets share the rest.
    pub async fn reserve_for_unknown_write(self: &Arc<Self>) -> LargeReservation {
        self.reserve_large(self.size - self.size / 5).await
    }

    /// Makes a large reservation if that much memory is free now.
    pub fn try_reserve_large(self: &Arc<Self>, bytes: usize) -> Option<LargeReservation> {
        self.has_capacity_for(bytes.min(self.size)).then(|| self.add_reservation(bytes))
    }

    fn add_reservation(self: &Arc<Self>, bytes: usize) -> LargeReservation {
        let reservation = LargeReservation { pool: self.clone(), bytes: bytes.min(self.size) };
        let mut reservations = self.reservations.lock();
        reservations.push(reservation.bytes);
        self.largest_reservation.fetch_max(reservation.bytes, SeqCst);
        reservation
    }

    fn has_capacity_for(&self, bytes: usize) -> bool {
        self.used() <= self.size - bytes
    }

    fn used(&self) -> usize {
        self.users.lock().iter().map(|user| user.used.load(SeqCst)).sum()
    }

    /// Returns the bytes that the large reservations and the other budgets leave to `budget`.
    pub(super) fn left_to(&self, budget: &Budget) -> usize {
        match self.largest_reservation.load(SeqCst) {
            0 => usize::MAX,
            largest_reservation => {
                let others = self.used().saturating_sub(budget.used());
                (self.size - largest_reservation).saturating_sub(others).max(budget.limit / 8)
            }
        }
    }

    /// Wakes the tasks that wait for memory; call it when a budget has freed bytes. This is necessary only while a large reservation
    /// exists, because only then do the budgets and that reservation compete for the pool.
    pub(super) fn record_freed(&self) {
        if self.largest_reservation.load(SeqCst) > 0 {
            self.freed.notify_waiters();
            self.wake_users();
        }
    }

    fn wake_users(&self) {
        self.users.lock().iter().for_each(|user| user.wake());
    }
}

impl Drop for LargeReservation {
    fn drop(&mut self) {
        let mut reservations = self.pool.reservations.lock();
        if let Some(own) = reservations.iter().position(|bytes| *bytes == self.bytes) {
            reservations.swap_remove(own);
        }
        self.pool.largest_reservation.store(reservations.iter().copied().max().unwrap_or(0), SeqCst);
        drop(reservations);
        self.pool.wake_users();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::task::yield_now;

    use super::*;

    #[test]
    fn budgets_share_what_the_largest_reservation_leaves_and_each_keeps_an_eighth() {
        let pool = MemoryPool::new(500);
        let [one, other] = [160, 240].map(|limit| pool.budget(limit));
        let reservations = [pool.try_reserve_large(300).unwrap(), pool.try_reserve_large(400).unwrap()];
        let _held = one.try_reserve(90);
        assert_eq!((one.capacity(), other.capacity()), (100, 30));
        assert!(pool.try_reserve_large(411).is_none() && pool.try_reserve_large(410).is_some());
        let [smaller, larger] = reservations;
        drop(larger);
        assert_eq!((one.capacity(), other.capacity()), (160, 110));
        drop(smaller);
        assert_eq!((one.capacity(), other.capacity()), (160, 240));
    }

    #[tokio::test]
    async fn reservation_waits_for_buffers_and_buffers_wait_for_its_end() {
        let pool = MemoryPool::new(500);
        let budget = pool.budget(400);
        let held = budget.try_reserve(101);
        let mut overdraft = budget.new_reservation(0);
        assert!(overdraft.try_overdraw(1));
        let mut reserving = pin!(pool.reserve_large(400));
        assert!(reserving.as_mut().now_or_never().is_none());
        let mut reservation = budget.new_reservation(0);
        let waiter = tokio::spawn(async move { reservation.take(200).await });
        drop(held);
        let reservation = reserving.now_or_never().unwrap();
        yield_now().await;
        assert_eq!(budget.waiting_buffers(), 1);
        drop(reservation);
        waiter.await.unwrap();
    }

    #[tokio::test]
    async fn only_a_large_write_reserves_and_a_slow_buffer_does_not_stop_it() {
        let pool = MemoryPool::new(WRITE_FACTOR * ORDINARY_BYTES);
        let _held = pool.budget(100).try_reserve(1);
        assert!(pool.reserve_for_write(ORDINARY_BYTES, 0).await.is_none());
        assert!(pool.reserve_for_write(ORDINARY_BYTES + 1, 0).await.is_some());
    }
}
