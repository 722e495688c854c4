//! Garbage: the siblings and elements that no reader sees any more, and when a node may reap them.
//!
//! Reaping must change nothing that readers see. So the newest value of a key stays for as long as an older value does, because the
//! Redis port would otherwise show the older one. The [`heads`] (the siblings that represent a collection in its key's record) are
//! never reaped before the collection's elements, nor a stream's notes (its metadata records) before its entries.
//!
//! A [session](Siblings::is_session) is reaped only as a whole, because reaping it is a delete, which ends its creation dots.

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
    /// The elements and [`heads`] (siblings that represent a collection in its key's record) of each [life](super::life) that began
    /// before the time `before`. A *life* lasts from a collection's first write until it expires.
    Lives { kind: CollectionType, before: WallMs },
    /// The element records of this collection type that hold only tombstones. The class says from which day they may be reaped.
    Tombstones(CollectionType, RecordClass),
    /// The elements and [`heads`] that a legacy [`Clearing`] (a delete by release 0.3.0) hides, and after them the clearing itself.
    Cleared(Clearing),
    /// All values of a session, and its creation dots.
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

/// Returns the earliest time at which any of the key's data may be reaped, for the store's index of keys to reap. Returns `None` if
/// that time never comes.
pub(super) fn first_reap_time(key: &Siblings) -> Option<ReapTime> {
    let unless_session = |kind| if key.creation_dots.is_empty() { kind } else { ReapKind::Sessions };
    let first = if let Some(only) = key.only_value() {
        ReapTime { kind: unless_session(ReapKind::Values), writer: only.dot.origin.node, at: only.expiry.reapable_at() }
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

/// The garbage of one key that may be reaped at a given [`ReapHorizon`].
pub struct DueGarbage(Vec<Garbage>);

impl DueGarbage {
    pub(super) fn of(key: &Siblings, horizon: ReapHorizon) -> Self {
        let mut due = Vec::new();
        // A key is *ended* if it has a stale write: one that continues a deleted session, and so hides the whole key. A member that
        // has not received that write may still use the hidden session. So the grace period before reaping begins when this node
        // found the key ended, however old the key's writes are.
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

    /// Whether all elements of this collection type may be reaped. Always `false` while the garbage also includes a legacy clearing
    /// (a delete by release 0.3.0).
    pub(crate) fn takes_all(&self, kind: CollectionType) -> bool {
        let is_cleared = self.0.iter().any(|garbage| matches!(garbage, Garbage::Cleared(_)));
        self.0.contains(&Garbage::Lives { kind, before: WallMs::NEVER }) && !is_cleared
    }

    /// Whether the garbage includes any of the stream entries that `element_counts` counts.
    pub(crate) fn takes_entries_of(&self, element_counts: &ElementCounts) -> bool {
        self.0.iter().any(|garbage| {
            let Garbage::Lives { kind: kind @ CollectionType::Stream, before } = *garbage else { return false };
            element_counts
                .groups_of(kind)
                .any(|group| matches!(group.class, RecordClass::Live(since) if since < before))
        })
    }

    /// Whether the garbage may include elements, which the caller must then find and list. Returns `false` for a session: the
    /// delete that reaps a session finds its elements itself.
    pub fn concerns_elements(&self) -> bool {
        !self.takes_session() && self.0.iter().any(|garbage| !matches!(garbage, Garbage::Sibling(_)))
    }

    /// Whether the record of an element has siblings that may be reaped. Records must be reaped in the order of their addresses. A
    /// legacy clearing (a record by which release 0.3.0 deleted a collection) sorts after the records that it hides, and must
    /// outlast them.
    pub fn has(&self, name: &Name, record: &Siblings) -> bool {
        record.iter().any(|sibling| self.takes_element(name, record, sibling))
    }

    pub(crate) fn takes_element(&self, name: &Name, record: &Siblings, sibling: &Sibling) -> bool {
        self.0.iter().any(|garbage| garbage.takes_element(name, record, sibling))
    }

    /// Whether an op may reap this sibling from the key's record. `element_counts` counts the element records that remain after that
    /// op.
    pub(crate) fn takes_from_key(&self, key: &Siblings, sibling: &Sibling, element_counts: &ElementCounts) -> bool {
        self.0.iter().any(|garbage| garbage.takes_from_key(key, sibling, element_counts))
    }
}

/// All data of a key that will ever be garbage, each item with the time from which it may be reaped.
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

    /// Schedules the reaping of a whole session, for the time at which its last value may be reaped. A session may have no value at
    /// all: it is [ended](Siblings::is_ended) (a write concurrent with its delete hides it), or concurrent deletes have removed its
    /// last fields.
    fn add_session(&mut self, values: &[KeyValue<'_>]) {
        let written = self.key.iter().map(|sibling| sibling.meta().written.max(sibling.hlc.wall())).max();
        // A session without a value may be a deleted session that a concurrent write still hides. `DueGarbage::of` refuses to reap
        // such a key for up to two grace periods (the time for which expired data stays stored). So schedule the reaping after that
        // delay. Otherwise the store's index of keys to reap would list this key ahead of keys that can already be reaped.
        let without_value = written.unwrap_or_default().plus(2 * MIN_GRACE_MS);
        self.add(values.iter().map(|value| self.due(value)).max().unwrap_or(without_value), Garbage::Session);
    }

    fn add_value(&mut self, value: &KeyValue<'_>, values: &[KeyValue<'_>], leftovers_due: WallMs) {
        // A collection that is newer than `value` may turn out to be empty, and the Redis port then shows `value`. So a collection
        // that may be empty does not count as newer.
        let is_newest = values.iter().all(|other| other.newest.age() <= value.newest.age() || other.may_be_empty());
        let mut at = self.due(value);
        for older in values.iter().filter(|other| other.newest.age() < value.newest.age()) {
            // Don't reap `value` before an older value that would then take its place. That happens if `value` is the one that the
            // Redis port shows. It also happens if both are numbers written as strings: a counter's increments would then be added
            // to the older.
            if is_newest || (self.has_plain_number(value) && self.has_plain_number(older)) {
                at = at.max(self.due(older));
            }
        }
        if let Some(collection) = value.collection() {
            return self.add(at, Garbage::Lives { kind: collection.kind, before: WallMs::NEVER });
        }
        if value.is_counter() || value.is_hyperloglog() {
            // Don't reap a counter or a HyperLogLog before the key's hidden siblings. Otherwise one of those would become visible
            // again: the string that the counter's increments were added to, or a string from before the key last expired.
            at = at.max(leftovers_due);
        }
        for member in &value.members {
            self.add(at, Garbage::Sibling(member.dot));
        }
    }

    /// Returns when a value may be reaped. A counter can consist of a base (a number that was written as a string) and counter
    /// shards. HTTP may show these as separate values, each with its own expiry. The counter may then be reaped only after the
    /// latest of these expiries.
    fn due(&self, value: &KeyValue<'_>) -> WallMs {
        if value.collection().is_some() {
            return value.life.expiry.at.plus(MIN_GRACE_MS);
        }
        let mut due = value.life.expiry.reapable_at();
        if value.is_counter() && value.members.iter().any(|member| self.is_string_of_its_own(member)) {
            for on_http in values::all(self.key, Port::Http, WallMs(0)) {
                if value.has(on_http.newest) {
                    due = due.max(on_http.life.expiry.reapable_at());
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

    /// Schedules the *leftovers*, and returns when they are due. These are the hidden siblings that remain from the earlier
    /// [lives](super::life) of a counter or a HyperLogLog. They are all reaped at once, because otherwise the remaining ones could
    /// become part of the last life, and so visible again.
    fn add_leftovers(&mut self, values: &[KeyValue<'_>]) -> WallMs {
        let leftovers = self.key.values().filter(|sibling| {
            sibling.value.collection_type().is_none() && !values.iter().any(|value| value.has(sibling))
        });
        let mut at = WallMs(0);
        for leftover in leftovers.clone() {
            at = at.max(match leftover.expiry.end() {
                Some(_) => leftover.expiry.reapable_at(),
                None => leftover.meta().written.max(leftover.hlc.wall()).plus(MIN_GRACE_MS),
            });
        }
        for leftover in leftovers {
            debug_assert!(!self.is_string_of_its_own(leftover), "such a string is a value");
            self.add(at, Garbage::Sibling(leftover.dot));
        }
        at
    }

    /// Schedules the elements and [`heads`] of a type that don't belong to the key's shown collection of that type.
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

    /// Schedules the tombstones of the elements. The key's own tombstones are scheduled only when the key has no element records
    /// left.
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
