//! The `change` events of a watch.
//!
//! An event has *entries*. Each entry sets or deletes one value of a key. A client stores each value under a dot, and `replaces`
//! lists the dots of the values that the client must drop.
//!
//! A counter or a collection consists of several siblings, and the client stores it under the dot of one of them. So an entry
//! that changes such a value lists all these siblings in `replaces`. A write may delete such a value only in part. The remainder
//! (the *rest*) then gets its own entry, with the dot of a sibling that remains.
//!
//! In a session database, a stale sibling hides all values of its key: the session has *ended*. If that is the state after an op,
//! the op's entry has no value, and replaces all values of the key. A later op may delete the stale sibling, so that older values
//! are visible again. Each of these values then gets its own entry, like a rest.

use std::sync::{Arc, OnceLock};

use axum::body::Bytes;
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Op;
use causeway_protocol::types::{CollectionType, Entry, ShownValue, Value};
use causeway_storage::{EntryFact, EntryNote, EntrySum, LogId};
use serde::Serialize;

use super::collections::{CollectionDetail, CollectionReader, CurrentCollection};
use super::cursor::Cursor;
use crate::common::access::KeyAccess;
use crate::common::encoding::{EncodedValue, Encoding};
use crate::common::problem::Problem;
use crate::common::sse::{self, EventName};
use crate::common::view::{ValueDetails, time, trace_id};

/// The keys that a watch reports.
#[derive(Clone)]
pub(super) struct WatchedKeys {
    pub(super) prefix: Arc<str>,
    /// Whether the watch is for the single key `prefix`, and not for all keys that begin with it.
    pub(super) is_exact: bool,
    pub(super) access: KeyAccess,
}

impl WatchedKeys {
    fn contains(&self, key: &str) -> bool {
        if self.is_exact { *key == *self.prefix } else { key.starts_with(&*self.prefix) && self.access.may_read(key) }
    }
}

/// An op of the log, decoded once for all watches.
pub(super) struct LoggedChange {
    log: LogId,
    position: u64,
    op: Op,
    notes: Vec<EntryNote>,
    /// The size of the op in the log.
    pub(super) bytes: usize,
    /// Caches the encoded event for the watches that match all keys of the op. That is the usual case for a watch that matches any
    /// of them. An event that shows a collection is not cached.
    whole: OnceLock<Bytes>,
}

#[derive(Serialize)]
struct ChangeView<'a> {
    dot: String,
    node: u32,
    written_at: String,
    trace_id: Option<String>,
    entries: Vec<EntryView<'a>>,
}

#[derive(Default, Serialize)]
struct EntryView<'a> {
    key: &'a str,
    /// The id (a dot) under which the watching client must store the value, so that later events can name it in `replaces`. `None`
    /// if that id is the dot of the op.
    #[serde(skip_serializing_if = "Option::is_none")]
    dot: Option<String>,
    value: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    #[serde(flatten)]
    details: ValueDetails,
    replaces: Vec<String>,
}

impl<'a> EntryView<'a> {
    fn new(key: &'a str, (value, details): (Option<Arc<str>>, ValueDetails)) -> Self {
        Self { key, value, details, ..Self::default() }
    }

    fn of_value(key: &'a str, shown: &ShownValue) -> Self {
        let is_counter = matches!(shown, ShownValue::Counter(_));
        Self::new(key, ValueDetails::split(Encoding::Text.encode(shown), is_counter, None))
    }

    fn of_sum(key: &'a str, sum: EntrySum) -> Self {
        let mut view = Self::of_value(key, &sum.sum.into());
        view.replace(sum.previous.iter().flatten());
        view
    }

    fn of_collection(
        entry: &'a Entry,
        kind: CollectionType,
        current: &CurrentCollection,
        reader: &mut CollectionReader,
    ) -> Result<Self, Problem> {
        let key = &entry.key;
        let (encoded, count) = match (&current.shown, reader.detail) {
            (None, _) => (EncodedValue::default(), None),
            (Some((collection, _)), CollectionDetail::Whole) => (reader.encode(key, collection)?, None),
            (Some((collection, _)), CollectionDetail::Count) => {
                (EncodedValue::default(), Some(reader.count(key, collection)?))
            }
        };
        let mut view = Self { count, ..Self::new(key, ValueDetails::split(encoded, false, Some(kind))) };
        view.details.expires_at = current.shown.as_ref().and_then(|(_, end)| *end).map(time);
        view.replace(&current.earlier_heads);
        Ok(view)
    }

    fn replace<'d>(&mut self, dots: impl IntoIterator<Item = &'d Dot>) {
        for dot in dots.into_iter().map(Dot::to_string) {
            if !self.replaces.contains(&dot) {
                self.replaces.push(dot);
            }
        }
    }
}

