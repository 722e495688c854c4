//! The format of ops. An op has exactly one encoding: on the wire, on disk, and on every node. So the checksum that its
//! first node computed protects it wherever it goes.

mod checks;

use minicbor::bytes::{ByteArray, ByteSlice};
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use self::checks::problem;
use super::dto::List;
use super::value::Wide;
use super::writer::CborWriter;
use super::{FormatError, dto, frame};
use crate::causality::{Dot, Hlc, WallMs};
use crate::replica::{MAX_IDEMPOTENCY_KEY_BYTES, Op, Publication, RequestRecord, TraceContext};
pub use crate::types::MAX_KEY_BYTES;
use crate::types::{
    BulkDelete, Cause, CreationDotChange, ElementEntry, End, Entry, Expiry, Invalidation, KeyCause, Message, Meta,
    MinProtocol, Name, Value,
};

const WHAT: &str = "op";
const VERSION: u8 = 1;
/// The format versions of an op, each named after the protocol version that needs it. An op is encoded in the oldest version that
/// can express it: see [`Op::min_protocol`].
const VERSION_OF_PROTOCOL_3: u8 = 2;
const VERSION_OF_PROTOCOL_4: u8 = 3;
const VERSION_OF_PROTOCOL_5: u8 = 4;
const VERSION_OF_PROTOCOL_7: u8 = 5;
const VERSION_OF_PROTOCOL_8: u8 = 6;

/// The bytes that introduce the idempotency key in an encoded op. `IDEMPOTENCY_KEY` is its field number, and a CBOR text (RFC 8949)
/// follows. A text of fewer than 24 bytes begins with the byte `SHORT_TEXT + length`. A longer one begins with `LONG_TEXT`, and
/// then its length.
const IDEMPOTENCY_KEY: u8 = 6;
const SHORT_TEXT: u8 = 0x60;
const LONG_TEXT: u8 = 0x78;

/// The error text for an op that is valid, but not in its canonical encoding.
pub const NOT_EXACT: &str = "its encoding is not canonical";

#[derive(Encode, Decode)]
#[cbor(map)]
struct OpDto<'a> {
    #[n(0)]
    dot: Dot,
    #[b(1)]
    #[cbor(skip_if = "List::is_empty")]
    parents: List<'a, Dot>,
    #[b(2)]
    #[cbor(skip_if = "List::is_empty")]
    deps: List<'a, Dot>,
    #[n(3)]
    hlc: Hlc,
    #[b(4)]
    entries: List<'a, Entry>,
    #[n(5)]
    trace: Option<TraceContext>,
    #[b(6)]
    idempotency_key: Option<&'a str>,
    #[n(7)]
    request: Option<(Wide, Vec<Wide>)>,
    #[b(8)]
    publication: Option<(Option<WallMs>, List<'a, Message>)>,
    #[n(9)]
    #[cbor(skip_if = "std::ops::Not::not")]
    is_ordered: bool,
}

#[derive(Decode)]
struct EntryDto<'a> {
    #[b(0)]
    key: &'a str,
    #[n(1)]
    value: Option<Value>,
    #[b(2)]
    replaces: List<'a, Dot>,
    #[n(3)]
    expiry: Option<Expiry>,
    #[n(4)]
    touches: Option<Vec<Dot>>,
    #[n(5)]
    meta: Option<Meta>,
    #[b(6)]
    elements: Option<List<'a, ElementEntry>>,
    #[b(7)]
    bulk_deletes: Option<List<'a, BulkDelete>>,
    #[n(8)]
    cause: Option<u8>,
    #[n(9)]
    invalidation: Option<u8>,
    #[n(10)]
    creation_dots: Option<CreationDotChange>,
}

impl<C> Encode<C> for CreationDotChange {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Self { ended, named, is_creation } = self;
        (ended, named, is_creation).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for CreationDotChange {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        from.decode_with(context).map(|(ended, named, is_creation)| Self { ended, named, is_creation })
    }
}

impl<C> Encode<C> for TraceContext {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        (ByteArray::from(self.trace_id), ByteArray::from(self.span_id), self.flags).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for TraceContext {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (trace_id, span_id, flags): (ByteArray<16>, ByteArray<8>, u8) = from.decode_with(context)?;
        Ok(Self { trace_id: trace_id.into(), span_id: span_id.into(), flags })
    }
}

