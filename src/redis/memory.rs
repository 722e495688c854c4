//! Bounds the memory of commands and of replies over all connections.
//!
//! Each buffer has an allowance that does not count, so ordinary clients go on whatever others hold. Long pipelines may
//! use half of a budget; the rest stays for single large commands and replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

pub(super) const ALLOWANCE_BYTES: usize = 16 << 10;

/// Drops the spare capacity of a buffer that is counted by its length. `shrink_to_fit` may keep the whole allocation.
pub(super) fn compact(bytes: Vec<u8>) -> Vec<u8> {
    const TOLERATED_BYTES: usize = 128;
    if bytes.capacity() - bytes.len() > TOLERATED_BYTES + bytes.len() / 16 { bytes.clone() } else { bytes }
}

pub(super) struct Budget {
    limit: usize,
    used: AtomicUsize,
}

impl Budget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }

    pub(super) fn lease(self: &Arc<Self>) -> Lease {
        Lease { budget: self.clone(), counted: 0 }
    }
}

/// The memory of one buffer. It counts until the lease is dropped.
pub(super) struct Lease {
    budget: Arc<Budget>,
    counted: usize,
}

impl Lease {
    pub(super) fn resize(&mut self, bytes: usize) {
        let counted = bytes.saturating_sub(ALLOWANCE_BYTES);
        if counted != self.counted {
            self.budget.used.fetch_add(counted.wrapping_sub(self.counted), Relaxed);
            self.counted = counted;
        }
    }

    pub(super) fn is_within_allowance(&self) -> bool {
        self.counted == 0
    }

    /// Whether the buffer may stay. If no other counts, one of any size fits.
    pub(super) fn fits(&self) -> bool {
        self.is_within_allowance() || self.budget.used.load(Relaxed) <= self.budget.limit.max(self.counted)
    }

    pub(super) fn has_room_for_pipelines(&self) -> bool {
        self.budget.used.load(Relaxed) < self.budget.limit / 2
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}
