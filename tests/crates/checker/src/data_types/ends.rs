//! Rules 3 and 4: which end a value has.

use super::bounds::FactBounds;
use super::event::KeyEvent;
use super::explain::{Breach, ClientPort};
use super::reading::{FOREVER, ValueKind, ValueReading};
use super::request::OpMask;

impl FactBounds<'_> {
    /// A string has the end that it was written with, or that of its newest renewal.
    pub(super) fn check_own_end(
        &self,
        reading: &ValueReading,
        write: &KeyEvent,
        protocol: ClientPort,
    ) -> Result<(), Breach> {
        let setters = self.iter().filter(|it| it.bit == write.bit || it.is_renewal() && it.has_seen(write));
        let is_replaced =
            |old: &KeyEvent| setters.clone().any(|new| write.is_in(new.reach.renews_listed) && outranks(new, old));
        if setters.clone().any(|setter| setter.end == reading.end && !is_replaced(setter)) {
            return Ok(());
        }
        Err(("one-end", format!("{protocol:?} shows {reading:?}, which is not the end of op {}", write.op.number)))
    }

    /// A counter or a collection, which consists of the facts `shown`, has the newest end that hides no later write.
    pub(super) fn check_shared_end(
        &self,
        reading: &ValueReading,
        shown: OpMask,
        protocol: ClientPort,
    ) -> Result<(), Breach> {
        let kind = reading.datum.kind();
        let breach = |property, why: String| Err((property, format!("{protocol:?} shows {reading:?}, but {why}")));
        let carriers = self.among(self.may_end).filter(|it| it.end == reading.end && self.can_end(it, kind));
        let Some(reach) = carriers.map(KeyEvent::reach_of_end).max() else {
            return breach("one-end", "no write that counts has this end".to_owned());
        };
        // Exception `wrong-clock`: a renewal can end a write before its time. No other end takes anything from it.
        let has_ended = |fact: &KeyEvent| {
            self.iter().any(|it| it.is_renewal() && it.has_seen(fact) && it.end <= reading.end.min(fact.times.earliest))
        };
        if let Some(later) = self.among(shown).find(|fact| fact.times.earliest >= reach && !has_ended(fact)) {
            return breach("end-within-its-time", format!("op {} was written after this end", later.op.number));
        }
        let last_write = self.iter().map(|event| event.times.latest).max().unwrap_or(0);
        // Exception `whole-value`: a write that keeps the end can take it over from a value of another type.
        let is_carried = |end| self.iter().any(|event| event.end == end && event.is_of(kind));
        // Exception `copies`: a copied end competes, but it is only as new as it was at its source.
        let setters = self.iter().filter(|it| it.intent.sets_end || it.has_copy);
        let setters = setters.filter(|it| self.can_end(it, kind) || is_carried(it.end));
        let holds = |setter: &&KeyEvent| {
            // Exception `old-end`.
            let is_default = setter.intent.resets && setter.end == FOREVER;
            // Exception `touch-of-several`.
            let is_only = |other: ValueKind| other == ValueKind::Text || setter.is_of(other) == (other == kind);
            ValueKind::ALL.into_iter().all(is_only)
                && setter.is_in(self.kept_ends & !self.threatened(kind))
                && (setter.bit | setter.reach.renews_listed) & shown != 0
                && setter.end > last_write
                && setter.intent.sets_end
                && !is_default
                && setters.clone().all(|other| other.bit == setter.bit || outranks(setter, other))
        };
        match setters.clone().find(holds).filter(|newest| newest.end != reading.end) {
            Some(newest) => breach("one-end", format!("op {} set the newest end, {}", newest.op.number, newest.end)),
            None => Ok(()),
        }
    }
}

/// Whether the end that one event set is certainly newer than that of another.
fn outranks(new: &KeyEvent, old: &KeyEvent) -> bool {
    new.bit != old.bit && (new.op.hlc > old.times.stamp_limit || old.is_in(new.reach.renews))
}
