//! Reads one op file.

use std::fs::File;
use std::io::{BufReader, Read, Take};
use std::path::PathBuf;

use causeway_protocol::format::FormatError;
use causeway_protocol::format::archive::{ArchivedBatch, OpFileFrame, OpFileHead, PREFIX_BYTES};

use super::existing;
use crate::backup::BackupError;

pub(super) struct OpFileReader {
    pub(super) frames: OpFileFrames,
    /// The file's header. The reader advances its `start` (a version vector and its times) to the end of each batch that it reads.
    pub(super) head: OpFileHead,
    /// How many bytes the header and the batches that were read so far take in the file.
    pub(super) bytes: u64,
    /// Whether the reader has reached an `End` frame, which means that another op file follows.
    pub(super) has_ended: bool,
}

impl OpFileReader {
    pub(super) fn open(path: PathBuf) -> Result<Self, BackupError> {
        let mut frames = OpFileFrames::open(existing(path)?)?;
        match frames.next()? {
            Some(OpFileFrame::Head(head)) => Ok(Self { bytes: frames.position, frames, head, has_ended: false }),
            _ => Err(BackupError::incomplete(&frames.path, "is damaged or truncated: it lacks its head")),
        }
    }

    /// Returns the next batch, or `None` after the last complete batch.
    pub(super) fn next(&mut self) -> Result<Option<ArchivedBatch>, BackupError> {
        match self.frames.next()? {
            Some(OpFileFrame::Batch(batch)) => {
                self.head.start = batch.end.clone();
                self.bytes = self.frames.position;
                Ok(Some(batch))
            }
            Some(OpFileFrame::Head(_)) => Err(BackupError::incomplete(&self.frames.path, "has a second head")),
            end => {
                self.has_ended = end.is_some();
                Ok(None)
            }
        }
    }

    /// Reads the remaining batches. Returns the file's header, with `start` set to the archive's version vector and times after the
    /// last batch.
    pub(super) fn read_to_end(&mut self) -> Result<OpFileHead, BackupError> {
        while self.next()?.is_some() {}
        Ok(self.head.clone())
    }
}

pub(super) struct OpFileFrames {
    pub(super) path: PathBuf,
    /// Reads only up to the length that the file had when it was opened.
    from: Take<BufReader<File>>,
    position: u64,
}

impl OpFileFrames {
    fn open(path: PathBuf) -> Result<Self, BackupError> {
        let file = File::open(&path).map_err(BackupError::file(&path))?;
        let length = file.metadata().map_err(BackupError::file(&path))?.len();
        Ok(Self { path, from: BufReader::new(file).take(length), position: 0 })
    }

    /// Returns the next frame, or `None` at the end of the file. Also returns `None` for a last frame that is torn: truncated, or
    /// with blocks that a power cut has left unwritten.
    fn next(&mut self) -> Result<Option<OpFileFrame>, BackupError> {
        let Ok(prefix) = <[u8; PREFIX_BYTES]>::try_from(self.read(PREFIX_BYTES as u64)?) else { return Ok(None) };
        let decoded = match OpFileFrame::length(prefix) {
            Ok(length) => OpFileFrame::decode(&self.read(length)?).map(|frame| (frame, length)),
            Err(problem) => Err(problem),
        };
        match decoded {
            Ok((frame, length)) => {
                self.position += PREFIX_BYTES as u64 + length;
                Ok(Some(frame))
            }
            Err(FormatError::Checksum { .. } | FormatError::Short { .. }) if !self.has_later_frame()? => Ok(None),
            Err(problem) => Err(BackupError::Damaged { path: self.path.clone(), problem, at: self.position }),
        }
    }

    /// Whether an intact frame follows an unreadable one. If so, the unreadable frame is damaged and not torn by a crash,
    /// because the writer syncs each frame before it writes the next.
    fn has_later_frame(&mut self) -> Result<bool, BackupError> {
        let rest = self.read(u64::MAX)?;
        let frame_at = |start: usize| {
            let (prefix, behind) = rest[start..].split_first_chunk()?;
            OpFileFrame::decode(behind.get(..OpFileFrame::length(*prefix).ok()? as usize)?).ok()
        };
        Ok((0..rest.len()).find_map(frame_at).is_some())
    }

    fn read(&mut self, most: u64) -> Result<Vec<u8>, BackupError> {
        let mut bytes = Vec::with_capacity(most.min(self.from.limit()) as usize);
        self.from.by_ref().take(most).read_to_end(&mut bytes).map_err(BackupError::file(&self.path))?;
        Ok(bytes)
    }
}
