//! Writes a whole collection at once, as `COPY`, `RENAME` and the commands that store a result do.

use std::collections::BTreeMap;

use super::collection_draft::CollectionDraft;
use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::types::record::{CollectionType, CompactBytes, Name, NameRange, Siblings, join};
use crate::types::view::{Collection, ShownValue};
use crate::types::write::{ElementChange, ElementEdit, ExpiryChange};

impl Keyspace<'_> {
    /// Gives a key that was just deleted these names and values. No name may come twice.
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
            self.step(0)?;
            if kind != CollectionType::List {
                self.check(Limit::ValueBytes, name.len())?;
            }
            let address = Name::new(kind, &name);
            collection.notes += u64::from(address.is_note());
            collection.last_ordinal += u64::from(kind == CollectionType::Hash);
            let ordinal = collection.last_ordinal;
            let stored = Siblings::default();
            let change =
                ElementChange { name, value: Some(value), edit: ElementEdit::Write, cause: None, ordinal, stored };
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

    /// Gives each change the record that it replaces.
    fn read_replaced(
        &self,
        key: &str,
        kind: CollectionType,
        changes: &mut BTreeMap<Name, Box<ElementChange>>,
    ) -> Result<()> {
        let tally = self.stored(key)?.tally;
        let records = tally.records_of(kind);
        if records > Self::RECORDS_PER_LOOKUP * changes.len() as u64 {
            for (address, change) in changes {
                self.step(0)?;
                change.stored = self.records.element(key, address)?.outlined(|_| true);
            }
        } else if records > 0 {
            let range = NameRange { has_tombstones: records > tally.values(kind), ..NameRange::of(kind) };
            let stored = self.records.elements(key, &range).take(records as usize);
            for joined in join(stored, changes.iter_mut().map(|(address, change)| (address.clone(), change)), false) {
                self.step(0)?;
                if let (_, Some(record), Some(change)) = joined? {
                    change.stored = record.outlined(|_| true);
                }
            }
        }
        Ok(())
    }
}
