//! The frame around everything stored or sent: `[version][payload][CRC-32 of all before, little endian]`.
//!
//! All versions have this layout, future ones included, so that a node can tell a newer record from a damaged one.

use std::ops::RangeInclusive;

use super::FormatError;

pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The initial capacity: most frames fit, so their buffer never grows.
const USUAL_BYTES: usize = 256;

/// Makes a frame of `version`; `write` appends the payload.
pub fn seal(version: u8, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    seal_with_capacity(version, 0, write)
}

/// Like [`seal`], for a payload that has about `more_bytes` more than usual.
pub(super) fn seal_with_capacity(version: u8, more_bytes: usize, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES + more_bytes);
    bytes.push(version);
    write(&mut bytes);
    bytes.extend(checksum([&bytes[..]]));
    bytes
}

/// Returns the checksum that ends a frame. The frame's other bytes are the concatenation of `pieces`.
pub(super) fn checksum<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    for piece in pieces {
        hasher.update(piece);
    }
    hasher.finalize().to_le_bytes()
}

/// Checks a frame and returns its payload. The frame must have the version `known`. `what` names the record in errors.
pub fn open<'a>(what: &'static str, known: u8, bytes: &'a [u8]) -> Result<&'a [u8], FormatError> {
    open_any(what, known..=known, bytes).map(|(_, payload)| payload)
}

/// Checks a frame whose version must be one of `known`, and returns the version and the payload.
pub fn open_any<'a>(
    what: &'static str,
    known: RangeInclusive<u8>,
    bytes: &'a [u8],
) -> Result<(u8, &'a [u8]), FormatError> {
    let short = || FormatError::Short { what, bytes: bytes.len() };
    let (sealed, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(short)?;
    let (version, payload) = sealed.split_first().ok_or_else(short)?;
    if crc32fast::hash(sealed) != u32::from_le_bytes(*checksum) {
        return Err(FormatError::Checksum { what });
    }
    if !known.contains(version) {
        return Err(FormatError::Version { what, found: *version, oldest: *known.start(), newest: *known.end() });
    }
    Ok((*version, payload))
}
