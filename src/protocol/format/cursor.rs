//! Reads CBOR in place. A scan of a collection reads thousands of records with a few numbers each, and the decoders that `minicbor`
//! derives take several times as long for that. Rare fields are still [decoded by `minicbor`](CborCursor::decode).

use minicbor::{Decode, Decoder, decode};

use crate::causality::{Dot, Incarnation, NodeId, Origin};

/// The error is boxed, so that a result fits into registers.
pub(super) type Result<T> = std::result::Result<T, Box<decode::Error>>;

/// The CBOR major types (RFC 8949) that occur in records.
#[derive(Clone, Copy, Debug)]
pub(super) enum MajorType {
    Number = 0,
    Bytes = 2,
    Text = 3,
    Array = 4,
    Map = 5,
}

pub(super) const NULL: u8 = 0xf6;

/// The bytes that are not read yet.
pub(super) struct CborCursor<'a>(pub(super) &'a [u8]);

#[cold]
pub(super) fn invalid(problem: &str) -> Box<decode::Error> {
    decode::Error::message(problem).into()
}

impl<'a> CborCursor<'a> {
    /// Runs `read` on a cursor at the position of `decoder`, and advances the decoder past the bytes that were read.
    pub(super) fn within<T>(
        decoder: &mut Decoder<'a>,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> std::result::Result<T, decode::Error> {
        let mut cursor = Self(decoder.input().get(decoder.position()..).unwrap_or_default());
        let item = read(&mut cursor).map_err(|error| *error)?;
        decoder.set_position(decoder.input().len() - cursor.0.len());
        Ok(item)
    }

    #[inline(always)]
    pub(super) fn is_at(&self, major: MajorType) -> bool {
        self.0.first().is_some_and(|first| first >> 5 == major as u8)
    }

    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(|| invalid("it ends too early"))?;
        self.0 = rest;
        Ok(*taken)
    }

    /// Reads the head (CBOR's term for the header) of an item, and returns its number or its definite length.
    #[inline(always)]
    pub(super) fn head(&mut self, major: MajorType) -> Result<u64> {
        let [first] = self.take()?;
        match first ^ (major as u8) << 5 {
            small @ ..24 => Ok(small.into()),
            24 => Ok(u8::from_be_bytes(self.take()?).into()),
            25 => Ok(u16::from_be_bytes(self.take()?).into()),
            26 => Ok(u32::from_be_bytes(self.take()?).into()),
            27 => Ok(u64::from_be_bytes(self.take()?)),
            _ => Err(invalid("a field has an unexpected type")),
        }
    }

    #[inline(always)]
    pub(super) fn number(&mut self) -> Result<u64> {
        self.head(MajorType::Number)
    }

    /// Reads bytes or a text. It does not check that a text is UTF-8.
    #[inline(always)]
    pub(super) fn string(&mut self, major: MajorType) -> Result<&'a [u8]> {
        let length = usize::try_from(self.head(major)?).unwrap_or(usize::MAX);
        self.0.split_off(..length).ok_or_else(|| invalid("it ends too early"))
    }

    /// Reads the head of an array that must have at least `required` fields. Returns the number of its further fields.
    #[inline(always)]
    pub(super) fn array(&mut self, required: u64) -> Result<u64> {
        self.head(MajorType::Array)?.checked_sub(required).ok_or_else(|| invalid("a field is missing"))
    }

    /// Advances to the next optional field of an array; `further` counts the fields that are left. Returns `false` if the field is
    /// missing or null. Otherwise the caller must read the field.
    #[inline(always)]
    pub(super) fn has_field(&mut self, further: &mut u64) -> bool {
        if *further == 0 {
            return false;
        }
        *further -= 1;
        let [NULL, rest @ ..] = self.0 else { return true };
        self.0 = rest;
        false
    }

    /// Decodes the next of the `further` fields of an array, unless it is missing or null.
    #[inline(always)]
    pub(super) fn optional<T: Decode<'a, ()>>(&mut self, further: &mut u64) -> Result<Option<T>> {
        if self.has_field(further) { self.decode().map(Some) } else { Ok(None) }
    }

    /// Skips the fields that a later release may have added.
    #[inline(always)]
    pub(super) fn skip(&mut self, fields: u64) -> Result<()> {
        for _ in 0..fields {
            self.with_decoder(Decoder::skip)?;
        }
        Ok(())
    }

    /// Reads a dot with any counter. The caller must check the counter with [`check_dot`](super::dto::check_dot).
    #[inline(always)]
    pub(super) fn dot(&mut self) -> Result<Dot> {
        let further = self.array(3)?;
        let node = self.number()?.try_into().map_err(|_| invalid("a node id is too large"))?;
        let dot = Origin::new(NodeId(node), Incarnation(self.number()?)).dot(self.number()?);
        self.skip(further)?;
        Ok(dot)
    }

    #[inline(always)]
    pub(super) fn decode<T: Decode<'a, ()>>(&mut self) -> Result<T> {
        self.with_decoder(Decoder::decode)
    }

    #[inline(always)]
    fn with_decoder<T>(
        &mut self,
        read: impl FnOnce(&mut Decoder<'a>) -> std::result::Result<T, decode::Error>,
    ) -> Result<T> {
        let mut decoder = Decoder::new(self.0);
        let item = read(&mut decoder)?;
        self.0 = &self.0[decoder.position()..];
        Ok(item)
    }
}
