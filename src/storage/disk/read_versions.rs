//! Read versions: which states of the engine are still read. The engine may drop what none of them needs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lsm_tree::{SeqNo, SequenceNumberCounter};

/// All read versions that are held.
#[derive(Debug)]
pub(super) struct ReadVersions {
    /// The sequence number of the engine's next write.
    next: SequenceNumberCounter,
    held: Mutex<BTreeMap<SeqNo, usize>>,
}

/// A state of the engine: all writes with lower sequence numbers. It stays readable for as long as it is held.
#[derive(Debug)]
pub(super) struct ReadVersion {
    pub(super) seqno: SeqNo,
    versions: Arc<ReadVersions>,
}

impl ReadVersions {
    pub(super) fn new(next: SequenceNumberCounter) -> Self {
        Self { next, held: Mutex::default() }
    }

    /// Holds the state after the last write.
    pub(super) fn now(self: &Arc<Self>) -> ReadVersion {
        let mut held = self.held();
        // Read under the lock, so that the watermark can't pass it before it is held.
        let seqno = self.next.get();
        *held.entry(seqno).or_default() += 1;
        ReadVersion { seqno, versions: self.clone() }
    }

    /// The engine can drop what was replaced before this number: all read versions, also future ones, are later. The
    /// engine keeps the write buffers of all states from here on in memory, even flushed ones. So the watermark rises
    /// also when nobody reads.
    pub(super) fn watermark(&self) -> SeqNo {
        let held = self.held();
        held.keys().next().copied().unwrap_or_else(|| self.next.get()).saturating_sub(1)
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<SeqNo, usize>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for ReadVersion {
    fn clone(&self) -> Self {
        *self.versions.held().entry(self.seqno).or_default() += 1;
        Self { seqno: self.seqno, versions: self.versions.clone() }
    }
}

impl Drop for ReadVersion {
    fn drop(&mut self) {
        let mut held = self.versions.held();
        if let Some(holders) = held.get_mut(&self.seqno) {
            *holders -= 1;
            if *holders == 0 {
                held.remove(&self.seqno);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_stays_below_the_oldest_read_version() {
        let next = SequenceNumberCounter::new(5);
        let versions = Arc::new(ReadVersions::new(next.clone()));
        let (first, second) = (versions.now(), versions.now());
        next.set(9);
        let third = versions.now();
        next.set(12);
        drop(first);
        assert_eq!(versions.watermark(), 4);
        drop(second);
        assert_eq!(versions.watermark(), 8);
        drop(third);
        assert_eq!(versions.watermark(), 11, "whoever begins to read now sees all that was written");
    }
}
