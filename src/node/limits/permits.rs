//! Permits, and the queues of the requests that wait for the disk.
//!
//! A request holds a slot of its queue until the owner replies. If all slots or all bytes are in use, a transaction waits, and any
//! other request is rejected at once. While every request takes longer than [`AdmissionLimit::wait`], a queue has only [`FEW`]
//! slots.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use causeway_util::budget::{Budget, LargeReservation, Reservation};
use futures_util::FutureExt;
use parking_lot::Mutex;

/// The number of slots that a queue shrinks to while every request takes longer than [`AdmissionLimit::wait`]. This many requests
/// are enough to keep a disk busy.
const FEW: usize = 64;

/// The queue shrinks to [`FEW`] slots only after all responses have taken longer than [`AdmissionLimit::wait`] for this long. So a
/// single stalled commit does not count as an overload.
const GRACE: Duration = Duration::from_millis(500);

/// How much may wait for the disk. Writes and pushes are counted separately, so clients can't keep peers out.
#[derive(Clone, Copy, Debug)]
pub struct AdmissionLimit {
    pub requests: usize,
    /// Bytes of the waiting keys and values. One request counts as at most three quarters of this limit, so a huge one never
    /// keeps all others out.
    pub bytes: usize,
    /// A response that takes longer than this counts as late. While all responses are late, the queue accepts fewer requests.
    pub wait: Duration,
}

/// The admission limit is reached; try again later. Nothing changed.
#[derive(Debug, thiserror::Error)]
#[error("too many writes are waiting for the disk: {requests} requests with {bytes} bytes, including this one")]
pub struct Overloaded {
    pub requests: usize,
    pub bytes: usize,
    /// The size of the rejected request alone.
    pub own_bytes: usize,
}

/// The queue slot and the memory that admission has given to a request. Dropping the permit frees both.
#[derive(Default)]
pub struct Permit {
    pub(crate) slot: Option<QueueSlot>,
    /// The memory of a large write.
    pub(crate) memory: Option<LargeReservation>,
}

impl Permit {
    /// Frees the permit of a request that the owner has answered.
    pub(crate) fn answered(self, now: Instant) {
        if let Some(slot) = self.slot {
            slot.answered(now);
        }
    }
}

/// Counts the requests of one kind that wait for the disk.
pub struct RequestQueue {
    limit: AdmissionLimit,
    requests: AtomicUsize,
    bytes: Arc<Budget>,
    refused: AtomicU64,
    delayed: AtomicU64,
    /// The number of slots: `limit.requests` or [`FEW`].
    may_wait: AtomicUsize,
    /// Since when each request has taken longer than [`AdmissionLimit::wait`]; `None` if the last one was faster. Only the owner
    /// takes this lock.
    late_since: Mutex<Option<Instant>>,
}

impl RequestQueue {
    pub(crate) fn new(limit: AdmissionLimit) -> Arc<Self> {
        Arc::new(Self {
            limit,
            requests: 0.into(),
            bytes: Budget::new(limit.bytes),
            refused: 0.into(),
            delayed: 0.into(),
            may_wait: limit.requests.into(),
            late_since: Mutex::default(),
        })
    }

    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Result<QueueSlot, Overloaded> {
        self.take_slot(bytes).inspect_err(|_| _ = self.refused.fetch_add(1, Relaxed))
    }

