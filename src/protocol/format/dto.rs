//! Helpers of several formats: CBOR in a frame, lists that are encoded without a copy, dots and version vectors.

use std::collections::VecDeque;
use std::convert::Infallible;

use bytes::{BufMut, Bytes, BytesMut};
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::cursor::{self, CborCursor, MajorType};
use super::writer::CborWriter;
use super::{FormatError, MAX_COUNTER, frame};
use crate::causality::{Dot, Origin, VersionVector};

/// The maximum number of items for which a list allocates memory before it reads them. So a false length in the input can't cause a
/// large allocation.
const MAX_PREALLOCATED_ITEMS: usize = 64;

/// Encodes `value` as CBOR, in a frame of `version`.
pub(super) fn seal<T: Encode<()>>(version: u8, value: &T) -> Vec<u8> {
    seal_with_capacity(version, 0, value)
}

/// Like [`seal`], but allocates `more_bytes` beyond the usual capacity of a frame.
pub(super) fn seal_with_capacity<T: Encode<()>>(version: u8, more_bytes: usize, value: &T) -> Vec<u8> {
    frame::seal_with_capacity(version, more_bytes, |bytes| {
        minicbor::encode(value, Appended(bytes)).expect("writing to memory can't fail")
    })
}

/// Like [`seal`], but returns the frame in pieces. `shared` has large byte strings of the value, in their order. Each of them becomes
/// a piece, and is not copied.
pub(super) fn seal_sharing<T: Encode<()>>(version: u8, value: &T, shared: Vec<Bytes>) -> Vec<Bytes> {
    let own_bytes = length(value) - shared.iter().map(Bytes::len).sum::<usize>();
    let copied = BytesMut::with_capacity(size_of_val(&version) + own_bytes + frame::CHECKSUM_BYTES);
    let mut writer = SharingWriter { shared: shared.into(), pieces: Vec::new(), copied };
    writer.copied.put_u8(version);
    minicbor::encode(value, &mut writer).expect("writing to memory can't fail");
    let SharingWriter { shared, mut pieces, mut copied } = writer;
    debug_assert!(shared.is_empty(), "the encoder writes each byte string in one call");
    copied.extend(frame::checksum(pieces.iter().map(|piece| &piece[..]).chain([&copied[..]])));
    pieces.push(copied.freeze());
    pieces
}

struct SharingWriter {
    /// The large byte strings that become buffers of their own, and that the encoder has not reached yet.
    shared: VecDeque<Bytes>,
    pieces: Vec<Bytes>,
    /// The bytes that were written since the last large byte string. They become the next buffer in `pieces`.
    copied: BytesMut,
}

impl Write for SharingWriter {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match self.shared.pop_front_if(|next| std::ptr::eq(bytes, &next[..])) {
            Some(shared) => self.pieces.extend([self.copied.split().freeze(), shared]),
            None => self.copied.extend_from_slice(bytes),
        }
        Ok(())
    }
}

/// Returns the length of a value's CBOR.
pub(super) fn length<T: Encode<()>>(value: T) -> usize {
    let mut count = ByteCount(0);
    minicbor::encode(value, &mut count).expect("counting can't fail");
    count.0
}

struct ByteCount(usize);

impl Write for ByteCount {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0 += bytes.len();
        Ok(())
    }
}

/// Appends to a vector. CBOR is mostly written byte by byte, for which `extend_from_slice` is slow.
struct Appended<'a>(&'a mut Vec<u8>);

impl Write for Appended<'_> {
    type Error = Infallible;

    #[inline(always)]
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match bytes {
            [byte] => self.0.push(*byte),
            more => self.0.extend_from_slice(more),
        }
        Ok(())
    }
}

/// Decodes a value that [`seal`] encoded.
pub(super) fn open<'a, T: Decode<'a, ()>>(what: &'static str, known: u8, bytes: &'a [u8]) -> Result<T, FormatError> {
    read(what, frame::open(what, known, bytes)?)
}

/// Decodes a payload without its frame. Rejects trailing bytes.
pub(super) fn read<'a, T: Decode<'a, ()>>(what: &'static str, payload: &'a [u8]) -> Result<T, FormatError> {
    read_with(what, payload, CborCursor::decode)
}

/// Like [`read`], for a payload that is read in place.
#[inline]
pub(super) fn read_with<'a, T>(
    what: &'static str,
    payload: &'a [u8],
    read: impl FnOnce(&mut CborCursor<'a>) -> cursor::Result<T>,
) -> Result<T, FormatError> {
    let mut cursor = CborCursor(payload);
    let value = read(&mut cursor).map_err(|error| match error {
        unknown if unknown.is_unknown_variant() => {
            FormatError::malformed(what, format!("it may need a newer version: {unknown}"))
        }
        other => FormatError::malformed(what, other),
    })?;
    if cursor.0.is_empty() { Ok(value) } else { Err(FormatError::malformed(what, "it has trailing bytes")) }
}

