//! Writes the elements that a transaction changed, and a new *head*: the sibling that represents their collection in the key's
//! record.

use std::sync::Arc;

use super::builder::{EntryBuilder, PreparedEntry};
use super::change::{ElementChange, ElementChanges, ElementEdit, ExpiryChange, Restart};
use super::delete::remove_collections;
use super::legacy;
use super::next_op::{NextOp, Replacement};
use crate::causality::Hlc;
use crate::types::record::{
    CollectionType, CounterShard, ElementEntry, Expiry, Meta, Name, Score, Sibling, Siblings, Unreadable, Value,
};
use crate::types::view::{Collection, KeyValue, ScoreChange};

/// Writes the changes to a collection that still has elements after them.
pub(super) fn write(
    mut entry: EntryBuilder<'_>,
    changes: ElementChanges,
    expiry: ExpiryChange,
) -> Result<PreparedEntry, Unreadable> {
    let kind = changes.kind;
    let Some(value) = entry.value_on_redis()?.filter(|_| changes.continued.is_some()) else {
        let times = begin_life(&mut entry, changes)?;
        let replacement = entry.next.replace_all(entry.siblings);
        let expiry = entry.next.expiry_of(expiry);
        return Ok(finish_head(entry, kind, times, expiry, replacement));
    };
    remove_collections(&mut entry, Some(&changes))?;
    let times = Arc::new(Meta { ordinal: changes.last_ordinal(), ..entry.times_after(&value) });
    write_elements(&mut entry, changes, &times);
    let replacement = entry.next.replace(entry.siblings, |sibling| !outlasts_write(sibling, kind, &value));
    let ttl = expiry.ttl();
    let expiry = entry.expiry_after(&value, ttl);
    let mut prepared = finish_head(entry, kind, times, expiry, replacement);
    if ttl.is_some() {
        prepared.touch(value.members);
    }
    Ok(prepared)
}

/// Removes the last elements of a collection, and so deletes its key.
pub(super) fn empty(mut entry: EntryBuilder<'_>, changes: ElementChanges) -> Result<PreparedEntry, Unreadable> {
    debug_assert!(changes.elements.values().all(|element| element.value.is_none()));
    begin_life(&mut entry, changes)?;
    let replacement = entry.next.replace_all(entry.siblings);
    Ok(entry.finish_delete(replacement))
}

/// Creates the collection anew: writes the changed elements in place of all stored ones. Returns the metadata with the new
/// collection's start time.
fn begin_life(entry: &mut EntryBuilder<'_>, mut changes: ElementChanges) -> Result<Arc<Meta>, Unreadable> {
    changes.continued = None;
    remove_collections(entry, Some(&changes))?;
    let since = legacy::next_beginning(entry, changes.kind);
    let times = Arc::new(Meta { since, written: since, ordinal: changes.last_ordinal(), ..Meta::default() });
    write_elements(entry, changes, &times);
    Ok(times)
}

/// Whether a sibling of the key survives a write to the collection `value`, instead of being replaced by the write's own sibling.
fn outlasts_write(sibling: &Sibling, kind: CollectionType, value: &KeyValue<'_>) -> bool {
    let is_head = sibling.value.collection_type() == Some(kind);
    // If the key expired and was written again, the sibling that represented the expired collection (its head) stays for as long as
    // that collection's elements do.
    is_head && legacy::outlasts_write(sibling, value).unwrap_or_else(|| !value.has(sibling))
}

fn finish_head(
    entry: EntryBuilder<'_>,
    kind: CollectionType,
    times: Arc<Meta>,
    expiry: Expiry,
    Replacement { dots, resets }: Replacement,
) -> PreparedEntry {
    let meta = if resets.is_empty() { times } else { Meta { resets, ..Meta::clone(&times) }.into() };
    entry.finish(Value::Head(kind), expiry, dots, Some(meta))
}

