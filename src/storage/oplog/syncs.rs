//! The syncs of the log's last segment. A commit, a flush and the node's timer may each need one, on their own threads.
//!
//! Linux reports a failed write-back to only one of the threads that sync a file, and then treats the lost pages as written. So only
//! one sync runs at a time, and after one sync has failed, all later syncs fail.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;

use super::segment::Segment;
use crate::files::FileResult;

#[derive(Debug, Default)]
pub(crate) struct LogSyncs {
    sync_lock: Mutex<()>,
    has_failed: AtomicBool,
    unsynced: Mutex<Option<UnsyncedCommits>>,
}

#[derive(Clone, Debug)]
struct UnsyncedCommits {
    segment: Arc<Segment>,
    start: u64,
    end: u64,
}

impl LogSyncs {
    /// Returns the offset of the first commit that may not be on the disk yet, if there is such a commit.
    pub(super) fn unsynced_from(&self) -> Option<u64> {
        self.unsynced.lock().as_ref().map(|commits| commits.start)
    }

    /// Records a commit that was written, but not synced yet. All commits of earlier segments must already be synced.
    pub(super) fn record_commit(&self, segment: &Arc<Segment>, start: u64, end: u64) {
        self.unsynced.lock().get_or_insert_with(|| UnsyncedCommits { segment: segment.clone(), start, end }).end = end;
    }

    /// Returns when all commits that were recorded before the call are on the disk.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let _guard = self.sync_lock.lock();
        self.check()?;
        let Some(UnsyncedCommits { segment, end, .. }) = self.unsynced.lock().clone() else { return Ok(()) };
        segment.file.sync_data().at(&segment.path).inspect_err(|_| self.has_failed.store(true, SeqCst))?;
        let mut unsynced = self.unsynced.lock();
        *unsynced =
            unsynced.take().filter(|later| later.end > end).map(|later| UnsyncedCommits { start: end, ..later });
        Ok(())
    }

    pub(super) fn check(&self) -> io::Result<()> {
        if self.has_failed.load(SeqCst) { Err(io::Error::other("a sync of the op log has failed")) } else { Ok(()) }
    }
}
