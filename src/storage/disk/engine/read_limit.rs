//! Limits how many bytes a [limited snapshot](crate::Snapshot::limited) may read from files.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::StorageError;

/// How many bytes of records and values may still be read from files.
pub(crate) struct ReadLimit {
    bytes_left: AtomicUsize,
    is_exceeded: AtomicBool,
}

impl ReadLimit {
    pub(crate) fn new(bytes: usize) -> Self {
        Self { bytes_left: bytes.into(), is_exceeded: false.into() }
    }

    /// Fails if fewer than `bytes` are left.
    pub(crate) fn check(&self, bytes: usize) -> Result<(), StorageError> {
        if bytes <= self.bytes_left.load(Relaxed) {
            return Ok(());
        }
        self.is_exceeded.store(true, Relaxed);
        Err(StorageError::ReadLimit)
    }

    pub(crate) fn take(&self, bytes: usize) -> Result<(), StorageError> {
        self.check(bytes)?;
        self.bytes_left.store(self.bytes_left.load(Relaxed).saturating_sub(bytes), Relaxed);
        Ok(())
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Relaxed)
    }
}