/// Adds the changed elements to the entry. `times` is the metadata of the collection's new [head](Value::Head).
fn write_elements(entry: &mut EntryBuilder<'_>, changes: ElementChanges, times: &Arc<Meta>) {
    debug_assert!(times.since <= times.written);
    entry.elements.reserve_exact(changes.elements.len());
    entry.before.reserve_exact(changes.elements.len());
    for (address, change) in changes.elements {
        let element = element_entry(entry.next, changes.continued.as_ref(), address, &change, times);
        entry.push(element, change.stored);
    }
}

fn element_entry(
    next: NextOp,
    continued: Option<&Collection>,
    address: Name,
    change: &ElementChange,
    times: &Arc<Meta>,
) -> ElementEntry {
    let (value, Replacement { dots, resets }) = match (change.edit, continued) {
        (ElementEdit::Add(amount), Some(collection)) => {
            increment(next, collection, &change.stored, |shard| shard.plus(amount))
        }
        (ElementEdit::AddScore(amount), Some(collection)) => {
            increment(next, collection, &change.stored, |shard| amount.added_to(shard))
        }
        // A write to a stream's note (a metadata record) replaces only the shown values, because the new value is merged from those.
        // The hidden values from before the key expired stay: a new expiry that arrives late from a peer can make them visible
        // again.
        (_, Some(stream)) if address.is_note() && change.value.is_some() => {
            (written_value(next, stream.kind, change), next.replace(&change.stored, |sibling| stream.shows(sibling)))
        }
        _ => (written_value(next, address.kind(), change), next.replace_all(&change.stored)),
    };
    let over = legacy::stamp_over(next, continued, change);
    let name = (address.short().is_none() && value.is_some()).then(|| change.name.clone().into());
    let is_plain = resets.is_empty() && name.is_none() && over == Hlc(0);
    let ordinal = change.ordinal;
    let (value, meta) = match value {
        Some(value) if is_plain && ordinal == times.ordinal => (Some(value), Some(times.clone())),
        Some(value) => (Some(value), Meta { resets, name, over, ordinal, ..Meta::clone(times) }.shared()),
        None if is_plain => (None, None),
        None => (Some(Value::Tombstone), Meta { written: next.now, resets, over, ..Meta::default() }.shared()),
    };
    ElementEntry { name: address, value, replaces: dots, meta, cause: change.cause }
}

/// Returns the new counter shard of an increment, and the siblings that it replaces: this origin's shard, and the hidden values.
fn increment(
    next: NextOp,
    collection: &Collection,
    stored: &Siblings,
    add: impl FnOnce(CounterShard) -> CounterShard,
) -> (Option<Value>, Replacement) {
    let stored = &*next.with_own_shard(stored);
    let is_shown = |sibling: &Sibling| collection.shows(sibling) && sibling.meta().name.as_ref() == stored.long_name();
    let own = next.own_shard(stored.iter().filter(|sibling| is_shown(sibling)));
    let shard = Value::CounterShard(add(own).into());
    let is_hidden = |sibling: &Sibling| !is_shown(sibling) && !sibling.value.is_tombstone();
    (Some(shard), next.replace(stored, |sibling| next.is_own_shard(sibling) || is_hidden(sibling)))
}

/// Returns the value that replaces all siblings of an element; `None` for a delete.
fn written_value(next: NextOp, kind: CollectionType, change: &ElementChange) -> Option<Value> {
    let bytes = change.value.as_deref()?;
    Some(match (change.edit, kind) {
        (ElementEdit::Add(amount), _) => next.restarted_shard(Restart { base: None, amount }),
        (ElementEdit::AddScore(change), _) => next.restarted_shard(Restart { base: None, amount: change.to_total() }),
        (ElementEdit::RestartScore { base, change }, _) => {
            next.restarted_shard(Restart { base: base.map(ScoreChange::base), amount: change.to_total() })
        }
        (ElementEdit::Restart(restart), _) => next.restarted_shard(restart),
        (ElementEdit::Write, CollectionType::Hash | CollectionType::List | CollectionType::Stream) => {
            Value::from_bytes(bytes)
        }
        (ElementEdit::Write, CollectionType::Set) => Value::Member,
        (ElementEdit::Write, CollectionType::SortedSet) => {
            Value::Score(Score::from_bytes(bytes).unwrap_or(Score::ZERO))
        }
    })
}
