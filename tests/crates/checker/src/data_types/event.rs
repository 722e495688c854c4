//! Events: what each op means for one key, given what its node had seen and showed.
//!
//! A *slot* is a place for a value: the key itself, or an element. An op leaves at most one *fact* in a slot: a
//! written value, an increment, or both.

use std::ops::Range;

use super::reading::{KINDS, LIST_NAMES, Millis, NAMES, Scalar, ValueKind};
use super::request::{OpIdentity, OpMask};
use crate::history::Dot;

pub(super) const KEY: usize = 0;
pub(super) const SLOTS: usize = 1 + 3 * NAMES + LIST_NAMES;

pub(super) fn slots_of(kind: ValueKind) -> Range<usize> {
    match kind {
        ValueKind::Text | ValueKind::Number => KEY..1,
        ValueKind::Hash => 1..1 + NAMES,
        ValueKind::Set => 1 + NAMES..1 + 2 * NAMES,
        ValueKind::SortedSet => 1 + 2 * NAMES..1 + 3 * NAMES,
        ValueKind::List => 1 + 3 * NAMES..SLOTS,
    }
}

pub(super) fn element_slot(kind: ValueKind, name: usize) -> usize {
    slots_of(kind).start + name
}

/// The net effect of a request.
#[derive(Clone, Debug, Default)]
pub(super) struct Intent {
    /// Whether it deletes the whole key, perhaps to begin it anew.
    pub(super) resets: bool,
    pub(super) sets_end: bool,
    /// Whether it changes more than the end of the value that it leaves.
    pub(super) writes_value: bool,
    pub(super) removes: [bool; SLOTS],
    pub(super) writes: [Option<Scalar>; SLOTS],
    pub(super) adds: [Option<i64>; SLOTS],
}

impl Intent {
    pub(super) fn of_delete() -> Self {
        Self { resets: true, ..Self::default() }
    }

    pub(super) fn of_write(value: Scalar, sets_end: bool) -> Self {
        let mut intent = Self { sets_end, writes_value: true, ..Self::of_delete() };
        intent.writes[KEY] = Some(value);
        intent
    }

    pub(super) fn of_renewal() -> Self {
        Self { sets_end: true, ..Self::default() }
    }

    pub(super) fn overwrite(&mut self, slot: usize, value: Option<Scalar>) {
        (self.removes[slot], self.writes[slot], self.adds[slot]) = (true, value, None);
    }

    pub(super) fn add(&mut self, slot: usize, amount: i64) {
        self.adds[slot] = Some(self.adds[slot].unwrap_or(0) + amount);
    }

    pub(super) fn has_fact(&self, slot: usize) -> bool {
        self.writes[slot].is_some() || self.adds[slot].is_some()
    }
}

#[derive(Clone, Debug)]
pub(super) struct KeyEvent {
    pub(super) op: OpIdentity,
    pub(super) bit: OpMask,
    pub(super) past: OpMask,
    pub(super) intent: Intent,
    /// The types of the values that it wrote or renewed, and their end after it.
    pub(super) kinds: [bool; KINDS],
    pub(super) end: Millis,
    pub(super) times: EventTimes,
    pub(super) reach: Consequences,
    /// Its past has ops that it had not seen, or release 0.2.0 wrote it. Together, these two make a key inexact.
    pub(super) has_context: bool,
    pub(super) is_old: bool,
    /// Whether its end may be one that was set for another key.
    pub(super) has_copy: bool,
}

/// When an event happened. The bounds differ only if clocks are wrong.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventTimes {
    pub(super) earliest: Millis,
    pub(super) latest: Millis,
    /// The latest time of the event and of all that it had seen.
    pub(super) raised: Millis,
    /// No end that it set has a later stamp.
    pub(super) stamp_limit: u64,
    /// The life that it belongs to began no earlier.
    pub(super) since: Millis,
}

/// What an event does to earlier ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Consequences {
    /// The facts that it removes, and those that the rules allow it to remove.
    pub(super) takes: [OpMask; SLOTS],
    pub(super) may_take: [OpMask; SLOTS],
    /// Likewise for the ends of events.
    pub(super) takes_ends: OpMask,
    pub(super) may_take_ends: OpMask,
    /// The events whose facts were shown when it gave them another end.
    pub(super) renews: OpMask,
    /// Those of them that HTTP showed. It may show a base and its increments apart, and one of them may have expired.
    pub(super) renews_listed: OpMask,
    /// The increments that may return with a concurrent increment of their origin.
    pub(super) forgets: [OpMask; SLOTS],
    /// The increments that its context did not cover, and that therefore stay.
    pub(super) spares: OpMask,
    /// The slots in which it may take earlier facts that it had not seen, because it may be a clearing.
    pub(super) clears: [bool; SLOTS],
}

impl KeyEvent {
    /// The greater is the newer.
    pub(super) fn age(&self) -> (u64, Dot) {
        (self.op.hlc, self.op.dot)
    }

    pub(super) fn has_seen(&self, other: &Self) -> bool {
        self.past & other.bit != 0
    }

    pub(super) fn is_in(&self, mask: OpMask) -> bool {
        self.bit & mask != 0
    }

    pub(super) fn is_of(&self, kind: ValueKind) -> bool {
        self.kinds[kind as usize]
    }

    /// Whether it began a life of the key with a value of this type.
    pub(super) fn begins(&self, kind: ValueKind) -> bool {
        self.intent.resets && self.is_of(kind)
    }

    pub(super) fn is_renewal(&self) -> bool {
        self.intent.sets_end && !self.intent.resets
    }
}

/// Collects the bits of events.
pub(super) fn mask<'a>(events: impl Iterator<Item = &'a KeyEvent>) -> OpMask {
    events.fold(0, |mask, event| mask | event.bit)
}
