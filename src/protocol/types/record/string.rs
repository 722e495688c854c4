//! Strings: values of any bytes.

use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ByteString {
    /// Bytes that are UTF-8, possibly none.
    Text(Arc<str>),
    /// Bytes that are not UTF-8.
    Binary(Arc<[u8]>),
}

impl ByteString {
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }

    pub fn into_bytes(self) -> Arc<[u8]> {
        match self {
            Self::Text(text) => text.into(),
            Self::Binary(bytes) => bytes,
        }
    }
}

/// The length and the checksum of a string, which a store can return without reading the string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringDigest {
    pub length: u32,
    /// The CRC-32.
    pub checksum: u32,
}

impl StringDigest {
    pub fn of(bytes: &[u8]) -> Self {
        Self { length: bytes.len() as u32, checksum: crc32fast::hash(bytes) }
    }
}

impl From<&[u8]> for ByteString {
    fn from(bytes: &[u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Binary(bytes.into()), |text| Self::Text(text.into()))
    }
}

/// Appends bytes as a MessagePack `str` if they are UTF-8, else as a `bin`.
pub(crate) fn write_msgpack(to: &mut rmp::encode::ByteBuf, bytes: &[u8]) {
    let Ok(()) = match std::str::from_utf8(bytes) {
        Ok(text) => rmp::encode::write_str(to, text),
        Err(_) => rmp::encode::write_bin(to, bytes),
    };
}
