//! The account: the memory that a node has for all requests, replies and ops under way.
//!
//! Its [budgets](Budget) fit into it together, but a large write needs most of it. So a large write first *claims* its memory. The
//! budgets then share the rest, and the write waits a moment until their buffers have shrunk to that. With an account of 512 MiB:
//!
//! | a write that weighs | claims | and the budgets may have |
//! |---|---|---|
//! | up to 16 MiB | nothing | their limits, 416 MiB in all |
//! | 40 MiB | 200 MiB | 312 MiB |
//! | 80 MiB | 400 MiB | 112 MiB |
//!
//! Claims don't add up, because a node stages one large write at a time. Each budget keeps an eighth of its limit, so that small
//! requests go on.
//!
//! A large op or HTTP write claims [`WRITE_FACTOR`] times its weight. A Redis command does not know its weight in advance, so it
//! claims for a write of `CAUSEWAY_MAX_RESULT_BYTES`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::timeout;

use super::{Budget, BudgetUser};

/// A write that weighs more, or a longer reply, is *large*.
pub const ORDINARY_BYTES: usize = 16 << 20;

/// Until its commit, a write takes about so many times its weight: as changes, as an op, as records, and encoded.
pub const WRITE_FACTOR: usize = 5;

/// A claim waits no longer, because the buffers of a slow client may stay for minutes.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Account {
    size: usize,
    /// The largest of the claims. Without one, a budget needs no lock.
    claimed: AtomicUsize,
    claims: Mutex<Vec<usize>>,
    users: Mutex<Vec<Arc<BudgetUser>>>,
    freed: Notify,
    large_turn: Arc<AsyncMutex<()>>,
}

/// Keeps memory free for a large command or op, until it is dropped.
#[derive(Debug)]
pub struct Claim {
    account: Arc<Account>,
    bytes: usize,
}

impl Account {
    pub fn new(size: usize) -> Arc<Self> {
        let (claimed, claims, users, freed, large_turn) = Default::default();
        Arc::new(Self { size, claimed, claims, users, freed, large_turn })
    }

