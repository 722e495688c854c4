//! Garbage: the siblings and elements that no reader sees any more, and when a node may remove them.
//!
//! A removal must change nothing that readers see. So the newest value of a key stays for as long as an older one, which the
//! Redis port would show in its place. The heads of a collection never go before its elements, nor the notes of a stream
//! before its entries.
//!
//! A [session](Siblings::is_session) goes only as a whole, because its removal is a delete, and ends its births.

use super::legacy::{self, Clearing};
use super::number::precision_of;
use super::shown::{KeyValue, Port};
use super::{counter, heads, values};
use crate::causality::{Dot, WallMs};
use crate::types::record::{
    CollectionType, ElementCounts, MIN_GRACE_MS, Name, ReapHorizon, ReapKind, ReapTime, RecordClass, RecordGroup,
    Sibling, Siblings,
};

#[derive(Clone, Copy, PartialEq)]
enum Garbage {
    /// A sibling of the key.
    Sibling(Dot),
    /// The elements and heads of the lives that began before a time.
    Lives { kind: CollectionType, before: WallMs },
    /// The records of elements that have this class of tombstones.
    Tombstones(CollectionType, RecordClass),
    /// What a clearing hides, and then the clearing.
    Cleared(Clearing),
    /// All values of a session, and its births.
    Session,
}

impl Garbage {
    fn kind(self) -> ReapKind {
        match self {
            Self::Sibling(_) | Self::Tombstones(..) | Self::Cleared(_) => ReapKind::Values,
            Self::Lives { .. } => ReapKind::Collections,
            Self::Session => ReapKind::Sessions,
        }
    }

    fn takes_element(self, name: &Name, record: &Siblings, sibling: &Sibling) -> bool {
        match self {
            Self::Sibling(_) | Self::Session => false,
            Self::Lives { kind, before } => {
                name.element_type() == Some(kind) && !sibling.value.is_tombstone() && sibling.meta().since < before
            }
            Self::Tombstones(kind, class) => kind == name.kind() && record.class(name) == Some(class),
            Self::Cleared(clearing) => clearing.takes_element(name, sibling),
        }
    }

    fn takes_from_key(self, key: &Siblings, sibling: &Sibling, element_counts: &ElementCounts) -> bool {
        match self {
            Self::Sibling(dot) => dot == sibling.dot,
            Self::Lives { kind, before } if sibling.value.collection_type() == Some(kind) => {
                let has_elements = element_counts.values_before(kind, before) > 0;
                let is_spent = !has_elements && heads::life(key, sibling).is_none_or(|life| life.since < before);
                legacy::is_garbage(key, sibling, before, has_elements).unwrap_or(is_spent)
            }
            Self::Lives { .. } | Self::Tombstones(..) | Self::Session => false,
            Self::Cleared(clearing) => clearing.takes_head(sibling, element_counts),
        }
    }
}

/// Returns the first removal that a key needs.
pub(super) fn first_reap_time(key: &Siblings) -> Option<ReapTime> {
    let unless_session = |kind| if key.creation_dots.is_empty() { kind } else { ReapKind::Sessions };
    let first = if let Some(only) = key.only_value() {
        ReapTime {
            kind: unless_session(ReapKind::Values),
            writer: only.dot.origin.node,
            at: only.expiry.removable_at(),
        }
    } else if let Some(head) = heads::only_head(key) {
        ReapTime {
            kind: unless_session(ReapKind::Collections),
            writer: head.dot.origin.node,
            at: head.expiry.at.plus(MIN_GRACE_MS),
        }
    } else {
        let newest = key.newest()?.dot;
        let reap_times = GarbageSchedule::of(key).items.into_iter().map(|(at, garbage)| {
            let dot = if let Garbage::Sibling(dot) = garbage { dot } else { newest };
            ReapTime { kind: garbage.kind(), writer: dot.origin.node, at }
        });
        reap_times.min_by_key(|reap_time| (reap_time.at, reap_time.writer, reap_time.kind))?
    };
    (first.at < WallMs::NEVER).then_some(first)
}

/// What may be removed from one key.
pub struct DueGarbage(Vec<Garbage>);

impl DueGarbage {
    pub(super) fn of(key: &Siblings, horizon: ReapHorizon) -> Self {
        let mut due = Vec::new();
        // A member that has not seen the stale write may still use the session that it hides. So the wait for an ended key begins
        // when this node has found it ended, however old its writes are.
        let is_settled = key.ended_at().is_none_or(|position| position <= horizon.settled_position);
        for (at, garbage) in GarbageSchedule::of(key).items {
            if at <= horizon.at && (is_settled || garbage != Garbage::Session) {
                due.push(garbage);
            }
        }
        Self(due)
    }

