//! Reaps the [garbage](crate::types::DueGarbage) of a key, such as its expired values, tombstones and resets.

use super::builder::{EntryBuilder, PreparedEntry};
use super::next_op::Replacement;
use super::{delete, legacy};
use crate::causality::Dot;
use crate::types::record::{
    CollectionType, KeyCause, Name, ReapHorizon, RecordClass, Sibling, Siblings, Unreadable, Value,
};
use crate::types::view::legacy::needs_tombstones;
use crate::types::view::{DueGarbage, StableOps};

/// Reaps the garbage among the elements `names`, and among the key's siblings. Returns `None` if there is none. An expired
/// collection that has more elements than `names` is reaped whole, by a bulk delete.
pub(super) fn remove(
    mut entry: EntryBuilder<'_>,
    mut names: Vec<Name>,
    horizon: ReapHorizon,
) -> Result<Option<PreparedEntry>, Unreadable> {
    let key = entry.siblings;
    let garbage = key.garbage(horizon);
    if garbage.takes_session() {
        return super::key::delete(entry).map(Some);
    }
    for kind in CollectionType::ALL.into_iter().filter(|kind| garbage.takes_all(*kind)) {
        if key.element_counts.values(kind) > names.len() as u64 {
            delete::remove_expired(&mut entry, kind)?;
            names.retain(|name| name.kind() != kind);
        }
    }
    let notes = Vec::from_iter(names.extract_if(.., |name| name.is_note()));
    for name in names {
        remove_element(&mut entry, &garbage, name)?;
    }
    // A stream's notes (its metadata records, such as consumer groups) are reaped last. A stream entry may have arrived since
    // `names` was collected. If a later expiry arrives from a peer and makes that entry visible again, consumer groups need the
    // notes to find it.
    if !notes.is_empty() && !garbage.takes_entries_of(&entry.element_counts_after()) {
        for name in notes {
            remove_element(&mut entry, &garbage, name)?;
        }
    }
    let element_counts = entry.element_counts_after();
    let takes_elements = !entry.elements.is_empty() || !entry.bulk_deletes.is_empty();
    // A key's tombstone without resets has one purpose: it keeps the key's record in existence while the key has element records.
    // So it is reaped together with the last element record.
    let takes_last_element = element_counts.is_empty() && takes_elements;
    let is_spent =
        |sibling: &Sibling| takes_last_element && sibling.value.is_tombstone() && sibling.meta().resets.is_empty();
    // The records of shown members of a sorted set may still hold hidden scores from before the key expired and was written again.
    // Readers learn that only from the old head (the sibling that represented the expired set in the key's record). So keep that
    // head until the search for garbage finds no more elements.
    let may_have_scores = takes_elements && element_counts.values(CollectionType::SortedSet) > 0;
    let waits = |sibling: &Sibling| may_have_scores && sibling.value == Value::Head(CollectionType::SortedSet);
    let is_garbage = |sibling: &Sibling| garbage.takes_from_key(key, sibling, &element_counts) && !waits(sibling);
    let mut replacement = entry.next.discard(key, |sibling| is_spent(sibling) || is_garbage(sibling));
    // Drop a reset only if its retention time has ended by `horizon`, the time up to which this node may reap. That can lag behind
    // the current time. The node used the same horizon to decide that the tombstone with this reset may be reaped.
    replacement.resets.retain(|reset| reset.kept_until() > horizon.at || key.has_shard_of(reset));
    if replacement.dots.is_empty() && !takes_elements {
        return Ok(None);
    }
    Ok(Some(finish(entry, replacement)))
}

/// Reaps the spent tombstones of the elements `names`: those that, according to `stable`, no node needs any more. Also reaps the
/// key's own spent tombstones if no element record is left. Returns `None` if there is nothing to reap.
pub(super) fn remove_spent(
    mut entry: EntryBuilder<'_>,
    names: Vec<Name>,
    stable: &StableOps,
) -> Result<Option<PreparedEntry>, Unreadable> {
    let key = entry.siblings;
    for name in names.into_iter().filter(|_| !key.element_counts.is_empty() && !needs_tombstones(key)) {
        let record = entry.records.element(&entry.key, &name)?;
        let is_dead = matches!(record.class(&name), Some(RecordClass::Dead(_)));
        if is_dead && record.iter().all(|sibling| stable.is_spent(&record, sibling)) {
            let replacement = Replacement { dots: record.dots().collect(), resets: Vec::new() };
            entry.push(entry.delete_of(name, replacement), record);
        }
    }
    let mut replacement = Replacement::default();
    if entry.element_counts_after().is_empty() {
        replacement.dots.extend(key.iter().filter(|sibling| stable.is_spent(key, sibling)).map(|sibling| sibling.dot));
    }
    let is_idle = replacement.dots.is_empty() && entry.elements.is_empty();
    Ok((!is_idle).then(|| finish(entry, replacement)))
}

/// Finishes the entry, and marks it if it [removes only tombstones](crate::types::Entry::removes_only_tombstones).
fn finish(entry: EntryBuilder<'_>, replacement: Replacement) -> PreparedEntry {
    let takes_value = |record: &Siblings, dots: &[Dot]| record.deletable().any(|dot| dots.contains(&dot));
    let mut elements = entry.elements.iter().zip(&entry.before);
    let takes_values = !entry.bulk_deletes.is_empty()
        || takes_value(entry.siblings, &replacement.dots)
        || elements.any(|(element, record)| takes_value(record, &element.replaces));
    let mut prepared = entry.finish_without_value(replacement);
    prepared.entry.cause = (!takes_values).then_some(KeyCause::TOMBSTONES);
    prepared
}

fn remove_element(entry: &mut EntryBuilder<'_>, garbage: &DueGarbage, name: Name) -> Result<(), Unreadable> {
    let record = entry.records.element(&entry.key, &name)?;
    let mut replacement = entry.next.replace_undoing(
        &record,
        |sibling| garbage.takes_element(&name, &record, sibling),
        |sibling| legacy::has_deleted(entry, name.kind(), sibling),
    );
    if !record.has_value() {
        replacement.resets.clear();
    }
    entry.push(entry.delete_of(name, replacement), record);
    Ok(())
}
