//! The names of keyspace notifications. An op holds effects and no commands. So an event is derived from what an *entry* (the part
//! of an op for one key) changed in the value that the Redis port shows. Where the change does not identify the command, the entry
//! names the command as its [cause](KeyCause).

use std::cmp::Ordering;

use super::collection::Collection;
use super::shown::{KeyValue, ShownValue};
use super::{legacy, stream};
use crate::causality::{Dot, Hlc, WallMs};
use crate::types::record::{
    BulkDelete, Cause, CollectionType, ElementEntry, End, Entry, Expiry, KeyCause, Siblings, Unreadable, Value,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// The letter in `notify-keyspace-events` that enables this event (see [`EventFlags`](super::EventFlags)).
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
    const PFADD: Self = Self { class: b'$', name: "pfadd" };
    const INCRBY: Self = Self { class: b'$', name: "incrby" };
    const HINCRBY: Self = Self { class: b'h', name: "hincrby" };
    const INCRBYFLOAT: Self = Self { class: b'$', name: "incrbyfloat" };
    const HINCRBYFLOAT: Self = Self { class: b'h', name: "hincrbyfloat" };

    /// Returns the events for written and for removed elements.
    fn of_elements(kind: CollectionType) -> [Self; 2] {
        let (class, names) = match kind {
            CollectionType::Hash => (b'h', ["hset", "hdel"]),
            CollectionType::Set => (b's', ["sadd", "srem"]),
            CollectionType::SortedSet => (b'z', ["zadd", "zrem"]),
            CollectionType::List => (b'l', ["rpush", "lrem"]),
            CollectionType::Stream => (b't', ["xadd", "xtrim"]),
        };
        names.map(|name| Self { class, name })
    }

    /// Returns the event of a command that replaces both the value and the expiry of a key, such as `RENAME` or `SUNIONSTORE`.
    fn of_replacement(cause: KeyCause) -> Option<Self> {
        let (class, name) = match cause {
            KeyCause::SInterStore => (b's', "sinterstore"),
            KeyCause::SUnionStore => (b's', "sunionstore"),
            KeyCause::SDiffStore => (b's', "sdiffstore"),
            KeyCause::ZInterStore => (b'z', "zinterstore"),
            KeyCause::ZUnionStore => (b'z', "zunionstore"),
            KeyCause::ZDiffStore => (b'z', "zdiffstore"),
            KeyCause::ZRangeStore => (b'z', "zrangestore"),
            KeyCause::SortStore => (b'l', "sortstore"),
            KeyCause::Rename => (b'g', "rename_to"),
            KeyCause::Move => (b'g', "move_to"),
            KeyCause::Copy => (b'g', "copy_to"),
            _ => return None,
        };
        Some(Self { class, name })
    }

    /// Returns the event of a command that changes a value in place.
    fn of_edit(cause: KeyCause) -> Option<Self> {
        let (class, name) = match cause {
            KeyCause::Append => (b'$', "append"),
            KeyCause::SetRange => (b'$', "setrange"),
            KeyCause::SetBit => (b'$', "setbit"),
            KeyCause::PfAdd => return Some(Self::PFADD),
            KeyCause::IncrByFloat => return Some(Self::INCRBYFLOAT),
            KeyCause::HIncrByFloat => return Some(Self::HINCRBYFLOAT),
            KeyCause::SPop => (b's', "spop"),
            KeyCause::ZRemRangeByRank => (b'z', "zremrangebyrank"),
            KeyCause::ZRemRangeByScore => (b'z', "zremrangebyscore"),
            KeyCause::ZRemRangeByLex => (b'z', "zremrangebylex"),
            KeyCause::XSetId => (b't', "xsetid"),
            KeyCause::XGroupSetId => (b't', "xgroup-setid"),
            _ => return None,
        };
        Some(Self { class, name })
    }

    fn of_delete(delete: &BulkDelete) -> Self {
        let [_, removed] = Self::of_elements(delete.kind);
        if delete.kind == CollectionType::List { Self { name: "ltrim", ..removed } } else { removed }
    }

    /// Returns the event for a changed element of a list, a sorted set or a stream, or for a removed element of any type.
    fn of_element(element: &ElementEntry) -> Option<Self> {
        let kind = element.name.kind();
        let [written, removed] = Self::of_elements(kind);
        let name = match (kind, element.cause, &element.value) {
            (CollectionType::Stream, ..) => stream::event_name(element)?,
            (_, Some(Cause::Push(End::First)), _) => "lpush",
            (CollectionType::List, Some(Cause::Pop(End::First)), _) => "lpop",
            (CollectionType::List, Some(Cause::Pop(End::Last)), _) => "rpop",
            (CollectionType::List, Some(Cause::Trim), _) => "ltrim",
            (_, Some(Cause::Pop(End::First)), _) => "zpopmin",
            (_, Some(Cause::Pop(End::Last)), _) => "zpopmax",
            _ if element.is_delete() => removed.name,
            (_, _, Some(Value::CounterShard(_))) => "zincr",
            (CollectionType::List, None, _) if element.replaces.is_empty() => "linsert",
            (CollectionType::List, None, _) => "lset",
            _ => written.name,
        };
        Some(Self { name, ..written })
    }
}