impl<C> Encode<C> for Entry {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Entry {
            key,
            value,
            replaces,
            expiry,
            touches,
            meta,
            elements,
            bulk_deletes,
            cause,
            invalidation,
            creation_dots,
        } = self;
        let key = &**key;
        let replaces = List::Borrowed(replaces);
        let expiry = expiry.is_set().then_some(expiry);
        let cause = cause.map(|cause| cause as u8);
        if let Some(creation_dots) = creation_dots {
            let scope = invalidation.map(|scope| scope as u8);
            (
                key,
                value,
                replaces,
                expiry,
                touches,
                meta.as_deref(),
                elements,
                bulk_deletes,
                cause,
                scope,
                &**creation_dots,
            )
                .encode(to, context)
        } else if let Some(scope) = invalidation {
            (key, value, replaces, expiry, touches, meta.as_deref(), elements, bulk_deletes, cause, *scope as u8)
                .encode(to, context)
        } else if cause.is_some() {
            (key, value, replaces, expiry, touches, meta.as_deref(), elements, bulk_deletes, cause).encode(to, context)
        } else if !bulk_deletes.is_empty() {
            (key, value, replaces, expiry, touches, meta.as_deref(), elements, bulk_deletes).encode(to, context)
        } else if meta.is_some() || !elements.is_empty() {
            (key, value, replaces, expiry, touches, meta.as_deref(), elements).encode(to, context)
        } else if expiry.is_some() {
            (key, value, replaces, expiry, touches).encode(to, context)
        } else {
            (key, value, replaces).encode(to, context)
        }
    }
}

impl<'b, C> Decode<'b, C> for Entry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let EntryDto {
            key,
            value,
            replaces,
            expiry,
            touches,
            meta,
            elements,
            bulk_deletes,
            cause,
            invalidation,
            creation_dots,
        } = from.decode_with(context)?;
        let expiry = expiry.unwrap_or(Expiry::UNSET);
        let touches = touches.unwrap_or_default();
        let meta = meta.map(Into::into);
        let mut elements = elements.map(List::into_vec).unwrap_or_default();
        // Most elements have the same metadata as the change to their key, so they share its allocation.
        for element in elements.iter_mut().filter(|element| element.meta == meta) {
            element.meta.clone_from(&meta);
        }
        let bulk_deletes = bulk_deletes.map(List::into_vec).unwrap_or_default();
        let known = |number| KeyCause::of_number(number).ok_or(decode::Error::message("a cause is unknown"));
        let cause = cause.map(known).transpose()?;
        let known = |number| Invalidation::of_number(number).ok_or(decode::Error::message("a mark is unknown"));
        let invalidation = invalidation.map(known).transpose()?;
        let replaces = replaces.into_vec();
        let creation_dots = creation_dots.and_then(CreationDotChange::boxed);
        let key = key.into();
        Ok(Self {
            key,
            value,
            replaces,
            expiry,
            touches,
            meta,
            elements,
            bulk_deletes,
            cause,
            invalidation,
            creation_dots,
        })
    }
}

/// An op stores the [`Cause`] of an element's change, which is the kind of command that made the change. It is encoded as an index
/// into this array.
const CAUSES: [Cause; 5] =
    [Cause::Push(End::First), Cause::Push(End::Last), Cause::Pop(End::First), Cause::Pop(End::Last), Cause::Trim];

/// The encoding of an [`ElementEntry`], as a CBOR array. If the entry has no [`Cause`], the array has only four items.
#[derive(Decode)]
struct ElementDto<'a>(
    #[n(0)] Name,
    #[n(1)] Option<Value>,
    #[b(2)] List<'a, Dot>,
    #[n(3)] Option<Meta>,
    #[n(4)] Option<usize>,
);

impl<C> Encode<C> for ElementEntry {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Self { name, value, replaces, meta, cause } = self;
        let cause = cause.and_then(|cause| CAUSES.iter().position(|known| *known == cause));
        let further = &mut to.begin_fields(1, &[true, true, true, cause.is_some()])?;
        name.encode(to, context)?;
        to.optional(further, value.as_ref())?.optional(further, Some(List::Borrowed(replaces)))?;
        to.optional(further, meta.as_deref())?.optional(further, cause)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for ElementEntry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let ElementDto(name, value, replaces, meta, cause) = from.decode_with(context)?;
        let known = |number: usize| CAUSES.get(number).copied().ok_or(decode::Error::message("a cause is unknown"));
        let cause = cause.map(known).transpose()?;
        Ok(Self { name, value, replaces: replaces.into_vec(), meta: meta.map(Into::into), cause })
    }
}

