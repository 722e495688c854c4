//! Reading ops in order of position: ranges of several origins, or all after a position. The ops come from the tail in
//! memory, or else from the segments.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use causeway_protocol::causality::{Dot, Origin};
use causeway_protocol::format;
use causeway_protocol::replica::OpRange;

use super::index::{self, Anchor, LogPlace};
use super::large_records::LARGE_RECORD_BYTES;
use super::opening::open_segment;
use super::record::{self, LogRecord, NoteBytes};
use super::segment::{RecordOutcome, RecordWalk};
use super::{Committed, CommittedSegment, OpLog, broken, unreadable};
use crate::{BatchLimit, LimitedBatch, StorageError, StoredOp};

type OpBatch = LimitedBatch<StoredOp>;

impl OpLog {
    /// Returns the ops of these ranges that the log has, as many as `limit` allows.
    pub(crate) fn ops(&self, ranges: &[OpRange], limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        let mut batch = OpBatch::new(limit);
        let committed = self.committed.read();
        let wanted: Vec<OpRange> = ranges.iter().filter_map(|range| committed.index.clip(range)).collect();
        if committed.tail.has(&wanted) {
            merge_tail(&committed, wanted, &mut batch);
        } else {
            drop(committed);
            self.scan(wanted, &mut batch)?;
        }
        Ok(batch.items)
    }

    pub(crate) fn has(&self, ranges: &[OpRange]) -> bool {
        let committed = self.committed.read();
        ranges.iter().all(|range| committed.index.clip(range) == Some(*range))
    }

    pub(crate) fn has_in_memory(&self, ranges: &[OpRange]) -> bool {
        self.committed.read().tail.has(ranges)
    }

