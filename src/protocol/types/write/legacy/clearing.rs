//! Writes the [clearings](crate::types::view::legacy::clearing) of release 0.3.0.

use crate::causality::WallMs;
use crate::types::record::{CollectionType, ElementEntry, LegacyValue, Meta, Sibling, Siblings, Unreadable};
use crate::types::view::legacy::clearing::{cleared_through, is_cleared};
use crate::types::view::legacy::forms::old_map;
use crate::types::write::builder::EntryBuilder;

/// Removes a collection without a bulk removal. `name_all` names its elements, and returns whether it had room for all. If so,
/// the entry needs no clearing.
pub(in crate::types::write) fn clear(
    entry: &mut EntryBuilder<'_>,
    kind: CollectionType,
    name_all: impl FnOnce(&mut EntryBuilder<'_>) -> Result<bool, Unreadable>,
) -> Result<(), Unreadable> {
    let siblings = entry.siblings;
    let tally = &siblings.tally;
    let mut heads = siblings.heads(kind).filter(|head| old_map(&head.value).is_none());
    let mut shown = heads.clone().filter(|head| !is_cleared(tally, kind, head));
    if let Some(cleared) = cleared_through(tally, kind)
        && shown.clone().next().is_none()
        && tally.values_since(kind, cleared.plus(1)) == 0
    {
        // A hidden head comes with elements that another node may lack when it ends the clearing. They must stay hidden.
        if heads.any(|head| entry.has_seen(head)) {
            write(entry, kind, cleared);
        }
        return Ok(());
    }
    let mut through = shown.clone().filter(|head| entry.has_seen(head)).map(|head| head.meta().written).max();
    if shown.all(|head| entry.has_seen(head)) {
        through = through.max(Some(entry.next.now));
    }
    // A client that has seen no head gets no clearing.
    let Some(through) = through else { return name_all(entry).map(drop) };
    let is_small = tally.records_of(kind) <= entry.budgets.small.elements;
    if !(is_small && name_all(entry)?) {
        write(entry, kind, through);
    }
    Ok(())
}

fn write(entry: &mut EntryBuilder<'_>, kind: CollectionType, through: WallMs) {
    let clearing = ElementEntry {
        name: LegacyValue::clearing_address(kind, through, entry.next.hlc),
        value: Some(LegacyValue::Clearing.into()),
        replaces: Vec::new(),
        meta: Meta { written: through, ..Meta::default() }.shared(),
        cause: None,
    };
    entry.push(clearing, Siblings::default());
}

/// Returns when a collection can begin anew: now, but after the stored clearings and that of the entry.
pub(in crate::types::write) fn next_beginning(entry: &EntryBuilder<'_>, kind: CollectionType) -> WallMs {
    let own =
        entry.elements.iter().find(|element| element.name.element_type().is_none() && element.name.kind() == kind);
    let own = own.and_then(|clearing| Some(clearing.meta.as_ref()?.written));
    match own.max(cleared_through(&entry.siblings.tally, kind)) {
        Some(cleared) => entry.next.now.max(cleared.plus(1)),
        None => entry.next.now,
    }
}

/// Whether a clearing hides a sibling of an element. It was a client's delete, so its garbage has increments to undo.
pub(in crate::types::write) fn has_deleted(entry: &EntryBuilder<'_>, kind: CollectionType, sibling: &Sibling) -> bool {
    is_cleared(&entry.siblings.tally, kind, sibling)
}
