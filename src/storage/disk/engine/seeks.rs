//! Counts the range scans of elements, to find out when a full compaction pays for itself.
//!
//! Bloom filters don't help a range scan, so it seeks in each sorted run, even for a collection of a few elements. Leveled compaction
//! merges runs only when writes add more of them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::table_runs::TableRuns;
use crate::disk::record::Section;

/// A full compaction is due after one needless seek for this many bytes of tables. Compacting them takes about half as long as a seek.
const BYTES_PER_SEEK: u64 = 64;

/// The number of scans since the tables last changed. So a node with many writes, which a full compaction would stall, gets none.
#[derive(Default)]
pub(super) struct ElementScans(AtomicU64);

impl ElementScans {
    pub(super) fn record(&self, start: &[u8]) {
        if Section::of(start) == Section::Elements {
            self.0.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn reset(&self) {
        self.0.store(0, Relaxed);
    }

    pub(super) fn need_full_compaction(&self, runs: &TableRuns) -> bool {
        let bytes = runs.all().map(|table| table.metadata.file_size).sum();
        self.have_wasted(runs.with_elements() as u64, bytes)
    }

    fn have_wasted(&self, runs: u64, bytes: u64) -> bool {
        self.0.load(Relaxed) * runs.saturating_sub(1) * BYTES_PER_SEEK > bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_is_due_after_a_needless_seek_for_each_64_bytes() {
        let scans = ElementScans::default();
        for _ in 0..100 {
            [&b"key"[..], b"\xfdkey\xff", b"\xffremoval/"].into_iter().for_each(|start| scans.record(start));
        }
        let due = [(3, 12_799), (3, 12_800), (1, 1)].map(|(runs, bytes)| scans.have_wasted(runs, bytes));
        assert_eq!(due, [true, false, false]);
    }
}