    /// Returns the ops after a position, as many as `limit` allows.
    pub(crate) fn ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.retained_ops_after(position.max(self.start()), limit)
    }

    /// Like [`ops_after`](Self::ops_after), but also returns the ops that the log still has from before its last state transfer.
    /// Such a transfer leaves a gap in the positions. A call stops at a gap, and the next call continues after it.
    pub(crate) fn retained_ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        let mut batch = OpBatch::new(limit);
        let walk = {
            let committed = self.committed.read();
            let first = position.saturating_add(1);
            if first >= committed.next {
                return Ok(Vec::new());
            }
            if let Some(mut newest) = committed.tail.from(first) {
                // Adds ops to the batch, and stops at the first op that does not fit.
                newest.all(|op| batch.add(op.bytes.len(), op.clone()));
                return Ok(batch.items);
            }
            let place = committed.index.anchor_before(first).map(|anchor| anchor.place);
            committed.walk(place.unwrap_or_else(|| committed.first_place()))
        };
        let mut scan = LogScan { log: self, walk };
        loop {
            match scan.advance()? {
                ScanOutcome::Op { position: found, .. } if found <= position => {}
                ScanOutcome::Op { position, dot, bytes, notes } => {
                    // Stop reading at a gap in the positions, which a trim during this scan can leave.
                    let goes_on = batch.items.last().is_none_or(|last| last.position + 1 == position);
                    if !goes_on || !batch.add(bytes.0.len(), stored(position, dot, bytes, notes)) {
                        return Ok(batch.items);
                    }
                }
                ScanOutcome::Other => {}
                ScanOutcome::End => return Ok(batch.items),
            }
        }
    }

    /// Returns the total size of the ops in these ranges. Ops that the log does not have count as 0.
    pub(crate) fn op_bytes(&self, ranges: &[OpRange]) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for range in ranges {
            let (first, behind) = {
                let committed = self.committed.read();
                let Some(range) = committed.index.clip(range) else { continue };
                (
                    committed.path_to(range.origin.dot(range.first))?,
                    committed.path_to(range.origin.dot(range.last + 1))?,
                )
            };
            bytes += self.bytes_before(behind)? - self.bytes_before(first)?;
        }
        Ok(bytes)
    }

    /// Carries out a plan from `path_to`: returns the total size of the ops in the log that have the same origin as the op `way.to`,
    /// and precede it.
    fn bytes_before(&self, way: PathToOp) -> Result<u64, StorageError> {
        let PathToOp { to, before: mut bytes, walk } = way;
        let Some(walk) = walk else { return Ok(bytes) };
        let mut scan = LogScan { log: self, walk };
        loop {
            match scan.advance()? {
                ScanOutcome::Op { dot: found, .. } if found == to => return Ok(bytes),
                ScanOutcome::Op { dot: found, bytes: OpBytes(op, _), .. } if found.origin == to.origin => {
                    bytes += op.len() as u64
                }
                ScanOutcome::Op { .. } | ScanOutcome::Other => {}
                ScanOutcome::End => return Err(index::missing(to)),
            }
        }
    }

    /// Reads the wanted ops from the segments. Skips regions of the log that have none.
    fn scan(&self, wanted: Vec<OpRange>, batch: &mut OpBatch) -> Result<(), StorageError> {
        let mut wanted: BTreeMap<Origin, OpRange> = wanted.into_iter().map(|range| (range.origin, range)).collect();
        let Some(walk) = self.walk_to_first(&mut wanted, batch) else { return Ok(()) };
        let mut scan = LogScan { log: self, walk };
        while let Some(missing) = wanted.values().next().map(|range| range.origin.dot(range.first)) {
            if scan.walk.is_drained() {
                let Some(walk) = self.walk_to_first(&mut wanted, batch) else { return Ok(()) };
                scan.skip_to(walk);
            }
            let (position, dot, bytes, notes) = match scan.advance()? {
                ScanOutcome::Op { position, dot, bytes, notes } => (position, dot, bytes, notes),
                ScanOutcome::Other => continue,
                ScanOutcome::End => return self.scan_again(wanted, batch, missing),
            };
            let Some(range) = wanted.get_mut(&dot.origin).filter(|range| range.first <= dot.counter) else { continue };
            if range.first < dot.counter {
                let missing = dot.origin.dot(range.first);
                return self.scan_again(wanted, batch, missing);
            }
            if !batch.add(bytes.0.len(), stored(position, dot, bytes, notes)) {
                return Ok(());
            }
            range.first += 1;
            if range.first > range.last {
                wanted.remove(&dot.origin);
            }
        }
        Ok(())
    }

    /// Handles a scan that did not find the op `missing`. That is an error, unless the log was trimmed during the scan. In that
    /// case, scans again for the remaining ops if it has collected none so far. Otherwise stops, so that the result has no gap, and
    /// leaves these ops to the caller's next read.
    fn scan_again(
        &self,
        wanted: BTreeMap<Origin, OpRange>,
        batch: &mut OpBatch,
        missing: Dot,
    ) -> Result<(), StorageError> {
        let left = self.committed.read().left(&wanted);
        if left == wanted {
            Err(index::missing(missing))
        } else if batch.items.is_empty() {
            self.scan(left.into_values().collect(), batch)
        } else {
            Ok(())
        }
    }

    /// Returns a walk that begins at the last index entry (anchor) at or before the first wanted op. Returns `None` if the log no
    /// longer has any wanted op. Also returns `None` if a trim has dropped some wanted ops and `batch` (the ops read so far) is not
    /// empty, because the result would then have a gap.
    fn walk_to_first(&self, wanted: &mut BTreeMap<Origin, OpRange>, batch: &OpBatch) -> Option<RecordWalk> {
        let committed = self.committed.read();
        let left = committed.left(wanted);
        if left != *wanted && !batch.items.is_empty() {
            return None;
        }
        *wanted = left;
        let place =
            |range: &OpRange| committed.index.anchor(range.origin.dot(range.first)).map(|Anchor { place, .. }| place);
        wanted.values().filter_map(place).min().map(|place| committed.walk(place))
    }

    /// Returns the first segment that begins at the bound `from` or later, with the end of its last commit.
    fn segment(&self, from: Bound<u64>) -> Option<CommittedSegment> {
        self.committed.read().segments.range((from, Bound::Unbounded)).next().map(|(_, file)| file.clone())
    }
}

impl Committed {
    /// Clips the wanted ranges to the ops that the log has.
    fn left(&self, wanted: &BTreeMap<Origin, OpRange>) -> BTreeMap<Origin, OpRange> {
        wanted.iter().filter_map(|(origin, range)| Some((*origin, self.index.clip(range)?))).collect()
    }

    /// Returns the location of the log's first record.
    fn first_place(&self) -> LogPlace {
        let first = self.segments.values().next().expect("there is always a segment to append to");
        LogPlace { segment: first.segment.first, offset: first.segment.start }
    }

    fn walk(&self, place: LogPlace) -> RecordWalk {
        let file = self.segments.get(&place.segment).expect("the index knows segments of the log only");
        file.segment.walk(place.offset, file.end)
    }

    /// Returns what `bytes_before` needs to sum the sizes of the ops that precede the op `to` and have its origin. `to` must be in
    /// the log, or be the origin's next op.
    fn path_to(&self, to: Dot) -> Result<PathToOp, StorageError> {
        let all = self.index.origins.get(&to.origin).filter(|all| all.last < to.counter).map(|all| all.bytes);
        if let Some(before) = all {
            return Ok(PathToOp { to, before, walk: None });
        }
        let Anchor { counter, place, before, .. } = self.index.anchor(to).ok_or_else(|| index::missing(to))?;
        Ok(PathToOp { to, before, walk: (counter < to.counter).then(|| self.walk(place)) })
    }
}

