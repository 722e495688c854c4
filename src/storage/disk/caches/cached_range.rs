//! A *cached range* has all element records of one key in a range of addresses. An element's *address* is a tag byte for the type
//! of its collection, followed by its name. The records lie in one buffer, in their stored encoding.

use std::collections::VecDeque;
use std::ops::Range;

use causeway_protocol::format::siblings::EncodedRecord;

/// A range of [addresses](causeway_protocol::types::Name), whose bounds are given as bytes.
pub(crate) type Addresses = Range<Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct CachedRange {
    pub(crate) addresses: Addresses,
    /// The address and the encoding of each record. The bytes of replaced records stay here, unused.
    bytes: Vec<u8>,
    /// The offsets of each record in `bytes`, in address order.
    records: VecDeque<RecordOffsets>,
    /// The index after the record that was written last. An op writes in address order, so `put` looks here before it searches.
    next_put: usize,
}

#[derive(Clone, Copy)]
struct RecordOffsets {
    address: u32,
    encoding: u32,
    end: u32,
}

impl CachedRange {
    /// The size at which a scan ends a cached range and begins the next. It is small, because a commit must copy a range in order
    /// to change it while a reader holds it.
    pub(crate) const FULL_BYTES: usize = 16 << 10;
    /// The size limit of a cached record. The engine reads a larger record about as quickly as the cache would.
    pub(crate) const MAX_RECORD_BYTES: usize = 4 << 10;

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let bounds = self.addresses.start.capacity() + self.addresses.end.capacity();
        size_of::<Self>() + bounds + self.bytes.capacity() + self.records.capacity() * size_of::<RecordOffsets>()
    }

    fn address(&self, offsets: RecordOffsets) -> &[u8] {
        &self.bytes[offsets.address as usize..offsets.encoding as usize]
    }

    #[inline]
    pub(crate) fn record(&self, index: usize) -> (&[u8], EncodedRecord<'_>) {
        let offsets = self.records[index];
        (self.address(offsets), EncodedRecord::reopen(&self.bytes[offsets.encoding as usize..offsets.end as usize]))
    }

    fn search(&self, address: &[u8]) -> Result<usize, usize> {
        self.records.binary_search_by(|offsets| self.address(*offsets).cmp(address))
    }

    pub(crate) fn get(&self, address: &[u8]) -> Option<EncodedRecord<'_>> {
        Some(self.record(self.search(address).ok()?).1)
    }

    /// Returns the indexes of the records in a range.
    pub(crate) fn indexes(&self, Range { start, end }: &Addresses) -> Range<usize> {
        let index = |bound| self.search(bound).unwrap_or_else(|index| index);
        let first = if *start <= self.addresses.start { 0 } else { index(start) };
        first..if *end >= self.addresses.end { self.records.len() } else { index(end) }
    }

    fn store(&mut self, address: &[u8], encoding: &[u8]) -> RecordOffsets {
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(address);
        self.bytes.extend_from_slice(encoding);
        RecordOffsets { address: start, encoding: start + address.len() as u32, end: self.bytes.len() as u32 }
    }

    /// Adds the next record of a scan: at the end, or at the front if the scan runs in reverse.
    pub(crate) fn push(&mut self, address: &[u8], encoding: &[u8], is_reverse: bool) {
        let offsets = self.store(address, encoding);
        if is_reverse { self.records.push_front(offsets) } else { self.records.push_back(offsets) }
    }

    /// Returns the address of the record that was [pushed](Self::push) last.
    pub(crate) fn last_pushed(&self, is_reverse: bool) -> Option<&[u8]> {
        Some(self.address(*if is_reverse { self.records.front() } else { self.records.back() }?))
    }

    /// Inserts or replaces the record at `address`. An `encoding` of `None` removes the record.
    pub(super) fn put(&mut self, address: &[u8], encoding: Option<&[u8]>) {
        let is_next = self.records.get(self.next_put).is_some_and(|next| self.address(*next) == address);
        let place = if is_next { Ok(self.next_put) } else { self.search(address) };
        self.next_put = place.unwrap_or_else(|index| index) + 1;
        if let (Ok(index), Some(encoding)) = (place, encoding) {
            let RecordOffsets { encoding: start, end, .. } = self.records[index];
            if encoding.len() == (end - start) as usize {
                return self.bytes[start as usize..end as usize].copy_from_slice(encoding);
            }
        }
        match (place, encoding.map(|encoding| self.store(address, encoding))) {
            (Ok(index), Some(offsets)) => self.records[index] = offsets,
            (Err(index), Some(offsets)) => self.records.insert(index, offsets),
            (Ok(index), None) => _ = self.records.remove(index),
            (Err(_), None) => {}
        }
    }

    /// Whether `next` begins where this range ends, and the records of both fit into one range.
    pub(super) fn can_append(&self, next: &Self) -> bool {
        let fits = self.is_empty() || next.is_empty() || self.used_bytes() + next.used_bytes() <= Self::FULL_BYTES;
        fits && self.addresses.end == next.addresses.start
    }

    pub(super) fn append(&mut self, next: &Self) {
        let shift = self.bytes.len() as u32;
        self.bytes.reserve_exact(next.bytes.len());
        self.bytes.extend_from_slice(&next.bytes);
        self.records.extend(next.records.iter().map(|RecordOffsets { address, encoding, end }| RecordOffsets {
            address: address + shift,
            encoding: encoding + shift,
            end: end + shift,
        }));
        self.addresses.end.clone_from(&next.addresses.end);
    }

    /// Moves the records into a new range without spare capacity. `self` becomes empty, and keeps its buffers for further records.
    pub(crate) fn take(&mut self, addresses: Addresses) -> Self {
        let taken = Self { addresses, bytes: self.bytes.clone(), records: self.records.clone(), next_put: 0 };
        self.clear();
        taken
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.records.clear();
    }
}
