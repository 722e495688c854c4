//! Reads the op files of an archive one after the other, and checks that they fit together.

use causeway_protocol::format::archive::{ArchivedBatch, ArchivedMoment, OpFileHead};
use causeway_protocol::format::fetched_ops::EncodedOps;
use causeway_protocol::replica::Op;

use super::op_file::OpFileReader;
use super::{Archive, OPS, existing};
use crate::backup::BackupError;

pub enum ArchiveEvent {
    /// The walk enters an op file. `is_after_gap` says whether ops may be missing before that file; it is false for the walk's first
    /// file.
    File {
        head: OpFileHead,
        is_after_gap: bool,
    },
    Batch(ArchivedBatch),
}

impl ArchiveEvent {
    /// Returns the archive's version vector and times just after this event.
    pub(super) fn moment(&self) -> &ArchivedMoment {
        match self {
            Self::File { head, .. } => &head.start,
            Self::Batch(batch) => &batch.end,
        }
    }
}

/// A location in the archive's op files, between two batches of ops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ArchivePlace {
    pub(super) file: u64,
    bytes: u64,
}

impl ArchivePlace {
    pub(super) const END: Self = Self { file: u64::MAX, bytes: u64::MAX };

    pub(super) fn start_of(file: u64) -> Self {
        Self { file, bytes: 0 }
    }
}

/// A cursor over the op files and their *batches*, each of which has the ops of one response to the backup agent. After an error,
/// the walk continues with the next file, as after a gap.
pub struct ArchiveWalk<'a> {
    archive: &'a Archive,
    start: ArchivePlace,
    place: ArchivePlace,
    next_file: u64,
    reader: Option<OpFileReader>,
}

impl Archive {
    pub fn walk(&self, start: ArchivePlace) -> ArchiveWalk<'_> {
        ArchiveWalk { archive: self, start, place: start, next_file: start.file, reader: None }
    }
}

impl ArchiveWalk<'_> {
    /// Returns the place up to which the walk has advanced.
    pub fn place(&self) -> ArchivePlace {
        self.place
    }

    /// Decodes the ops of `batch`, which must be the batch that the walk returned last.
    pub fn ops(&self, batch: &ArchivedBatch) -> Result<Vec<Op>, BackupError> {
        let unreadable = |why: String| {
            BackupError::incomplete(&self.archive.path(self.place.file, OPS), format!("has an unreadable write: {why}"))
        };
        let ops = EncodedOps(zstd::decode_all(&*batch.compressed).map_err(|error| unreadable(error.to_string()))?);
        ops.decoded().collect::<Result<_, _>>().map_err(|error| unreadable(error.to_string()))
    }

    pub fn advance(&mut self) -> Result<Option<ArchiveEvent>, BackupError> {
        let Some(mut reader) = self.reader.take() else { return self.open_next(None) };
        while let Some(batch) = reader.next()? {
            if reader.bytes > self.place.bytes {
                self.place.bytes = reader.bytes;
                self.reader = Some(reader);
                return Ok(Some(ArchiveEvent::Batch(batch)));
            }
        }
        self.open_next(Some(reader))
    }

    /// Opens the next op file. `previous` is the reader of the file before, if that file was read to its end.
    fn open_next(&mut self, previous: Option<OpFileReader>) -> Result<Option<ArchiveEvent>, BackupError> {
        let number = self.next_file;
        let path = self.archive.path(number, OPS);
        if number > self.archive.last_number() {
            return if previous.is_some_and(|previous| previous.has_ended) {
                existing(path).map(|_| None)
            } else {
                Ok(None)
            };
        }
        // After an error, skip to the next file that exists, so that many missing files in a row are one fault.
        let after_fault = self.archive.op_files.range(number + 1..).next().copied().unwrap_or(u64::MAX);
        let reader = OpFileReader::open(path).inspect_err(|_| self.next_file = after_fault)?;
        if let Some(previous) = &previous {
            check_follows(previous, &reader)?;
        }
        let is_after_gap = number != self.start.file && !(previous.is_some() && reader.head.follows);
        let head = reader.head.clone();
        self.place = self.start.max(ArchivePlace::start_of(number));
        self.next_file = number + 1;
        self.reader = Some(reader);
        Ok(Some(ArchiveEvent::File { head, is_after_gap }))
    }
}

fn check_follows(previous: &OpFileReader, next: &OpFileReader) -> Result<(), BackupError> {
    if previous.bytes < next.head.previous_bytes {
        let problem =
            format!("is truncated: only {} of its {} bytes are intact", previous.bytes, next.head.previous_bytes);
        return Err(BackupError::incomplete(&previous.frames.path, problem));
    }
    if next.head.follows && next.head.start != previous.head.start {
        return Err(BackupError::incomplete(&next.frames.path, "and the file before it are from different archives"));
    }
    Ok(())
}
