//! Explains what a node shows by the facts that it has, or says which rule forbids it.
//!
//! Clients give each increment a lowest bit of its own, and write numbers whose bits lie above these. So a sum tells
//! which increments it counts, and on top of which value.

use super::bounds::FactBounds;
use super::event::{KEY, KeyEvent, SLOTS, mask, slots_of};
use super::reading::{Datum, KINDS, PortReadings, Scalar, ValueKind, ValueReading, value_of};
use super::request::OpMask;
use crate::history::Dot;

/// The property that is violated, and how.
pub(super) type Breach = (&'static str, String);

/// For each slot, the facts that a value consists of.
pub(super) type Explanation = [OpMask; SLOTS];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientPort {
    Redis,
    Http,
}

/// The facts that can and that must be in a slot.
#[derive(Clone, Copy)]
struct SlotBounds {
    slot: usize,
    may: OpMask,
    must: OpMask,
}

/// One way to arrive at a scalar.
#[derive(Clone, Copy)]
struct Derivation<'a> {
    base: Option<&'a KeyEvent>,
    adds: OpMask,
}

impl Derivation<'_> {
    fn facts(self) -> OpMask {
        self.adds | self.base.map_or(0, |base| base.bit)
    }
}

impl<'a> FactBounds<'a> {
    /// Checks all that a node shows before any end has passed.
    pub(super) fn judge(&self, readings: &PortReadings) -> Result<(), Breach> {
        if let Some(reading) = &readings.redis {
            self.explain(reading, ClientPort::Redis)?;
        } else if let Some(lost) = ValueKind::ALL.into_iter().find(|kind| self.required(*kind) != 0) {
            return Err(("nothing-lost", format!("Redis shows nothing, but a {lost:?} was not removed")));
        }
        let mut listed = [0; KINDS];
        for reading in &readings.http {
            let facts = self.explain(reading, ClientPort::Http)?;
            listed[reading.datum.kind() as usize] |= facts.iter().fold(0, |all, facts| all | facts);
        }
        let has = |kind| readings.http.iter().any(|it| it.datum.kind() == kind && !matches!(it.datum, Datum::Plain(_)));
        for kind in ValueKind::ALL {
            // A number that an increment has continued is no sibling of its own.
            let plain = mask(self.iter().filter(|it| it.intent.writes[KEY].is_some() && !self.is_continued(it)));
            let is_missing = |event: &KeyEvent| match event.is_in(plain) {
                true => !self.is_listed(event, readings),
                false => !has(kind) && !event.is_in(listed[kind as usize]),
            };
            let required = self.required(kind) | plain & self.kept[KEY] & self.of_kind(kind);
            if let Some(lost) = self.among(required).find(|event| is_missing(event)) {
                return Err(("nothing-lost", format!("HTTP lacks the {kind:?} of op {}", lost.op.number)));
            }
        }
        Ok(())
    }

    /// A counter or a collection is as new as its last write. Exception `wrong-clock`: that can be older than an
    /// earlier one.
    fn least_age(&self, event: &KeyEvent) -> (u64, Dot) {
        let continues =
            |later: &&KeyEvent| later.intent.writes_value && !later.intent.resets && later.kinds == event.kinds;
        self.iter()
            .filter(|later| later.has_seen(event))
            .filter(continues)
            .map(KeyEvent::age)
            .fold(event.age(), Ord::min)
    }

    /// Returns the events that can make a value new. Exception `wrong-clock`: a renewal with a slow clock does not make
    /// a value older.
    fn standing(&self) -> OpMask {
        let standing = self.may.iter().fold(self.may_end, |all, facts| all | facts);
        let renewals = self.among(standing).filter(|it| it.is_renewal() && !it.intent.writes_value);
        renewals.fold(standing, |all, renewal| all | renewal.reach.takes_ends)
    }

    fn is_listed(&self, write: &KeyEvent, readings: &PortReadings) -> bool {
        readings.http.iter().any(|reading| write.intent.writes[KEY].map(Datum::Plain) == Some(reading.datum))
    }

    fn is_continued(&self, write: &KeyEvent) -> bool {
        let continues = |add: &KeyEvent| add.bit == write.bit || add.has_seen(write) && !add.intent.resets;
        write.is_of(ValueKind::Number) && self.iter().any(|add| add.intent.adds[KEY].is_some() && continues(add))
    }

