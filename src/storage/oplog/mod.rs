//! The op log: every op this node has, in order of arrival, in files that are only appended to. An op's *position* is its number in
//! that order.
//!
//! Promises: a commit is atomic. It is durable once [`Appender::append`] returns, unless it skips its sync. A read returns what was
//! written, or an error. The log is also the store's write-ahead log: each start replays the ops that the stored keys lack
//! ([`OpLog::replay`]). This module must not know what ops do to keys.
//!
//! The log is a directory of files, the *segments* ([`segment`]). A segment begins with its *base* ([`Base`]), which describes the
//! store's state before the segment and names the current generation (directory) of the keys. A trim can drop everything before a
//! base. After the base come the records ([`record`]): for each commit, one record per op, and then one that ends the commit. A
//! commit takes one `fdatasync`. Files are preallocated with zeros, so that a sync rarely has to store a new file length. Each full
//! segment gets a *summary*, a file with its part of the index, so that a start reads only the last segment.
//!
//! After a power cut, any pieces of the unsynced data may be on the disk. That data is one commit, or all commits that have skipped
//! their [sync](syncs). Each commit stores the offset up to which the segment was synced when the commit began. So if a later commit
//! stores an offset beyond a broken record, that record was once on the disk: the log is damaged, and opening fails. Otherwise no
//! commit from the broken record onwards was acknowledged as durable, and opening removes these commits. (Damage to the commits of
//! the very last sync looks the same.)

mod index;
mod large_records;
mod opening;
mod read;
mod record;
mod segment;
mod summary;
mod syncs;
mod tail;
#[cfg(test)]
mod tests;
mod trim;

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use causeway_protocol::causality::{Dot, Hlc, VersionVector};
use causeway_protocol::format::FormatError;
use causeway_protocol::format::base::Base;
use causeway_protocol::replica::Checkpoint;
use parking_lot::RwLock;

use self::index::{LogIndex, LogPlace};
pub(super) use self::opening::open;
pub(super) use self::read::LogFileReader;
pub(super) use self::record::CommitRecord;
use self::record::LogRecord;
use self::segment::{RecordOutcome, Segment};
pub(super) use self::syncs::LogSyncs;
use self::tail::LogTail;
use super::damage::DamageCount;
use super::files::{self, FileResult};
use super::{LogSize, StorageError, StoredOp};

/// How many bytes of zeros are preallocated after the last commit.
const PREALLOCATE_BYTES: u64 = 1 << 20;
/// The zeros with which a file is preallocated, one write at a time. The buffer is small, because Linux may cache a long write as one
/// large *folio* (a group of pages in the page cache). Each later sync of a small commit would then walk over all blocks of that
/// folio.
static ZEROS: [u8; 16 << 10] = [0; _];
/// After a commit of at least this size, the log preallocates nothing: writing each byte twice would cost more than the
/// faster syncs save.
const LARGE_COMMIT_BYTES: u64 = 64 << 10;

/// The committed part of the log, for readers.
#[derive(Debug)]
pub(super) struct OpLog {
    committed: RwLock<Committed>,
    /// The newest segment that was found damaged, identified by the position of its first op. 0 if no damage was found.
    damaged: AtomicU64,
    appended_bytes: AtomicU64,
    found: DamageCount,
}

#[derive(Debug)]
struct Committed {
    /// The segments, keyed by the position of their first op.
    segments: BTreeMap<u64, CommittedSegment>,
    index: LogIndex,
    tail: LogTail,
    /// The position of the next op.
    next: u64,
}

#[derive(Clone, Debug)]
struct CommittedSegment {
    segment: Arc<Segment>,
    /// The offset at which the segment's last commit ends.
    end: u64,
    /// The position of the segment's last op. For an empty segment, the position of the last op before it.
    last: u64,
}

/// The writer of the log, which appends commits to the last segment.
#[derive(Debug)]
pub(super) struct Appender {
    directory: PathBuf,
    log: Arc<OpLog>,
    segment: Arc<Segment>,
    /// The file offset for the next commit.
    end: u64,
    /// The offset up to which the file is preallocated with zeros.
    preallocated: u64,
    /// The position of the next op.
    next: u64,
    segment_bytes: u64,
    syncs: Arc<LogSyncs>,
}

