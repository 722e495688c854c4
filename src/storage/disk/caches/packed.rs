//! A *packed collection* has the names and values of a small hash or set in one buffer, which the [hot key](super::hot_keys) holds.
//!
//! That takes a quarter of the memory of a [cached range](super::cached_range). But it serves only reads of the whole collection, and
//! each write drops it. So the store packs collections only when the cache of elements is full.

use std::sync::Arc;

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{
    CollectionType, ElementRecord, NameRange, PlainRecord, RecordClass, RecordCursor, RecordGroup, Siblings, Unreadable,
};

const MAX_ELEMENTS: u64 = 64;
const MAX_BYTES: usize = 4 << 10;
/// An element begins with its ordinal, the length of its address, and the length of its value, in two bytes each.
const HEAD_BYTES: usize = 6;

#[derive(Clone)]
pub(crate) struct PackedCollection {
    since: WallMs,
    bytes: Arc<[u8]>,
}

/// Returns the key's element records, if they are all of one small hash or set, and `range` covers exactly these.
pub(crate) fn small_collection(key: &Siblings, range: &NameRange) -> Option<RecordGroup> {
    match *key.element_counts.groups() {
        [group @ RecordGroup { kind: CollectionType::Hash | CollectionType::Set, count: ..=MAX_ELEMENTS, .. }] => {
            Some(group).filter(|_| *range == NameRange::of(group.kind))
        }
        _ => None,
    }
}

impl PackedCollection {
    /// Packs the records of a [small collection](small_collection). Returns `None` if they are too large, or one is not plain.
    pub(crate) fn of(records: &mut dyn RecordCursor, group: RecordGroup) -> Result<Option<Self>, Unreadable> {
        let RecordClass::Live(since) = group.class else { return Ok(None) };
        let mut bytes = Vec::with_capacity(MAX_BYTES);
        for _ in 0..group.count {
            let Some(ElementRecord::Plain(address, record)) = records.next()? else { return Ok(None) };
            let fits = bytes.len() + HEAD_BYTES + address.len() + record.value.len() <= MAX_BYTES;
            let (Ok(ordinal), true) = (u16::try_from(record.ordinal), fits && record.since == since) else {
                return Ok(None);
            };
            bytes.extend(
                [ordinal, address.len() as u16, record.value.len() as u16].map(u16::to_le_bytes).as_flattened(),
            );
            bytes.extend_from_slice(address);
            bytes.extend_from_slice(record.value);
        }
        Ok(Some(Self { since, bytes: bytes.into() }))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn into_cursor(self) -> Box<dyn RecordCursor> {
        Box::new(PackedCursor { collection: self, offset: 0 })
    }
}

struct PackedCursor {
    collection: PackedCollection,
    offset: usize,
}

impl RecordCursor for PackedCursor {
    fn next(&mut self) -> Result<Option<ElementRecord<'_>>, Unreadable> {
        let PackedCollection { since, bytes } = &self.collection;
        let Some((head, rest)) = bytes[self.offset..].split_first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let [ordinal, address_bytes, value_bytes] = [0, 2, 4].map(|at| u16::from_le_bytes([head[at], head[at + 1]]));
        let (address, rest) = rest.split_at(address_bytes.into());
        let value = &rest[..value_bytes.into()];
        self.offset += HEAD_BYTES + address.len() + value.len();
        Ok(Some(ElementRecord::Plain(address, PlainRecord { since: *since, ordinal: ordinal.into(), value })))
    }

    fn count(&mut self) -> Result<u64, Unreadable> {
        let mut count = 0;
        while self.next()?.is_some() {
            count += 1;
        }
        Ok(count)
    }
}