    pub fn unlimited() -> Arc<Self> {
        Self::new(usize::MAX)
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the weight of the largest write that fits.
    pub fn largest_write(&self) -> usize {
        self.size / WRITE_FACTOR
    }

    pub fn budget(self: &Arc<Self>, limit: usize) -> Arc<Budget> {
        Arc::new(Budget { account: self.clone(), limit, own: self.new_user(), other: Arc::default(), reserve: 0 })
    }

    /// Returns budgets for two users that share a limit. Each leaves `reserve` bytes to the other, so neither can starve it.
    pub fn shared_budgets(self: &Arc<Self>, limit: usize, reserve: usize) -> [Arc<Budget>; 2] {
        let one = self.new_user();
        let other = self.new_user();
        [(one.clone(), other.clone()), (other, one)]
            .map(|(own, other)| Arc::new(Budget { account: self.clone(), limit, own, other, reserve }))
    }

    fn new_user(&self) -> Arc<BudgetUser> {
        let user = Arc::<BudgetUser>::default();
        self.users.lock().push(user.clone());
        user
    }

    /// Returns the lock for work that takes much memory before the node stages it: a large command, or the decoding of a large op.
    /// Take it before the claim.
    pub fn large_turn(&self) -> Arc<AsyncMutex<()>> {
        self.large_turn.clone()
    }

    /// Claims memory, and waits a moment until the budgets have left it. Can be cancelled.
    pub async fn claim(self: &Arc<Self>, bytes: usize) -> Claim {
        let claim = self.add_claim(bytes);
        let until_free = async {
            loop {
                let freed = self.freed.notified();
                if self.has_room_for(claim.bytes) {
                    return;
                }
                freed.await;
            }
        };
        let _ = timeout(PATIENCE, until_free).await;
        claim
    }

    /// Like [`claim`](Self::claim), for a write of any weight. A lease of the caller has `leased` bytes for it already.
    pub async fn claim_for_write(self: &Arc<Self>, weight: usize, leased: usize) -> Option<Claim> {
        if weight <= ORDINARY_BYTES {
            return None;
        }
        Some(Box::pin(self.claim((weight * WRITE_FACTOR).saturating_sub(leased))).await)
    }

    /// Like [`claim`](Self::claim), for a write whose weight is not known. It leaves a fifth to the budgets, as the largest command does.
    pub async fn claim_for_unknown_write(self: &Arc<Self>) -> Claim {
        self.claim(self.size - self.size / 5).await
    }

    /// Claims memory if it is free.
    pub fn try_claim(self: &Arc<Self>, bytes: usize) -> Option<Claim> {
        self.has_room_for(bytes.min(self.size)).then(|| self.add_claim(bytes))
    }

    fn add_claim(self: &Arc<Self>, bytes: usize) -> Claim {
        let claim = Claim { account: self.clone(), bytes: bytes.min(self.size) };
        let mut claims = self.claims.lock();
        claims.push(claim.bytes);
        self.claimed.fetch_max(claim.bytes, SeqCst);
        claim
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        self.used() <= self.size - bytes
    }

    fn used(&self) -> usize {
        self.users.lock().iter().map(|user| user.used.load(SeqCst)).sum()
    }

    /// Returns the bytes that the claims and the other budgets leave to one.
    pub(super) fn left_to(&self, budget: &Budget) -> usize {
        match self.claimed.load(SeqCst) {
            0 => usize::MAX,
            claimed => {
                let others = self.used().saturating_sub(budget.used());
                (self.size - claimed).saturating_sub(others).max(budget.limit / 8)
            }
        }
    }

    /// Call this when a budget has freed bytes. During a claim, any other may be waiting for them.
    pub(super) fn note_freed(&self) {
        if self.claimed.load(SeqCst) > 0 {
            self.freed.notify_waiters();
            self.wake_users();
        }
    }

    fn wake_users(&self) {
        self.users.lock().iter().for_each(|user| user.wake());
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut claims = self.account.claims.lock();
        if let Some(own) = claims.iter().position(|bytes| *bytes == self.bytes) {
            claims.swap_remove(own);
        }
        self.account.claimed.store(claims.iter().copied().max().unwrap_or(0), SeqCst);
        drop(claims);
        self.account.wake_users();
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
    fn budgets_share_what_the_largest_claim_leaves_and_each_keeps_an_eighth() {
        let account = Account::new(500);
        let [one, other] = [160, 240].map(|limit| account.budget(limit));
        let claims = [account.try_claim(300).unwrap(), account.try_claim(400).unwrap()];
        let _held = one.try_lease(90);
        assert_eq!((one.capacity(), other.capacity()), (100, 30));
        assert!(account.try_claim(411).is_none() && account.try_claim(410).is_some());
        let [smaller, larger] = claims;
        drop(larger);
        assert_eq!((one.capacity(), other.capacity()), (160, 110));
        drop(smaller);
        assert_eq!((one.capacity(), other.capacity()), (160, 240));
    }

    #[tokio::test]
    async fn claim_waits_for_buffers_and_buffers_wait_for_its_end() {
        let account = Account::new(500);
        let budget = account.budget(400);
        let held = budget.try_lease(101);
        let mut overdraft = budget.lease(0);
        assert!(overdraft.try_overdraw(1));
        let mut claiming = pin!(account.claim(400));
        assert!(claiming.as_mut().now_or_never().is_none());
        let mut lease = budget.lease(0);
        let waiter = tokio::spawn(async move { lease.take(200).await });
        drop(held);
        let claim = claiming.now_or_never().unwrap();
        yield_now().await;
        assert_eq!(budget.waiting_buffers(), 1);
        drop(claim);
        waiter.await.unwrap();
    }

    #[tokio::test]
    async fn only_a_large_write_claims_and_a_slow_buffer_does_not_stop_it() {
        let account = Account::new(WRITE_FACTOR * ORDINARY_BYTES);
        let _held = account.budget(100).try_lease(1);
        assert!(account.claim_for_write(ORDINARY_BYTES, 0).await.is_none());
        assert!(account.claim_for_write(ORDINARY_BYTES + 1, 0).await.is_some());
    }
}
