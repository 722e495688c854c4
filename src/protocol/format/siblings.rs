//! Key records: the siblings of one key, as the store keeps them.
//!
//! Version 1 contains all values. Version 2 exists only in the store: it leaves out the values that are stored elsewhere. Versions
//! 3 and 4 are the corresponding pair for keys that [need](Siblings::min_protocol) protocol 3, versions 5 and 6 for protocol 4, and
//! 7 and 8 for protocol 5. Versions 9 and 10 have packed counter shards, and exist only in the store. Versions 11 and 12 are the
//! pair for protocol 8. The records of elements have the same format.

use std::sync::Arc;

use minicbor::bytes::ByteSlice;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::cursor::{self, CborCursor, MajorType};
use super::dto::List;
use super::value::{CborValue, collection_type, read_creation_dots, read_meta};
use super::writer::CborWriter;
use super::{FormatError, dto, frame};
use crate::causality::{Dot, Hlc, WallMs};
use crate::types::{
    CreationDots, ElementCounts, Expiry, Meta, MinProtocol, Name, PackedShards, PlainRecord, RecordClass, RecordGroup,
    Sibling, Siblings, StringDigest, Value,
};

const WHAT: &str = "key record";
const NEWEST_VERSION: u8 = 12;
/// The first bytes of a [`SiblingsDto`] that has one sibling and nothing else. In CBOR, they mean: a map with one entry, the field
/// number 0, an array with one item.
const ONLY_SIBLING: &[u8] = &[0xa1, 0x00, 0x81];

/// A key as the store keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRecord {
    /// The siblings, without the *out-of-line* values: large values that are stored outside of this record. Each of those is
    /// [`Value::NotLoaded`].
    pub siblings: Siblings,
    /// The locations of the large values that are stored in the op log. The key's other large values have records of their own.
    pub pointers: Vec<ValuePointer>,
    /// The hashes of the large values that are stored in records of their own. Release 0.2.0 wrote no such hashes.
    pub digests: Vec<(Dot, StringDigest)>,
}

/// The location of a sibling's value in a file of the op log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ValuePointer {
    #[n(0)]
    pub dot: Dot,
    /// Identifies the log file, by the log position of its first op.
    #[n(1)]
    pub file: u64,
    #[n(2)]
    pub offset: u64,
    #[n(3)]
    pub length: u32,
    /// The CRC-32 of the value.
    #[n(4)]
    pub checksum: u32,
}

impl KeyRecord {
    pub fn pointer(&self, dot: Dot) -> Option<ValuePointer> {
        self.pointers.iter().find(|pointer| pointer.dot == dot).copied()
    }

    pub fn digest(&self, dot: Dot) -> Option<StringDigest> {
        let pointed = self.pointer(dot).map(|ValuePointer { length, checksum, .. }| StringDigest { length, checksum });
        pointed.or_else(|| self.digests.iter().find(|(of, _)| *of == dot).map(|(_, digest)| *digest))
    }

    pub fn encode(&self) -> Vec<u8> {
        encode_with(&self.siblings, &self.pointers, &self.digests)
    }

    /// Decodes a record; it has at least one sibling.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        EncodedRecord::open(bytes)?.key_record()
    }

    /// Reads a [`SiblingsDto`].
    #[inline]
    fn read(from: &mut CborCursor<'_>) -> cursor::Result<Self> {
        let mut record = Self::default();
        let mut element_counts = ElementCounts::default();
        let mut creation_dots = CreationDots::NONE;
        for _ in 0..from.head(MajorType::Map)? {
            match from.number()? {
                0 => record.siblings = read_siblings(from)?,
                1 => record.pointers = from.decode()?,
                2 => element_counts = from.decode::<List<_>>()?.into_vec().into(),
                3 => record.digests = from.decode()?,
                4 => creation_dots = read_creation_dots(from)?,
                _ => from.skip(1)?,
            }
        }
        record.siblings.element_counts = element_counts;
        record.siblings.creation_dots = creation_dots;
        Ok(record)
    }
}

/// An encoded record whose checksum is verified. It is read in place.
#[derive(Clone, Copy)]
pub struct EncodedRecord<'a> {
    version: u8,
    payload: &'a [u8],
}

impl<'a> EncodedRecord<'a> {
    #[inline]
    pub fn open(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let (version, payload) = frame::open_any(WHAT, 1..=NEWEST_VERSION, bytes)?;
        Ok(Self { version, payload })
    }