    pub(super) fn of_kind(&self, kind: ValueKind) -> OpMask {
        mask(self.iter().filter(|event| event.is_of(kind)))
    }

    /// Returns the events with a fact of this type that must be shown, unless a newer value wins.
    fn required(&self, kind: ValueKind) -> OpMask {
        let kept = slots_of(kind).fold(0, |facts, slot| facts | self.kept[slot]);
        kept & self.of_kind(kind) & !self.threatened(kind)
    }

    pub(super) fn explain(&self, reading: &ValueReading, protocol: ClientPort) -> Result<Explanation, Breach> {
        let kind = reading.datum.kind();
        let expired = self.expired(kind, protocol == ClientPort::Redis);
        let bounds_of = |slot: usize| SlotBounds {
            slot,
            may: self.may[slot] & !expired,
            must: self.kept[slot] & !self.threatened(if slot == KEY { ValueKind::Number } else { kind }),
        };
        let mut facts = [0; SLOTS];
        let mut age = self.among(self.standing()).filter(|it| self.can_end(it, kind)).map(KeyEvent::age).max();
        match reading.datum {
            Datum::Collection { len, .. } | Datum::List { len, .. } => {
                let elements = reading.datum.elements();
                if len == 0 || len != elements.len() {
                    return Err(("length", format!("{protocol:?} shows {reading:?}")));
                }
                for (name, slot) in slots_of(kind).enumerate() {
                    facts[slot] = self.explain_element(bounds_of(slot), name, value_of(&elements, name), protocol)?;
                }
                self.check_shared_end(reading, facts.iter().fold(0, |all, facts| all | facts), protocol)?;
            }
            Datum::Plain(_) | Datum::Counter(_) => {
                let found = self.explain_string(bounds_of(KEY), reading, protocol)?;
                facts[KEY] = found.facts();
                if found.adds == 0 && (kind == ValueKind::Text || self.adds(KEY) == 0) {
                    age = found.base.map(KeyEvent::age);
                }
            }
        }
        let rivals = ValueKind::ALL.into_iter().filter(|other| *other != kind && protocol == ClientPort::Redis);
        match self
            .among(rivals.fold(0, |all, other| all | self.required(other)))
            .find(|it| Some(self.least_age(it)) > age)
        {
            Some(newer) => {
                Err(("newest-wins", format!("Redis shows {reading:?}, but op {} is newer", newer.op.number)))
            }
            None => Ok(facts),
        }
    }

    fn explain_element(
        &self,
        bounds: SlotBounds,
        name: usize,
        shown: Option<Scalar>,
        protocol: ClientPort,
    ) -> Result<OpMask, Breach> {
        let Some(scalar) = shown else {
            let Some(lost) = self.among(bounds.must).next() else { return Ok(0) };
            return Err(("nothing-lost", format!("{protocol:?} lacks element {name} of op {}", lost.op.number)));
        };
        let found = self.derivations(bounds, scalar).find(|found| self.is_complete(bounds, *found));
        found.map(Derivation::facts).ok_or_else(|| self.mismatch(bounds, scalar, &format!("element {name}"), protocol))
    }

