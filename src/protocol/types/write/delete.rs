//! Deletes whole collections. The op lists the elements of a small collection by name, and has a [`BulkDelete`] for a large one.

use std::collections::BTreeSet;

use super::builder::EntryBuilder;
use super::change::{ElementChanges, ListTrim};
use crate::types::record::{BulkDelete, CollectionType, ElementEntry, Name, NameRange, ResetNeed, Unreadable};
use crate::types::view::Collection;

/// To delete a record by name, the node must read its values. This many bytes of such reads use as much of a `NamingBudget` as one
/// byte of the op.
pub const READ_BYTES_PER_BYTE: usize = 8;

/// The maximum number of elements of one collection that an op deletes by name. Listing more would delay other writes for longer
/// than a bulk delete does. An op that replaces the collection may list as many elements as it writes.
const MAX_NAMED_ELEMENTS: usize = 1_024;
/// Once a key has this many delete masks, `MAX_NAMED_ELEMENTS` no longer applies, and only the op's `DeleteBudgets` limit deletes by
/// name. Each bulk delete adds a mask, and each mask slows the store's GC passes over the key. Without this rule, the GC passes
/// would never catch up with a client that fills and deletes the key in a loop.
const MANY_MASKS: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct NamingBudget {
    pub elements: u64,
    pub bytes: usize,
}

impl NamingBudget {
    /// Charges the budget for deleting one record by name. `read_bytes` is the size of the record's values. Returns `false` if the
    /// budget was already used up.
    fn takes(&mut self, delete: &ElementEntry, read_bytes: usize) -> bool {
        if self.elements == 0 || self.bytes == 0 {
            return false;
        }
        self.elements -= 1;
        self.bytes = self.bytes.saturating_sub(delete.max_encoded_bytes() + read_bytes / READ_BYTES_PER_BYTE);
        true
    }
}

/// Limits how many elements one op lists by name in order to delete whole collections. Other writes wait while the node reads these
/// elements.
#[derive(Clone, Copy, Debug)]
pub struct DeleteBudgets {
    /// The budget for collections whose elements are all listed. Collections beyond it get a bulk delete; clients see no
    /// difference.
    pub small: NamingBudget,
    /// The budget for the incremented elements that a bulk delete must list by name, to give them resets. An element beyond this
    /// budget gets no reset, so a concurrent increment can bring back the earlier increments of its origin.
    pub resets: NamingBudget,
}

impl Default for DeleteBudgets {
    fn default() -> Self {
        Self {
            small: NamingBudget { elements: 10_000, bytes: 2 << 20 },
            resets: NamingBudget { elements: 100_000, bytes: 48 << 20 },
        }
    }
}

/// Deletes the key's elements that the client has seen, of all collection types, except those that `changes` itself writes or
/// removes. If `changes` edits the stored collection instead of replacing it, this deletes from that collection only what a command
/// such as `LTRIM` has cut off.
pub(super) fn remove_collections(
    entry: &mut EntryBuilder<'_>,
    changes: Option<&ElementChanges>,
) -> Result<(), Unreadable> {
    for kind in CollectionType::ALL {
        match changes.filter(|changes| changes.kind == kind) {
            Some(ElementChanges { continued: Some(stored), trim: Some(trim), .. }) => write_trim(entry, stored, trim),
            Some(ElementChanges { continued: Some(_), .. }) => {}
            // The changes already replace every stored element of this type, so nothing is left to remove.
            changes if replaced(changes).count() as u64 >= entry.siblings.element_counts.values(kind) => {}
            changes => CollectionDelete::new(kind, Remover::Client, changes).write(entry)?,
        }
    }
    Ok(())
}

/// Iterates over the stored elements that the changes write or remove.
fn replaced(changes: Option<&ElementChanges>) -> impl Iterator<Item = &Name> {
    let changed = changes.into_iter().flat_map(|changes| &changes.elements);
    changed.filter(|(_, change)| change.stored.has_value()).map(|(name, _)| name)
}

/// Removes all elements of an expired collection.
pub(super) fn remove_expired(entry: &mut EntryBuilder<'_>, kind: CollectionType) -> Result<(), Unreadable> {
    CollectionDelete::new(kind, Remover::Node, None).write_in_bulk(entry)
}

