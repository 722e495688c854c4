//! Cleanup: which siblings and elements no reader sees any more, and when a node may remove them.
//!
//! A removal must change nothing that readers see. So the newest value of a key stays for as long as an older one, which the
//! Redis port would show in its place. The heads of a collection go after its elements, and so does a clearing.

use super::address::Name;
use super::collection;
use super::expiry::{Horizon, MIN_GRACE_MS, Removal};
use super::key_state::{KeyValue, Port};
use super::legacy;
use super::records::Unreadable;
use super::resets::RESET_TTL_MS;
use super::rewrite::{PreparedEntry, Rewrite};
use super::siblings::{Sibling, Siblings};
use super::tally::{RecordClass, RecordGroup};
use super::value::{CollectionType, ShownValue, Value};
use crate::causality::{Dot, WallMs};

const NEVER: WallMs = WallMs(u64::MAX);

/// Something that may be removed from a time on.
#[derive(Clone, Copy)]
struct Chore {
    at: WallMs,
    garbage: Garbage,
}

#[derive(Clone, Copy)]
enum Garbage {
    Sibling(Dot),
    /// The elements and heads of the lives that began before a time.
    Lives(CollectionType, WallMs),
    /// A clearing, and what it hides.
    Cleared(CollectionType, WallMs),
    /// The records that are [dead](RecordClass::Dead) until the chore is due.
    Tombstones(CollectionType),
}

impl Chore {
    /// A node that is cut off may have renewed a collection. It would lose the elements that it did not write since.
    fn waits_for_all(self) -> bool {
        matches!(self.garbage, Garbage::Lives(..))
    }

    fn is_due(self, horizon: Horizon) -> bool {
        self.at <= horizon.of(self.waits_for_all())
    }
}

fn after(time: WallMs, ms: u64) -> WallMs {
    WallMs(time.0.saturating_add(ms))
}

fn own_due(sibling: &Sibling) -> WallMs {
    sibling.expiry.removable_at().unwrap_or(NEVER)
}

impl Siblings {
    /// Returns the first removal that the key needs.
    pub(super) fn removal(&self) -> Option<Removal> {
        if let Some(only) = self.only_value() {
            return only.expiry.removable_at().map(|at| Removal {
                waits_for_all: false,
                writer: only.dot.origin.node,
                at,
            });
        }
        if let Some((head, _)) = self.only_collection() {
            let at = Some(after(head.expiry.at, MIN_GRACE_MS)).filter(|at| *at < NEVER);
            return at.map(|at| Removal { waits_for_all: true, writer: head.dot.origin.node, at });
        }
        let writer = |chore: &Chore| match chore.garbage {
            Garbage::Sibling(dot) => Some(dot.origin.node),
            _ => self.newest().map(|it| it.dot.origin.node),
        };
        let chores = self.chores().into_iter().filter_map(|it| Some((it.at, writer(&it)?, it.waits_for_all())));
        chores.min().map(|(at, writer, waits_for_all)| Removal { waits_for_all, writer, at })
    }

    /// Returns what may be removed from the key.
    pub fn garbage(&self, horizon: Horizon) -> DueGarbage {
        DueGarbage(self.chores().into_iter().filter(|chore| chore.is_due(horizon)).collect())
    }

    fn chores(&self) -> Vec<Chore> {
        let mut chores = Vec::new();
        let mut note = |at: WallMs, garbage| chores.extend((at < NEVER).then_some(Chore { at, garbage }));
        if !self.has_new_forms() {
            legacy::removable(self).for_each(|(sibling, at)| note(at.unwrap_or(NEVER), Garbage::Sibling(sibling.dot)));
            return chores;
        }
        let values = self.values(Port::Redis, WallMs(0));
        let newest = values.iter().map(|value| value.newest.age()).max();
        let leftovers = self.note_leftovers(&values, &mut note);
        for value in &values {
            let is_newest = Some(value.newest.age()) == newest;
            // Without the newest plain number, an older one would become the base of the counter.
            let is_number = |value: &KeyValue<'_>| value.members.iter().any(|it| it.value.whole_number().is_some());
            let is_next_base =
                |other: &KeyValue<'_>| is_number(value) && is_number(other) && other.newest.age() < value.newest.age();
            let waits_for =
                values.iter().filter(|other| is_newest || other.newest.dot == value.newest.dot || is_next_base(other));
            let at = waits_for.map(|value| self.due(value)).max().unwrap_or(NEVER);
            match &value.combined {
                Some(ShownValue::Collection(it)) => note(at, Garbage::Lives(it.kind, NEVER)),
                // Without the counter, a string that it continued would be shown.
                Some(_) => value.members.iter().for_each(|it| note(at.max(leftovers), Garbage::Sibling(it.dot))),
                None => value.members.iter().for_each(|it| note(at, Garbage::Sibling(it.dot))),
            }
        }
        for kind in CollectionType::ALL {
            self.note_hidden_lives(kind, &values, &mut note);
        }
        let has_old_map = self.iter().any(|it| matches!(it.value, Value::OldMap(_)));
        for RecordGroup { kind, class, .. } in self.tally.groups() {
            match *class {
                RecordClass::Clearing(through) => note(through, Garbage::Cleared(*kind, through)),
                // The tombstones hide fields of the map.
                RecordClass::Dead(at) if !has_old_map => note(at, Garbage::Tombstones(*kind)),
                RecordClass::Dead(_) | RecordClass::Live(_) => {}
            }
        }
        chores
    }

