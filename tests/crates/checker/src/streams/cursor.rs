//! Which entries a group delivers. The oracle keeps a set of single entries, where the product has positions.

use std::collections::BTreeSet;

use super::facts::{GroupFact, HeldFacts, StreamFact};
use super::request::{EntryBatch, EntryId, EntryTag, StreamListing};
use super::{StreamVerdict, require};

/// How far a group has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupCursor {
    /// The numbers of the facts that have created the group. Concurrent creations merge.
    creations: BTreeSet<usize>,
    /// Bounds on the number of `SETID`s since the group was created. Of concurrent cursors, those with the most count.
    least_moves: u32,
    most_moves: u32,
    /// The numbers of the facts that tell which entries the group skips.
    may_skip: BTreeSet<usize>,
    must_skip: BTreeSet<usize>,
}

impl GroupCursor {
    pub(super) fn created_by(fact: usize) -> Self {
        Self { creations: [fact].into(), ..Self::default() }
    }

    /// Returns the cursor after a `SETID`.
    pub(super) fn moved(self) -> Self {
        let Self { creations, least_moves, most_moves, .. } = self;
        Self { creations, least_moves: least_moves + 1, most_moves: most_moves + 1, ..Self::default() }
    }

    pub(super) fn skip(&mut self, fact: usize) {
        self.may_skip.insert(fact);
        self.must_skip.insert(fact);
    }
}

fn skips(fact: &StreamFact, id: EntryId, tag: EntryTag) -> bool {
    match *fact {
        StreamFact::InGroup(_, GroupFact::Passed(passed)) => passed == tag,
        StreamFact::InGroup(_, GroupFact::StartedAfter(start)) => id <= start,
        _ => false,
    }
}

impl HeldFacts<'_> {
    /// Returns the cursors of a group that may count, each with whether it certainly does. That of a deleted group does not.
    fn cursors(self, group: u8) -> Vec<(GroupCursor, bool)> {
        let mut cursors = Vec::from_iter(self.possible().filter_map(|it| match &it.fact {
            StreamFact::InGroup(name, GroupFact::Cursor(cursor)) if *name == group => {
                let is_created = cursor.creations.iter().all(|number| self.is_certain(self.get(*number)));
                Some((cursor.clone(), is_created && self.is_certain(it)))
            }
            _ => None,
        }));
        // Exception `merged-groups`.
        if cursors.iter().any(|(_, is_certain)| *is_certain) {
            cursors.retain(|(cursor, _)| cursor.creations.iter().any(|number| self.is_possible(self.get(*number))));
        }
        cursors
    }

    /// A creation counts even if its cursor loses against a `SETID`.
    pub(super) fn has_several_creations(self, group: u8) -> bool {
        BTreeSet::from_iter(self.cursors(group).into_iter().flat_map(|(cursor, _)| cursor.creations)).len() > 1
    }

    /// Merges the concurrent cursors of a group.
    pub(super) fn cursor(self, group: u8) -> GroupCursor {
        let cursors = self.cursors(group);
        let mut merged = GroupCursor::default();
        for &(ref cursor, is_certain) in &cursors {
            merged.most_moves = merged.most_moves.max(cursor.most_moves);
            if is_certain {
                merged.least_moves = merged.least_moves.max(cursor.least_moves);
            }
        }
        for &(ref cursor, is_certain) in &cursors {
            if cursor.most_moves >= merged.least_moves {
                merged.creations.extend(&cursor.creations);
                merged.may_skip.extend(&cursor.may_skip);
            }
            if cursors.len() == 1 || (is_certain && cursor.least_moves == merged.most_moves) {
                merged.must_skip.extend(&cursor.must_skip);
            }
        }
        merged
    }

    pub(super) fn judge_batch(self, group: u8, listing: &StreamListing, batch: &EntryBatch) -> StreamVerdict {
        let is_listed = batch.entries.iter().all(|(id, tag)| listing.entries.get(id) == Some(tag));
        require(is_listed && batch.entries.is_sorted_by(|one, next| one < next), "redis-replies", batch)?;
        let cursor = self.cursor(group);
        for (&id, &tag) in &listing.entries {
            if batch.entries.contains(&(id, tag)) {
                // Exception `merged-groups`: a removed fact permits to skip an entry, but does not demand it.
                let mut reasons = cursor.must_skip.iter().map(|number| self.get(*number));
                let reason = reasons.find(|it| self.is_certain(it) && skips(&it.fact, id, tag));
                require(reason.is_none(), "delivered-once", (id, reason))?;
            } else {
                let comes_later = batch.may_have_more && batch.entries.last().is_none_or(|(last, _)| *last < id);
                let has_reason = cursor.may_skip.iter().any(|number| skips(&self.get(*number).fact, id, tag));
                require(comes_later || has_reason, "all-delivered", (group, id, batch))?;
            }
        }
        Ok(())
    }
}
