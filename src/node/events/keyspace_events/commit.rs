//! Derives the events of a commit from its ops, and from the states of their keys before and after it. In this file, an *entry* is
//! an op's change of one key.

use std::collections::HashMap;

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::{KeyUpdate, Op};
use causeway_protocol::types::{Entry, KeyEvent, KeyStates, KeyTransition, Siblings, Unreadable};

use super::schedule::ExpirySchedule;

pub(super) struct CommitEvents<'a> {
    pub(super) before: &'a dyn KeyStates,
    pub(super) after: &'a dyn KeyStates,
    /// The current time for expiries (*cluster time*). If the expiry schedule has already reached a later time, that time is used.
    pub(super) now: WallMs,
    /// The time up to which expiries may be announced. It equals `now`, unless the node may be behind: then it is earlier, because
    /// an op that is still in flight may renew a key that expired between the two times.
    pub(super) present: WallMs,
    pub(super) schedule: &'a mut ExpirySchedule,
    /// The keys that the commit's earlier changes have written, each with its new siblings.
    pub(super) written: HashMap<&'a str, &'a Siblings>,
}

impl<'a> CommitEvents<'a> {
    /// Returns the events for `entry`, an op's change of one key, and updates that key in the expiry schedule.
    ///
    /// Subscribers get one `expired` event each time a key expires. Normally the expiry schedule causes that event. This function
    /// returns it instead in two cases: the change replaces an expired value whose event was not sent yet, or the new value expires
    /// at a time that both the schedule and [`Self::present`] have already passed.
    pub(super) fn of_entry(
        &mut self,
        op: &Op,
        entry: &Entry,
        update: &'a KeyUpdate,
    ) -> Result<Vec<KeyEvent>, Unreadable> {
        let Self { before, after, now, present, .. } = *self;
        let key = &update.key;
        let earlier = self.written.insert(key, &update.siblings);
        let previous = || match earlier {
            Some(siblings) => Ok((siblings.clone(), after)),
            None => before.siblings_in_line(key).map(|siblings| (siblings, before)),
        };
        let old_end = match update.before.shown_until {
            Some(end) => end,
            None => previous().and_then(|(siblings, records)| siblings.last_end(key, records))?,
        };
        let new_end = update.siblings.last_end(key, after)?;
        let is_unannounced = old_end <= now && old_end != new_end && !self.schedule.was_taken(old_end, key);
        self.schedule.change(key, old_end, new_end);

        let came_in_time = entry.is_touch() || (old_end > present && op.hlc.wall() < old_end);
        let had_value = old_end > now || (is_unannounced && came_in_time);
        let writes_nothing = entry.is_delete() || (!had_value && (entry.is_touch() || old_end == new_end));
        // A write may arrive after its value has expired, for example after a partition. It still counts as writing a value, so
        // that subscribers get the same events as on the node that made the write.
        let has_value = new_end > now || (new_end > WallMs(0) && !writes_nothing);
        let shown = if has_value { update.siblings.shown_before(new_end, key, after)? } else { None };
        let old_end = had_value.then_some(old_end);
        let mut elements = update.elements.iter().filter(|change| !change.name.is_by_score());
        let keeps_scores = shown
            .as_ref()
            .is_some_and(|shown| elements.all(|change| shown.has_same_score(&change.before, &change.after)));
        let is_ended = update.siblings.is_ended();
        let transition =
            KeyTransition { dot: op.dot, hlc: op.hlc, entry, old_end, after: shown, is_ended, keeps_scores };
        let mut events = transition
            .events(|end| previous().and_then(|(siblings, records)| siblings.shown_before(end, key, records)))?;
        if is_unannounced && !had_value {
            events.insert(0, KeyEvent::EXPIRED);
        }
        if has_value && self.schedule.was_taken(new_end, key) {
            if new_end <= present {
                events.push(KeyEvent::EXPIRED);
            } else {
                self.schedule.add_late((new_end, key.clone()));
            }
        }
        Ok(events)
    }
}
