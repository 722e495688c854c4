//! Expiry: when a value is hidden, and when it may be removed. All times are cluster time.

use crate::causality::{Hlc, NodeId, WallMs};

/// The longest time to live that the HTTP API takes: ten years, with their leap days.
pub const MAX_TTL_MS: u64 = 3_653 * DAY_MS;

/// An expired value stays in the store for its time to live again, within these limits: the *grace period*. A renewal
/// that a partition delays for less than this still finds the value.
pub(crate) const MIN_GRACE_MS: u64 = 60_000;
const MAX_GRACE_MS: u64 = 7 * DAY_MS;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The time to live in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// At least 1.
    Millis(u64),
    Unlimited,
}

/// When a sibling expires. Of two expiries for one sibling, the greater wins, so the order of the fields matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The clock reading of the op that set the expiry, raised above the stamps that the op replaced.
    pub stamp: Hlc,
    /// The first moment at which the sibling is hidden; [`WallMs::NEVER`] if it has no end.
    pub at: WallMs,
    /// The time to live that was asked for; 0 for unlimited.
    pub ttl_ms: u64,
}

/// When the first sibling of a key may be removed, and which node wrote it. Stores keep an index in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReapTime {
    pub kind: ReapKind,
    pub writer: NodeId,
    pub at: WallMs,
}

/// What a removal takes. Each kind has its own range in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReapKind {
    /// Strings, counters, tombstones and resets.
    Values,
    Collections,
    Sessions,
}

impl ReapKind {
    pub(crate) const ALL: [Self; 3] = [Self::Values, Self::Collections, Self::Sessions];
}

/// How far a node may remove garbage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReapHorizon {
    /// The node waits for no renewal from before this cluster time.
    pub at: WallMs,
    /// The node has the writes that all members made until a grace period after its log had this position.
    pub settled_position: u64,
    /// Whether a low disk has ended the wait for a member, so that renewals may be lost.
    pub is_forced: bool,
}

impl Expiry {
    /// The expiry of a sibling that never got one. It loses against all others.
    pub const UNSET: Self = Self { stamp: Hlc(0), at: WallMs::NEVER, ttl_ms: 0 };

    pub fn new(stamp: Hlc, now: WallMs, ttl: Ttl) -> Self {
        match ttl {
            Ttl::Millis(ttl_ms) => Self { stamp, at: now.plus(ttl_ms), ttl_ms },
            Ttl::Unlimited => Self { stamp, ..Self::UNSET },
        }
    }

    pub fn is_set(self) -> bool {
        self.stamp != Self::UNSET.stamp
    }

    pub(crate) fn last_to_end(self, other: Self) -> Self {
        std::cmp::max_by_key(self, other, |expiry| (expiry.at, *expiry))
    }

    /// Returns when the sibling expires, if it ever does.
    pub fn end(self) -> Option<WallMs> {
        (self.at != WallMs::NEVER).then_some(self.at)
    }

    pub(crate) fn is_live(self, now: WallMs) -> bool {
        self.end().is_none_or(|end| now < end)
    }

    /// Returns when the grace period ends, which may be [never](WallMs::NEVER).
    pub(crate) fn removable_at(self) -> WallMs {
        self.at.plus(self.ttl_ms.clamp(MIN_GRACE_MS, MAX_GRACE_MS))
    }
}