    pub(crate) fn takes_session(&self) -> bool {
        self.0.contains(&Garbage::Session)
    }

    /// Whether all values of the elements of a type are among it, and nothing else hides these.
    pub(crate) fn takes_all(&self, kind: CollectionType) -> bool {
        let is_cleared = self.0.iter().any(|garbage| matches!(garbage, Garbage::Cleared(_)));
        self.0.contains(&Garbage::Lives { kind, before: WallMs::NEVER }) && !is_cleared
    }

    /// Whether it has entries of a stream that this tally counts.
    pub(crate) fn takes_entries_of(&self, element_counts: &ElementCounts) -> bool {
        self.0.iter().any(|garbage| {
            let Garbage::Lives { kind: kind @ CollectionType::Stream, before } = *garbage else { return false };
            element_counts
                .groups_of(kind)
                .any(|group| matches!(group.class, RecordClass::Live(since) if since < before))
        })
    }

    /// Whether the garbage may include elements that the removal must name. The removal of a session looks for its elements itself.
    pub fn concerns_elements(&self) -> bool {
        !self.takes_session() && self.0.iter().any(|garbage| !matches!(garbage, Garbage::Sibling(_)))
    }

    /// Whether the record of an element has siblings that may be removed. Records must be removed in the order of their
    /// addresses, because a legacy record hides those before it.
    pub fn has(&self, name: &Name, record: &Siblings) -> bool {
        record.iter().any(|sibling| self.takes_element(name, record, sibling))
    }

    pub(crate) fn takes_element(&self, name: &Name, record: &Siblings, sibling: &Sibling) -> bool {
        self.0.iter().any(|garbage| garbage.takes_element(name, record, sibling))
    }

    /// Whether a sibling of the key may be removed by an entry that leaves the elements of `element_counts`.
    pub(crate) fn takes_from_key(&self, key: &Siblings, sibling: &Sibling, element_counts: &ElementCounts) -> bool {
        self.0.iter().any(|garbage| garbage.takes_from_key(key, sibling, element_counts))
    }
}

/// All that may ever be removed from a key, each with the time from which it may.
struct GarbageSchedule<'a> {
    key: &'a Siblings,
    items: Vec<(WallMs, Garbage)>,
}

impl<'a> GarbageSchedule<'a> {
    fn of(key: &'a Siblings) -> Self {
        let mut schedule = Self { key, items: Vec::new() };
        if let Some(removable) = legacy::removable(key) {
            for (sibling, at) in removable {
                schedule.add(at, Garbage::Sibling(sibling.dot));
            }
            return schedule;
        }
        let values = values::all(key, Port::Redis, WallMs(0));
        if key.is_session() {
            schedule.add_session(&values);
            schedule.add_tombstones();
            return schedule;
        }
        let leftovers_due = schedule.add_leftovers(&values);
        for value in &values {
            schedule.add_value(value, &values, leftovers_due);
        }
        for kind in CollectionType::ALL {
            schedule.add_hidden_lives(kind, &values);
        }
        schedule.add_tombstones();
        for clearing in Clearing::all(&key.element_counts) {
            schedule.add(clearing.through, Garbage::Cleared(clearing));
        }
        schedule
    }

    fn add(&mut self, at: WallMs, garbage: Garbage) {
        if at < WallMs::NEVER {
            self.items.push((at, garbage));
        }
    }

