//! The large records of a segment that are in memory. The senders for all peers read a new op at the same time, so they
//! share one copy of it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

/// A record that is longer than this is shared among its readers.
pub(super) const LARGE_RECORD_BYTES: usize = 1 << 20;

/// The records by their offsets. Each stays in memory for as long as a reader holds a slice of it.
#[derive(Debug, Default)]
pub(super) struct LargeRecords(Mutex<BTreeMap<u64, Weak<Vec<u8>>>>);

struct SharedRecord(Arc<Vec<u8>>);

impl AsRef<[u8]> for SharedRecord {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl LargeRecords {
    pub(super) fn get(&self, offset: u64) -> Option<Bytes> {
        Some(Bytes::from_owner(SharedRecord(self.0.lock().get(&offset)?.upgrade()?)))
    }

    /// Returns the shared record at `offset`, or calls `read` to load it. Other readers wait during `read`, and then
    /// share its result.
    pub(super) fn get_or_read(&self, offset: u64, read: impl FnOnce() -> io::Result<Vec<u8>>) -> io::Result<Bytes> {
        let mut records = self.0.lock();
        let record = match records.get(&offset).and_then(Weak::upgrade) {
            Some(shared) => shared,
            None => Arc::new(read()?),
        };
        records.retain(|_, other| other.strong_count() > 0);
        records.insert(offset, Arc::downgrade(&record));
        Ok(Bytes::from_owner(SharedRecord(record)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_shared_until_its_last_reader_ends() -> io::Result<()> {
        let records = LargeRecords::default();
        let slice = records.get_or_read(7, || Ok(vec![1, 2]))?.slice(..1);
        assert_eq!(records.get_or_read(7, || Ok(vec![3]))?.as_ptr(), slice.as_ptr());
        assert_eq!(records.get(8), None);
        drop(slice);
        assert_eq!(records.get(7), None);
        Ok(())
    }
}
