//! Which facts a node with a set of ops *must* show, and which it *may* show. The two are equal, unless an end, the
//! reaping of expired values, a clearing or a partition of a week affects the result.

use super::event::{KEY, KeyEvent, SLOTS, mask, slots_of};
use super::reading::{KINDS, Millis, ValueKind};
use super::request::OpMask;

pub(super) struct FactBounds<'a> {
    /// The node's events of the key.
    pub(super) events: Vec<&'a KeyEvent>,
    pub(super) may: [OpMask; SLOTS],
    /// The facts that nothing can have removed. They must be shown, unless they are `threatened`.
    pub(super) kept: [OpMask; SLOTS],
    /// The events whose end may still count, and those whose end nothing can have removed.
    pub(super) may_end: OpMask,
    pub(super) kept_ends: OpMask,
    /// For each type, the events that may belong to a life that was over when another one began.
    threatened: [OpMask; KINDS],
    /// Whether a clearing may hide elements that it had not seen. They may return at its end.
    pub(super) has_unseen_cleared: bool,
}

impl<'a> FactBounds<'a> {
    pub(super) fn new(all: &'a [KeyEvent], held: OpMask) -> Self {
        let events: Vec<_> = all.iter().filter(|event| event.is_in(held)).collect();
        let (may, kept) = ([0; SLOTS], [0; SLOTS]);
        let mut bounds =
            Self { events, may, kept, may_end: 0, kept_ends: 0, threatened: [0; KINDS], has_unseen_cleared: false };
        bounds.apply_deletes();
        bounds.apply_clearings();
        bounds.threatened = ValueKind::ALL.map(|kind| bounds.find_threatened(kind));
        bounds
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &'a KeyEvent> + Clone {
        self.events.iter().copied()
    }