    pub(crate) async fn wait_for_slot(self: &Arc<Self>, bytes: usize) -> QueueSlot {
        let mut waiting = pin!(self.bytes.until(|| self.take_slot(bytes).ok()));
        if let Some(slot) = waiting.as_mut().now_or_never() {
            return slot;
        }
        self.delayed.fetch_add(1, Relaxed);
        waiting.await
    }

    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.limit.bytes / 4 * 3)
    }

    fn take_slot(self: &Arc<Self>, bytes: usize) -> Result<QueueSlot, Overloaded> {
        let check = |requests, all_bytes| {
            let fits = requests == 1 || (requests <= self.may_wait() && all_bytes <= self.limit.bytes);
            if fits { Ok(()) } else { Err(Overloaded { requests, bytes: all_bytes, own_bytes: bytes }) }
        };
        // Checks the limits once before it creates a slot, because dropping a slot wakes the first transaction that waits for one.
        // If that transaction created and dropped a slot at each failed attempt, it would wake itself in a loop.
        check(self.requests() + 1, self.bytes() + self.counted(bytes))?;
        let requests = self.requests.fetch_add(1, SeqCst) + 1;
        // Another thread may have taken the capacity since the first check. The second check then fails, and dropping the slot
        // subtracts this request and its bytes from the queue's counts again.
        let mut slot = QueueSlot { queue: self.clone(), bytes: self.bytes.new_reservation(0), since: Instant::now() };
        check(requests, slot.bytes.grow(self.counted(bytes)))?;
        Ok(slot)
    }

    pub fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }

    pub fn bytes(&self) -> usize {
        self.bytes.used()
    }

    /// Returns how many requests were rejected since the start.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Returns how many transactions have had to wait for a slot.
    pub fn delayed(&self) -> u64 {
        self.delayed.load(Relaxed)
    }

    /// Returns how many requests may wait in this queue at the moment.
    pub fn may_wait(&self) -> usize {
        self.may_wait.load(Relaxed)
    }
}

/// The right of one request to wait for the disk, until it is dropped.
pub(crate) struct QueueSlot {
    queue: Arc<RequestQueue>,
    bytes: Reservation,
    since: Instant,
}

impl QueueSlot {
    /// Adds `bytes` to the size of this request, for example when a transaction writes more than it has estimated. Fails if the
    /// queue would exceed its size limit. The transaction must then begin again with a larger estimate.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Overloaded> {
        let queue = &self.queue;
        let before = self.bytes.counted();
        let all_bytes = self.bytes.grow(queue.counted(before + bytes) - before);
        if !self.bytes.fits() {
            let own_bytes = self.bytes.counted();
            return Err(Overloaded { requests: queue.requests(), bytes: all_bytes, own_bytes });
        }
        Ok(())
    }

    /// Frees the slot, and records whether the request took longer than [`AdmissionLimit::wait`].
    fn answered(self, now: Instant) {
        let RequestQueue { limit, may_wait, late_since, .. } = &*self.queue;
        let mut late_since = late_since.lock();
        *late_since = (now - self.since > limit.wait).then(|| late_since.unwrap_or(now));
        let is_overloaded = late_since.is_some_and(|since| now - since >= GRACE);
        may_wait.store(if is_overloaded { limit.requests.min(FEW) } else { limit.requests }, Relaxed);
    }
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        let before = self.queue.requests.fetch_sub(1, SeqCst);
        debug_assert!(before > 0, "each slot was counted");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const LIMIT: AdmissionLimit = AdmissionLimit { requests: 100, bytes: 1_000, wait: Duration::from_millis(20) };

    fn free_slots(queue: &Arc<RequestQueue>) -> usize {
        let slots: Vec<QueueSlot> = (0..200).map_while(|_| queue.reserve(1).ok()).collect();
        slots.len()
    }

    fn answer(queue: &Arc<RequestQueue>, since: Instant, waited: Duration) {
        let mut slot = queue.reserve(1).unwrap();
        slot.since = since;
        slot.answered(since + waited);
    }

    #[test]
    fn requests_and_bytes_are_bounded_and_a_refusal_holds_nothing() {
        let queue = RequestQueue::new(LIMIT);
        assert_eq!(free_slots(&queue), 100);
        let _small = queue.reserve(240).unwrap();
        let _huge = queue.reserve(5_000).unwrap();
        assert_eq!(free_slots(&queue), 10);
        assert_eq!((queue.requests(), queue.bytes(), queue.refused()), (2, 990, 2));
    }

    #[test]
    fn slots_shrink_while_answers_are_late() {
        for (requests, few) in [(100, FEW), (2, 2)] {
            let queue = RequestQueue::new(AdmissionLimit { requests, ..LIMIT });
            let start = Instant::now();
            answer(&queue, start, 10 * GRACE);
            assert_eq!(free_slots(&queue), requests, "one stalled commit");
            answer(&queue, start, 11 * GRACE);
            assert_eq!(free_slots(&queue), few);
            answer(&queue, start + 11 * GRACE, LIMIT.wait);
            assert_eq!(free_slots(&queue), requests);
        }
    }
}