/// A written commit that readers don't see yet.
#[must_use]
pub(super) struct DurableCommit<'a> {
    ops: &'a [StoredOp],
    /// For each op, the file range of its record's head: from the start of the record to the start of the op's own bytes.
    heads: Vec<Range<u64>>,
    segment: Arc<Segment>,
    end: u64,
}

impl DurableCommit<'_> {
    /// Returns the segment file that has the commit, as the position of its first op and its path.
    pub(super) fn file(&self) -> (u64, &Path) {
        (self.segment.first, &self.segment.path)
    }

    /// Returns where the `format::op` bytes of the op with this index begin in the file.
    pub(super) fn offset(&self, op: usize) -> u64 {
        self.heads[op].end
    }
}

/// Receives the content of the log during a replay, commit by commit.
pub(super) trait Replay {
    /// Receives one op of the current commit, as `format::op` bytes.
    fn op(&mut self, position: u64, bytes: &[u8]) -> Result<(), StorageError>;

    fn end(&mut self, commit: &CommitRecord) -> Result<(), StorageError>;
}

/// Creates an empty log in an empty directory. The caller syncs the parent directory.
pub(super) fn create(directory: &Path) -> io::Result<()> {
    Segment::create(directory, 1, Some(Base::default())).map(drop)
}

impl OpLog {
    /// Passes the commits after a position to `to`, in order.
    pub(super) fn replay(&self, after: u64, to: &mut impl Replay) -> Result<(), StorageError> {
        let committed = self.committed.read();
        let from = committed.segments.range(..=after + 1).next_back().map_or(0, |(first, _)| *first);
        for CommittedSegment { segment, end, .. } in committed.segments.range(from..).map(|(_, file)| file) {
            let mut walk = segment.walk(segment.start, *end);
            loop {
                let offset = walk.offset();
                match walk.advance()? {
                    RecordOutcome::Record(_, LogRecord::Op { position, bytes, .. }) if position > after => {
                        to.op(position, bytes)?
                    }
                    RecordOutcome::Record(_, LogRecord::Commit(commit)) if commit.position > after => {
                        to.end(&commit)?
                    }
                    RecordOutcome::Record(..) => {}
                    RecordOutcome::End => break,
                    RecordOutcome::Broken => return Err(broken(segment, offset)),
                }
            }
        }
        Ok(())
    }

    /// Returns a position at the start of a segment, such that nearly all ops newer than `recent` come after that position. Searches
    /// backwards, and stops once the searched segments have `max_bytes` in total.
    pub(super) fn position_before(&self, recent: Hlc, max_bytes: u64) -> Result<u64, StorageError> {
        let committed = self.committed.read();
        let mut position = committed.next - 1;
        let mut bytes = 0;
        for (first, file) in committed.segments.iter().rev() {
            (position, bytes) = (first - 1, bytes + file.end);
            let began = match &file.segment.base {
                Some(base) => Some(base.hlc),
                None => first_reading(file)?,
            };
            // The hybrid logical clock never decreases from commit to commit. So once a segment began at or before `recent`, all
            // earlier segments did, too.
            if bytes >= max_bytes || began.is_some_and(|began| began <= recent) {
                break;
            }
        }
        Ok(position)
    }

    /// The last op of every origin.
    pub(super) fn ends(&self) -> Vec<Dot> {
        self.committed.read().index.ends().collect()
    }

    pub(super) fn size(&self) -> LogSize {
        self.committed.read().index.size()
    }

    /// The total size of all ops that were appended since the log was opened.
    pub(super) fn appended_bytes(&self) -> u64 {
        self.appended_bytes.load(Ordering::Relaxed)
    }

    /// The position after which the log has no gap.
    pub(super) fn start(&self) -> u64 {
        self.committed.read().start()
    }

    /// Returns the [`Base`] of the last segment, which describes the store's state before that segment.
    pub(super) fn last_base(&self) -> Base {
        let committed = self.committed.read();
        committed.segments.values().next_back().and_then(|file| file.segment.base.clone()).unwrap_or_default()
    }

