//! The encoding of values, expiries and the metadata of siblings, in ops and in key records.

use std::sync::Arc;

use minicbor::bytes::{ByteArray, ByteSlice};
use minicbor::data::Type;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::cursor::{self, CborCursor, MajorType, invalid};
use super::writer::CborWriter;
use crate::causality::{Dot, Hlc, WallMs};
use crate::types::{
    ByteString, CollectionType, CounterShard, CreationDots, DataType, Decimal, Expiry, Field, LegacyValue, Map, Meta,
    Name, Number, Reset, Score, Value,
};

/// A text value is encoded as a CBOR text string. Every other value is `[kind, bytes]`, where `kind` is one of these constants.
const BINARY: u8 = 0;
const OLD_SHARD: u8 = 1;
/// A whole hash in one value, as release 0.2.0 stored it. The bytes are a sequence of `[name, timestamp, value or null]`, in the
/// order of the names.
const OLD_MAP: u8 = 2;
/// The bytes are a [`CounterShardDto`].
const SHARD: u8 = 3;
/// A [`Value::Head`]: the sibling that represents a collection in the record of its key. The only byte is the type of the
/// collection.
const HEAD: u8 = 4;
/// A [`Value::Renewal`]: a sibling that gives an existing value another expiry. The bytes say which type that value has: the number
/// of its collection type in one byte, a zero byte for a string, or nothing for a counter.
const RENEWAL: u8 = 5;
const MEMBER: u8 = 6;
const TOMBSTONE: u8 = 7;
const CLEARING: u8 = 8;
/// The bytes are those of [`Score::to_bytes`].
const SCORE: u8 = 9;
/// The bytes are a [`DecimalShardDto`].
const DECIMAL_SHARD: u8 = 10;

/// A number of 128 bits, big endian.
pub(super) type Wide = ByteArray<16>;

/// The fields `run`, `total`, `base` and `continues` of a [`CounterShard`] whose total is an integer.
type CounterShardDto = (u64, Wide, Option<(u64, i64)>, Option<Dot>);
/// The fields `run`, `total`, `base`, `continues` and `is_float` of a [`CounterShard`] with a decimal total.
type DecimalShardDto = (u64, Decimal, Option<(u64, Decimal)>, Option<Dot>, bool);

impl<C> Encode<C> for Value {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        let (kind, bytes): (u8, &[u8]) = match self {
            Self::String(ByteString::Text(text)) => return to.string(MajorType::Text, text.as_bytes())?.ok(),
            Self::String(ByteString::Binary(bytes)) => (BINARY, bytes),
            Self::Legacy(LegacyValue::CounterShard(shard)) => (OLD_SHARD, &shard.to_be_bytes()),
            Self::Legacy(LegacyValue::Map(map)) => (OLD_MAP, &encode_map(map)),
            Self::CounterShard(shard) => match shard.total {
                Number::Whole(total) => (SHARD, &encode_whole_shard(shard, total)),
                Number::Decimal(total) => (DECIMAL_SHARD, &encode_decimal_shard(shard, total)),
            },
            Self::Head(kind) => (HEAD, &[*kind as u8]),
            Self::Renewal(DataType::Collection(kind)) => (RENEWAL, &[*kind as u8]),
            Self::Renewal(DataType::String) => (RENEWAL, &[0]),
            Self::Renewal(DataType::Counter) => (RENEWAL, &[]),
            Self::Member => (MEMBER, &[]),
            Self::Score(score) => (SCORE, &score.to_bytes()),
            Self::Tombstone => (TOMBSTONE, &[]),
            Self::Legacy(LegacyValue::Clearing) => (CLEARING, &[]),
            Self::NotLoaded => return Err(encode::Error::message("a value was not loaded")),
        };
        to.head(MajorType::Array, 2)?.number(kind.into())?.string(MajorType::Bytes, bytes)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Value {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        CborCursor::within(from, CborValue::read)?.decode()
    }
}

/// A value that is not decoded yet, and borrows the bytes of a record or an op.
#[derive(Clone, Copy)]
pub(super) struct CborValue<'a> {
    /// The type tag of the value, such as `BINARY`. `None` for a text value, which has no tag.
    kind: Option<u8>,
    bytes: &'a [u8],
}

impl<'a> CborValue<'a> {
    #[inline(always)]
    pub(super) fn read(from: &mut CborCursor<'a>) -> cursor::Result<Self> {
        if from.is_at(MajorType::Text) {
            return Ok(Self { kind: None, bytes: from.string(MajorType::Text)? });
        }
        if from.array(2)? > 0 {
            return Err(invalid("a value has too many fields"));
        }
        let kind = from.number()?.try_into().map_err(|_| invalid("the kind of a value is too large"))?;
        Ok(Self { kind: Some(kind), bytes: from.string(MajorType::Bytes)? })
    }

