//! A *life* is the time from the first write of a counter, a collection or a HyperLogLog until it expires. This module derives one
//! expiry from concurrent writes.
//!
//! Each write leaves a *head* in the key's record. The head says when the key's life began, when the head was written, and which
//! expiry the writer's node knew. (Counter shards and renewals count as heads, too.) Heads with the same start time belong to one
//! life. A later life joins an earlier one if it began before the earlier one expired. Only the last life is shown. The result does
//! not depend on the time of the read.
//!
//! ```text
//! one head              a concurrent head     the last life
//! since 10, ends at 50  since 40, no expiry   since 10, ends at 50: the second began before the end, and joins
//! since 10, ends at 50  since 60, no expiry   since 60, no end: the elements of the first are hidden
//! ```

use crate::causality::WallMs;
use crate::types::record::{Expiry, Sibling};

/// The start, the last write and the expiry of a [life](self), the time from a value's first write until it expires. The times are
/// either those in one *head* (the sibling that one write has left in the key's record), or those of all its heads combined.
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

    /// Returns the life (from first write to expiry) of a sibling that has no times in its metadata, such as a plain string. The
    /// life begins at the wall clock time of the write, which stays the same when the sibling gets a new expiry.
    ///
    /// If the writer's clock was far ahead, that time can be at or after the expiry. The life then begins when the expiry was set,
    /// which is the expiry minus the time to live.
    pub(crate) fn of_plain(sibling: &Sibling) -> Self {
        let expiry = sibling.expiry;
        let wall = sibling.hlc.wall();
        let set = expiry.end().map_or(wall, |end| WallMs(end.0.saturating_sub(expiry.ttl_ms)));
        let since = if wall < expiry.at { wall } else { set };
        Self { since, written: since.max(set), expiry }
    }

    /// Returns the key's last *life*: the last period from a first write to an expiry. `heads` has the times that each concurrent
    /// write has recorded. Writes whose periods overlap belong to one life.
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

    /// Whether a value that was created at `next` continues this life (the period from a first write to the expiry). It does if it
    /// was created before this life expired, or no later than this life's last write. The second condition handles clock skew: it
    /// keeps a write in the same life as the earlier writes that it had seen.
    fn is_joined_at(self, next: WallMs) -> bool {
        next < self.expiry.at || next <= self.written
    }

    /// Combines the times that concurrent writes have recorded for one life (a value's time from first write to expiry). The newest
    /// expiry wins, unless it had already passed at the last write: an expiry must not hide a later write.
    fn combine(since: WallMs, heads: impl Iterator<Item = Self> + Clone) -> Option<Self> {
        let written = heads.clone().map(|head| head.written).max()?;
        let candidates = heads.filter(|head| head.expiry.at > written || head.written == written);
        Some(Self { since, written, expiry: candidates.map(|head| head.expiry).max()? })
    }
}