    /// Returns when a value may be removed. HTTP may show its base and its parts apart, each with its own end.
    fn due(&self, value: &KeyValue<'_>) -> WallMs {
        let expiry = value.life.expiry;
        if let Some(ShownValue::Collection(_)) = value.combined {
            return after(expiry.at, MIN_GRACE_MS);
        }
        let due = expiry.removable_at().unwrap_or(NEVER);
        let has_own_base = value.combined.is_some() && value.members.iter().any(|it| self.is_string_of_its_own(it));
        if !has_own_base {
            return due;
        }
        let apart = self.values(Port::Http, WallMs(0)).into_iter().filter(|other| value.has(other.newest));
        apart.map(|other| other.life.expiry.removable_at().unwrap_or(NEVER)).fold(due, WallMs::max)
    }

    fn is_string_of_its_own(&self, sibling: &Sibling) -> bool {
        sibling.value.is_string() && !self.is_continued(sibling)
    }

    /// Notes the tombstones, and the siblings of a counter's earlier lives. These go together, or some could join the last.
    /// Returns when they do.
    fn note_leftovers(&self, values: &[KeyValue<'_>], note: &mut impl FnMut(WallMs, Garbage)) -> WallMs {
        let leftovers =
            self.iter().filter(|it| it.value.collection_type().is_none() && !values.iter().any(|v| v.has(it)));
        let hidden = leftovers.clone().filter(|it| it.value != Value::Tombstone);
        let due = |it: &Sibling| match it.expiry.removable_at() {
            None if !self.is_string_of_its_own(it) => after(it.meta().written.max(it.hlc.wall()), MIN_GRACE_MS),
            _ => own_due(it),
        };
        let at = hidden.clone().map(due).max().unwrap_or_default();
        hidden.for_each(|it| note(at, Garbage::Sibling(it.dot)));
        for tombstone in leftovers.filter(|it| it.value == Value::Tombstone && self.tally.is_empty()) {
            let meta = tombstone.meta();
            let kept =
                meta.resets.iter().map(|it| if it.has_part_in(self) { NEVER } else { after(it.at, RESET_TTL_MS) });
            note(kept.max().unwrap_or(meta.written), Garbage::Sibling(tombstone.dot));
        }
        at
    }

    /// Notes the heads and elements of a type that are not part of its value.
    fn note_hidden_lives(&self, kind: CollectionType, values: &[KeyValue<'_>], note: &mut impl FnMut(WallMs, Garbage)) {
        let mut heads = self.iter().filter(|it| it.value.collection_type() == Some(kind));
        match values.iter().find(|value| value.newest.value.collection_type() == Some(kind)) {
            Some(value) if heads.any(|it| !value.has(it)) || self.tally.live(kind, |it| it < value.life.since) > 0 => {
                note(after(value.life.since, MIN_GRACE_MS), Garbage::Lives(kind, value.life.since));
            }
            None if heads.next().is_some() || self.tally.live(kind, |_| true) > 0 => {
                let last = collection::last_life(self, kind).map(|life| life.written).max(self.tally.cleared(kind));
                note(after(last.unwrap_or_default(), MIN_GRACE_MS), Garbage::Lives(kind, NEVER));
            }
            _ => {}
        }
    }
}

/// What may be removed from one key.
pub struct DueGarbage(Vec<Chore>);

impl DueGarbage {
    /// Whether elements may be among it.
    pub fn concerns_elements(&self) -> bool {
        self.0.iter().any(|chore| !matches!(chore.garbage, Garbage::Sibling(_)))
    }

    /// Whether the record of an element has siblings that may be removed. A clearing may be removed only after all records
    /// before it.
    pub fn has(&self, name: &Name, record: &Siblings) -> bool {
        record.iter().any(|sibling| self.takes(name, record, sibling))
    }

    fn takes(&self, name: &Name, record: &Siblings, sibling: &Sibling) -> bool {
        let is_value = sibling.value != Value::Tombstone;
        self.0.iter().any(|chore| match chore.garbage {
            Garbage::Sibling(_) => false,
            Garbage::Lives(kind, before) => {
                kind == name.kind() && is_value && !name.is_clearing() && sibling.meta().since < before
            }
            Garbage::Cleared(kind, through) if name.is_clearing() => {
                kind == name.kind() && sibling.meta().written == through
            }
            Garbage::Cleared(kind, through) => kind == name.kind() && is_value && sibling.meta().written <= through,
            Garbage::Tombstones(kind) => {
                kind == name.kind() && RecordClass::of(name, record) == Some(RecordClass::Dead(chore.at))
            }
        })
    }
}

impl Rewrite<'_> {
    /// Removes the garbage among these elements. A clearing was a client's delete, so it undoes the increments that it hides.
    pub(super) fn remove_garbage(&mut self, names: Vec<Name>, horizon: Horizon) -> Result<(), Unreadable> {
        let garbage = self.siblings.garbage(horizon);
        for name in names {
            let record = self.records.element(&self.key, &name)?;
            let cleared = self.siblings.tally.cleared(name.kind());
            let mut replacement = self.next.remove(
                &record,
                |it| garbage.takes(&name, &record, it),
                |it| Some(it.meta().written) <= cleared,
            );
            if let Some(RecordClass::Dead(_)) = RecordClass::of(&name, &record) {
                replacement.resets.clear();
            }
            self.push_removal(name, record, replacement);
        }
        Ok(())
    }

    /// Finishes the entry with the key's siblings that are due.
    pub(super) fn remove_expired(self, horizon: Horizon) -> Option<PreparedEntry> {
        let (siblings, tally) = (self.siblings, self.tally_after());
        let DueGarbage(chores) = siblings.garbage(horizon);
        // An old map goes first, or the removal of an element would uncover its field. A newer head keeps the end.
        let is_old_map_beneath = |it: &Sibling| {
            let has_end = |other: &Sibling| {
                let head = collection::head(siblings, CollectionType::Hash, other).filter(|_| other.meta.is_some());
                head.is_some_and(|head| head.expiry >= it.expiry)
            };
            it.meta.is_none() && siblings.iter().any(has_end)
        };
        let takes = |it: &Sibling, chore: &Chore| match chore.garbage {
            Garbage::Sibling(dot) => dot == it.dot,
            Garbage::Lives(kind, before) => {
                let is_hidden = it.meta().since < before || collection::head(siblings, kind, it).is_none();
                let is_marks = it.meta.is_none() && before == legacy::SINCE;
                it.value.collection_type() == Some(kind)
                    && is_hidden
                    && !is_marks
                    && (tally.live(kind, |since| since < before) == 0 || is_old_map_beneath(it))
            }
            Garbage::Cleared(kind, through) => {
                let is_hidden = it.meta.is_some() && it.meta().written <= through;
                it.value.collection_type() == Some(kind) && is_hidden && tally.cleared(kind) < Some(through)
            }
            Garbage::Tombstones(_) => false,
        };
        // A tombstone that only stands for records of elements goes with the last of them.
        let is_spent = |it: &Sibling| {
            it.value == Value::Tombstone && it.meta().resets.is_empty() && tally.is_empty() && !self.elements.is_empty()
        };
        let is_due = |it: &Sibling| is_spent(it) || chores.iter().any(|chore| takes(it, chore));
        let mut replacement = self.next.remove(siblings, is_due, |_| false);
        // The horizon decides, as it did for the tombstone.
        replacement.resets.retain(|it| after(it.at, RESET_TTL_MS) > horizon.majority || it.has_part_in(siblings));
        (!replacement.dots.is_empty() || !self.elements.is_empty()).then(|| self.finish_removal(replacement))
    }
}
