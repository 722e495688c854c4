//! Writes a whole collection at once, as `COPY`, `RENAME`, the commands that store a result, and those for a new key do.

use std::collections::BTreeMap;

use super::collection_draft::CollectionDraft;
use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use super::meter::BYTES_PER_WORK_UNIT;
use crate::types::record::{CollectionType, CompactBytes, Name, NameRange};
use crate::types::view::{Collection, ShownValue};
use crate::types::write::{ElementChange, ExpiryChange};

/// The most elements that a command drafts in one step, which saves several lookups of their key for each. The limits on memory can
/// stop a command only between two steps.
pub(super) const MAX_DRAFTED_AT_ONCE: usize = 1_024;

impl Keyspace<'_> {
    /// Writes elements of a hash or a set, and returns how many are new. The value of a member of a set is empty.
    pub fn put_elements<'e>(
        &mut self,
        key: &str,
        kind: CollectionType,
        elements: impl ExactSizeIterator<Item = (&'e [u8], &'e [u8])> + Clone,
    ) -> Result<usize> {
        let count = elements.len();
        if (3..=MAX_DRAFTED_AT_ONCE).contains(&count) && !self.drafts.contains_key(key) && self.stored(key)?.is_empty()
        {
            elements.clone().try_for_each(|(_, value)| self.check(Limit::ValueBytes, value.len()))?;
            match self.fill(key, kind, elements.clone().map(|(name, value)| (name.into(), value.into()))) {
                // A name may be repeated.
                Err(KeyspaceError::NameCollision) => {}
                outcome => return outcome.map(|()| count),
            }
        }
        elements.map(|(name, value)| self.put_element(key, kind, name, value).map(usize::from)).sum()
    }

    /// Writes a collection with these names and values to a key that has no value. The names must be distinct.
    pub fn fill(
        &mut self,
        key: &str,
        kind: CollectionType,
        elements: impl ExactSizeIterator<Item = (CompactBytes, CompactBytes)>,
    ) -> Result<()> {
        let count = elements.len();
        if count == 0 {
            return Ok(());
        }
        let mut collection = Collection { count: Some(count as u64), ..Collection::empty(kind) };
        let mut changes = Vec::with_capacity(count);
        for (name, value) in elements {
            self.count_read(0)?;
            if kind != CollectionType::List {
                self.check(Limit::ValueBytes, name.len())?;
            }
            let address = Name::new(kind, &name);
            collection.notes += u64::from(address.is_note());
            collection.last_ordinal += u64::from(kind == CollectionType::Hash);
            let change = ElementChange { ordinal: collection.last_ordinal, ..ElementChange::new(name, value) };
            changes.push((address, Box::new(change)));
        }
        let mut changes = BTreeMap::from_iter(changes);
        if changes.len() < count {
            return Err(KeyspaceError::NameCollision);
        }
        self.read_replaced(key, kind, &mut changes)?;
        let item = Item { value: ShownValue::Collection(collection), expiry: ExpiryChange::UNLIMITED };
        self.draft(key, Some(item), Edit::Elements(CollectionDraft::with(kind, changes).into()))
    }

    /// Reads the stored record that each change replaces. If the key has few records compared with the number of changes, one walk
    /// over all records is cheaper than a lookup for each change. The walk stops at the first large record, and the remaining
    /// changes use lookups.
    fn read_replaced(
        &self,
        key: &str,
        kind: CollectionType,
        changes: &mut BTreeMap<Name, Box<ElementChange>>,
    ) -> Result<()> {
        let element_counts = self.stored(key)?.element_counts;
        let records = element_counts.records_of(kind);
        if records == 0 {
            return Ok(());
        }
        let mut unread = changes.iter_mut().peekable();
        let mut left = records;
        // A walk may skip records that have only tombstones, so it can replace the lookups only if the key has none of those.
        if records == element_counts.values(kind) && records <= Self::RECORDS_PER_LOOKUP * unread.len() as u64 {
            for record in self.records.elements(key, &NameRange::of(kind)).take(records as usize) {
                let (address, record) = record?;
                self.count_read(record.size())?;
                if record.size() > BYTES_PER_WORK_UNIT {
                    break;
                }
                left -= 1;
                while unread.next_if(|(changed, _)| **changed < address).is_some() {}
                if let Some((_, change)) = unread.next_if(|(changed, _)| **changed == address) {
                    change.stored = record.outlined(|_| true);
                }
            }
        }
        if left > 0 {
            for (address, change) in unread {
                self.count_read(0)?;
                change.stored = self.records.element(key, address)?.outlined(|_| true);
            }
        }
        Ok(())
    }
}