    /// Adds a session, with the time at which its last value is due. A session without a value is ended, or has lost its last fields
    /// to concurrent removals.
    fn add_session(&mut self, values: &[KeyValue<'_>]) {
        let written = self.key.iter().map(|sibling| sibling.meta().written.max(sibling.hlc.wall())).max();
        // An ended key settles within two grace periods. Until then, it should not stand before due keys in the index.
        let without_value = written.unwrap_or_default().plus(2 * MIN_GRACE_MS);
        self.add(values.iter().map(|value| self.due(value)).max().unwrap_or(without_value), Garbage::Session);
    }

    fn add_value(&mut self, value: &KeyValue<'_>, values: &[KeyValue<'_>], leftovers_due: WallMs) {
        // A newer collection that turns out to be empty hides nothing.
        let is_newest = values.iter().all(|other| other.newest.age() <= value.newest.age() || other.may_be_empty());
        let mut at = self.due(value);
        for older in values.iter().filter(|other| other.newest.age() < value.newest.age()) {
            // Without the newest plain number, an older one would become the base of the counter.
            if is_newest || (self.has_plain_number(value) && self.has_plain_number(older)) {
                at = at.max(self.due(older));
            }
        }
        if let Some(collection) = value.collection() {
            return self.add(at, Garbage::Lives { kind: collection.kind, before: WallMs::NEVER });
        }
        if value.is_counter() || value.is_hyperloglog() {
            // Without the value, a string that it continued or one of an earlier life would be shown.
            at = at.max(leftovers_due);
        }
        for member in &value.members {
            self.add(at, Garbage::Sibling(member.dot));
        }
    }

    /// Returns when a value may be removed. HTTP may show a counter's base and its parts separately, each with its own end.
    fn due(&self, value: &KeyValue<'_>) -> WallMs {
        if value.collection().is_some() {
            return value.life.expiry.at.plus(MIN_GRACE_MS);
        }
        let mut due = value.life.expiry.removable_at();
        if value.is_counter() && value.members.iter().any(|member| self.is_string_of_its_own(member)) {
            for on_http in values::all(self.key, Port::Http, WallMs(0)) {
                if value.has(on_http.newest) {
                    due = due.max(on_http.life.expiry.removable_at());
                }
            }
        }
        due
    }

    fn has_plain_number(&self, value: &KeyValue<'_>) -> bool {
        let precision = precision_of(self.key.iter());
        value.members.iter().any(|member| member.value.base(precision).is_some())
    }

    fn is_string_of_its_own(&self, sibling: &Sibling) -> bool {
        sibling.is_plain_string() && !counter::is_continued(self.key, sibling)
    }

    /// Adds the siblings of the earlier lives of a counter or a HyperLogLog. They go together, or some could join the last.
    /// Returns when they do.
    fn add_leftovers(&mut self, values: &[KeyValue<'_>]) -> WallMs {
        let leftovers = self.key.values().filter(|sibling| {
            sibling.value.collection_type().is_none() && !values.iter().any(|value| value.has(sibling))
        });
        let mut at = WallMs(0);
        for leftover in leftovers.clone() {
            at = at.max(match leftover.expiry.end() {
                Some(_) => leftover.expiry.removable_at(),
                None => leftover.meta().written.max(leftover.hlc.wall()).plus(MIN_GRACE_MS),
            });
        }
        for leftover in leftovers {
            debug_assert!(!self.is_string_of_its_own(leftover), "such a string is a value");
            self.add(at, Garbage::Sibling(leftover.dot));
        }
        at
    }

    /// Adds the heads and elements of a type that are not part of its value.
    fn add_hidden_lives(&mut self, kind: CollectionType, values: &[KeyValue<'_>]) {
        let key = self.key;
        if let Some(value) = values.iter().find(|value| value.newest.value.collection_type() == Some(kind)) {
            let before = value.life.since;
            if key.heads(kind).any(|head| !value.has(head)) || key.element_counts.values_before(kind, before) > 0 {
                self.add(before.plus(MIN_GRACE_MS), Garbage::Lives { kind, before });
            }
        } else if key.heads(kind).next().is_some() || key.element_counts.values(kind) > 0 {
            let at = heads::last_write(key, kind).plus(MIN_GRACE_MS);
            self.add(at, Garbage::Lives { kind, before: WallMs::NEVER });
        }
    }

    /// Adds the tombstones of the elements. Those of the key stay until it has no records of elements.
    fn add_tombstones(&mut self) {
        let key = self.key;
        for &RecordGroup { kind, class, .. } in key.element_counts.groups() {
            if let RecordClass::Dead(at) = class
                && !legacy::needs_tombstones(key)
            {
                self.add(at, Garbage::Tombstones(kind, class));
            }
        }
        if !key.element_counts.is_empty() {
            return;
        }
        for tombstone in key.iter().filter(|sibling| sibling.value.is_tombstone()) {
            let resets = tombstone.meta().resets.iter();
            let needed = resets.map(|reset| if key.has_shard_of(reset) { WallMs::NEVER } else { reset.kept_until() });
            self.add(needed.max().unwrap_or(tombstone.meta().written), Garbage::Sibling(tombstone.dot));
        }
    }
}