/// The value that the Redis port shows of a key, without the bytes of a string.
pub struct ShownKey {
    /// The counter or the collection that the key shows; `None` if it shows a string.
    combined: Option<ShownValue>,
    members: Vec<Dot>,
    expiry: Expiry,
}

impl ShownKey {
    pub(super) fn of(value: KeyValue<'_>) -> Self {
        let members = value.members.iter().map(|member| member.dot).collect();
        Self { members, expiry: value.life.expiry, combined: value.combined }
    }

    /// Whether two records of a member of this sorted set show the same score.
    pub fn has_same_score(&self, before: &Siblings, after: &Siblings) -> bool {
        let Some(set) = self.collection().filter(|set| set.kind == CollectionType::SortedSet) else { return false };
        set.score(before).is_some_and(|score| set.score(after) == Some(score))
    }

    fn collection(&self) -> Option<&Collection> {
        if let Some(ShownValue::Collection(collection)) = &self.combined { Some(collection) } else { None }
    }
}

/// An [`Entry`] (the part for one key) of the op `dot`, and what it did to its key.
pub struct KeyTransition<'a> {
    pub dot: Dot,
    pub hlc: Hlc,
    pub entry: &'a Entry,
    /// When the previous value was due to expire; `None` if the key had no value.
    pub old_end: Option<WallMs>,
    pub after: Option<ShownKey>,
    /// Whether the key is hidden after the write, because its session was deleted ([ended](Siblings::is_ended)).
    pub is_ended: bool,
    /// Whether all elements that the entry names [have the same score](ShownKey::has_same_score) as before.
    pub keeps_scores: bool,
}