/// Collects the items of an event's JSON field `entries` for one key that the op changes. One changed key can lead to several
/// items, such as the written value and the remainder of a partly deleted counter.
struct KeyEntries<'a> {
    /// The value that the op wrote; `None` if the op only deletes.
    written: Option<EntryView<'a>>,
    /// One entry for each counter or collection of the key that the op has deleted only in part, with the value that remains.
    rests: Vec<EntryView<'a>>,
    replaces: Vec<Dot>,
    is_ended: bool,
    /// Whether the op deletes a stale sibling in a session database, so that the values that this sibling hid are visible again.
    reveals: bool,
}

impl<'a> KeyEntries<'a> {
    fn new(entry: &'a Entry, notes: &[EntryNote]) -> Self {
        let mut entries = Self {
            written: None,
            rests: Vec::new(),
            replaces: entry.replaces.clone(),
            is_ended: false,
            reveals: false,
        };
        let mut sum = None;
        for note in notes {
            match note.fact {
                EntryFact::Sum(noted) => sum = Some(noted),
                EntryFact::Ended { hidden } => {
                    entries.is_ended = true;
                    entries.replaces.extend(hidden);
                }
                EntryFact::Revealed => entries.reveals = true,
            }
        }
        if !entries.is_ended {
            entries.add_value(entry, sum);
        }
        entries
    }

    /// Adds the string or the counter that `entry` has written. If `entry` deletes a counter only in part, adds the remaining sum.
    fn add_value(&mut self, entry: &'a Entry, sum: Option<EntrySum>) {
        let key = &*entry.key;
        let mut written = match &entry.value {
            // Clients see a counter's sum, never a single counter shard. For an increment, `sum` is `None` if the counter had
            // already expired when the op arrived.
            _ if entry.is_add() => sum.map(|sum| EntryView::of_sum(key, sum)),
            Some(Value::String(string)) => Some(EntryView::of_value(key, &ShownValue::String(string.clone()))),
            _ => None,
        };
        if let Some(Value::CounterShard(shard)) = &entry.value {
            self.replaces.extend(shard.continues);
        }
        let rest = sum.filter(|_| !entry.is_add()).map(|sum| EntryView {
            dot: sum.previous.map(|[latest, _]| latest.to_string()),
            ..EntryView::of_sum(key, sum)
        });
        if let Some(view) = &mut written {
            view.details.expires_at = entry.expiry.end().map(time);
        }
        self.written = written;
        self.rests.extend(rest);
    }

    /// Adds the values of a session that are visible again, because the op has deleted the stale sibling that hid them. Skips a
    /// value that the op also changes, because the event already has an entry for it.
    fn add_revealed(&mut self, entry: &'a Entry, position: u64, reader: &mut CollectionReader) -> Result<(), Problem> {
        for value in reader.earlier_values(&entry.key, position)? {
            let dot = Some(value.dot.to_string());
            let mut view = match &value.value {
                ShownValue::Collection(it) if changed_collections(entry).any(|kind| kind == it.kind) => continue,
                ShownValue::Collection(it) => {
                    EntryView::of_collection(entry, it.kind, &reader.find(&entry.key, it.kind, position)?, reader)?
                }
                ShownValue::Counter(_) | ShownValue::Float(_) if entry.may_change_sum() => continue,
                shown => EntryView::of_value(&entry.key, shown),
            };
            view.details.expires_at = value.expiry.end().map(time);
            self.rests.push(EntryView { dot, ..view });
        }
        Ok(())
    }

    fn add_collections(
        &mut self,
        entry: &'a Entry,
        position: u64,
        reader: &mut CollectionReader,
    ) -> Result<(), Problem> {
        if self.is_ended {
            return Ok(());
        }
        if self.reveals {
            self.add_revealed(entry, position, reader)?;
        }
        for kind in changed_collections(entry) {
            let current = reader.find(&entry.key, kind, position)?;
            if entry.collection_type() == Some(kind) {
                self.written = Some(EntryView::of_collection(entry, kind, &current, reader)?);
            } else if let (Some(head), Some(_)) = (current.earlier_heads.last(), &current.shown) {
                let rest = EntryView::of_collection(entry, kind, &current, reader)?;
                self.rests.push(EntryView { dot: Some(head.to_string()), ..rest });
            } else {
                self.replaces.extend(current.earlier_heads);
            }
        }
        Ok(())
    }