    pub(super) fn among(&self, mask: OpMask) -> impl Iterator<Item = &'a KeyEvent> + Clone {
        self.iter().filter(move |event| event.is_in(mask))
    }

    pub(super) fn threatened(&self, kind: ValueKind) -> OpMask {
        self.threatened[kind as usize]
    }

    /// Returns the facts in a slot that can be neither removed nor hidden.
    pub(super) fn certain(&self, slot: usize) -> OpMask {
        self.threatened.iter().fold(self.kept[slot], |certain, threatened| certain & !threatened)
    }

    /// Returns the increments in a slot, removed ones included.
    pub(super) fn adds(&self, slot: usize) -> OpMask {
        mask(self.iter().filter(|event| event.intent.adds[slot].is_some()))
    }

    /// Rule 1. Events are in an order in which each follows all that it has seen.
    fn apply_deletes(&mut self) {
        let mut forgotten = 0;
        for KeyEvent { bit, intent, reach, .. } in &self.events {
            for slot in 0..SLOTS {
                let fact = if intent.has_fact(slot) { *bit } else { 0 };
                self.may[slot] = self.may[slot] & !reach.takes[slot] | fact;
                self.kept[slot] = self.kept[slot] & !(reach.takes[slot] | reach.may_take[slot]) | fact;
                forgotten |= reach.forgets[slot];
            }
            self.may_end = self.may_end & !reach.takes_ends | bit;
            self.kept_ends = self.kept_ends & !(reach.takes_ends | reach.may_take_ends) | bit;
        }
        if forgotten != 0 {
            self.may = std::array::from_fn(|slot| self.may[slot] | self.returning(slot));
        }
    }

    /// Returns the deleted increments whose delete was forgotten while their origin went on counting.
    /// Only the exceptions `expired-key`, `week` and `old-forms` let an event forget.
    fn returning(&self, slot: usize) -> OpMask {
        let adds = self.adds(slot);
        let mut returning = 0;
        for forgetter in self.iter().filter(|event| event.reach.forgets[slot] & adds != 0) {
            for later in self.among(adds & self.may[slot]).filter(|later| !later.has_seen(forgetter)) {
                let earlier = self.among(adds & forgetter.reach.forgets[slot] & later.past);
                returning |= mask(earlier.filter(|earlier| earlier.op.dot.origin == later.op.dot.origin));
            }
        }
        returning
    }

    /// Exception `old-forms`: a clearing may take the concurrent writes that are not later than it.
    fn apply_clearings(&mut self) {
        for clearing in self.events.iter().filter(|event| event.reach.clears.contains(&true)) {
            let is_earlier = |event: &&KeyEvent| {
                event.bit != clearing.bit && !event.has_seen(clearing) && event.times.earliest <= clearing.times.raised
            };
            let earlier = mask(self.events.iter().copied().filter(is_earlier));
            self.kept_ends &= !earlier;
            for slot in (0..SLOTS).filter(|slot| clearing.reach.clears[*slot]) {
                self.kept[slot] &= !earlier;
                self.has_unseen_cleared |= self.may[slot] & earlier & !clearing.past != 0;
            }
        }
    }

    /// Rule 4: an event is in danger only if an end lies between it and the beginning of a life.
    fn find_threatened(&self, kind: ValueKind) -> OpMask {
        let beginnings = self.iter().filter(|event| event.begins(kind));
        let Some(last_beginning) = beginnings.map(|event| event.times.latest).max() else { return 0 };
        let passed = self.among(self.may_end).filter(|event| event.end <= last_beginning && self.can_end(event, kind));
        let Some(last_end) = passed.map(KeyEvent::reach_of_end).max().filter(|_| kind != ValueKind::Text) else {
            return 0;
        };
        let last_end = if kind == ValueKind::Number && self.is_misordered() { Millis::MAX } else { last_end };
        mask(self.iter().filter(|event| event.is_of(kind) && event.times.earliest < last_end))
    }

    /// Exception `wrong-clock`: whether a plain number is newer than an increment that came later, or the reverse. If an
    /// end lies between the two, they are values of their own, and the newer one is shown.
    fn is_misordered(&self) -> bool {
        let is_inverted =
            |new: &KeyEvent, old: &KeyEvent| new.age() > old.age() && new.times.earliest < old.times.latest;
        let mut writes = self.among(self.may[KEY]).filter(|event| event.intent.writes[KEY].is_some());
        let adds = self.among(self.may[KEY] & self.adds(KEY));
        writes.any(|write| adds.clone().any(|add| is_inverted(write, add) || is_inverted(add, write)))
    }

    /// Whether the end of an event can be that of a value of this type. A renewal reaches all live values of its key.
    pub(super) fn can_end(&self, event: &KeyEvent, kind: ValueKind) -> bool {
        event.is_of(kind) || event.is_renewal() && self.among(event.past).any(|earlier| earlier.is_of(kind))
    }

    /// Rule 4: returns the events of lives that were over before another node began the key anew. HTTP counts a plain
    /// number as a beginning only if an increment has continued it.
    pub(super) fn expired(&self, kind: ValueKind, plain_numbers_begin: bool) -> OpMask {
        if self.threatened(kind) == 0 {
            return 0;
        }
        let facts = slots_of(kind).fold(0, |facts, slot| facts | self.kept[slot]);
        let mut expired = 0;
        for beginning in self.among(facts).filter(|event| event.begins(kind)) {
            if beginning.intent.writes[KEY].is_some() && (!plain_numbers_begin || self.is_misordered()) {
                continue;
            }
            let moment = beginning.times.since;
            let older = self.iter().filter(|event| event.times.since < moment && self.can_end(event, kind));
            let is_over = |event: &KeyEvent| event.end <= moment && event.times.raised < moment;
            if older.clone().filter(|event| event.is_in(self.may_end)).all(is_over) {
                expired |= mask(older.filter(|event| event.times.raised < moment));
            }
        }
        expired
    }

    /// Exception `old-forms`: whether ops of release 0.2.0 met concurrent ops or contexts. The five rules then don't
    /// hold, until a delete has seen them all.
    pub(super) fn is_inexact(&self) -> bool {
        let is_unordered = |old: &KeyEvent, other: &KeyEvent| {
            let is_ordered = old.has_seen(other) || other.has_seen(old) || old.bit == other.bit;
            !is_ordered || other.has_context
        };
        let is_removed = |both: OpMask| {
            let mut resets = self.iter().filter(|event| event.intent.resets && !event.has_context);
            resets.any(|reset| reset.past & both == both)
        };
        let mut old = self.iter().filter(|event| event.is_old);
        old.any(|old| self.iter().any(|other| is_unordered(old, other) && !is_removed(old.bit | other.bit)))
    }
}

impl KeyEvent {
    /// Returns the moment before which its end can hide writes. Exception `wrong-clock`: if the end lies before
    /// something that the event had seen, that is any write.
    pub(super) fn reach_of_end(&self) -> Millis {
        if self.end <= self.times.raised { Millis::MAX } else { self.end }
    }
}