    fn explain_string(
        &self,
        bounds: SlotBounds,
        reading: &ValueReading,
        protocol: ClientPort,
    ) -> Result<Derivation<'a>, Breach> {
        let scalar = match reading.datum {
            Datum::Plain(scalar) => scalar,
            Datum::Counter(sum) => Scalar::Number(sum),
            Datum::Collection { .. } | Datum::List { .. } => unreachable!("collections have elements"),
        };
        // Lives matter only to a number that is counted.
        let unexpired = bounds.may;
        let bounds = SlotBounds { may: self.may[KEY], ..bounds };
        let fits = |found: &Derivation| match (protocol, reading.datum) {
            _ if found.adds != 0 && found.facts() & !unexpired != 0 => false,
            (ClientPort::Redis, _) => self.is_complete(bounds, *found),
            (ClientPort::Http, Datum::Plain(_)) => found.adds == 0,
            (ClientPort::Http, _) => {
                let is_continued = found.base.is_none_or(|base| self.is_continued(base));
                found.adds != 0 && is_continued && bounds.must & self.adds(KEY) & !found.adds == 0
            }
        };
        let mut breach = None;
        for found in self.derivations(bounds, scalar).filter(fits) {
            let outcome = match found.base.filter(|_| found.adds == 0) {
                Some(write) => self.check_own_end(reading, write, protocol),
                None => self.check_shared_end(reading, found.facts(), protocol),
            };
            match outcome {
                Ok(()) => return Ok(found),
                Err(wrong_end) => breach = Some(wrong_end),
            }
        }
        Err(breach
            .unwrap_or_else(|| self.mismatch(SlotBounds { may: unexpired, ..bounds }, scalar, "the key", protocol)))
    }

    /// Iterates over the ways to get a scalar from the facts that may be shown.
    fn derivations(
        &self,
        SlotBounds { slot, may, .. }: SlotBounds,
        scalar: Scalar,
    ) -> impl Iterator<Item = Derivation<'a>> {
        let writes = self.among(may).filter(move |event| event.intent.writes[slot].is_some());
        let plain = writes.clone().filter(move |write| write.intent.writes[slot] == Some(scalar));
        let sums = writes.map(Some).chain([None]).filter_map(move |base| {
            let number = base.map_or(Some(Scalar::Number(0)), |base| base.intent.writes[slot]);
            let (Scalar::Number(sum), Some(Scalar::Number(number))) = (scalar, number) else { return None };
            let adds = self.addends(slot, may, sum.wrapping_sub(number)).filter(|adds| *adds != 0)?;
            Some(Derivation { base, adds })
        });
        plain.map(|write| Derivation { base: Some(write), adds: 0 }).chain(sums)
    }

    /// Returns the increments that have this sum. Those of zero are always among them.
    fn addends(&self, slot: usize, may: OpMask, mut sum: i64) -> Option<OpMask> {
        let adds = || self.among(may).filter_map(|event| Some((event.bit, event.intent.adds[slot]?)));
        let mut found = adds().filter(|(_, amount)| *amount == 0).fold(0, |all, (bit, _)| all | bit);
        while sum != 0 {
            let (bit, amount) = adds().find(|(_, amount)| amount.trailing_zeros() == sum.trailing_zeros())?;
            (found, sum) = (found | bit, sum.wrapping_sub(amount));
        }
        Some(found)
    }

    /// Rule 2: whether a derivation leaves out nothing but values that lose against it.
    fn is_complete(&self, SlotBounds { slot, may, must }: SlotBounds, found: Derivation) -> bool {
        // Exceptions `text-or-sum` and `whole-part`: such a write competes with the counter as a whole.
        let competes =
            |write: &KeyEvent| !matches!(write.intent.writes[slot], Some(Scalar::Number(_))) || write.reach.spares != 0;
        let base_age = found.base.map(KeyEvent::age);
        if let Some(write) = found.base.filter(|_| found.adds == 0) {
            let loses = |other: &KeyEvent| other.intent.adds[slot].is_none() || competes(write);
            return self.among(must).all(|other| Some(self.least_age(other)) <= base_age && loses(other));
        }
        let renewals = if slot == KEY { self.may_end & mask(self.iter().filter(|it| it.is_renewal())) } else { 0 };
        let counted = self.among(may).filter(|it| matches!(it.intent.writes[slot], None | Some(Scalar::Number(_))));
        let age = counted.chain(self.among(renewals)).map(KeyEvent::age).max();
        let loses = |write: &KeyEvent| Some(write.age()) <= if competes(write) { age } else { base_age };
        must & self.adds(slot) & !found.adds == 0
            && found.base.is_none_or(|base| base.reach.spares & found.adds == 0)
            && self.among(must).filter(|event| event.intent.writes[slot].is_some()).all(loses)
    }

    fn mismatch(&self, bounds: SlotBounds, scalar: Scalar, subject: &str, protocol: ClientPort) -> Breach {
        let is_derived = |may| self.derivations(SlotBounds { may, ..bounds }, scalar).next().is_some();
        let property = match (is_derived(bounds.may), is_derived(self.may[bounds.slot]), is_derived(OpMask::MAX)) {
            (true, ..) => "nothing-lost",
            (_, true, _) => "expired-stays-away",
            (.., true) => "removed-stays-away",
            _ => "exact-numbers",
        };
        let list = |facts| Vec::from_iter(self.among(facts).map(|event| event.op.number));
        let (must, may) = (list(bounds.must), list(bounds.may));
        (property, format!("{protocol:?} shows {scalar:?} for {subject}; it must count ops {must:?}, and may {may:?}"))
    }
}
