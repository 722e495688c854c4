//! Removes whole collections.

use super::builder::EntryBuilder;
use super::change::ElementChanges;
use super::legacy::clearing::ClearingPlan;
use crate::types::record::{CollectionType, NameRange, Unreadable};

/// Removes the elements of all types that the client has seen, but those in `changes`; and none of its type if it continues a
/// collection.
pub(super) fn remove_collections(
    entry: &mut EntryBuilder<'_>,
    changes: Option<&ElementChanges>,
) -> Result<(), Unreadable> {
    for kind in CollectionType::ALL {
        let changes = changes.filter(|changes| changes.kind == kind);
        if entry.siblings.tally.values(kind) > 0 && changes.is_none_or(|changes| changes.continued.is_none()) {
            remove_collection(entry, kind, changes)?;
        }
    }
    Ok(())
}

fn remove_collection(
    entry: &mut EntryBuilder<'_>,
    kind: CollectionType,
    changes: Option<&ElementChanges>,
) -> Result<(), Unreadable> {
    let changed =
        changes.map_or(0, |changes| changes.elements.values().filter(|element| element.stored.has_value()).count());
    let count = entry.siblings.tally.values(kind).saturating_sub(changed as u64);
    if count == 0 {
        return Ok(());
    }
    let plan = ClearingPlan::new(entry, kind);
    if !(plan.names_first && name_elements(entry, kind, changes, count)?) {
        plan.write(entry);
    }
    Ok(())
}

/// Names the `count` elements that are not in `changes`. Returns whether the budget had room for all.
fn name_elements(
    entry: &mut EntryBuilder<'_>,
    kind: CollectionType,
    changes: Option<&ElementChanges>,
    mut count: u64,
) -> Result<bool, Unreadable> {
    for record in entry.records.elements(&entry.key, &NameRange::of(kind)) {
        let (name, record) = record?;
        if changes.is_some_and(|changes| changes.elements.contains_key(&name)) {
            continue;
        }
        if !entry.budget.takes(&name, &record) {
            break;
        }
        if record.has_value() {
            let replacement = entry.replace_seen(&record);
            entry.push_removal(name, record, replacement);
            count -= 1;
        }
        if count == 0 {
            break;
        }
    }
    Ok(count == 0)
}
