//! A byte string that is stored inline, without an allocation, if it is short. Most names, positions and scores are.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// The maximum length of inline bytes. With their length and the enum's tag, they fill four 64-bit words.
const INLINE_BYTES: usize = 23;

/// Immutable bytes. Cheap to clone.
#[derive(Clone)]
pub struct CompactBytes(BytesPlace);

/// Where the bytes are stored. The enum's tag takes a whole word, because moves of unaligned fields stall the processor.
#[derive(Clone)]
#[repr(u64)]
enum BytesPlace {
    /// The bytes, padded with zeros, and their length in the last byte. Two arrays compare as their byte strings do.
    Inline([u8; INLINE_BYTES + 1]),
    Shared(Arc<[u8]>),
}

impl CompactBytes {
    #[inline]
    pub(crate) fn concat<const N: usize>(pieces: [&[u8]; N]) -> Self {
        let length: usize = pieces.iter().map(|piece| piece.len()).sum();
        let copy_to = |mut rest: &mut [u8]| {
            for piece in pieces {
                rest[..piece.len()].copy_from_slice(piece);
                rest = &mut rest[piece.len()..];
            }
        };
        if length > INLINE_BYTES {
            let mut shared = Arc::<[u8]>::from_iter(std::iter::repeat_n(0, length));
            copy_to(Arc::make_mut(&mut shared));
            return Self(BytesPlace::Shared(shared));
        }
        let mut inline = [0; INLINE_BYTES + 1];
        copy_to(&mut inline);
        inline[INLINE_BYTES] = length as u8;
        Self(BytesPlace::Inline(inline))
    }
}

impl Default for CompactBytes {
    fn default() -> Self {
        Self::concat([])
    }
}

impl Deref for CompactBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            BytesPlace::Inline(inline) => &inline[..inline[INLINE_BYTES].into()],
            BytesPlace::Shared(shared) => shared,
        }
    }
}

impl From<&[u8]> for CompactBytes {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE_BYTES { Self(BytesPlace::Shared(bytes.into())) } else { Self::concat([bytes]) }
    }
}

impl<const N: usize> From<[u8; N]> for CompactBytes {
    fn from(bytes: [u8; N]) -> Self {
        bytes[..].into()
    }
}

impl From<Vec<u8>> for CompactBytes {
    fn from(bytes: Vec<u8>) -> Self {
        bytes[..].into()
    }
}

impl From<Arc<[u8]>> for CompactBytes {
    fn from(shared: Arc<[u8]>) -> Self {
        Self(BytesPlace::Shared(shared))
    }
}

impl From<CompactBytes> for Arc<[u8]> {
    fn from(bytes: CompactBytes) -> Self {
        if let BytesPlace::Shared(shared) = bytes.0 { shared } else { bytes[..].into() }
    }
}

impl Ord for CompactBytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Compare each inline array as a pair of big-endian integers, which avoids a call of `memcmp`.
        let numbers = |inline: &[u8; INLINE_BYTES + 1]| {
            (
                inline.first_chunk().copied().map(u128::from_be_bytes),
                inline.last_chunk().copied().map(u64::from_be_bytes),
            )
        };
        match (&self.0, &other.0) {
            (BytesPlace::Inline(one), BytesPlace::Inline(other)) => numbers(one).cmp(&numbers(other)),
            _ => self[..].cmp(other),
        }
    }
}

impl PartialOrd for CompactBytes {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for CompactBytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for CompactBytes {}

impl Hash for CompactBytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self[..].hash(state);
    }
}

impl fmt::Debug for CompactBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self[..].fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_keep_their_bytes_and_their_order() {
        let mut all = vec![Vec::new()];
        for zeros in 0..INLINE_BYTES + 3 {
            all.extend([0, 1, u8::MAX].map(|last| [vec![0; zeros], vec![last]].concat()));
        }
        for one in &all {
            let (first, second) = one.split_at(one.len() / 2);
            for compact in [CompactBytes::concat([first, second]), Arc::<[u8]>::from(&one[..]).into()] {
                assert_eq!(*compact, **one);
                assert!(all.iter().all(|other| compact.cmp(&other[..].into()) == one.cmp(other)), "{one:?}");
            }
        }
    }
}
