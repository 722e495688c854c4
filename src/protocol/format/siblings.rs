//! Key records: the siblings of one key, as the store keeps them.
//!
//! Version 1 contains all values. Version 2 exists only in the store: it leaves out the values that are stored
//! elsewhere. Versions 3 and 4 are the same two for keys that [need](Siblings::min_protocol) protocol 3,
//! versions 5 and 6 for protocol 4, and 7 and 8 for protocol 5. Versions 9 and 10 have archives of parts, and exist only in the store.
//! The records of elements have the same format.

use std::borrow::Cow;
use std::sync::Arc;

use minicbor::bytes::ByteSlice;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::dto::List;
use super::value::collection_type;
use super::{FormatError, dto, frame};
use crate::causality::{Dot, Hlc, WallMs};
use crate::types::{
    Expiry, Meta, MinProtocol, PartArchive, RecordClass, RecordGroup, Sibling, Siblings, StringDigest, Value,
};

const WHAT: &str = "key record";
const NEWEST_VERSION: u8 = 10;

/// A key as the store keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRecord {
    /// Out-of-line values [are missing](Value::NotLoaded).
    pub siblings: Siblings,
    /// The places of the out-of-line values that are in the op log. Other out-of-line values have records of their own.
    pub pointers: Vec<ValuePointer>,
    /// The digests of the out-of-line values that have records of their own. Release 0.2.0 wrote no digests.
    pub digests: Vec<(Dot, StringDigest)>,
}

/// The place of a sibling's value in a file of the op log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ValuePointer {
    #[n(0)]
    pub dot: Dot,
    /// The position of the file's first op.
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
        let (version, payload) = frame::open_any(WHAT, 1..=NEWEST_VERSION, bytes)?;
        let SiblingsDto { siblings, pointers, tally, digests } = dto::read(WHAT, payload)?;
        let mut siblings = checked(siblings.into_vec())?;
        siblings.tally = tally.into_vec().into();
        if version != version_of(&siblings) {
            return Err(FormatError::malformed(WHAT, "its siblings do not match its version"));
        }
        Ok(Self { siblings, pointers: pointers.into_vec(), digests: digests.into_vec() })
    }
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct SiblingsDto<'a> {
    #[b(0)]
    siblings: List<'a, Sibling>,
    #[b(1)]
    #[cbor(skip_if = "List::is_empty")]
    pointers: List<'a, ValuePointer>,
    #[b(2)]
    #[cbor(skip_if = "List::is_empty")]
    tally: List<'a, RecordGroup>,
    #[b(3)]
    #[cbor(skip_if = "List::is_empty")]
    digests: List<'a, (Dot, StringDigest)>,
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
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let (class, time) = match self.class {
            RecordClass::Live(time) => (0_u8, time),
            RecordClass::Dead(time) => (1, time),
            RecordClass::Legacy(time) => (2, time),
            RecordClass::Note(time) => (3, time),
        };
        (self.kind as u8, class, time, self.count).encode(to, context)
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

#[derive(Encode, Decode)]
struct SiblingDto<'a> {
    #[n(0)]
    dot: Dot,
    #[n(1)]
    hlc: Hlc,
    #[n(2)]
    arrival: u64,
    #[n(3)]
    value: Option<Cow<'a, Value>>,
    #[n(4)]
    #[cbor(decode_with = "dto::optional")]
    expiry: Option<Expiry>,
    #[n(5)]
    meta: Option<Cow<'a, Meta>>,
    /// The number of parts in the archive, and their bytes.
    #[b(6)]
    archive: Option<(usize, &'a ByteSlice)>,
}

impl<C> Encode<C> for Sibling {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let value = self.value.is_loaded().then_some(Cow::Borrowed(&self.value));
        let expiry = self.expiry.is_set().then_some(self.expiry);
        let meta = self.meta.as_deref().map(Cow::Borrowed);
        let archive = self.archive().map(|archive| (archive.count, archive.bytes[..].into()));
        let Self { dot, hlc, arrival, .. } = *self;
        SiblingDto { dot, hlc, arrival, value, expiry, meta, archive }.encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Sibling {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let SiblingDto { dot, hlc, arrival, value, expiry, meta, archive } = from.decode_with(context)?;
        let mut value = value.map_or(Value::NotLoaded, Cow::into_owned);
        if let (Value::Part(part), Some((count, bytes))) = (&mut value, archive) {
            Arc::make_mut(part).archive = Some(PartArchive { count, bytes: bytes[..].into() }.into());
        }
        let meta = meta.map(|meta| meta.into_owned().into());
        Ok(Self { dot, hlc, arrival, value, expiry: expiry.unwrap_or(Expiry::UNSET), meta })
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
        tally: List::Borrowed(siblings.tally.groups()),
        digests: List::Borrowed(digests),
    };
    dto::seal_with_room(
        version_of(siblings),
        siblings.iter().map(|sibling| sibling.value.stored_bytes()).sum(),
        &record,
    )
}

/// Decodes a record with all values; it has at least one sibling.
pub fn decode(bytes: &[u8]) -> Result<Siblings, FormatError> {
    let siblings = KeyRecord::decode(bytes)?.siblings;
    if siblings.is_loaded() { Ok(siblings) } else { Err(FormatError::malformed(WHAT, "it lacks a value")) }
}

fn version_of(siblings: &Siblings) -> u8 {
    let whole = match siblings.min_protocol() {
        MinProtocol::V1 => 1,
        MinProtocol::V3 => 3,
        MinProtocol::V4 => 5,
        MinProtocol::V5 => 7,
        MinProtocol::V7 => 9,
    };
    whole + u8::from(!siblings.is_loaded())
}

fn checked(siblings: Vec<Sibling>) -> Result<Siblings, FormatError> {
    for sibling in &siblings {
        dto::check_dot(WHAT, sibling.dot)?;
    }
    if siblings.is_empty() {
        Err(FormatError::malformed(WHAT, "it has no siblings"))
    } else if dto::has_one_twice(siblings.iter().map(|sibling| sibling.dot)) {
        Err(FormatError::malformed(WHAT, "it has a sibling twice"))
    } else {
        Ok(Siblings::new(siblings))
    }
}