    /// The version vector of all ops before the log's first.
    pub(super) fn first_vector(&self) -> VersionVector {
        let committed = self.committed.read();
        let first = committed.segments.values().next().and_then(|file| file.segment.base.as_ref());
        first.map_or_else(VersionVector::new, |base| base.vector.clone())
    }

    /// Returns the position up to which the log must be dropped to get rid of all known damage. Also returns whether that includes
    /// the active segment, to which commits are appended. Returns `None` if no damage is known.
    pub(super) fn damaged_through(&self) -> Option<(u64, bool)> {
        let first = self.damaged.load(Ordering::SeqCst);
        let committed = self.committed.read();
        let CommittedSegment { last, .. } = committed.segments.get(&first)?;
        let section = committed.sections().into_iter().map(|(section, _)| section.last).find(|end| end >= last);
        Some((section.unwrap_or(committed.next - 1), section.is_none()))
    }

    /// Records that a segment can't be read.
    fn record_damage(&self, segment: &Segment) {
        self.damaged.fetch_max(segment.first, Ordering::SeqCst);
        self.found.count();
    }
}

/// Returns the reading of the hybrid logical clock that is stored with the segment's first commit.
fn first_reading(file: &CommittedSegment) -> Result<Option<Hlc>, StorageError> {
    let mut walk = file.segment.walk(file.segment.start, file.end);
    loop {
        match walk.advance()? {
            RecordOutcome::Record(_, LogRecord::Commit(commit)) => return Ok(Some(commit.hlc)),
            RecordOutcome::Record(..) => {}
            RecordOutcome::End | RecordOutcome::Broken => return Ok(None),
        }
    }
}

impl Committed {
    /// Returns the position after which the log has every op. If the log spans a state transfer, that is the position of the last
    /// such transfer, because the log never had the transferred ops.
    fn start(&self) -> u64 {
        let leaped = |file: &&CommittedSegment| file.segment.base.as_ref().is_some_and(|base| base.leaped);
        let leap = self.segments.values().rev().find(leaped);
        leap.or(self.segments.values().next()).map_or(0, |file| file.segment.first - 1)
    }
}

impl Appender {
    /// The position of the last op; 0 before the first.
    pub(super) fn last_position(&self) -> u64 {
        self.next - 1
    }