    /// Like [`open`](Self::open), without the checks. Call it only with bytes that this process has already opened, or has encoded
    /// itself.
    #[inline]
    pub fn reopen(bytes: &'a [u8]) -> Self {
        Self { version: bytes[0], payload: &bytes[1..bytes.len() - frame::CHECKSUM_BYTES] }
    }

    #[inline]
    fn key_record(self) -> Result<KeyRecord, FormatError> {
        let record = dto::read_with(WHAT, self.payload, KeyRecord::read)?;
        check(&record.siblings)?;
        if self.version != version_of(&record.siblings) {
            return Err(FormatError::malformed(WHAT, "its siblings do not match its version"));
        }
        Ok(record)
    }

    /// Decodes a record with all values; it has at least one sibling.
    pub fn siblings(self) -> Result<Siblings, FormatError> {
        let siblings = self.key_record()?.siblings;
        if siblings.is_loaded() { Ok(siblings) } else { Err(FormatError::malformed(WHAT, "it lacks a value")) }
    }

    /// The fast path for an element: reads a record in place if its only sibling is a string, a member of a set or a score. The
    /// element's name must be short enough to fit whole into its `address`, its key in the store. Returns `None` for any other
    /// record, for which the caller must decode all [`siblings`](Self::siblings).
    pub fn plain_at(self, address: &[u8]) -> Option<PlainRecord<'a>> {
        if address.len() > Name::SHORT_BYTES {
            return None;
        }
        let mut from = CborCursor(self.payload.strip_prefix(ONLY_SIBLING)?);
        // These patterns list every field on purpose. After someone adds a field, this code does not compile until they have
        // decided whether this fast path must handle it.
        let EncodedSibling { value, meta, dot: _, hlc: _, arrival: _, expiry: _, packed_shards: _ } =
            EncodedSibling::read(&mut from).ok()?;
        let Meta {
            since,
            ordinal,
            written: _,
            resets: _,
            name: _,
            ignores_shards: _,
            over: _,
            is_hyperloglog: _,
            creation_dots: _,
        } = meta?;
        let value = value?.of_element()?;
        from.0.is_empty().then_some(PlainRecord { since, ordinal, value })
    }
}

#[derive(Encode)]
#[cbor(map)]
struct SiblingsDto<'a> {
    #[b(0)]
    siblings: List<'a, Sibling>,
    #[b(1)]
    #[cbor(skip_if = "List::is_empty")]
    pointers: List<'a, ValuePointer>,
    #[b(2)]
    #[cbor(skip_if = "List::is_empty")]
    element_counts: List<'a, RecordGroup>,
    #[b(3)]
    #[cbor(skip_if = "List::is_empty")]
    digests: List<'a, (Dot, StringDigest)>,
    #[b(4)]
    #[cbor(skip_if = "List::is_empty")]
    creation_dots: List<'a, Dot>,
}

impl<C> Encode<C> for StringDigest {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        (self.length, self.checksum).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for StringDigest {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        from.decode_with(context).map(|(length, checksum)| Self { length, checksum })
    }
}

impl<C> Encode<C> for RecordGroup {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        let (class, time) = match self.class {
            RecordClass::Live(time) => (0, time),
            RecordClass::Dead(time) => (1, time),
            RecordClass::Legacy(time) => (2, time),
            RecordClass::Note(time) => (3, time),
        };
        to.head(MajorType::Array, 4)?.number(self.kind as u64)?.number(class)?.number(time.0)?.number(self.count)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for RecordGroup {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (kind, class, time, count): (u8, u8, WallMs, u64) = from.decode_with(context)?;
        let classes = [RecordClass::Live, RecordClass::Dead, RecordClass::Legacy, RecordClass::Note];
        let class = classes.get(usize::from(class)).ok_or_else(|| decode::Error::unknown_variant(class.into()))?;
        Ok(Self { kind: collection_type(kind)?, class: class(time), count })
    }
}

/// An array of the fields of [`EncodedSibling`], which leaves out the unset ones at its end.
impl<C> Encode<C> for Sibling {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Self { dot, hlc, arrival, value, expiry, meta } = self;
        let value = value.is_loaded().then_some(value);
        let expiry = expiry.is_set().then_some(expiry);
        let meta = meta.as_deref();
        let packed_shards = self
            .packed_shards()
            .map(|packed_shards| (packed_shards.count, <&ByteSlice>::from(&packed_shards.bytes[..])));
        let further =
            &mut to.begin_fields(3, &[value.is_some(), expiry.is_some(), meta.is_some(), packed_shards.is_some()])?;
        dot.encode(to, context)?;
        to.number(hlc.0)?.number(*arrival)?;
        to.optional(further, value)?
            .optional(further, expiry)?
            .optional(further, meta)?
            .optional(further, packed_shards)?
            .ok()
    }
}

