//! Counts the memory of commands and replies against their [budgets](causeway_util::budget).
//!
//! Each buffer has an *allowance*: bytes that don't count against the budget. So ordinary clients keep working however
//! much memory others use. Long pipelines may use three quarters of a budget; the rest is kept for single commands and
//! replies. If a budget is exhausted, the connection waits.

use std::sync::Arc;

use causeway_util::budget::{Budget, ORDINARY_BYTES, Reservation};

use crate::error::Result;
use crate::retry::BatchDemand;

pub(crate) const ALLOWANCE_BYTES: usize = 16 << 10;

/// Returns the bytes of a budget that pipelines may fill.
pub(crate) fn pipeline_bytes(budget: &Budget) -> usize {
    budget.capacity() / 4 * 3
}

pub(crate) fn has_pipeline_capacity(budget: &Budget) -> bool {
    budget.used() < pipeline_bytes(budget)
}

pub(crate) async fn until_pipeline_capacity(budget: &Budget) {
    budget.until(|| has_pipeline_capacity(budget).then_some(())).await;
}

/// Drops the spare capacity of a buffer, because the budget counts only the buffer's length. Copies the buffer, since
/// `shrink_to_fit` may keep the whole allocation.
pub(crate) fn compact(bytes: Vec<u8>) -> Vec<u8> {
    const TOLERATED_BYTES: usize = 128;
    if bytes.capacity() - bytes.len() > TOLERATED_BYTES + bytes.len() / 16 { bytes.clone() } else { bytes }
}

/// The memory of a connection's commands, from their first byte until they have run.
pub(crate) struct CommandMemory {
    reservation: Reservation,
    /// The bytes that the budget has granted for the commands. The commands may really be larger, because their size is known only
    /// after parsing.
    admitted_bytes: usize,
}

impl CommandMemory {
    pub(crate) fn new(bodies: &Arc<Budget>) -> Self {
        Self { reservation: bodies.new_reservation(ALLOWANCE_BYTES), admitted_bytes: 0 }
    }

    pub(crate) fn is_within_allowance(&self) -> bool {
        self.reservation.is_within_allowance()
    }

    /// Counts the current size of the commands, even if that exceeds the budget.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.reservation.resize(bytes);
        self.admitted_bytes = self.admitted_bytes.min(bytes);
    }

    /// Tries to reserve `bytes` for the commands. The connection may parse more input only if this returns `true`.
    pub(crate) fn admit(&mut self, bytes: usize) -> bool {
        let has_capacity = bytes <= self.admitted_bytes || self.reservation.try_take(bytes);
        if has_capacity {
            self.admitted_bytes = bytes;
        }
        has_capacity
    }

    /// Like [`admit`](Self::admit), but waits for the memory.
    pub(crate) async fn wait_for(&mut self, bytes: usize) {
        self.reservation.take(bytes).await;
        self.admitted_bytes = bytes;
    }
}

/// The memory of a batch's large replies, while they are encoded and until the batch's write is durable.
#[derive(Default)]
pub(crate) struct ReplyMemory {
    reservation: Option<Reservation>,
    pub(crate) bytes: usize,
    /// Whether the client's node has reserved this memory for a forwarded batch. The primary can't enlarge it.
    is_prepaid: bool,
}

impl ReplyMemory {
    pub(crate) fn prepaid(bytes: usize) -> Self {
        Self { reservation: None, bytes, is_prepaid: true }
    }

    pub(crate) fn reserved(reservation: Reservation, bytes: usize) -> Self {
        Self { reservation: Some(reservation), bytes, is_prepaid: false }
    }

    /// Reserves memory for replies of this size. If that would need a wait, fails so that the batch is retried.
    pub(crate) fn grow_to(&mut self, bytes: usize, answers: &Arc<Budget>) -> Result<()> {
        if bytes <= self.bytes.max(2 * ALLOWANCE_BYTES) {
            return Ok(());
        }
        if self.is_prepaid {
            return Err(BatchDemand::for_replies(bytes).into());
        }
        let reservation = self.reservation.get_or_insert_with(|| answers.new_reservation(ALLOWANCE_BYTES));
        if !reservation.try_take(bytes) && !reservation.try_overdraw(bytes) {
            // This error makes the batch run again with more memory. Asking for at least twice as much avoids many more retries.
            return Err(BatchDemand::for_replies(bytes.max(2 * self.bytes)).into());
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Takes the reservation if it is large: the caller must keep it until the replies are sent. Smaller replies need no such
    /// reservation, because the socket's output queue counts them against the budget.
    pub(crate) fn take_large_reply_reservation(&mut self) -> Option<Reservation> {
        self.reservation.take_if(|reservation| reservation.is_overdraft() || self.bytes > ORDINARY_BYTES)
    }
}