impl<C> Encode<C> for Message {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        to.array(3)?.bytes(&self.channel)?.bytes(&self.payload)?.bool(self.is_sharded)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Message {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (channel, payload, is_sharded): (&ByteSlice, &ByteSlice, _) = from.decode_with(context)?;
        Ok(Self { channel: channel[..].into(), payload: payload[..].into(), is_sharded })
    }
}

impl<'a> From<&'a Op> for OpDto<'a> {
    fn from(op: &'a Op) -> Self {
        Self {
            dot: op.dot,
            parents: List::Borrowed(&op.parents),
            deps: List::Borrowed(&op.deps),
            hlc: op.hlc,
            entries: List::Borrowed(&op.entries),
            trace: op.trace,
            idempotency_key: op.idempotency_key.as_deref(),
            request: op.request.as_deref().map(|RequestRecord { hash, sums }| {
                (hash.to_be_bytes().into(), sums.iter().map(|sum| sum.to_be_bytes().into()).collect())
            }),
            publication: op.publication.as_deref().map(|Publication { at, messages }| (*at, List::Borrowed(messages))),
            is_ordered: op.is_ordered,
        }
    }
}

impl From<OpDto<'_>> for Op {
    fn from(dto: OpDto<'_>) -> Self {
        Self {
            dot: dto.dot,
            parents: dto.parents.into_vec(),
            deps: dto.deps.into_vec(),
            hlc: dto.hlc,
            entries: dto.entries.into_vec(),
            trace: dto.trace,
            idempotency_key: dto.idempotency_key.map(Into::into),
            request: dto.request.map(|(hash, sums)| {
                let sums = sums.into_iter().map(|sum| i128::from_be_bytes(sum.into())).collect();
                Box::new(RequestRecord { hash: u128::from_be_bytes(hash.into()), sums })
            }),
            publication: dto
                .publication
                .map(|(at, messages)| Box::new(Publication { at, messages: messages.into_vec() })),
            is_ordered: dto.is_ordered,
            shared_encoding: None,
        }
    }
}

pub fn encode(op: &Op) -> Vec<u8> {
    /// The approximate encoded size of an op's change to one key, without the key and the value.
    const ENTRY_BYTES: usize = 32;
    /// An op whose changes take up to this many bytes fits into the default capacity of a frame's buffer. Only a larger op needs
    /// more capacity.
    const USUAL_BYTES: usize = 128;
    let bytes = op.entries.len() * ENTRY_BYTES + op.size();
    dto::seal_with_capacity(version_of(op), bytes.saturating_sub(USUAL_BYTES), &OpDto::from(op))
}

/// Returns, for each key that the op writes, the offset in the bytes of [`encode()`] at which its value ends. The encoding of a
/// text or a binary value ends with the raw bytes of the value. So the caller finds their start by subtracting the value's length.
pub fn value_ends(op: &Op) -> impl Iterator<Item = usize> {
    let through_entries =
        OpDto { trace: None, idempotency_key: None, request: None, publication: None, is_ordered: false, ..op.into() };
    let mut next =
        size_of_val(&VERSION) + dto::length(through_entries) - op.entries.iter().map(dto::length).sum::<usize>();
    op.entries.iter().map(move |entry| {
        let end = next + dto::length((&*entry.key, &entry.value));
        next += dto::length(entry);
        end
    })
}

fn version_of(op: &Op) -> u8 {
    match op.min_protocol() {
        MinProtocol::V1 => VERSION,
        MinProtocol::V3 => VERSION_OF_PROTOCOL_3,
        MinProtocol::V4 => VERSION_OF_PROTOCOL_4,
        MinProtocol::V5 => VERSION_OF_PROTOCOL_5,
        MinProtocol::V7 => VERSION_OF_PROTOCOL_7,
        MinProtocol::V8 => VERSION_OF_PROTOCOL_8,
    }
}