    /// Appends this key's items of the event to `views`. The item with the value that the op wrote comes last. Appends nothing if
    /// the op only deletes elements that readers could not see anyway, such as those left from an expired collection.
    fn finish(self, entry: &'a Entry, views: &mut Vec<EntryView<'a>>) {
        let Self { written, rests, replaces, is_ended, reveals: _ } = self;
        let is_delete = rests.is_empty() && (is_ended || !entry.changes_elements() || !replaces.is_empty());
        let last = written.or_else(|| is_delete.then(|| EntryView { key: &entry.key, ..EntryView::default() }));
        let first = views.len();
        views.extend(rests.into_iter().chain(last));
        if let Some(view) = views[first..].last_mut() {
            view.replace(&replaces);
        }
    }
}

/// Iterates over the types of the collections that `entry`, an op's change to one key, writes to or deletes elements from.
fn changed_collections(entry: &Entry) -> impl Iterator<Item = CollectionType> {
    let is_changed = |kind: &CollectionType| {
        entry.collection_type() == Some(*kind)
            || entry.delete_of(*kind).is_some()
            || entry.elements.iter().any(|element| element.name.kind() == *kind)
    };
    CollectionType::ALL.into_iter().filter(is_changed)
}

impl LoggedChange {
    pub(super) fn new(log: LogId, position: u64, op: Op, notes: Vec<EntryNote>, bytes: usize) -> Self {
        Self { log, position, op, notes, bytes, whole: OnceLock::new() }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the cursor from which a client resumes after this change.
    pub(super) fn cursor(&self) -> Cursor {
        Cursor::AfterOp { position: self.position, dot: self.op.dot, log: self.log }
    }

    /// Iterates over the keys whose values the op may change.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.changes().map(|(_, entry)| &*entry.key)
    }

    /// Returns whether the event for these keys must read from the store. If so, use [`Self::event_with`] instead of
    /// [`Self::event`].
    pub(super) fn needs_store(&self, keys: &WatchedKeys) -> bool {
        let reveals = |index| self.notes_of(index).iter().any(|note| note.fact == EntryFact::Revealed);
        self.watched(keys).any(|(index, entry)| changed_collections(entry).next().is_some() || reveals(index))
    }

    /// Returns the event for a watch of `keys`; `None` if the op changes none of their values. Use this only if
    /// [`Self::needs_store`] is false.
    pub(super) fn event(&self, keys: &WatchedKeys) -> Option<Bytes> {
        let event = || {
            let mut views = Vec::new();
            self.watched(keys).for_each(|(index, entry)| self.key_entries(index, entry).finish(entry, &mut views));
            self.encode(views)
        };
        match self.watched(keys).count() {
            0 => None,
            all if all == self.changes().count() => Some(self.whole.get_or_init(event).clone()),
            _ => Some(event()),
        }
    }

    /// Like [`Self::event`], but also for events that need data from the store: collections, and values that the op has made
    /// visible again. Reading them can take long.
    pub(super) fn event_with(
        &self,
        keys: &WatchedKeys,
        reader: &mut CollectionReader,
    ) -> Result<Option<Bytes>, Problem> {
        if !self.needs_store(keys) {
            return Ok(self.event(keys));
        }
        reader.begin_event();
        let mut views = Vec::new();
        for (index, entry) in self.watched(keys) {
            let mut entries = self.key_entries(index, entry);
            entries.add_collections(entry, self.position, reader)?;
            entries.finish(entry, &mut views);
        }
        Ok((!views.is_empty()).then(|| self.encode(views)))
    }

    /// Iterates over the op's entries (its changes to single keys), each with its index in the op. Skips the entries that only
    /// change an expiry or only remove tombstones.
    fn changes(&self) -> impl Iterator<Item = (u32, &Entry)> {
        (0..).zip(&self.op.entries).filter(|(_, entry)| !entry.is_touch() && !entry.removes_only_tombstones())
    }

    fn watched(&self, keys: &WatchedKeys) -> impl Iterator<Item = (u32, &Entry)> {
        self.changes().filter(|(_, entry)| keys.contains(&entry.key))
    }

    fn key_entries<'a>(&self, index: u32, entry: &'a Entry) -> KeyEntries<'a> {
        KeyEntries::new(entry, self.notes_of(index))
    }

    fn notes_of(&self, entry: u32) -> &[EntryNote] {
        let rest = &self.notes[self.notes.partition_point(|note| note.entry < entry)..];
        &rest[..rest.partition_point(|note| note.entry == entry)]
    }

    fn encode(&self, entries: Vec<EntryView>) -> Bytes {
        let op = &self.op;
        let view = ChangeView {
            dot: op.dot.to_string(),
            node: op.dot.origin.node.0,
            written_at: time(op.hlc.wall()),
            trace_id: trace_id(op.trace),
            entries,
        };
        sse::event(EventName::Change, Some(&self.cursor()), &view)
    }
}