/// A sibling whose value is not decoded yet, and borrows the bytes of the record.
struct EncodedSibling<'a> {
    dot: Dot,
    hlc: Hlc,
    arrival: u64,
    value: Option<CborValue<'a>>,
    expiry: Option<Expiry>,
    meta: Option<Meta>,
    /// The number of packed counter shards, and their bytes.
    packed_shards: Option<(usize, &'a ByteSlice)>,
}

impl<'a> EncodedSibling<'a> {
    #[inline(always)]
    fn read(from: &mut CborCursor<'a>) -> cursor::Result<Self> {
        let mut further = from.array(3)?;
        let sibling = Self {
            dot: from.dot()?,
            hlc: Hlc(from.number()?),
            arrival: from.number()?,
            value: if from.has_field(&mut further) { Some(CborValue::read(from)?) } else { None },
            expiry: from.optional(&mut further)?,
            meta: if from.has_field(&mut further) { Some(read_meta(from)?) } else { None },
            packed_shards: from.optional(&mut further)?,
        };
        from.skip(further)?;
        Ok(sibling)
    }
}

fn read_sibling(from: &mut CborCursor<'_>) -> cursor::Result<Sibling> {
    let EncodedSibling { dot, hlc, arrival, value, expiry, meta, packed_shards } = EncodedSibling::read(from)?;
    let mut value = value.map_or(Ok(Value::NotLoaded), CborValue::decode)?;
    if let (Value::CounterShard(shard), Some((count, bytes))) = (&mut value, packed_shards) {
        Arc::make_mut(shard).packed_shards = Some(PackedShards { count, bytes: bytes[..].into() }.into());
    }
    Ok(Sibling { dot, hlc, arrival, value, expiry: expiry.unwrap_or(Expiry::UNSET), meta: meta.map(Arc::new) })
}

fn read_siblings(from: &mut CborCursor<'_>) -> cursor::Result<Siblings> {
    match from.head(MajorType::Array)? {
        1 => Ok(read_sibling(from)?.into()),
        count => (0..count).map(|_| read_sibling(from)).collect::<Result<_, _>>().map(Siblings::new),
    }
}

/// Encodes a key's siblings. A key without siblings has no record.
pub fn encode(siblings: &Siblings) -> Vec<u8> {
    encode_with(siblings, &[], &[])
}

fn encode_with(siblings: &Siblings, pointers: &[ValuePointer], digests: &[(Dot, StringDigest)]) -> Vec<u8> {
    let record = SiblingsDto {
        siblings: List::Borrowed(siblings.as_slice()),
        pointers: List::Borrowed(pointers),
        element_counts: List::Borrowed(siblings.element_counts.groups()),
        digests: List::Borrowed(digests),
        creation_dots: List::Borrowed(siblings.creation_dots.as_slice()),
    };
    dto::seal_with_capacity(
        version_of(siblings),
        siblings.iter().map(|sibling| sibling.value.stored_bytes()).sum(),
        &record,
    )
}

/// Decodes a record with all values; it has at least one sibling.
pub fn decode(bytes: &[u8]) -> Result<Siblings, FormatError> {
    EncodedRecord::open(bytes)?.siblings()
}

fn version_of(siblings: &Siblings) -> u8 {
    let whole = match siblings.min_protocol() {
        MinProtocol::V1 => 1,
        MinProtocol::V3 => 3,
        MinProtocol::V4 => 5,
        MinProtocol::V5 => 7,
        MinProtocol::V7 => 9,
        MinProtocol::V8 => 11,
    };
    whole + u8::from(!siblings.is_loaded())
}

fn check(siblings: &Siblings) -> Result<(), FormatError> {
    for sibling in siblings.iter() {
        dto::check_dot(WHAT, sibling.dot)?;
    }
    for creation_dot in siblings.creation_dots.iter() {
        dto::check_dot(WHAT, creation_dot)?;
    }
    if siblings.is_empty() {
        Err(FormatError::malformed(WHAT, "it has no siblings"))
    } else if dto::has_one_twice(siblings.iter().map(|sibling| sibling.dot)) {
        Err(FormatError::malformed(WHAT, "it has a sibling twice"))
    } else {
        Ok(())
    }
}
