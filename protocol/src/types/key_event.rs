//! The names of keyspace notifications. An op holds effects and no commands, so an event names what an entry changed in the
//! value that the Redis port shows.

use std::cmp::Ordering;

use super::address::End;
use super::collection::Collection;
use super::entry::{Cause, ElementEntry, Entry};
use super::expiry::Expiry;
use super::key_state::{Port, newest_value};
use super::records::{KeyStates, Unreadable};
use super::siblings::Siblings;
use super::value::{CollectionType, ShownValue, Value};
use crate::causality::{Dot, Hlc, WallMs};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// The letter of its [flag](super::EventFlags).
    pub class: u8,
    pub name: &'static str,
}

impl KeyEvent {
    pub const EXPIRED: Self = Self { class: b'x', name: "expired" };
    const NEW: Self = Self { class: b'n', name: "new" };
    const DEL: Self = Self { class: b'g', name: "del" };
    const EXPIRE: Self = Self { class: b'g', name: "expire" };
    const PERSIST: Self = Self { class: b'g', name: "persist" };
    const SET: Self = Self { class: b'$', name: "set" };
    const INCRBY: Self = Self { class: b'$', name: "incrby" };
    const HINCRBY: Self = Self { class: b'h', name: "hincrby" };

    /// Returns the events for written and for removed elements.
    fn of_elements(kind: CollectionType) -> [Self; 2] {
        let (class, names) = match kind {
            CollectionType::Hash => (b'h', ["hset", "hdel"]),
            CollectionType::Set => (b's', ["sadd", "srem"]),
            CollectionType::SortedSet => (b'z', ["zadd", "zrem"]),
            CollectionType::List => (b'l', ["rpush", "lrem"]),
        };
        names.map(|name| Self { class, name })
    }

    /// Returns the event for an element of a list or a sorted set.
    fn of_ordered(element: &ElementEntry) -> Self {
        let kind = element.name.kind();
        let [written, removed] = Self::of_elements(kind);
        let name = match (kind, element.cause, &element.value) {
            (_, Some(Cause::Push(End::First)), _) => "lpush",
            (CollectionType::List, Some(Cause::Pop(End::First)), _) => "lpop",
            (CollectionType::List, Some(Cause::Pop(End::Last)), _) => "rpop",
            (CollectionType::List, Some(Cause::Trim), _) => "ltrim",
            (_, Some(Cause::Pop(End::First)), _) => "zpopmin",
            (_, Some(Cause::Pop(End::Last)), _) => "zpopmax",
            (_, _, None | Some(Value::Tombstone | Value::Clearing)) => removed.name,
            (_, _, Some(Value::Part(_))) => "zincr",
            (CollectionType::List, None, _) if element.replaces.is_empty() => "linsert",
            (CollectionType::List, None, _) => "lset",
            _ => written.name,
        };
        Self { name, ..written }
    }
}

/// The value that the Redis port shows of a key, without the bytes of a string.
pub struct ShownKey {
    /// `None` for a string.
    combined: Option<ShownValue>,
    newest: Dot,
    members: Vec<Dot>,
    expiry: Expiry,
}

impl ShownKey {
    fn collection(&self) -> Option<&Collection> {
        if let Some(ShownValue::Collection(collection)) = &self.combined { Some(collection) } else { None }
    }
}

impl Siblings {
    /// Returns the [end](Expiry::at) after which the Redis port never shows the key; 0 if it has no value.
    pub fn last_end(&self, key: &str, records: &dyn KeyStates) -> Result<WallMs, Unreadable> {
        let mut end = WallMs(0);
        self.each_shown_span(key, records, |span| end = span.until.unwrap_or(Expiry::UNSET.at)).map(|()| end)
    }

    /// Returns what the Redis port shows just before the key's [`last_end`](Self::last_end).
    pub fn shown_before(
        &self,
        end: WallMs,
        key: &str,
        records: &dyn KeyStates,
    ) -> Result<Option<ShownKey>, Unreadable> {
        let last = WallMs(end.0.saturating_sub(1));
        Ok(newest_value(self.present_values(Port::Redis, last, key, records)?, last).map(|value| ShownKey {
            newest: value.newest.dot,
            members: value.members.iter().map(|member| member.dot).collect(),
            expiry: value.life.expiry,
            combined: value.combined,
        }))
    }
}

/// An entry of the op `dot`, and what it did to its key.
pub struct KeyTransition<'a> {
    pub dot: Dot,
    pub hlc: Hlc,
    pub entry: &'a Entry,
    /// The end of the previous value; `None` if there was none.
    pub old_end: Option<WallMs>,
    pub after: Option<ShownKey>,
}

