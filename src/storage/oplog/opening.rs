//! Opening a log: reads its segments, and cuts off the commits that a crash has left unfinished.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use causeway_protocol::format;
use parking_lot::RwLock;

use super::index::{LogIndex, LogPlace};
use super::record::{self, LogRecord};
use super::segment::{self, RecordOutcome, Segment};
use super::summary::{self, SegmentSummary};
use super::tail::LogTail;
use super::{Appender, Committed, CommittedSegment, LogSyncs, OpLog, broken, unreadable};
use crate::StorageError;
use crate::damage::DamageCount;
use crate::files::{self, FileResult};

/// Opens the log in a directory. Each segment grows to about `segment_bytes`, and about `tail_bytes` of the newest ops stay in
/// memory. After an error, the log has the same ops as before.
pub(crate) fn open(
    directory: &Path,
    segment_bytes: u64,
    tail_bytes: usize,
    found: DamageCount,
    syncs: Arc<LogSyncs>,
) -> Result<(Appender, Arc<OpLog>), StorageError> {
    files::check_writable(directory)?;
    let mut closed = open_segments(directory)?;
    let last = closed
        .pop()
        .ok_or_else(|| StorageError::damaged("the op log", format!("{} has no files", directory.display())))?;
    let mut segments = BTreeMap::new();
    let mut index = LogIndex::default();
    let mut next = None;
    for segment in closed {
        begin(&segment, next, &mut index)?;
        let SegmentSummary { end, last, index: of_segment } = match summary::read(&segment)? {
            Some(summary) => summary,
            None => scan_whole(&segment)?,
        };
        index.extend(of_segment)?;
        segments.insert(segment.first, CommittedSegment { segment, end, last });
        next = Some(last + 1);
    }
    let segment = last;
    begin(&segment, next, &mut index)?;
    let (SegmentScan { synced, end, next, index: of_segment, .. }, rest) = scan_last(&segment)?;
    index.extend(of_segment)?;
    let preallocated = settle(&segment, synced, end, &rest).at(&segment.path)?;
    segments.insert(segment.first, CommittedSegment { segment: segment.clone(), end, last: next - 1 });
    let committed = Committed { segments, index, tail: LogTail::new(tail_bytes), next };
    let log = Arc::new(OpLog {
        committed: RwLock::new(committed),
        damaged: AtomicU64::new(0),
        appended_bytes: AtomicU64::new(0),
        found,
    });
    let directory = directory.to_owned();
    let appender = Appender { directory, log: log.clone(), segment, end, preallocated, next, segment_bytes, syncs };
    Ok((appender, log))
}

pub(super) fn open_segment(path: &Path, first: u64) -> Result<Segment, StorageError> {
    let segment = Segment::open(path, first).at(path)?;
    segment.ok_or_else(|| StorageError::damaged("the op log", format!("{} is not a valid segment", path.display())))
}

/// Opens all segments, in order. Deletes those that an interrupted trim left.
fn open_segments(directory: &Path) -> Result<Vec<Arc<Segment>>, StorageError> {
    let mut segments = Vec::new();
    for (first, path) in segment::list(directory)? {
        segments.push(Arc::new(open_segment(&path, first)?));
    }
    // The log must begin with a segment that has a base (a description of the state before the segment), or with the very first
    // segment. Otherwise the state before the log is unknown.
    if segments.first().is_some_and(|segment| segment.base.is_none() && segment.first > 1) {
        let based = segments.iter().position(|segment| segment.base.is_some());
        let problem = format!("its beginning is missing before {}", segments[0].path.display());
        let based = based.ok_or_else(|| StorageError::damaged("the op log", problem))?;
        for segment in segments.drain(..based) {
            segment.delete()?;
        }
    }
    Ok(segments)
}

/// Checks that a segment begins at the position `expected`. The first segment after a state transfer may begin later; this function
/// records that transfer in the index.
fn begin(segment: &Segment, expected: Option<u64>, index: &mut LogIndex) -> Result<(), StorageError> {
    let first = segment.first;
    let leaped = segment.base.as_ref().filter(|base| base.leaped);
    if let Some(base) = leaped {
        index.leap(first, base.vector.clone());
    }
    match expected {
        Some(expected) if first != expected && (first < expected || leaped.is_none()) => {
            let problem = format!("position {expected} is missing: the next file is {}", segment.path.display());
            Err(StorageError::damaged("the op log", problem))
        }
        _ => Ok(()),
    }
}