    /// Returns the [value](crate::types::Element::value) that clients see for an element whose only sibling holds `self`. This
    /// works for a string, a member of a set or a score, because their stored bytes are that value. Returns `None` for all other
    /// kinds.
    pub(super) fn of_element(self) -> Option<&'a [u8]> {
        matches!(self.kind, None | Some(BINARY | MEMBER | SCORE)).then_some(self.bytes)
    }

    #[inline]
    pub(super) fn decode(self) -> Result<Value, decode::Error> {
        let Some(kind) = self.kind else {
            return std::str::from_utf8(self.bytes).map(Value::from).map_err(decode::Error::message);
        };
        match (kind, self.bytes) {
            (BINARY, bytes) => Ok(Value::from_bytes(bytes)),
            (OLD_SHARD, bytes) => match bytes.try_into() {
                Ok(shard) => Ok(Value::Legacy(LegacyValue::CounterShard(i128::from_be_bytes(shard).into()))),
                Err(_) => Err(decode::Error::message("a part of a counter must have 16 bytes")),
            },
            (OLD_MAP, bytes) => decode_map(bytes).map(|map| Value::Legacy(LegacyValue::Map(map.into()))),
            (SHARD, bytes) => Ok(Value::CounterShard(decode_whole_shard(bytes)?.into())),
            (DECIMAL_SHARD, bytes) => Ok(Value::CounterShard(decode_decimal_shard(bytes)?.into())),
            (HEAD, [kind]) => collection_type(*kind).map(Value::Head),
            (RENEWAL, [0]) => Ok(Value::Renewal(DataType::String)),
            (RENEWAL, [kind]) => collection_type(*kind).map(|kind| Value::Renewal(DataType::Collection(kind))),
            (RENEWAL, []) => Ok(Value::Renewal(DataType::Counter)),
            (MEMBER, []) => Ok(Value::Member),
            (SCORE, bytes) => {
                Score::from_bytes(bytes).map(Value::Score).ok_or_else(|| decode::Error::message("a score is invalid"))
            }
            (TOMBSTONE, []) => Ok(Value::Tombstone),
            (CLEARING, []) => Ok(Value::Legacy(LegacyValue::Clearing)),
            (unknown, _) => Err(decode::Error::unknown_variant(unknown.into())),
        }
    }
}

pub(super) fn collection_type(number: u8) -> Result<CollectionType, decode::Error> {
    CollectionType::of_number(number).ok_or_else(|| decode::Error::unknown_variant(number.into()))
}

fn encode_whole_shard(shard: &CounterShard, total: i128) -> Vec<u8> {
    debug_assert!(!shard.is_float);
    let base = shard.base.map(|(hlc, base)| (hlc.0, base.truncated() as i64));
    encode_shard::<CounterShardDto>((shard.run, total.to_be_bytes().into(), base, shard.continues))
}

fn encode_decimal_shard(shard: &CounterShard, total: Decimal) -> Vec<u8> {
    let base = shard.base.map(|(hlc, base)| (hlc.0, base.to_decimal()));
    encode_shard::<DecimalShardDto>((shard.run, total, base, shard.continues, shard.is_float))
}

fn encode_shard<Dto: Encode<()>>(dto: Dto) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(80);
    minicbor::encode(dto, &mut bytes).expect("writing to memory can't fail");
    bytes
}

fn decode_whole_shard(bytes: &[u8]) -> Result<CounterShard, decode::Error> {
    let (run, total, base, continues): CounterShardDto = minicbor::decode(bytes)?;
    let base = base.map(|(hlc, base)| (Hlc(hlc), base.into()));
    Ok(CounterShard {
        total: Number::Whole(i128::from_be_bytes(total.into())),
        base,
        continues,
        ..CounterShard::empty(run)
    })
}

fn decode_decimal_shard(bytes: &[u8]) -> Result<CounterShard, decode::Error> {
    let (run, total, base, continues, is_float): DecimalShardDto = minicbor::decode(bytes)?;
    let base = base.map(|(hlc, base)| (Hlc(hlc), Number::Decimal(base)));
    Ok(CounterShard { run, total: Number::Decimal(total), base, continues, is_float, packed_shards: None })
}

impl<C> Encode<C> for Decimal {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        to.bytes(&self.units.to_be_bytes())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Decimal {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        Ok(Self { units: i128::from_be_bytes(from.decode::<Wide>()?.into()) })
    }
}

/// Encodes a number, such as the total of a reset, in 16 bytes. A decimal is wrapped in an array, which tells it from a whole number.
impl<C> Encode<C> for Number {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        match self {
            Self::Whole(whole) => to.bytes(&whole.to_be_bytes())?.ok(),
            Self::Decimal(decimal) => to.encode((decimal,))?.ok(),
        }
    }
}

