//! Read versions: which states of the engine are still read. The engine may drop what none of them needs.

use lsm_tree::{SeqNo, SequenceNumberCounter};

use crate::storage::holds::{Hold, Holds};

/// All read versions that are held.
#[derive(Clone, Debug)]
pub(super) struct ReadVersions {
    /// The sequence number of the engine's next write.
    next: SequenceNumberCounter,
    holds: Holds,
}

/// A state of the engine: all writes with lower sequence numbers. It stays readable for as long as it is held.
#[derive(Clone, Debug)]
pub(super) struct ReadVersion {
    pub(super) seqno: SeqNo,
    _hold: Hold,
}

impl ReadVersions {
    pub(super) fn new(next: SequenceNumberCounter) -> Self {
        Self { next, holds: Holds::default() }
    }

    /// Holds the state after the last write.
    pub(super) fn now(&self) -> ReadVersion {
        let hold = self.holds.hold(|| self.next.get());
        ReadVersion { seqno: hold.position, _hold: hold }
    }

    /// The engine can drop what was replaced before this number: all read versions, also future ones, are later. The
    /// engine keeps the write buffers of all states from here on in memory, even flushed ones. So the watermark rises
    /// also when nobody reads.
    pub(super) fn watermark(&self) -> SeqNo {
        self.holds.lowest(|| self.next.get()).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_stays_below_the_oldest_read_version() {
        let next = SequenceNumberCounter::new(5);
        let versions = ReadVersions::new(next.clone());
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
