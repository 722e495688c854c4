//! How commands and replies use their [budgets](causeway_util::budget).
//!
//! Each buffer has an allowance that does not count, so ordinary clients go on whatever others hold. Long pipelines may
//! use half of a budget; the rest stays for single large commands and replies. Without room, a connection waits.

use std::sync::Arc;

use causeway_util::budget::{Budget, Lease, Waitlist};
use tokio::sync::{Mutex, MutexGuard};

use super::error::{Need, Result};
use super::turn::ORDINARY_BYTES;
use super::{RedisOptions, ServerState};

pub(super) const ALLOWANCE_BYTES: usize = 16 << 10;

/// Drops the spare capacity of a buffer that is counted by its length. `shrink_to_fit` may keep the whole allocation.
pub(super) fn compact(bytes: Vec<u8>) -> Vec<u8> {
    const TOLERATED_BYTES: usize = 128;
    if bytes.capacity() - bytes.len() > TOLERATED_BYTES + bytes.len() / 16 { bytes.clone() } else { bytes }
}

/// The connections that wait for memory.
pub(super) struct Waitlists {
    commands: Waitlist,
    /// Unfinished commands can fill their budget, and each would wait for the others. So the connection that holds this
    /// lock may finish one command or transaction beyond the budget.
    overdraft: Mutex<()>,
    replies: Waitlist,
    large_replies: Waitlist,
    /// Large replies have a budget of their own, so that they keep out only each other.
    large_answers: Arc<Budget>,
}

impl Waitlists {
    pub(super) fn new(options: &RedisOptions) -> Self {
        let (commands, overdraft, replies, large_replies) = Default::default();
        Self { commands, overdraft, replies, large_replies, large_answers: Budget::new(options.limits.result_bytes) }
    }
}

/// The memory of a connection's commands, from their first byte until they have run.
pub(super) struct CommandMemory<'a> {
    lease: Lease,
    /// The size for which the budget had room. The commands may have grown since, because they are counted afterwards.
    admitted_bytes: usize,
    overdraft: Option<MutexGuard<'a, ()>>,
}

impl<'a> CommandMemory<'a> {
    pub(super) fn new(options: &RedisOptions) -> Self {
        Self { lease: options.bodies.lease(ALLOWANCE_BYTES), admitted_bytes: 0, overdraft: None }
    }

    pub(super) fn is_within_allowance(&self) -> bool {
        self.lease.is_within_allowance()
    }

    /// Counts what the commands take now.
    pub(super) fn resize(&mut self, bytes: usize) {
        self.lease.resize(bytes);
        self.admitted_bytes = self.admitted_bytes.min(bytes);
        self.overdraft.take_if(|_| bytes <= ALLOWANCE_BYTES);
    }

    /// Returns whether the commands may grow to this size and be parsed further, and counts it if so.
    pub(super) fn admit(&mut self, bytes: usize) -> bool {
        if self.overdraft.is_some() {
            self.lease.resize(bytes);
        } else if bytes > self.admitted_bytes && !self.lease.try_resize(bytes) {
            return false;
        }
        self.admitted_bytes = bytes;
        true
    }

    /// Waits until [`admit`](Self::admit) succeeds.
    pub(super) async fn wait_for(&mut self, bytes: usize, waitlists: &'a Waitlists) {
        let take_room = || {
            if !self.admit(bytes) {
                self.overdraft = waitlists.overdraft.try_lock().ok();
            }
            self.admit(bytes).then_some(())
        };
        waitlists.commands.until(take_room).await;
    }
}

/// The memory of a batch's large replies, while they are encoded and while they wait for the disk.
#[derive(Default)]
pub(super) struct ReplyMemory {
    lease: Option<Lease>,
    bytes: usize,
    /// Whether the client's node counts it. It can't grow then.
    is_prepaid: bool,
}

impl ReplyMemory {
    pub(super) fn prepaid(bytes: usize) -> Self {
        Self { lease: None, bytes, is_prepaid: true }
    }

    /// Returns the budget for replies of this size, and the connections that wait for it.
    fn budget_for(bytes: usize, ServerState { options, waitlists, .. }: &ServerState) -> (&Arc<Budget>, &Waitlist) {
        if bytes > ORDINARY_BYTES {
            (&waitlists.large_answers, &waitlists.large_replies)
        } else {
            (&options.answers, &waitlists.replies)
        }
    }

    /// Waits until replies of this size have room.
    pub(super) async fn wait_for(bytes: usize, server: &ServerState) -> Self {
        server.options.metrics.shared.refused_answers.inc();
        let (budget, waitlist) = Self::budget_for(bytes, server);
        let mut lease = budget.lease(ALLOWANCE_BYTES);
        waitlist.until(|| lease.try_resize(bytes).then_some(())).await;
        Self { lease: Some(lease), bytes, is_prepaid: false }
    }

    /// Makes room for replies of this size, unless other connections wait for room.
    pub(super) fn grow_to(&mut self, bytes: usize, server: &ServerState) -> Result<()> {
        if bytes <= self.bytes.max(2 * ALLOWANCE_BYTES) {
            return Ok(());
        }
        if self.is_prepaid {
            return Err(Need::Replies(bytes).into());
        }
        let (budget, waitlist) = Self::budget_for(bytes, server);
        self.lease.take_if(|lease| !Arc::ptr_eq(&lease.budget, budget));
        let lease = self.lease.get_or_insert_with(|| budget.lease(ALLOWANCE_BYTES));
        if !waitlist.is_empty() || !lease.try_resize(bytes) {
            // The batch runs again. If it had some room already, twice as much spares it many such rounds.
            return Err(Need::Replies(bytes.max(2 * self.bytes)).into());
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Returns the lease of a large reply, which must last until the reply is sent. The socket counts all others itself.
    pub(super) fn into_large_lease(self) -> Option<Lease> {
        self.lease.filter(|_| self.bytes > ORDINARY_BYTES)
    }
}
