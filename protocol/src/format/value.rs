//! Values and expiries, as ops and key records contain them.

use minicbor::bytes::{ByteArray, ByteSlice};
use minicbor::data::Type;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use crate::causality::{Hlc, WallMs};
use crate::replica::{Expiry, Value};

/// Text is a CBOR text. Every other value is `[kind, bytes]`, with one of these kinds.
const BINARY: u8 = 0;
const COUNTER_PART: u8 = 1;

/// A number of 128 bits, big endian.
pub(super) type Wide = ByteArray<16>;

impl<C> Encode<C> for Value {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        match self {
            Self::Text(text) => to.str(text)?.ok(),
            Self::Binary(bytes) => to.array(2)?.u8(BINARY)?.bytes(bytes)?.ok(),
            Self::Counter(part) => to.array(2)?.u8(COUNTER_PART)?.bytes(&part.to_be_bytes())?.ok(),
        }
    }
}

impl<'b, C> Decode<'b, C> for Value {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        if from.datatype()? != Type::Array {
            return from.str().map(Self::from);
        }
        let (kind, bytes): (u8, &ByteSlice) = from.decode_with(context)?;
        match kind {
            BINARY => Ok(Self::from_bytes(bytes)),
            COUNTER_PART => match bytes[..].try_into() {
                Ok(part) => Ok(Self::Counter(i128::from_be_bytes(part))),
                Err(_) => Err(decode::Error::message("a part of a counter must have 16 bytes")),
            },
            unknown => Err(decode::Error::unknown_variant(unknown.into())),
        }
    }
}

impl<C> Encode<C> for Expiry {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        (self.stamp.0, self.at.0, self.ttl_ms).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Expiry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (stamp, at, ttl_ms) = from.decode_with(context)?;
        let expiry = Self { stamp: Hlc(stamp), at: WallMs(at), ttl_ms };
        if expiry.is_set() { Ok(expiry) } else { Err(decode::Error::message("an expiry has no stamp")) }
    }
}
