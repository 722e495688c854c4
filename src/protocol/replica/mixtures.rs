//! Mixtures: two nodes have each given a key a whole new collection, by a command such as `RENAME` or `ZUNIONSTORE`. Neither has
//! removed the other's elements, so readers get both. A node counts that as a lost update.
//!
//! ```text
//! node a                 node b, concurrently    result   mixture
//! RENAME {x y} to k      RENAME {y z} to k       x y z    yes
//! RENAME {x y} to k      RENAME {x y} to k       x y      no: both nodes wrote exactly this result
//! RENAME {x y} to k      SADD to the old k z     x y z    no: the SADD could have come second
//! ```

use super::effect::KeyUpdate;
use crate::causality::{Dot, WallMs};
use crate::types::{CollectionType, Entry, KeyCause, RecordChange, Sibling, Value};

/// Whether an entry of the op `dot` has left a *mixture*: the key now has the elements of two concurrent writes, each of which
/// meant to replace the whole collection.
pub(super) fn is_mixture(dot: Dot, entry: &Entry, update: &KeyUpdate, now: WallMs) -> bool {
    let Some(Value::Head(kind)) = entry.value else { return false };
    let is_rival = |head: &Sibling| {
        head.dot != dot && head.value == Value::Head(kind) && head.expiry.is_live(now) && !takes_from(head, update)
    };
    entry.cause.is_some_and(KeyCause::is_replacement)
        && entry.expiry.is_live(now)
        && update.siblings.iter().any(is_rival)
        && !is_written_alike(dot, kind, update)
}

/// Whether the update removes an element of the collection that `head` (a sibling in the key's record) represents. If it does, the
/// update's writer has seen that collection, so the two writes are not independent replacements.
///
/// An element belongs to that collection if it has the same `since` (the time at which the key was created) as `head`. The result
/// is also `true` if a bulk delete of the update affects any record.
fn takes_from(head: &Sibling, update: &KeyUpdate) -> bool {
    let takes = |RecordChange { name, before, after }: &RecordChange| {
        let is_taken = |value: &Sibling| value.meta().since == head.meta().since && after.get(value.dot).is_none();
        !name.is_by_score() && before.values().any(is_taken)
    };
    update.elements.iter().any(takes) || update.bulk_deletes.iter().any(|delete| !delete.extents.is_empty())
}

/// Whether the key has only the elements that the op has written, and concurrent ops have written the same values to all of them.
fn is_written_alike(dot: Dot, kind: CollectionType, update: &KeyUpdate) -> bool {
    let mut alike = 0;
    for RecordChange { name, after, .. } in &update.elements {
        if !name.is_by_score()
            && !name.is_note()
            && let Some(written) = after.get(dot)
            && after.values().count() > 1
            && after.values().all(|other| other.value == written.value)
        {
            alike += 1;
        }
    }
    let element_counts = &update.siblings.element_counts;
    alike + element_counts.notes_since(kind, WallMs(0)) == element_counts.values(kind)
}