/// Decodes an op and checks that it is well-formed, so that no later code can fail because of the op's content.
pub fn decode(bytes: &[u8]) -> Result<Op, FormatError> {
    let (version, payload) = frame::open_any(WHAT, VERSION..=VERSION_OF_PROTOCOL_8, bytes)?;
    let dto: OpDto<'_> = dto::read(WHAT, payload)?;
    // Reject an op whose encoding is not canonical. This node encodes the op again to store and forward it, which would change its
    // bytes and drop unknown fields.
    let is_exact = dto::is_written_as(&dto, payload);
    let op = Op::from(dto);
    let not_exact = || (!is_exact || version != version_of(&op)).then_some(NOT_EXACT);
    match problem(&op).or_else(not_exact) {
        None => Ok(op),
        Some(problem) => Err(FormatError::IllFormedOp { dot: op.dot, problem }),
    }
}

/// Reads only the dot of an op, from bytes that [`encode()`] returned. Does not verify the checksum.
pub fn dot(bytes: &[u8]) -> Result<Dot, FormatError> {
    let payload = bytes.get(1..).ok_or(FormatError::Short { what: WHAT, bytes: bytes.len() })?;
    let mut decoder = Decoder::new(payload);
    let malformed = |error| FormatError::malformed(WHAT, error);
    decoder.map().map_err(malformed)?;
    match decoder.u8().map_err(malformed)? {
        0 => dto::check_dot(WHAT, decoder.decode().map_err(malformed)?),
        _ => Err(FormatError::malformed(WHAT, "it does not begin with its dot")),
    }
}

/// The fields of an op that reports and traces show. They are decoded alone, because a fully decoded op with many elements takes
/// many times its encoded size in memory.
#[derive(Decode)]
#[cbor(map)]
pub struct OpOutline<'a> {
    #[n(0)]
    pub dot: Dot,
    #[n(3)]
    pub hlc: Hlc,
    #[b(4)]
    entries: Vec<EntryOutline<'a>>,
    #[n(5)]
    pub trace: Option<TraceContext>,
    #[n(8)]
    publication: Option<(Option<WallMs>, Vec<Message>)>,
}

#[derive(Decode)]
struct EntryOutline<'a> {
    #[b(0)]
    key: &'a str,
}

impl<'a> OpOutline<'a> {
    /// Returns the keys that the op writes.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &'a str> + Clone {
        self.entries.iter().map(|entry| entry.key)
    }

    pub fn message_count(&self) -> usize {
        self.publication.as_ref().map_or(0, |(_, messages)| messages.len())
    }
}

/// Reads an op of this node's log without its values and elements. Verifies the checksum, but does not check that the op is
/// well-formed.
pub fn outline(bytes: &[u8]) -> Result<OpOutline<'_>, FormatError> {
    let (_, payload) = frame::open_any(WHAT, VERSION..=VERSION_OF_PROTOCOL_8, bytes)?;
    dto::read(WHAT, payload)
}

/// Whether an op may have an idempotency key of at most [`MAX_IDEMPOTENCY_KEY_BYTES`]. There are no false negatives. False
/// positives are rare, except that the result is always `true` for an op that needs protocol 3 or later. Reads only the end of the
/// bytes that [`encode()`] returned, where the key is.
pub fn may_have_idempotency_key(bytes: &[u8]) -> bool {
    if bytes.first() > Some(&VERSION) {
        return true;
    }
    let payload = &bytes[..bytes.len().saturating_sub(frame::CHECKSUM_BYTES)];
    let tail = &payload[payload.len().saturating_sub(2 + 1 + MAX_IDEMPOTENCY_KEY_BYTES)..];
    let begins = |at: usize| match tail[at..] {
        [IDEMPOTENCY_KEY, LONG_TEXT, length, ref text @ ..] => usize::from(length) == text.len(),
        [IDEMPOTENCY_KEY, head, ref text @ ..] => usize::from(head) == usize::from(SHORT_TEXT) + text.len(),
        _ => false,
    };
    // A quick check first: most ops do not have the field number among their last bytes, and `contains` is many times faster than
    // trying `begins` at each offset.
    tail.contains(&IDEMPOTENCY_KEY) && (0..tail.len()).any(begins)
}

/// Decodes an op in any encoding, and without checks of its content. Tests compare [`decode()`] with this function.
pub fn read_loosely(bytes: &[u8]) -> Result<Op, FormatError> {
    let (_, payload) = frame::open_any(WHAT, VERSION..=VERSION_OF_PROTOCOL_8, bytes)?;
    dto::read::<OpDto<'_>>(WHAT, payload).map(Op::from)
}