/// Whether `payload` is exactly the encoding that this program writes for `value`. CBOR allows many encodings of one value.
pub(super) fn is_written_as<T: Encode<()>>(value: &T, payload: &[u8]) -> bool {
    let mut rest = Expected(payload);
    minicbor::encode(value, &mut rest).is_ok() && rest.0.is_empty()
}

/// A writer that stores nothing, and fails as soon as the written bytes differ from these expected bytes.
struct Expected<'a>(&'a [u8]);

impl Write for Expected<'_> {
    type Error = ();

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), ()> {
        self.0 = self.0.strip_prefix(bytes).ok_or(())?;
        Ok(())
    }
}

/// A CBOR array. It borrows its items for encoding, which saves a copy, and owns them after decoding.
pub(super) enum List<'a, T> {
    Borrowed(&'a [T]),
    Owned(Vec<T>),
}

impl<T> List<'_, T> {
    fn as_slice(&self) -> &[T] {
        match self {
            Self::Borrowed(items) => items,
            Self::Owned(items) => items,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }
}

impl<T: Clone> List<'_, T> {
    pub(super) fn into_vec(self) -> Vec<T> {
        match self {
            Self::Borrowed(items) => items.to_vec(),
            Self::Owned(items) => items,
        }
    }
}

impl<T> Default for List<'_, T> {
    fn default() -> Self {
        Self::Borrowed(&[])
    }
}

impl<C, T: Encode<C>> Encode<C> for List<'_, T> {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let items = self.as_slice();
        to.head(MajorType::Array, items.len() as u64)?;
        items.iter().try_for_each(|item| item.encode(to, context))
    }
}

impl<'b, C, T: Decode<'b, C>> Decode<'b, C> for List<'_, T> {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let read = from.array_iter_with(context)?;
        let mut items = Vec::with_capacity(read.size_hint().0.min(MAX_PREALLOCATED_ITEMS));
        for item in read {
            items.push(item?);
        }
        Ok(Self::Owned(items))
    }
}

impl<C> Encode<C> for Dot {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Dot { origin: Origin { node, incarnation }, counter } = *self;
        to.head(MajorType::Array, 3)?.number(node.0.into())?.number(incarnation.0)?.number(counter)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Dot {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        CborCursor::within(from, CborCursor::dot)
    }
}

pub(super) fn is_counter(counter: u64) -> bool {
    (1..=MAX_COUNTER).contains(&counter)
}

pub(super) fn check_dot(what: &'static str, dot: Dot) -> Result<Dot, FormatError> {
    if is_counter(dot.counter) {
        Ok(dot)
    } else {
        Err(FormatError::malformed(what, format!("the counter of {dot} is out of range")))
    }
}

pub(super) fn check_dots(what: &'static str, dots: Vec<Dot>) -> Result<Vec<Dot>, FormatError> {
    dots.into_iter().map(|dot| check_dot(what, dot)).collect()
}

/// Whether the dots are in order of origin, with at most one per origin.
pub(super) fn has_one_dot_an_origin(dots: &[Dot]) -> bool {
    dots.is_sorted_by(|left, right| left.origin < right.origin)
}

/// Whether any item appears twice.
pub(super) fn has_one_twice<T: Ord>(items: impl ExactSizeIterator<Item = T>) -> bool {
    // Most lists have at most one item, and need no sorted copy.
    if items.len() < 2 {
        return false;
    }
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    !items.is_sorted_by(|left, right| left < right)
}

impl<C> Encode<C> for VersionVector {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        write_vector(self).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for VersionVector {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        read_vector("a field", from.decode_with(context)?).map_err(decode::Error::message)
    }
}

pub(super) fn write_vector(vector: &VersionVector) -> Vec<Dot> {
    vector.entries().collect()
}

pub(super) fn read_vector(what: &'static str, entries: Vec<Dot>) -> Result<VersionVector, FormatError> {
    let entries = check_dots(what, entries)?;
    if has_one_dot_an_origin(&entries) {
        Ok(entries.into_iter().collect())
    } else {
        Err(FormatError::malformed(what, "its version vector is not in order"))
    }
}

#[cfg(test)]
mod tests {
    use super::is_written_as;

    #[test]
    fn canonical_check_requires_exact_bytes() {
        let is_written_as = |payload: &[u8]| is_written_as(&[200u8], payload);
        assert!(is_written_as(&[0x81, 24, 200]));
        assert!(!is_written_as(&[0x81, 24, 201]), "something else");
        assert!(!is_written_as(&[0x81, 24, 200, 0]), "more");
        assert!(!is_written_as(&[0x81, 24]), "less");
        assert!(!is_written_as(&[]), "nothing");
    }
}