/// The result of scanning a segment: its complete commits, from the start of the segment.
struct SegmentScan {
    /// The offset up to which the segment was synced when the last complete commit began.
    synced: u64,
    /// The offset at which the last complete commit ends.
    end: u64,
    /// The log position of the first op after the last complete commit.
    next: u64,
    index: LogIndex,
    /// The offset of the first invalid record, if there is one. An interrupted commit may have left that record.
    broken: Option<u64>,
}

fn scan(segment: &Arc<Segment>, until: u64) -> Result<SegmentScan, StorageError> {
    let mut scan = SegmentScan {
        synced: segment.start,
        end: segment.start,
        next: segment.first,
        index: LogIndex::default(),
        broken: None,
    };
    let mut walk = segment.walk(segment.start, until);
    let mut open = Vec::new();
    loop {
        match walk.advance()? {
            RecordOutcome::Record(offset, LogRecord::Op { position, bytes, .. }) => {
                if position != scan.next + open.len() as u64 {
                    return Err(broken(segment, offset));
                }
                let dot = format::op::dot(bytes).map_err(|error| unreadable(position, error))?;
                open.push((dot, position, offset, bytes.len() as u64));
            }
            RecordOutcome::Record(offset, LogRecord::Commit(commit)) => {
                let next = scan.next + open.len() as u64;
                if commit.start != scan.end || commit.position + 1 != next {
                    return Err(broken(segment, offset));
                }
                for (dot, position, offset, bytes) in open.drain(..) {
                    scan.index.record(dot, position, LogPlace { segment: segment.first, offset }, bytes)?;
                }
                (scan.synced, scan.end, scan.next) = (commit.synced, walk.offset(), next);
            }
            RecordOutcome::Record(offset, LogRecord::Base(_)) => return Err(broken(segment, offset)),
            RecordOutcome::End => return Ok(scan),
            RecordOutcome::Broken => return Ok(SegmentScan { broken: Some(walk.offset()), ..scan }),
        }
    }
}

/// Scans a segment (one file of the log) that is no longer appended to, but has no stored summary of its content.
fn scan_whole(segment: &Arc<Segment>) -> Result<SegmentSummary, StorageError> {
    let bytes = segment.file_bytes()?;
    let SegmentScan { end, next, index, .. } = scan(segment, bytes)?;
    // A later segment exists, so the last commit of this segment must be complete.
    if end == bytes { Ok(SegmentSummary { end, last: next - 1, index }) } else { Err(broken(segment, end)) }
}

/// Scans the active segment. Also returns the bytes after its last complete commit, which are an interrupted commit or zeros.
fn scan_last(segment: &Arc<Segment>) -> Result<(SegmentScan, Vec<u8>), StorageError> {
    let bytes = segment.file_bytes()?;
    let scan = scan(segment, bytes)?;
    let rest = segment.read(scan.end, bytes)?;
    match scan.broken {
        Some(at) if record::has_commit_synced_beyond(scan.end, &rest, segment.salt) => Err(broken(segment, at)),
        _ => Ok((scan, rest)),
    }
}

/// Truncates the segment at `end`, where its last commit ends, unless the bytes that follow (`rest`) are all zeros. Returns the
/// resulting length of the file. Also syncs the file, because a killed process may have left data that is only in the page cache.
///
/// If a sync of that process failed, another sync is not enough, because Linux treats the lost pages as written. Only the commits
/// after `synced` can be affected, so this function writes them again.
fn settle(segment: &Segment, synced: u64, end: u64, rest: &[u8]) -> io::Result<u64> {
    const PIECE_BYTES: u64 = 1 << 20;
    for offset in (synced..end).step_by(PIECE_BYTES as usize) {
        segment.file.write_all_at(&segment.read(offset, end.min(offset + PIECE_BYTES))?, offset)?;
    }
    if rest.iter().all(|byte| *byte == 0) {
        segment.file.sync_data()?;
        return Ok(end + rest.len() as u64);
    }
    tracing::warn!(segment = %segment.path.display(), bytes = rest.len(), "truncating an unfinished commit");
    segment.file.set_len(end)?;
    segment.file.sync_all()?;
    Ok(end)
}
