//! The hybrid logical clock (Kulkarni et al., "Logical Physical Clocks", 2014): wall-clock time that never goes back and follows
//! other nodes' clocks. It is used for display and for `resolve=newest`, and does not decide the order of ops.

use minicbor::{Decode, Encode};

/// Wall-clock time in milliseconds since the Unix epoch. The caller reads the clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct WallMs(#[n(0)] pub u64);

impl WallMs {
    /// Later than all other times.
    pub const NEVER: Self = Self(u64::MAX);

    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

/// How far a remote clock may move ours ahead of the wall clock, in milliseconds.
pub const MAX_REMOTE_AHEAD_MS: u64 = 60_000;

/// One reading: milliseconds since the Unix epoch in the upper 48 bits, a logical counter in the lower 16.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Hlc(#[n(0)] pub u64);

const LOGICAL_BITS: u32 = 16;

impl Hlc {
    /// The first reading of a millisecond.
    pub fn at(wall: WallMs) -> Self {
        Self(wall.0 << LOGICAL_BITS)
    }

    /// Returns the wall-clock time of this reading.
    pub fn wall(self) -> WallMs {
        WallMs(self.0 >> LOGICAL_BITS)
    }
}

/// The clock of one node. Its readings strictly increase, even if the wall clock is set back.
#[derive(Clone, Debug, Default)]
pub struct HybridClock {
    last: Hlc,
}

impl HybridClock {
    /// A clock that continues after `last`, the highest stored reading.
    pub fn resume(last: Hlc) -> Self {
        Self { last }
    }

    /// The highest reading that this clock has given or observed.
    pub fn last(&self) -> Hlc {
        self.last
    }

    /// The reading that [`tick`](Self::tick) would give.
    pub fn next(&self, wall: WallMs) -> Hlc {
        Hlc(self.last.0 + 1).max(Hlc::at(wall))
    }

    /// A reading for a new op.
    pub fn tick(&mut self, wall: WallMs) -> Hlc {
        self.last = self.next(wall);
        self.last
    }

    /// Moves the clock up to the reading of a remote op, but at most [`MAX_REMOTE_AHEAD_MS`] ahead of the wall clock.
    pub fn observe(&mut self, remote: Hlc, wall: WallMs) {
        let limit = Hlc::at(WallMs(wall.0.saturating_add(MAX_REMOTE_AHEAD_MS)));
        self.last = self.last.max(remote.min(limit));
    }
}
