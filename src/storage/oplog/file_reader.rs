//! Reads the ops of a file that has left the log.

use std::path::Path;
use std::sync::Arc;

use super::broken;
use super::opening::open_segment;
use super::record::LogRecord;
use super::segment::{RecordStep, RecordWalk};
use crate::StorageError;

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
            match self.0.step()? {
                RecordStep::Record(_, LogRecord::Op { bytes, .. }) => return Ok(Some(read(bytes))),
                RecordStep::Record(..) => {}
                RecordStep::End => return Ok(None),
                RecordStep::Broken => return Err(broken(&self.0.segment, self.0.offset())),
            }
        }
    }
}
