//! Segments: the files of the op log, each named by the position of its first op.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use causeway_protocol::format::base::{self, Base};

use super::large_records::{LARGE_RECORD_BYTES, LargeRecords};
use super::record::{self, LogRecord};
use crate::files::{self, FileResult};

/// The first bytes of a segment that begins with a [`Base`], the description of the state before it.
const MAGIC: &[u8; 16] = b"causeway oplog 2";
/// The first bytes of a segment without a [`Base`], the description of the state before it. Data directories of format 3 have such
/// segments.
const BASELESS_MAGIC: &[u8; 16] = b"causeway oplog 1";

const HEADER_BYTES: usize = 32;

/// The maximum length of a segment's first record, which holds its `Base`. The header of a damaged record may state a greater length.
const MAX_BASE_BYTES: usize = 16 << 20;

const ENDING: &str = "ops";
const UNFINISHED: &str = "ops.new";

/// The first read of a walk has this size, because it may need only one op. Later reads are larger.
const FIRST_READ_BYTES: usize = 16 << 10;
const MAX_READ_BYTES: usize = 256 << 10;

/// An open file of the log.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) file: File,
    pub(super) path: PathBuf,
    /// The position of the segment's first op. That op may not exist yet.
    pub(super) first: u64,
    pub(super) salt: u32,
    /// The node's state before the segment's first op, such as its version vector. `None` if this is the very first segment, or if
    /// that state is unknown.
    pub(super) base: Option<Base>,
    /// The offset at which the segment's first commit begins.
    pub(super) start: u64,
    pub(super) large_records: LargeRecords,
}

impl Segment {
    /// Creates an empty segment, atomically and durably.
    pub(super) fn create(directory: &Path, first: u64, base: Option<Base>) -> io::Result<Self> {
        let salt = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
        let path = Self::path(directory, first);
        let mut bytes = header(if base.is_some() { MAGIC } else { BASELESS_MAGIC }, first, salt).to_vec();
        if let Some(base) = &base {
            record::write_base(&mut bytes, salt, &base::encode(base));
        }
        let file = files::create(directory, UNFINISHED, &path, &bytes)?;
        Ok(Self { file, path, first, salt, base, start: bytes.len() as u64, large_records: LargeRecords::default() })
    }

    /// The path of the segment that begins at a position.
    pub(super) fn path(directory: &Path, first: u64) -> PathBuf {
        directory.join(format!("{first:020}.{ENDING}"))
    }

    /// Opens a segment. Returns `None` if the file does not begin with the valid header of a segment whose first position is `first`.
    pub(super) fn open(path: &Path, first: u64) -> io::Result<Option<Self>> {
        let file = File::options().read(true).write(true).open(path)?;
        let Some(found) = read_some(&file, 0, HEADER_BYTES)? else { return Ok(None) };
        let salt = u32::from_le_bytes([found[24], found[25], found[26], found[27]]);
        let (base, start) = if found == header(BASELESS_MAGIC, first, salt) {
            (None, HEADER_BYTES as u64)
        } else if found == header(MAGIC, first, salt)
            && let Some((base, end)) = read_base(&file, salt)?
        {
            (Some(base), end)
        } else {
            return Ok(None);
        };
        Ok(Some(Self { file, path: path.to_owned(), first, salt, base, start, large_records: LargeRecords::default() }))
    }

    pub(super) fn file_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata().at(&self.path)?.len())
    }

    /// Durably deletes the segment and its summary.
    pub(super) fn delete(&self) -> io::Result<()> {
        // Deletes the summary (the segment's index file) first, in case of a crash in between. At its start, a node can read a segment
        // without a summary, but would never delete a summary without a segment.
        files::remove_file(&self.summary_path())?;
        files::remove_file(&self.path)?;
        self.path.parent().map_or(Ok(()), files::sync_dir)
    }

    /// Returns a walk over the records from `offset` up to `end`. A record must begin at `offset`.
    pub(super) fn walk(self: &Arc<Self>, offset: u64, end: u64) -> RecordWalk {
        RecordWalk {
            segment: self.clone(),
            end,
            buffer: Vec::new(),
            start: offset,
            at: 0,
            large_record: Bytes::new(),
            read_bytes: FIRST_READ_BYTES,
        }
    }

    pub(super) fn read(&self, offset: u64, end: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; end.saturating_sub(offset) as usize];
        self.file.read_exact_at(&mut bytes, offset).at(&self.path)?;
        Ok(bytes)
    }

    pub(super) fn summary_path(&self) -> PathBuf {
        self.path.with_extension("index")
    }
}

/// The segments in a directory with the positions of their first ops, in order.
pub(super) fn list(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for path in files::entries(directory)?.iter().map(|entry| entry.path()) {
        let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.split_once('.'));
        let first = name.filter(|(_, ending)| *ending == ENDING).and_then(|(number, _)| number.parse().ok());
        found.extend(first.map(|first| (first, path)));
    }
    found.sort();
    Ok(found)
}

