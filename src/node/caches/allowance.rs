//! What this node's clients may add to caches that are above their hard limit.
//!
//! Caches can be far above it, as after a partition. Writes don't wait until all of that excess is evicted: the members together may
//! add half of what is freed. A write that adds more than is allowed leaves a debt, so the excess ends however large the writes are.
//! The size may rise in between, because a node can spend at once what it has saved while it had no writers.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::size::Turnover;

pub(super) struct Allowance {
    members: i64,
    /// Negative for a debt. Only commits change it, and they don't overlap.
    bytes: AtomicI64,
}

impl Allowance {
    pub(super) fn new(members: usize) -> Self {
        Self { members: members as i64, bytes: 0.into() }
    }

    pub(super) fn is_left(&self) -> bool {
        self.bytes.load(Relaxed) > 0
    }

    /// Counts a commit that has left the caches so many bytes above their hard limit.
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
