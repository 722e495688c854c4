//! A *life* is the time from the first write of a counter, a collection or a HyperLogLog to its end. This module makes
//! concurrent writes agree on one end.
//!
//! Each write leaves a *head* in the key's record, which says when the key's life began, when it was written, and which
//! expiry its node knew. (The parts of a counter and renewals count as heads.) Heads with the same beginning are one life.
//! A later life joins it if it began before that one's end. Only the last life is shown. The result does not depend on the
//! time of the reader.
//!
//! ```text
//! one head              a concurrent head     the last life
//! since 10, ends at 50  since 40, no expiry   since 10, ends at 50: the second began before the end, and joins
//! since 10, ends at 50  since 60, no expiry   since 60, no end: the elements of the first are hidden
//! ```

use crate::causality::WallMs;
use crate::types::record::{Expiry, Sibling};

/// What one head says, or all heads of a life together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Life {
    pub(crate) since: WallMs,
    /// The time of the last write.
    pub(crate) written: WallMs,
    pub(crate) expiry: Expiry,
}

impl Life {
    pub(crate) fn of_head(head: &Sibling) -> Self {
        Self { since: head.meta().since, written: head.meta().written, expiry: head.expiry }
    }

    /// For a sibling that names no times. Its node's wall clock tells when it began, which no touch changes; unless that
    /// clock was so far ahead that the sibling would begin after its end. Its expiry tells when that was set.
    pub(crate) fn of_plain(sibling: &Sibling) -> Self {
        let expiry = sibling.expiry;
        let wall = sibling.hlc.wall();
        let set = expiry.end().map_or(wall, |end| WallMs(end.0.saturating_sub(expiry.ttl_ms)));
        let since = if wall < expiry.at { wall } else { set };
        Self { since, written: since.max(set), expiry }
    }

    /// Returns the last life of the heads.
    pub(crate) fn last(heads: impl Iterator<Item = Self> + Clone) -> Option<Self> {
        let beginnings = heads.clone().map(|head| head.since);
        let mut since = beginnings.clone().min()?;
        let mut through = since;
        loop {
            let life = Self::combine(since, heads.clone().filter(|head| (since..=through).contains(&head.since)))?;
            let Some(next) = beginnings.clone().filter(|other| *other > through).min() else { return Some(life) };
            if !life.is_joined_at(next) {
                since = next;
            }
            through = next;
        }
    }

    /// Whether a life that began at `next` joins this one. A write that has seen a head keeps it in its life, whatever the
    /// clocks say.
    fn is_joined_at(self, next: WallMs) -> bool {
        next < self.expiry.at || next <= self.written
    }

    /// The newest expiry holds, unless it had ended before the last write: an end does not hide a later write.
    fn combine(since: WallMs, heads: impl Iterator<Item = Self> + Clone) -> Option<Self> {
        let written = heads.clone().map(|head| head.written).max()?;
        let candidates = heads.filter(|head| head.expiry.at > written || head.written == written);
        Some(Self { since, written, expiry: candidates.map(|head| head.expiry).max()? })
    }
}