fn write_trim(entry: &mut EntryBuilder<'_>, stored: &Collection, ListTrim { spared, count }: &ListTrim) {
    debug_assert!(entry.seen.context.is_none());
    let is_total = spared.is_empty();
    let spared = (!is_total).then(|| spared.clone());
    entry.bulk_deletes.push(BulkDelete { kind: stored.kind, seen: entry.seen.seen_ops(), spared, is_total });
    let hidden = entry.siblings.element_counts.values_before(stored.kind, stored.since);
    entry.notes.spared = Some(*count..=count + hidden);
}

#[derive(Clone, Copy, PartialEq)]
enum Remover {
    /// A client's delete, which writes resets to undo the increments that it removes.
    Client,
    /// The node's reaping of expired data, which keeps existing resets but writes no new ones.
    Node,
}

struct CollectionDelete {
    kind: CollectionType,
    remover: Remover,
    /// The stored elements that the op already lists by name.
    named: BTreeSet<Name>,
    /// The most elements to delete by name, not counting those in `named`. A larger collection gets a bulk delete, unless its key
    /// already has [`MANY_MASKS`] delete masks.
    max_rest: u64,
}

impl CollectionDelete {
    fn new(kind: CollectionType, remover: Remover, changes: Option<&ElementChanges>) -> Self {
        let named = replaced(changes).cloned().collect();
        let max_rest = MAX_NAMED_ELEMENTS.max(changes.map_or(0, |changes| changes.elements.len())) as u64;
        Self { kind, remover, named, max_rest }
    }

    /// Returns the number of stored elements that the op does not list by name yet.
    fn rest(&self, entry: &EntryBuilder<'_>) -> u64 {
        entry.siblings.element_counts.values(self.kind).saturating_sub(self.named.len() as u64)
    }

    fn write(mut self, entry: &mut EntryBuilder<'_>) -> Result<(), Unreadable> {
        let is_small = self.rest(entry) <= entry.budgets.small.elements
            && (self.rest(entry) <= self.max_rest || entry.records.mask_count(&entry.key) >= MANY_MASKS);
        if is_small && self.name_all(entry)? { Ok(()) } else { self.write_in_bulk(entry) }
    }

    /// Deletes by name the elements that the op does not list yet. Returns whether the op's budget for such deletes was enough for
    /// all of them.
    fn name_all(&mut self, entry: &mut EntryBuilder<'_>) -> Result<bool, Unreadable> {
        for record in entry.records.elements(&entry.key, &NameRange::of(self.kind)) {
            let (name, record) = record?;
            if !record.has_value() || self.named.contains(&name) {
                continue;
            }
            let delete = entry.delete_of(name.clone(), entry.replace_seen(&record));
            if !entry.budgets.small.takes(&delete, record.size()) {
                break;
            }
            entry.push(delete, record);
            self.named.insert(name);
            // Stop at the last element, because a further read could make the store skip many deleted records.
            if self.rest(entry) == 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn write_in_bulk(mut self, entry: &mut EntryBuilder<'_>) -> Result<(), Unreadable> {
        let carries_all = self.name_with(ResetNeed::Carried, entry)?;
        if self.remover == Remover::Client {
            self.name_with(ResetNeed::New { own: entry.next.origin }, entry)?;
        }
        let is_total = carries_all && entry.seen.context.is_none();
        entry.bulk_deletes.push(BulkDelete { kind: self.kind, seen: entry.seen.seen_ops(), spared: None, is_total });
        Ok(())
    }

    /// Deletes by name each incremented element whose tombstone must hold resets. `need` [selects](ResetNeed::applies_to) the
    /// elements: those with existing resets to carry over, or those that need new ones. Returns whether the op's budget for resets
    /// was enough for all of these elements.
    fn name_with(&mut self, need: ResetNeed, entry: &mut EntryBuilder<'_>) -> Result<bool, Unreadable> {
        if !self.kind.has_increments() {
            return Ok(true);
        }
        for record in entry.records.elements_with(need, &entry.key, self.kind) {
            let (name, record) = record?;
            if !need.applies_to(&record) || self.named.contains(&name) {
                continue;
            }
            let replacement = match self.remover {
                Remover::Client => entry.replace_seen(&record),
                Remover::Node => entry.next.discard(&record, |sibling| !sibling.value.is_tombstone()),
            };
            let delete = entry.delete_of(name.clone(), replacement);
            if delete.replaces.is_empty() {
                continue;
            }
            if !entry.budgets.resets.takes(&delete, 0) {
                entry.notes.lacks_resets = true;
                return Ok(false);
            }
            entry.push(delete, record);
            self.named.insert(name);
        }
        Ok(true)
    }
}