/// A plan for summing the sizes of an origin's ops before the op `to`. `before` is the sum up to the nearest entry of the log's
/// sparse index, and `walk` reads the log from that entry to the op. Without a walk, `before` is already the result.
struct PathToOp {
    to: Dot,
    before: u64,
    walk: Option<RecordWalk>,
}

/// Reads the log from segment to segment.
struct LogScan<'a> {
    log: &'a OpLog,
    walk: RecordWalk,
}

enum ScanOutcome<'s> {
    Op { position: u64, dot: Dot, bytes: OpBytes<'s>, notes: &'s [NoteBytes] },
    Other,
    End,
}

/// The bytes of an op. For a large op, also the reference-counted buffer of the log record that contains these bytes.
struct OpBytes<'s>(&'s [u8], Option<Bytes>);

impl LogScan<'_> {
    /// Continues with `walk`, unless the scan has already passed the start of that walk.
    fn skip_to(&mut self, walk: RecordWalk) {
        let place = |walk: &RecordWalk| LogPlace { segment: walk.segment.first, offset: walk.offset() };
        if place(&walk) > place(&self.walk) {
            self.walk = walk;
        }
    }

    fn advance(&mut self) -> Result<ScanOutcome<'_>, StorageError> {
        let offset = self.walk.offset();
        let segment = self.walk.segment.clone();
        if offset >= self.walk.end {
            let Some(next) = self.log.segment(Bound::Excluded(segment.first)) else { return Ok(ScanOutcome::End) };
            self.walk = next.segment.walk(next.segment.start, next.end);
            return Ok(ScanOutcome::Other);
        }
        let log = self.log;
        match self.walk.advance() {
            Ok(RecordOutcome::Record(_, LogRecord::Op { position, bytes, notes })) => {
                let dot = format::op::dot(bytes).map_err(|error| unreadable(position, error))?;
                let shared = if bytes.len() > LARGE_RECORD_BYTES { segment.large_records.get(offset) } else { None };
                Ok(ScanOutcome::Op { position, dot, bytes: OpBytes(bytes, shared), notes })
            }
            Ok(RecordOutcome::Record(..) | RecordOutcome::End) => Ok(ScanOutcome::Other),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(StorageError::File(error)),
            // A record is invalid, or the file is shorter than what was written to it.
            Ok(RecordOutcome::Broken) | Err(_) => {
                log.record_damage(&segment);
                Err(broken(&segment, offset))
            }
        }
    }
}

fn stored(position: u64, dot: Dot, OpBytes(bytes, shared): OpBytes, notes: &[NoteBytes]) -> StoredOp {
    let bytes = shared.map_or_else(|| Bytes::copy_from_slice(bytes), |record| record.slice_ref(bytes));
    StoredOp { position, dot, bytes, notes: notes.iter().map(record::read_note).collect() }
}

fn merge_tail(committed: &Committed, wanted: Vec<OpRange>, batch: &mut OpBatch) {
    let mut next = BinaryHeap::with_capacity(wanted.len());
    let head =
        |range: &OpRange| committed.tail.get(range.origin.dot(range.first)).filter(|_| range.first <= range.last);
    next.extend(wanted.into_iter().filter_map(|range| Some(Reverse((head(&range)?.position, range)))));
    while let Some(Reverse((_, mut range))) = next.pop() {
        let Some(op) = head(&range) else { continue };
        if !batch.add(op.bytes.len(), op.clone()) {
            return;
        }
        range.first += 1;
        next.extend(head(&range).map(|op| Reverse((op.position, range))));
    }
}

/// Reads the ops of a segment file that was trimmed from the log, but still exists as a *value file*, because keys point to large
/// values in it.
pub(crate) struct LogFileReader(RecordWalk);

impl LogFileReader {
    /// `first` is the position of the file's first op.
    pub(crate) fn open(path: &Path, first: u64) -> Result<Self, StorageError> {
        let segment = Arc::new(open_segment(path, first)?);
        Ok(Self(segment.walk(segment.start, segment.file_bytes()?)))
    }

    /// Passes the `format::op` bytes of the next op to `read`. Returns `None` at the end of the file.
    pub(crate) fn next_op<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StorageError> {
        loop {
            match self.0.advance()? {
                RecordOutcome::Record(_, LogRecord::Op { bytes, .. }) => return Ok(Some(read(bytes))),
                RecordOutcome::Record(..) => {}
                RecordOutcome::End => return Ok(None),
                RecordOutcome::Broken => return Err(broken(&self.0.segment, self.0.offset())),
            }
        }
    }
}
