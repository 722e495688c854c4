//! The allowance: how many bytes this node's clients may add to caches that are above their hard limit.
//!
//! Caches can be far above the hard limit, for example after a partition. Writes don't wait until the whole excess is evicted.
//! Instead, for every two bytes that are freed, all members together may add one byte. A write that is larger than the allowance
//! makes the allowance negative, and later writes wait until that debt is paid. So the excess shrinks to zero even if writes are
//! large. The size may still rise for a moment, because a node saves up allowance while no client writes, and can then spend it all
//! at once.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::size::Turnover;

pub(super) struct Allowance {
    members: i64,
    /// The bytes that clients may still add; negative after a write has exceeded the allowance. Only commits change this value, and
    /// commits never run concurrently.
    bytes: AtomicI64,
}

impl Allowance {
    pub(super) fn new(members: usize) -> Self {
        Self { members: members as i64, bytes: 0.into() }
    }

    pub(super) fn is_left(&self) -> bool {
        self.bytes.load(Relaxed) > 0
    }

    /// Updates how many bytes clients may add, from the bytes that a commit has freed and added. `above_hard_limit` is the number
    /// of bytes by which the caches now exceed their hard limit, the size above which writes wait.
    pub(super) fn record(&self, turnover: Turnover, above_hard_limit: u64) {
        if above_hard_limit == 0 {
            self.bytes.store(0, Relaxed);
        } else {
            let spent = turnover.added_here.min(above_hard_limit.cast_signed());
            self.bytes.fetch_add(turnover.freed / (2 * self.members) - spent, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR_ABOVE: u64 = 1 << 30;

    fn freed(freed: i64) -> Turnover {
        Turnover { freed, added_here: 0 }
    }

    fn added(added_here: i64) -> Turnover {
        Turnover { freed: 0, added_here }
    }

    #[test]
    fn each_of_three_members_adds_a_sixth_of_what_is_freed() {
        let allowance = Allowance::new(3);
        assert!(!allowance.is_left());
        allowance.record(freed(600), FAR_ABOVE);
        allowance.record(added(99), FAR_ABOVE);
        assert!(allowance.is_left());
        allowance.record(added(1), FAR_ABOVE);
        assert!(!allowance.is_left());
    }

    #[test]
    fn a_write_that_crosses_the_hard_limit_owes_only_the_bytes_above_it() {
        let allowance = Allowance::new(1);
        allowance.record(added(1_000), 10);
        allowance.record(freed(20), FAR_ABOVE);
        assert!(!allowance.is_left());
        allowance.record(freed(2), FAR_ABOVE);
        assert!(allowance.is_left());
    }

    #[test]
    fn a_debt_stays_until_it_is_paid_or_the_excess_ends() {
        let allowance = Allowance::new(1);
        allowance.record(added(1_000), FAR_ABOVE);
        allowance.record(freed(2_000), FAR_ABOVE);
        assert!(!allowance.is_left());
        allowance.record(freed(2), FAR_ABOVE);
        assert!(allowance.is_left());

        allowance.record(added(1_000), FAR_ABOVE);
        allowance.record(freed(2), 0);
        assert!(!allowance.is_left());
        allowance.record(freed(2), FAR_ABOVE);
        assert!(allowance.is_left());
    }
}
