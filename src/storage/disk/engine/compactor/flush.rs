//! The thread that flushes sealed write buffers to tables.

use itertools::Itertools;
use lsm_tree::AbstractTree;

use super::{CHECK_INTERVAL, CompactorShared, MAX_L0_DEPTH_WITHOUT_COMPACTION, SealedBuffer, WriteBuffer};
use crate::disk::record::Section;

/// A flush renews its `DiskWait` each time it has written this many bytes of records, so that a long flush does not count as a stall.
const PROGRESS_BYTES: usize = 16 << 10;

impl CompactorShared {
    pub(super) fn flush(&self) {
        while self.wait_for_buffer() {
            let SealedBuffer { buffer, position } = self.state.lock().sealed[0].clone();
            let bytes = buffer.memory_bytes();
            let is_written = self.attempt("write a table", move || {
                // Syncs the log first, so that after a power cut no table has an op that the log lacks.
                self.opener.directory.sync_log()?;
                let _flushing = self.flushing.lock();
                self.write_unless_full(|| self.write_tables(&buffer))
            });
            match is_written {
                Some(true) => self.finish_flush(position),
                Some(false) => self.wait_for_space(bytes),
                None => return,
            }
        }
    }

    fn finish_flush(&self, position: Option<u64>) {
        self.versions.remove_oldest_buffer();
        let mut state = self.state.lock();
        state.sealed.pop_front();
        state.flushed_position = position.unwrap_or(state.flushed_position);
        state.may_compact = true;
        if self.tree().l0_run_count() >= MAX_L0_DEPTH_WITHOUT_COMPACTION {
            let cause = if state.is_stuck { "a table is damaged" } else { "the disk is too full" };
            state.failure = Some(format!("{cause}, and too many tables wait for compaction"));
        }
        self.changed.notify_all();
    }

    /// Waits for a sealed buffer. Returns `false` if the thread must end.
    fn wait_for_buffer(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.goes_on() && state.sealed.is_empty());
        state.goes_on()
    }

    /// Waits until the disk has enough free space for a flush of `bytes`, or the thread must end. A flush that does not fit would use
    /// up the space that commits need.
    fn wait_for_space(&self, bytes: u64) {
        while self.changed.wait_while_for(&mut self.state.lock(), |state| state.goes_on(), CHECK_INTERVAL).timed_out() {
            if bytes < self.free_bytes() {
                return;
            }
            self.record_full_disk();
        }
    }

    /// Writes a buffer as one table for each [`Section`], so that each table has a narrow key range. A single table would end with
    /// the checkpoint's record, which sorts after all clients' keys. So its range would also cover all client keys greater than those
    /// in the buffer, such as later ids from a growing sequence. Each lookup of such a key would have to check that table's Bloom
    /// filter.
    fn write_tables(&self, buffer: &WriteBuffer) -> lsm_tree::Result<()> {
        let tree = self.tree();
        self.raise_format_for(&tree)?;
        let mut records = buffer.for_table().peekable();
        let mut tables = Vec::new();
        for section in Section::ALL {
            let inside = records.peeking_take_while(|it| Section::of(&it.key.user_key) == section);
            // lsm-tree writes and syncs while it consumes the iterator. So the whole call is registered as one wait for the disk, and
            // the iterator restarts the stall timer as it makes progress.
            let mut wait = self.opener.directory.waits.begin();
            let mut bytes = 0;
            let inside = inside.inspect(|record| {
                bytes += record.key.user_key.len() + record.value.len();
                if bytes >= PROGRESS_BYTES {
                    bytes = 0;
                    wait.renew();
                }
            });
            tables.extend(tree.flush_to_tables(inside.map(Ok))?.into_iter().flat_map(|(tables, _)| tables));
        }
        let _level_0 = self.level_0.lock();
        let _wait = self.opener.directory.waits.begin();
        tree.register_tables(&tables, None, None, &[], self.versions.oldest_needed())
    }
}
