//! The ids of stream entries. Each node has a range of sequence numbers, so no two nodes choose the same id.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::causality::{NodeId, WallMs};

/// A sequence number consists of a 32-bit node id, followed by a counter with this many bits. So it is below 2^53, and the
/// floating-point numbers of JavaScript and Lua represent it exactly.
const COUNTER_BITS: u32 = 21;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct StreamId {
    #[n(0)]
    pub ms: u64,
    #[n(1)]
    pub sequence: u64,
}

impl StreamId {
    pub const ZERO: Self = Self { ms: 0, sequence: 0 };
    pub const MAX: Self = Self { ms: u64::MAX, sequence: u64::MAX };

    fn number(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.sequence)
    }

    fn of_number(number: u128) -> Self {
        Self { ms: (number >> 64) as u64, sequence: number as u64 }
    }

    pub fn successor(self) -> Option<Self> {
        self.number().checked_add(1).map(Self::of_number)
    }

    pub fn predecessor(self) -> Option<Self> {
        self.number().checked_sub(1).map(Self::of_number)
    }

    /// Returns an order-preserving encoding: the bytes of two ids compare as the ids do.
    pub fn to_bytes(self) -> [u8; 16] {
        self.number().to_be_bytes()
    }

    /// Reads the id from the last 16 bytes of the name of a stream entry or a pending entry.
    pub fn of_name(name: &[u8]) -> Self {
        name.last_chunk().map_or(Self::ZERO, |bytes| Self::of_number(u128::from_be_bytes(*bytes)))
    }

    /// Returns the name of the entry with this id. Its first byte puts it before all *notes*, the elements that hold the stream's
    /// metadata.
    pub(crate) fn entry_name(self) -> [u8; 17] {
        let mut name = [0; 17];
        name[1..].copy_from_slice(&self.to_bytes());
        name
    }

    /// Returns the smallest id after `self` that has the time `ms` and a sequence number in the range that is reserved for `node`,
    /// if there is one.
    pub(crate) fn next_in(self, ms: u64, node: NodeId) -> Option<Self> {
        let range = u64::from(node.0);
        let next = self.successor()?.max(Self { ms, sequence: range << COUNTER_BITS });
        (next.ms == ms && next.sequence >> COUNTER_BITS == range).then_some(next)
    }

    /// Returns the smallest id after `self` that is not before `now` and has a sequence number in the range that is reserved for
    /// `node`.
    pub(crate) fn next_at(self, now: WallMs, node: NodeId) -> Option<Self> {
        let ms = now.0.max(self.ms);
        self.next_in(ms, node).or_else(|| self.next_in(ms.checked_add(1)?, node))
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}-{}", self.ms, self.sequence)
    }
}