impl<'b, C> Decode<'b, C> for Number {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        if from.datatype()? == Type::Array {
            let (decimal,) = from.decode()?;
            return Ok(Self::Decimal(decimal));
        }
        Ok(Self::Whole(i128::from_be_bytes(from.decode::<Wide>()?.into())))
    }
}

impl<C> Encode<C> for Name {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        to.string(MajorType::Bytes, self.as_bytes())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Name {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        let name = Self::from_bytes(from.bytes()?).filter(|name| !name.is_by_score());
        name.ok_or_else(|| decode::Error::message("the address of an element is invalid"))
    }
}

/// An array that leaves out the unset fields at its end.
impl<C> Encode<C> for Meta {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Self {
            since,
            written,
            ref resets,
            ref name,
            ignores_shards,
            over: Hlc(over),
            ordinal,
            is_hyperloglog,
            ref creation_dots,
        } = *self;
        let are_set = [
            !resets.is_empty(),
            name.is_some(),
            ignores_shards,
            over > 0,
            ordinal > 0,
            is_hyperloglog,
            !creation_dots.is_empty(),
        ];
        let further = &mut to.begin_fields(2, &are_set)?;
        to.number(since.0)?.number(written.0)?;
        to.optional(further, (!resets.is_empty()).then_some(resets))?;
        to.optional(further, name.as_deref().map(<&ByteSlice>::from))?;
        to.optional(further, ignores_shards.then_some(true))?;
        to.optional(further, (over > 0).then_some(over))?;
        to.optional(further, (ordinal > 0).then_some(ordinal))?;
        to.optional(further, is_hyperloglog.then_some(true))?;
        to.optional(further, (!creation_dots.is_empty()).then_some(creation_dots))?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Meta {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        CborCursor::within(from, read_meta)
    }
}

#[inline(always)]
pub(super) fn read_meta(from: &mut CborCursor<'_>) -> cursor::Result<Meta> {
    let mut further = from.array(2)?;
    let meta = Meta {
        since: WallMs(from.number()?),
        written: WallMs(from.number()?),
        resets: from.optional(&mut further)?.unwrap_or_default(),
        name: from.optional(&mut further)?.map(|name: &ByteSlice| Arc::from(&name[..])),
        ignores_shards: from.optional(&mut further)?.unwrap_or(false),
        over: Hlc(if from.has_field(&mut further) { from.number()? } else { 0 }),
        ordinal: if from.has_field(&mut further) { from.number()? } else { 0 },
        is_hyperloglog: from.optional(&mut further)?.unwrap_or(false),
        creation_dots: if from.has_field(&mut further) { read_creation_dots(from)? } else { CreationDots::NONE },
    };
    from.skip(further)?;
    Ok(meta)
}

impl<C> Encode<C> for CreationDots {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        to.head(MajorType::Array, self.as_slice().len() as u64)?;
        self.iter().try_for_each(|creation_dot| creation_dot.encode(to, context))
    }
}

impl<'b, C> Decode<'b, C> for CreationDots {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        CborCursor::within(from, read_creation_dots)
    }
}

pub(super) fn read_creation_dots(from: &mut CborCursor<'_>) -> cursor::Result<CreationDots> {
    match from.head(MajorType::Array)? {
        1 => Ok(from.dot()?.into()),
        count => (0..count).map(|_| from.dot()).collect(),
    }
}

impl<C> Encode<C> for Reset {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        (self.shard, self.run, self.total, self.at).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Reset {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        from.decode_with(context).map(|(shard, run, total, at)| Self { shard, run, total, at })
    }
}

type FieldDto<'a> = (&'a ByteSlice, u64, Option<&'a ByteSlice>);

fn encode_map(map: &Map) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(map.stored_bytes());
    for (name, Field { stamp, value }) in map.stored() {
        let field: FieldDto<'_> = (name[..].into(), stamp.0, value.as_deref().map(Into::into));
        minicbor::encode(field, &mut bytes).expect("writing to memory can't fail");
    }
    bytes
}

fn decode_map(bytes: &[u8]) -> Result<Map, decode::Error> {
    let mut from = Decoder::new(bytes);
    let mut map = Map::default();
    let mut previous = None;
    while from.position() < bytes.len() {
        let (name, stamp, value): FieldDto<'_> = from.decode()?;
        if previous.replace(name) >= Some(name) {
            return Err(decode::Error::message("the fields of a map are not in order"));
        }
        map.insert(name[..].into(), Field { stamp: Hlc(stamp), value: value.map(|value| value[..].into()) });
    }
    Ok(map)
}

impl<C> Encode<C> for Expiry {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        (self.stamp, self.at, self.ttl_ms).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Expiry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (stamp, at, ttl_ms) = from.decode_with(context)?;
        let expiry = Self { stamp, at, ttl_ms };
        if expiry.is_set() { Ok(expiry) } else { Err(decode::Error::message("an expiry has no stamp")) }
    }
}
