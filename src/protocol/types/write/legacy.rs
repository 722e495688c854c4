//! Rules for writes to keys that still have the [forms of earlier releases](crate::types::LegacyValue). No node writes these forms.

use super::builder::EntryBuilder;
use super::change::{ElementChange, ElementEdit};
use super::next_op::NextOp;
use crate::causality::{Hlc, WallMs};
use crate::types::record::{CollectionType, Expiry, Sibling, Siblings};
use crate::types::view::legacy::clearing::{cleared_through, is_cleared};
use crate::types::view::legacy::forms::old_map;
use crate::types::view::{Collection, KeyValue};

/// Returns the start time for a collection that is created or replaced now. That is the current time, or just after the key's latest
/// clearing if that is later. (A clearing is a delete by release 0.3.0, which hides all that was written until its time.)
pub(super) fn next_beginning(entry: &EntryBuilder<'_>, kind: CollectionType) -> WallMs {
    match cleared_through(&entry.siblings.element_counts, kind) {
        Some(cleared) => entry.next.now.max(cleared.plus(1)),
        None => entry.next.now,
    }
}

/// Whether a legacy clearing (a delete of a large collection by release 0.3.0) hides a sibling of an element. A client asked for
/// that delete, so the op that reaps such a sibling must undo the sibling's increments.
pub(super) fn has_deleted(entry: &EntryBuilder<'_>, kind: CollectionType, sibling: &Sibling) -> bool {
    is_cleared(&entry.siblings.element_counts, kind, sibling)
}

/// Returns the value of [`Meta::over`](crate::types::Meta::over) for a changed field. It says which versions of the field in legacy
/// maps the change overrides.
pub(super) fn stamp_over(next: NextOp, continued: Option<&Collection>, change: &ElementChange) -> Hlc {
    let Some(collection) = continued else { return Hlc(0) };
    let overwritten = if let ElementEdit::Add(_) = change.edit { None } else { Some(next.hlc) };
    collection.legacy.stamp_over(&change.name, &change.stored, overwritten)
}

/// Whether a legacy map (a whole hash in one sibling) survives a write to the collection `value`. It does if it belongs to that
/// collection, because the map itself holds fields. Returns `None` if the sibling `head` is not a legacy map.
pub(super) fn outlasts_write(head: &Sibling, value: &KeyValue<'_>) -> Option<bool> {
    old_map(&head.value).map(|_| value.has(head))
}

/// Returns the expiry for a new sibling that continues `value`, in a key that has only siblings of release 0.2.0. That expiry must
/// win against those of the legacy siblings, so that the key still expires at the time that readers have seen. Returns `None` if the
/// key already has data of a later release.
pub(super) fn kept_expiry(key: &Siblings, value: &KeyValue<'_>) -> Option<Expiry> {
    if key.has_new_forms() {
        return None;
    }
    let shown = value.life.expiry;
    let newest = value.members.iter().map(|member| member.expiry).fold(shown, Expiry::max);
    Some(if newest == shown { shown } else { Expiry { stamp: Hlc(newest.stamp.0.saturating_add(1)), ..shown } })
}