/// Reads the [`Base`] of a segment: the node's state before the segment's first op. Also returns the file offset at which the base
/// ends. Returns `None` if the base is invalid.
fn read_base(file: &File, salt: u32) -> io::Result<Option<(Base, u64)>> {
    let Some(bytes) = read_some(file, HEADER_BYTES, record::HEADER_BYTES)? else { return Ok(None) };
    let length = bytes.first_chunk().map_or(0, record::length);
    if length > MAX_BASE_BYTES {
        return Ok(None);
    }
    let Some(bytes) = read_some(file, HEADER_BYTES, length)? else { return Ok(None) };
    let base = match record::parse(&bytes, salt) {
        Some(LogRecord::Base(bytes)) => base::decode(bytes).ok(),
        _ => None,
    };
    Ok(base.map(|base| (base, (HEADER_BYTES + length) as u64)))
}

/// Reads `length` bytes at `offset`. Returns `None` if the file is too short.
fn read_some(file: &File, offset: usize, length: usize) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = vec![0; length];
    match file.read_exact_at(&mut bytes, offset as u64) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        other => other.map(|()| Some(bytes)),
    }
}

fn header(magic: &[u8; 16], first: u64, salt: u32) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..16].copy_from_slice(magic);
    header[16..24].copy_from_slice(&first.to_le_bytes());
    header[24..28].copy_from_slice(&salt.to_le_bytes());
    let checksum = crc32fast::hash(&header[..28]);
    header[28..].copy_from_slice(&checksum.to_le_bytes());
    header
}

/// Reads the records of a segment in order.
pub(super) struct RecordWalk {
    pub(super) segment: Arc<Segment>,
    pub(super) end: u64,
    buffer: Vec<u8>,
    /// Where the buffer begins in the file, and where the next record begins in the buffer.
    start: u64,
    at: usize,
    /// The record that `advance` returned last, if it is too large for the buffer.
    large_record: Bytes,
    read_bytes: usize,
}

pub(super) enum RecordOutcome<'w> {
    /// A record, with its offset in the file.
    Record(u64, LogRecord<'w>),
    End,
    /// Bytes that are not a valid record.
    Broken,
}

impl RecordWalk {
    /// Where the next record begins.
    pub(super) fn offset(&self) -> u64 {
        self.start + self.at as u64
    }

    /// Whether the buffer is used up, so that the next `advance` reads from the file. Skipping ahead then wastes no buffered data.
    pub(super) fn is_drained(&self) -> bool {
        self.at == self.buffer.len()
    }

    pub(super) fn advance(&mut self) -> io::Result<RecordOutcome<'_>> {
        self.large_record = Bytes::new();
        let offset = self.offset();
        if offset >= self.end {
            return Ok(RecordOutcome::End);
        }
        if !self.fill(record::HEADER_BYTES)? {
            return Ok(RecordOutcome::Broken);
        }
        let header = self.buffer[self.at..].first_chunk().expect("it was filled up to that");
        let length = record::length(header);
        if length > LARGE_RECORD_BYTES {
            return self.read_large_record(offset, offset + length as u64);
        }
        if !self.fill(length)? {
            return Ok(RecordOutcome::Broken);
        }
        let at = self.at;
        Ok(match record::parse(&self.buffer[at..at + length], self.segment.salt) {
            Some(record) => {
                self.at += length;
                RecordOutcome::Record(offset, record)
            }
            None => RecordOutcome::Broken,
        })
    }

    fn read_large_record(&mut self, offset: u64, end: u64) -> io::Result<RecordOutcome<'_>> {
        if end > self.end {
            return Ok(RecordOutcome::Broken);
        }
        self.large_record = self.segment.large_records.get_or_read(offset, || self.segment.read(offset, end))?;
        let Some(record) = record::parse(&self.large_record, self.segment.salt) else {
            return Ok(RecordOutcome::Broken);
        };
        self.buffer.clear();
        self.start = end;
        self.at = 0;
        Ok(RecordOutcome::Record(offset, record))
    }

    /// Reads until the buffer has `wanted` bytes from the current offset. Returns `false` if fewer bytes are left
    /// before the walk's end.
    fn fill(&mut self, wanted: usize) -> io::Result<bool> {
        if self.buffer.len() - self.at >= wanted {
            return Ok(true);
        }
        let rest = self.end - self.offset();
        if rest < wanted as u64 {
            return Ok(false);
        }
        self.buffer.drain(..self.at);
        self.start += self.at as u64;
        self.at = 0;
        let have = self.buffer.len();
        let bytes = self.read_bytes.max(wanted).min(usize::try_from(rest).unwrap_or(usize::MAX));
        self.read_bytes = (self.read_bytes * 2).min(MAX_READ_BYTES);
        self.buffer.resize(bytes.max(have), 0);
        self.segment.file.read_exact_at(&mut self.buffer[have..], self.start + have as u64).at(&self.segment.path)?;
        Ok(true)
    }
}