impl KeyTransition<'_> {
    /// Returns the events in the order in which Redis sends them. `before` reads the previous value, which most entries don't need.
    pub fn events(
        &self,
        before: impl FnOnce(WallMs) -> Result<Option<ShownKey>, Unreadable>,
    ) -> Result<Vec<KeyEvent>, Unreadable> {
        let Some(after) = &self.after else { return self.events_of_delete(before) };
        let mut events = Vec::from_iter(self.old_end.is_none().then_some(KeyEvent::NEW));
        // The entry's value is not shown if a concurrent write has won.
        let is_shown = after.members.contains(&self.dot);
        // Find out whether this op has set the expiry, or has only kept an earlier one. An expiry's `stamp` is the clock reading of
        // the op that set it, so a kept expiry has a stamp from before this op.
        let is_renewed = after.expiry == self.entry.expiry && after.expiry.stamp >= self.hlc;
        let cause = self.entry.cause.filter(|_| is_shown);
        if let Some(event) = cause.and_then(KeyEvent::of_replacement) {
            events.push(event);
            if is_renewed && after.collection().is_some() && after.expiry.end().is_some() {
                events.push(KeyEvent::EXPIRE);
            }
            return Ok(events);
        }
        let is_heartbeat = is_renewed && self.entry.cause == Some(KeyCause::Set);
        if let Some(event) = cause.and_then(KeyEvent::of_edit) {
            events.push(event);
        } else if is_shown && self.repeats_hyperloglog() {
            // This `PFADD` changed nothing at the node that accepted it. It causes an event at this node only if it restores a
            // value that a concurrent write had removed or hidden.
            let shown = self.old_end.map(before).transpose()?.flatten().map(|old| old.members).unwrap_or_default();
            events.extend(self.entry.replaces.iter().any(|dot| !shown.contains(dot)).then_some(KeyEvent::PFADD));
        } else if is_heartbeat || (is_shown && self.entry.value.as_ref().is_some_and(Value::is_string)) {
            events.push(KeyEvent::SET);
        } else if is_shown && self.entry.value.as_ref().is_some_and(Value::is_float_shard) {
            events.push(KeyEvent::INCRBYFLOAT);
        } else if is_shown && self.entry.is_add() {
            events.push(KeyEvent::INCRBY);
        } else if !self.entry.is_touch() {
            let before = self.old_end.map(before).transpose()?.flatten();
            events.extend(self.differences(is_shown, before.as_ref(), after));
        }
        let has_other_end = self.old_end.unwrap_or(WallMs::NEVER) != after.expiry.at;
        match after.expiry.end() {
            Some(_) if is_renewed || has_other_end => events.push(KeyEvent::EXPIRE),
            None if has_other_end && !events.contains(&KeyEvent::SET) => events.push(KeyEvent::PERSIST),
            _ => {}
        }
        Ok(events)
    }

    /// Whether the entry is a `PFADD` that changed no register at the node that accepted it. Such an entry is the only write of a
    /// HyperLogLog that has no [`KeyCause`].
    fn repeats_hyperloglog(&self) -> bool {
        let is_hyperloglog = self.entry.meta.as_ref().is_some_and(|meta| meta.is_hyperloglog);
        is_hyperloglog && self.entry.cause.is_none() && !self.entry.is_touch()
    }

    /// Returns the events of an entry that leaves no value.
    fn events_of_delete(
        &self,
        before: impl FnOnce(WallMs) -> Result<Option<ShownKey>, Unreadable>,
    ) -> Result<Vec<KeyEvent>, Unreadable> {
        let Some(old_end) = self.old_end else { return Ok(Vec::new()) };
        let mut events = match self.entry.cause {
            // The entry writes to a session that was deleted. No reader sees this write, so its command causes no event.
            _ if self.is_ended && !self.entry.is_delete() => Vec::new(),
            Some(KeyCause::Flush) => return Ok(Vec::new()),
            Some(KeyCause::Evict) => return Ok(vec![KeyEvent { class: b'e', name: "evicted" }]),
            Some(KeyCause::Rename) => return Ok(vec![KeyEvent { name: "rename_from", ..KeyEvent::DEL }]),
            Some(KeyCause::Move) => return Ok(vec![KeyEvent { name: "move_from", ..KeyEvent::DEL }]),
            Some(KeyCause::LastElement) => match before(old_end)?.as_ref().and_then(ShownKey::collection) {
                Some(emptied) => self.events_by_element(true, emptied.kind),
                None => Vec::new(),
            },
            other => Vec::from_iter(other.and_then(KeyEvent::of_edit)),
        };
        events.push(KeyEvent::DEL);
        Ok(events)
    }

    /// Derives the events by comparing the key's value before and after the entry. `is_shown` says whether the sibling that the
    /// entry wrote is part of the value `after`.
    fn differences(&self, is_shown: bool, before: Option<&ShownKey>, after: &ShownKey) -> Vec<KeyEvent> {
        if let Some(new) = after.collection() {
            let old = before.and_then(ShownKey::collection).filter(|old| old.kind == new.kind);
            return match new.kind.is_ranked() && is_shown {
                true if old.is_some() && self.keeps_scores && self.entry.bulk_deletes.is_empty() => Vec::new(),
                true => self.events_by_element(old.is_some(), new.kind),
                false => self.element_events(is_shown, old, new),
            };
        }
        match (&after.combined, before) {
            (None, Some(before)) if before.members == after.members => Vec::new(),
            (None, _) => vec![KeyEvent::SET],
            (Some(_), Some(before)) if before.combined == after.combined => Vec::new(),
            (Some(ShownValue::Float(_)), _) => vec![KeyEvent::INCRBYFLOAT],
            (Some(_), _) => vec![KeyEvent::INCRBY],
        }
    }

    /// Returns one event for each kind of change among the elements. Events for writes come before those for removals, as when a
    /// client pushes to a list and then trims it.
    fn events_by_element(&self, had_elements: bool, kind: CollectionType) -> Vec<KeyEvent> {
        let elements = self.entry.elements.iter().filter(|element| element.name.kind() == kind);
        let (removed, written): (Vec<_>, Vec<_>) = elements.partition(|element| element.is_delete());
        let mut events = Vec::new();
        let bulk = self.entry.delete_of(kind).map(KeyEvent::of_delete);
        let removed = removed.into_iter().filter_map(KeyEvent::of_element).chain(bulk).filter(|_| had_elements);
        for event in written.into_iter().filter_map(KeyEvent::of_element).chain(removed) {
            if !events.contains(&event) {
                events.push(event);
            }
        }
        events
    }

    /// Derives the events of a collection by comparing its `old` and `new` states. `is_shown` says whether the sibling that the
    /// entry wrote to the key's record is one of those that form `new`. If not, the entry only deletes, or is a write that has lost
    /// to a concurrent one.
    fn element_events(&self, is_shown: bool, old: Option<&Collection>, new: &Collection) -> Vec<KeyEvent> {
        let growth = match old {
            None => Some(Ordering::Greater),
            Some(old) => new.count.zip(old.count).map(|(new, old)| new.cmp(&old)),
        };
        let ElementEffects { increments_whole, increments_float, assigns, adds, deletes, deletes_many } =
            ElementEffects::of(self.entry, new.kind, is_shown);
        let increments = increments_whole || increments_float;
        let writes_whole = is_shown && self.entry.value.as_ref().is_some_and(legacy::is_whole_collection);
        let has_removed = growth == Some(Ordering::Less)
            || deletes_many
            || (deletes && (growth.is_none() || increments || assigns || adds));
        let has_written = assigns
            || (adds && (growth != Some(Ordering::Equal) || has_removed))
            || (growth == Some(Ordering::Greater) && !increments)
            || (writes_whole && !has_removed);
        let [written, removed] = KeyEvent::of_elements(new.kind);
        let mut events = Vec::from_iter((old.is_some() && has_removed).then_some(removed));
        events.extend(has_written.then_some(written));
        events.extend(increments_whole.then_some(KeyEvent::HINCRBY));
        events.extend(increments_float.then_some(KeyEvent::HINCRBYFLOAT));
        events
    }
}

/// What an entry does to the elements of one type.
#[derive(Default)]
struct ElementEffects {
    increments_whole: bool,
    increments_float: bool,
    assigns: bool,
    adds: bool,
    deletes: bool,
    /// Whether the entry deletes elements that it does not name.
    deletes_many: bool,
}

impl ElementEffects {
    fn of(entry: &Entry, kind: CollectionType, is_shown: bool) -> Self {
        let mut effects = Self { deletes_many: entry.delete_of(kind).is_some(), ..Self::default() };
        for element in entry.elements.iter().filter(|element| element.name.kind() == kind) {
            match &element.value {
                Some(Value::CounterShard(shard)) if shard.is_float => effects.increments_float = is_shown,
                Some(Value::CounterShard(_)) => effects.increments_whole = is_shown,
                Some(Value::String(_)) => effects.assigns = is_shown,
                Some(Value::Member) => effects.adds = is_shown,
                None | Some(Value::Tombstone) => effects.deletes = is_shown,
                Some(other) => effects.deletes_many |= legacy::is_whole_collection(other),
            }
        }
        effects
    }
}