impl KeyTransition<'_> {
    /// Returns the events in the order of Redis. `before` reads the previous value, which most entries don't need.
    pub fn events(
        &self,
        before: impl FnOnce(WallMs) -> Result<Option<ShownKey>, Unreadable>,
    ) -> Result<Vec<KeyEvent>, Unreadable> {
        let Some(after) = &self.after else { return Ok(Vec::from_iter(self.old_end.map(|_| KeyEvent::DEL))) };
        let mut events = Vec::from_iter(self.old_end.is_none().then_some(KeyEvent::NEW));
        // A concurrent write may have won.
        let is_shown = after.members.contains(&self.dot);
        if is_shown && self.entry.value.as_ref().is_some_and(Value::is_string) {
            events.push(KeyEvent::SET);
        } else if is_shown && self.entry.is_add() {
            events.push(KeyEvent::INCRBY);
        } else if !self.entry.is_touch() {
            let before = self.old_end.map(before).transpose()?.flatten();
            let differs = |is_equal: &dyn Fn(&ShownKey) -> bool| !before.as_ref().is_some_and(is_equal);
            match &after.combined {
                None => events.extend(differs(&|old| old.newest == after.newest).then_some(KeyEvent::SET)),
                Some(ShownValue::Collection(new)) => {
                    let old = before.as_ref().and_then(ShownKey::collection).filter(|old| old.kind == new.kind);
                    match new.kind.is_ordered() && is_shown {
                        true => events.extend(self.ordered_events(old.is_some(), new.kind)),
                        false => events.extend(self.element_events(is_shown, old, new)),
                    }
                }
                Some(_) => events.extend(differs(&|old| old.combined == after.combined).then_some(KeyEvent::INCRBY)),
            }
        }
        // A write that keeps an expiry has it with an older stamp.
        let is_renewed = after.expiry == self.entry.expiry && after.expiry.stamp >= self.hlc;
        let has_other_end = self.old_end.unwrap_or(Expiry::UNSET.at) != after.expiry.at;
        match after.expiry.end() {
            Some(_) if is_renewed || has_other_end => events.push(KeyEvent::EXPIRE),
            None if has_other_end && !events.contains(&KeyEvent::SET) => events.push(KeyEvent::PERSIST),
            _ => {}
        }
        Ok(events)
    }

    /// Returns one event for each kind of change in an entry that wrote a head. Writes come first, as when a list is capped.
    fn ordered_events(&self, had_elements: bool, kind: CollectionType) -> Vec<KeyEvent> {
        let elements = self.entry.elements.iter().filter(|element| element.name.kind() == kind);
        let (removed, written): (Vec<_>, Vec<_>) =
            elements.partition(|it| matches!(it.value, None | Some(Value::Tombstone | Value::Clearing)));
        let mut events = Vec::new();
        for event in written.into_iter().chain(removed.into_iter().filter(|_| had_elements)).map(KeyEvent::of_ordered) {
            if !events.contains(&event) {
                events.push(event);
            }
        }
        events
    }

    /// `is_shown` tells whether the entry wrote a head of `new`. If not, it is a delete, a cleanup, or a write that has lost.
    fn element_events(
        &self,
        is_shown: bool,
        old: Option<&Collection>,
        new: &Collection,
    ) -> impl Iterator<Item = KeyEvent> + use<> {
        let growth = old.map_or(Some(Ordering::Greater), |old| Some(new.known_len()?.cmp(&old.known_len()?)));
        let elements = self.entry.elements.iter().filter(|element| element.name.kind() == new.kind);
        let has = |wanted: fn(&Option<Value>) -> bool| elements.clone().any(|element| wanted(&element.value));
        let increments = is_shown && has(|it| matches!(it, Some(Value::Part(_))));
        let assigns = is_shown && has(|it| matches!(it, Some(Value::String(_))));
        let adds = is_shown && has(|it| matches!(it, Some(Value::Member)));
        let deletes = is_shown && has(|it| matches!(it, None | Some(Value::Tombstone)));
        let is_old_map = is_shown && matches!(self.entry.value, Some(Value::OldMap(_)));
        let has_removed = growth == Some(Ordering::Less)
            || has(|it| matches!(it, Some(Value::Clearing)))
            || (deletes && (growth.is_none() || increments || assigns || adds));
        let has_written = assigns
            || (adds && (growth != Some(Ordering::Equal) || has_removed))
            || (growth == Some(Ordering::Greater) && !increments)
            || (is_old_map && !has_removed);
        let [written, removed] = KeyEvent::of_elements(new.kind);
        let events = [(old.is_some() && has_removed, removed), (has_written, written), (increments, KeyEvent::HINCRBY)];
        events.into_iter().filter_map(|(has_happened, event)| has_happened.then_some(event))
    }
}