    /// Where the last commit ends in the file that is appended to.
    #[cfg(test)]
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Appends ops to the log, together with the checkpoint's hybrid logical clock and totals. If this begins a new segment, calls
    /// `base` to describe the store's state before the ops. After an error, the caller must not append again: the content of the disk
    /// is unknown until the log is reopened.
    pub(super) fn append<'a>(
        &mut self,
        ops: &'a [StoredOp],
        checkpoint: &Checkpoint,
        skips_sync: bool,
        base: impl FnOnce() -> Base,
    ) -> Result<DurableCommit<'a>, StorageError> {
        self.syncs.check()?;
        if self.end >= self.segment_bytes && self.end > self.segment.start {
            self.begin_segment(self.next, Some(base()))?;
        }
        let salt = self.segment.salt;
        let start = self.end;
        // The buffer gets only the head of each op's record, and the commit record. The ops' own bytes are not copied: one
        // vectored write interleaves them with slices of the buffer.
        let mut buffer = Vec::new();
        let mut heads = Vec::with_capacity(ops.len());
        for op in ops {
            let before = buffer.len();
            record::write_op_head(&mut buffer, salt, op);
            let head = self.end..self.end + (buffer.len() - before) as u64;
            self.end = head.end + op.bytes.len() as u64;
            heads.push(head);
        }
        let Checkpoint { position, hlc, totals, .. } = *checkpoint;
        let synced = self.syncs.unsynced_from().unwrap_or(start);
        record::write_commit(&mut buffer, salt, &CommitRecord { start, synced, position, hlc, totals });
        let mut rest = &buffer[..];
        let mut slices = Vec::with_capacity(2 * ops.len() + 1);
        for (op, head) in ops.iter().zip(&heads) {
            let (head, after) = rest.split_at((head.end - head.start) as usize);
            slices.extend([head, &op.bytes].map(IoSlice::new));
            rest = after;
        }
        slices.push(IoSlice::new(rest));
        (self.end, self.next) = (self.end + rest.len() as u64, position + 1);
        files::write_all_at(&self.segment.file, &mut slices, start).at(&self.segment.path)?;
        self.syncs.record_commit(&self.segment, start, self.end);
        if !skips_sync {
            self.preallocate(start).at(&self.segment.path)?;
            self.syncs.sync()?;
            files::check_exists(&self.segment.path)?;
        }
        Ok(DurableCommit { ops, heads, segment: self.segment.clone(), end: self.end })
    }

    /// Checks that the next start would find the active segment, with all commits that were written to it.
    pub(super) fn check_in_place(&self) -> io::Result<()> {
        self.syncs.check()?;
        files::check_same_file(&self.segment.path, &self.segment.file)
    }

    /// Extends the file with zeros, if a small commit has passed the preallocated range. `start` is the offset of that commit.
    fn preallocate(&mut self, start: u64) -> io::Result<()> {
        let Segment { file, .. } = &*self.segment;
        if self.end > self.preallocated && self.end - start < LARGE_COMMIT_BYTES {
            self.preallocated = self.end + PREALLOCATE_BYTES;
            for offset in (self.end..self.preallocated).step_by(ZEROS.len()) {
                file.write_all_at(&ZEROS, offset)?;
            }
        }
        Ok(())
    }

    /// Makes an appended commit visible to readers.
    pub(super) fn publish(&self, durable: DurableCommit) -> Result<(), StorageError> {
        let mut committed = self.log.committed.write();
        let Committed { segments, index, tail, next } = &mut *committed;
        let last = durable.ops.last().map_or(*next - 1, |op| op.position);
        segments.insert(self.segment.first, CommittedSegment { segment: self.segment.clone(), end: durable.end, last });
        for (op, head) in durable.ops.iter().zip(durable.heads) {
            let place = LogPlace { segment: self.segment.first, offset: head.start };
            index.record(op.dot, op.position, place, op.bytes.len() as u64)?;
            *next = op.position + 1;
            tail.push(op.clone());
        }
        self.log.appended_bytes.fetch_add(durable.ops.iter().map(|op| op.bytes.len() as u64).sum(), Ordering::Relaxed);
        Ok(())
    }

    /// Begins a new segment after `position`. `base` describes the state before the new segment: either the state at the end of the
    /// log, or one that a state transfer installs. After an error, the new segment may exist: see
    /// [`may_have_rotated`](Self::may_have_rotated). If it does not exist, the caller can append commits as before.
    pub(super) fn rotate(&mut self, position: u64, base: Base) -> Result<(), StorageError> {
        let leap = base.leaped.then(|| base.vector.clone());
        self.begin_segment(position + 1, Some(base))?;
        self.next = position + 1;
        let mut committed = self.log.committed.write();
        let Committed { segments, index, tail, next } = &mut *committed;
        segments.insert(self.next, CommittedSegment { segment: self.segment.clone(), end: self.end, last: position });
        if let Some(vector) = leap {
            index.leap(self.next, vector);
            tail.clear();
        }
        *next = self.next;
        Ok(())
    }

    /// Whether a failed [`rotate`](Self::rotate) at `position` may have left its new segment on the disk.
    pub(super) fn may_have_rotated(&self, position: u64) -> bool {
        !matches!(Segment::path(&self.directory, position + 1).try_exists(), Ok(false))
    }

    fn begin_segment(&mut self, first: u64, base: Option<Base>) -> Result<(), StorageError> {
        self.syncs.sync()?;
        self.close().at(&self.segment.path)?;
        let segment = Segment::create(&self.directory, first, base)?;
        (self.end, self.preallocated) = (segment.start, segment.start);
        self.segment = Arc::new(segment);
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        self.segment.file.set_len(self.end)?;
        self.preallocated = self.end;
        self.segment.file.sync_all()?;
        let index = self.log.committed.read().index.of_last_segment(self.segment.first);
        summary::write(&self.segment, self.end, self.last_position(), index)
    }
}

/// The error for an op of the log that can't be decoded.
pub(super) fn unreadable(position: u64, error: FormatError) -> StorageError {
    StorageError::damaged(format!("position {position} of the op log"), error)
}

fn broken(segment: &Segment, offset: u64) -> StorageError {
    StorageError::damaged("the op log", format!("{} is broken at byte {offset}", segment.path.display()))
}
