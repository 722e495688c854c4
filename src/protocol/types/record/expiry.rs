//! Expiry: when a value is hidden, and when it may be reaped. All times are cluster time.

use crate::causality::{Hlc, NodeId, WallMs};

/// The longest time to live that the HTTP API accepts: ten years, with their leap days.
pub const MAX_TTL_MS: u64 = 3_653 * DAY_MS;

/// The shortest and the longest *grace period*, the time for which an expired value stays in the store. Between these limits, the
/// period equals the value's time to live. If a partition delays an extension of the expiry by less than the grace period, the
/// value is still stored when the extension arrives.
pub(crate) const MIN_GRACE_MS: u64 = 60_000;
const MAX_GRACE_MS: u64 = 7 * DAY_MS;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The time to live in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// A number of milliseconds, at least 1.
    Millis(u64),
    Unlimited,
}

/// When a sibling expires. Of two expiries for one sibling, the greater wins, so the order of the fields matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The clock reading of the op that set the expiry. If needed, it is raised above the stamps of the expiries that the op
    /// replaced, so that it wins against them.
    pub stamp: Hlc,
    /// The first moment at which the sibling is hidden; [`WallMs::NEVER`] if it never expires.
    pub at: WallMs,
    /// The time to live that was asked for; 0 for unlimited.
    pub ttl_ms: u64,
}

/// The earliest time at which a sibling of a key may be reaped, and the node that wrote that sibling. A store sorts its *reap
/// index*, the list of keys that have something to reap, in the order of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReapTime {
    pub kind: ReapKind,
    pub writer: NodeId,
    pub at: WallMs,
}

/// The kind of data that is reaped. Each kind has its own range in the store's index of keys to reap.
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

/// The point up to which a node may reap expired values and tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReapHorizon {
    /// The cluster time up to which the node may reap. If a peer has extended an expiry before this time, the node has either
    /// received that op or stopped waiting for it (see `is_forced`).
    pub at: WallMs,
    /// A position in this node's log, which limits the reaping of deleted sessions. The node may reap a session with a stale
    /// sibling only if that sibling already hid the session at this position.
    ///
    /// A member that has not received the stale write may still use the session, so the node waits for such uses to arrive. It has
    /// all writes that any member made until `MIN_GRACE_MS` after the log reached this position.
    pub settled_position: u64,
    /// Whether the node has stopped waiting for a member because the node is low on disk space. It may then reap a value whose
    /// expiry that member has extended.
    pub is_forced: bool,
}

impl Expiry {
    /// The expiry of a sibling for which none was ever set. It loses against every other expiry.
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

    /// Returns when the expired value may be reaped: at the end of its [grace period](MIN_GRACE_MS), which may be
    /// [never](WallMs::NEVER).
    pub(crate) fn reapable_at(self) -> WallMs {
        self.at.plus(self.ttl_ms.clamp(MIN_GRACE_MS, MAX_GRACE_MS))
    }
}
