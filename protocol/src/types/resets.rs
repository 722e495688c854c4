//! Resets: how a delete or a write undoes exactly the increments that it had seen.
//!
//! A part holds the total of its origin. If that origin adds while another node deletes, its next part still includes
//! what was deleted. So whatever replaces another origin's part records that part's total in its own sibling, and readers
//! subtract it. A delete leaves a tombstone for this. Whatever replaces a sibling carries its resets on.

use super::change::NextOp;
use super::counter::Part;
use super::expiry::DAY_MS;
use super::siblings::{Sibling, Siblings};
use crate::causality::{Dot, WallMs};

/// How long a reset is kept after its part has gone. Increments that it had seen may return after a longer partition.
pub(super) const RESET_TTL_MS: u64 = 7 * DAY_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reset {
    /// The part that was replaced.
    pub part: Dot,
    /// See [`Part::run`].
    pub run: u64,
    pub total: i128,
    /// When the part was replaced.
    pub at: WallMs,
}

impl Reset {
    fn concerns(&self, dot: Dot, part: &Part) -> bool {
        self.part.origin == dot.origin && self.run == part.run
    }

    pub(super) fn has_part_in(&self, siblings: &Siblings) -> bool {
        siblings.iter().any(|it| it.value.part().is_some_and(|part| self.concerns(it.dot, part)))
    }
}

/// The siblings that an entry replaces, and the resets that its own sibling must have.
#[derive(Default)]
pub(super) struct Replacement {
    pub(super) dots: Vec<Dot>,
    pub(super) resets: Vec<Reset>,
}

impl Siblings {
    /// Returns the total of a part's run that resets have undone, if any has.
    pub(super) fn undone(&self, dot: Dot, part: &Part) -> Option<i128> {
        let resets = self.iter().flat_map(|sibling| &sibling.meta().resets).filter(|reset| reset.concerns(dot, part));
        resets.max_by_key(|reset| reset.part.counter).map(|reset| reset.total)
    }
}

impl NextOp {
    /// Replaces siblings for a client, and undoes the parts among them.
    pub(super) fn replace(self, siblings: &Siblings, is_replaced: impl Fn(&Sibling) -> bool) -> Replacement {
        self.remove(siblings, is_replaced, |_| true)
    }

    /// Like [`replace`](Self::replace), but undoes only some parts. The others return whole if their origins continue them.
    pub(super) fn remove(
        self,
        siblings: &Siblings,
        is_replaced: impl Fn(&Sibling) -> bool,
        is_undone: impl Fn(&Sibling) -> bool,
    ) -> Replacement {
        let Replacement { mut dots, mut resets } = Replacement::default();
        let is_needed =
            |reset: &&Reset| self.now.0 < reset.at.0.saturating_add(RESET_TTL_MS) || reset.has_part_in(siblings);
        for sibling in siblings.iter().filter(|sibling| is_replaced(sibling)) {
            dots.push(sibling.dot);
            resets.extend(sibling.meta().resets.iter().filter(is_needed));
            // No later part of this origin can exist.
            if let Some(part) = sibling.value.part().filter(|_| !self.is_own(sibling.dot) && is_undone(sibling)) {
                resets.push(Reset { part: sibling.dot, run: part.run, total: part.total, at: self.now });
            }
        }
        resets.sort_by_key(|reset| (reset.part.origin, std::cmp::Reverse((reset.part.counter, reset.at))));
        resets.dedup_by_key(|reset| reset.part.origin);
        Replacement { dots, resets }
    }
}
