//! The commands for collections of all types.

use super::collection_draft::{CollectionDraft, ELEMENT_BYTES};
use super::draft::{Draft, Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::types::record::{Cause, CollectionType, CompactBytes, End, Name, NameRange, Siblings};
use crate::types::view::{Collection, Element, ShownValue};
use crate::types::write::{ElementChange, ElementEdit, ExpiryChange};

/// The address and the current state of an element that a command is about to change.
pub(super) struct ElementSlot<'a> {
    key: &'a str,
    item: Option<Item>,
    /// The stored collection on top of which the transaction makes its changes; `None` if there is none, or if the transaction has
    /// deleted or replaced it.
    continued: Option<Collection>,
    name: &'a [u8],
    address: Name,
    /// The record before the transaction.
    stored: Siblings,
    /// Whether the names collide: an element with another name is already stored under the same storage key (`address`).
    is_taken: bool,
    pub(super) value: Option<CompactBytes>,
    /// What earlier commands of the transaction did to the element.
    pub(super) edit: Option<ElementEdit>,
    cause: Option<Cause>,
    ordinal: u64,
}

impl ElementSlot<'_> {
    /// Returns the concurrent values of a stream's *note* (an element that holds metadata), before any merge.
    pub(super) fn concurrent_values(&self) -> Vec<&[u8]> {
        match (&self.continued, &self.value) {
            (Some(stream), Some(_)) if self.edit.is_none() => {
                let shown = self.stored.iter().filter(|sibling| stream.shows(sibling));
                shown.filter_map(|sibling| Some(sibling.value.string()?.as_bytes())).collect()
            }
            (_, value) => Vec::from_iter(value.as_deref()),
        }
    }
}

/// The state of an element after a command.
pub(super) struct NewElement {
    /// `None` removes the element.
    pub(super) value: Option<CompactBytes>,
    pub(super) edit: ElementEdit,
    pub(super) cause: Option<Cause>,
}

impl NewElement {
    pub(super) fn written(value: Option<&[u8]>, cause: Option<Cause>) -> Self {
        Self { value: value.map(Into::into), edit: ElementEdit::Write, cause }
    }
}

impl Keyspace<'_> {
    /// Like [`get`](Self::get), but fails unless the value is a collection of this type.
    pub fn collection(&self, key: &str, kind: CollectionType) -> Result<Option<Item>> {
        let Some(item) = self.get_blanked(key)? else { return Ok(None) };
        match item.collection() {
            Some(collection) if collection.kind == kind => Ok(Some(item)),
            _ => Err(KeyspaceError::WrongType),
        }
    }

    /// Returns the number of elements, or `None` if only a walk can count them.
    pub fn known_len(&self, key: &str, kind: CollectionType) -> Result<Option<u64>> {
        match self.collection(key, kind)?.as_ref().and_then(Item::collection) {
            Some(collection) => Ok(collection.count),
            None => Ok(Some(0)),
        }
    }

    /// Returns the number of elements. For a stream, that includes its *notes*, the elements that hold its metadata.
    pub fn len(&self, key: &str, kind: CollectionType) -> Result<u64> {
        match self.known_len(key, kind)? {
            Some(count) => Ok(count),
            None => self.elements(key, kind, &NameRange::of(kind))?.map(|element| element.and(Ok(1))).sum(),
        }
    }

    /// Whether a collection has at most `most` elements. Stops counting as soon as it has found more.
    pub fn is_at_most(&self, key: &str, kind: CollectionType, most: usize) -> Result<bool> {
        match self.known_len(key, kind)? {
            Some(count) => Ok(count <= most as u64),
            None => Ok(self.elements(key, kind, &NameRange::of(kind))?.nth(most).transpose()?.is_none()),
        }
    }

    pub fn element(&self, key: &str, kind: CollectionType, name: &[u8]) -> Result<Option<CompactBytes>> {
        self.element_of(key, self.collection(key, kind)?.as_ref(), name)
    }

    /// Like [`element`](Self::element), for a caller that has the key's current [collection](Self::collection).
    pub fn element_of(&self, key: &str, item: Option<&Item>, name: &[u8]) -> Result<Option<CompactBytes>> {
        self.count_read(0)?;
        let mut stored = item.and_then(Item::collection);
        let Some(&Collection { kind, .. }) = stored else { return Ok(None) };
        if let Edit::Elements(draft) = self.edit_of(key) {
            let address = Name::new(kind, name);
            if let Some(change) = draft.changes.elements.get(&address) {
                return Ok(change.value.clone().filter(|_| *change.name == *name));
            }
            stored = draft.changes.continued.as_ref().filter(|_| !draft.has_trimmed(&address));
        }
        let Some(collection) = stored else { return Ok(None) };
        let value = collection.get(key, self.records, name)?;
        self.count_read(value.as_deref().map_or(0, <[u8]>::len))?;
        Ok(value)
    }

    /// Returns an upper bound for the number of resets that a delete of this element writes.
    pub fn resets_of_delete(&self, key: &str, address: &Name) -> Result<usize> {
        if !address.kind().has_increments() {
            return Ok(0);
        }
        let record = self.records.element(key, address)?;
        Ok(record.unpacked().shards().count() + record.resets().count())
    }

    /// Writes an element, and returns whether it is new. The value of a member of a set is empty.
    pub fn put_element(&mut self, key: &str, kind: CollectionType, name: &[u8], value: &[u8]) -> Result<bool> {
        self.check(Limit::ValueBytes, value.len())?;
        self.write_element(key, kind, name, NewElement::written(Some(value), None))
    }

    /// Writes an element, and returns whether it is new.
    pub(super) fn write_element(
        &mut self,
        key: &str,
        kind: CollectionType,
        name: &[u8],
        new: NewElement,
    ) -> Result<bool> {
        let slot = self.find_element(key, kind, name)?;
        let is_new = slot.value.is_none();
        self.change_element(slot, new)?;
        Ok(is_new)
    }

    /// Deletes an element, and returns whether it existed.
    pub fn remove_element(&mut self, key: &str, kind: CollectionType, name: &[u8]) -> Result<bool> {
        self.remove_element_for(None, key, kind, name)
    }

    pub fn remove_element_for(
        &mut self,
        cause: Option<Cause>,
        key: &str,
        kind: CollectionType,
        name: &[u8],
    ) -> Result<bool> {
        let slot = self.find_element(key, kind, name)?;
        let exists = slot.value.is_some();
        if exists {
            self.change_element(slot, NewElement::written(None, cause))?;
        }
        Ok(exists)
    }

    /// Removes an element that is at this end of its collection.
    pub(super) fn remove_popped(&mut self, key: &str, end: End, element: &Element) -> Result<()> {
        let existed = self.remove_element_for(Some(Cause::Pop(end)), key, element.address.kind(), &element.name)?;
        debug_assert!(existed, "a walk and a lookup show the same elements");
        if let Some(Draft { edit: Edit::Elements(draft), .. }) = self.drafts.get_mut(key) {
            draft.record_pop(end, element);
        }
        Ok(())
    }

    pub(super) fn find_element<'k>(
        &self,
        key: &'k str,
        kind: CollectionType,
        name: &'k [u8],
    ) -> Result<ElementSlot<'k>> {
        let item = self.collection(key, kind)?;
        let address = Name::new(kind, name);
        let continued = self.continued(key, item.as_ref());
        let stored = Siblings::default();
        let mut slot = ElementSlot {
            key,
            item,
            continued,
            name,
            address,
            stored,
            is_taken: false,
            value: None,
            edit: None,
            cause: None,
            ordinal: 0,
        };
        let draft = if let Edit::Elements(draft) = self.edit_of(key) { Some(draft) } else { None };
        if let Some(earlier) = draft.and_then(|draft| draft.changes.elements.get(&slot.address)) {
            let ElementChange { name: other, stored, value, edit, cause, ordinal } = ElementChange::clone(earlier);
            let is_taken = *other != *name && value.is_some();
            let value = value.filter(|_| !is_taken);
            return Ok(ElementSlot { stored, is_taken, value, edit: Some(edit), cause, ordinal, ..slot });
        }
        slot.stored = match &slot.continued {
            Some(Collection { records: 0, .. }) => Siblings::default(),
            // Each of the collection's records is an element that readers see, so none has only tombstones. That allows a cheaper
            // lookup, which may skip such records.
            Some(collection) if collection.count == Some(collection.records) => {
                self.records.element_with_value(key, &slot.address)?
            }
            None if self.stored(key)?.element_counts.is_empty() => Siblings::default(),
            _ => self.records.element(key, &slot.address)?,
        };
        if let Some(collection) = &slot.continued
            && !draft.is_some_and(|draft| draft.has_trimmed(&slot.address))
        {
            slot.value = collection.value(name, &slot.stored);
            slot.ordinal = collection.ordinal(&slot.stored);
            let other = slot.stored.long_name().filter(|other| ***other != *name);
            slot.is_taken = other.is_some_and(|other| collection.value(other, &slot.stored).is_some());
        }
        Ok(slot)
    }

    /// Returns the stored collection on top of which the transaction makes its changes. `item` is the key's current value. Returns
    /// `None` if the key had no value at some point of the transaction, because the stored elements then no longer count.
    pub(super) fn continued(&self, key: &str, item: Option<&Item>) -> Option<Collection> {
        let shown = item?.collection()?;
        match self.edit_of(key) {
            Edit::Elements(draft) => draft.changes.continued.clone(),
            _ => Some(shown.clone()),
        }
    }

    pub(super) fn change_element(&mut self, slot: ElementSlot<'_>, new: NewElement) -> Result<()> {
        let ElementSlot { key, mut item, continued, name, address, mut stored, mut ordinal, .. } = slot;
        let NewElement { value, edit, mut cause } = new;
        let kind = address.kind();
        let growth = i64::from(value.is_some()) - i64::from(slot.value.is_some());
        // If this transaction has added the element with a command such as `LPUSH`, and now changes its value, keep that command as
        // the element's `Cause`. The `Cause` decides the name of the keyspace notification.
        if growth == 0 {
            cause = cause.or(slot.cause);
        }
        if growth > 0 && kind != CollectionType::List {
            self.check(Limit::ValueBytes, name.len())?;
        }
        if slot.is_taken {
            return Err(KeyspaceError::NameCollision);
        }
        // Drop the long strings of the replaced record, to save memory. Keep them for an increment and for a write to a stream's
        // metadata (a *note*): such a change leaves some siblings in place, and the store then writes these siblings again with the
        // whole record.
        if !matches!(edit, ElementEdit::Add(_) | ElementEdit::AddScore(_)) && !address.is_note() {
            stored = stored.outlined(|_| true);
        }
        if growth > 0 && kind == CollectionType::Hash {
            let hash = begun(&mut item, kind);
            hash.last_ordinal = hash.last_ordinal.saturating_add(1);
            ordinal = hash.last_ordinal;
        }
        if address.is_note() {
            let stream = begun(&mut item, kind);
            stream.notes = stream.notes.saturating_add_signed(growth);
        }
        let mut draft = self.take_collection_draft(key, kind, continued);
        draft.insert(address, ElementChange { name: name.into(), value, edit, cause, ordinal, stored });
        self.put_collection_draft(key, item, draft, growth)
    }

    pub(super) fn take_collection_draft(
        &mut self,
        key: &str,
        kind: CollectionType,
        continued: Option<Collection>,
    ) -> Box<CollectionDraft> {
        let mut draft = match self.take_edit(key) {
            Edit::Elements(draft) if draft.changes.kind == kind => draft,
            _ => CollectionDraft::new(kind).into(),
        };
        draft.changes.continued = continued;
        draft
    }

    /// Stores the draft of a collection. `item` is the key's value before the change, and `growth` is the change in the number of
    /// elements.
    pub(super) fn put_collection_draft(
        &mut self,
        key: &str,
        item: Option<Item>,
        draft: Box<CollectionDraft>,
        growth: i64,
    ) -> Result<()> {
        let kind = draft.changes.kind;
        let expiry = ExpiryChange::kept(item.as_ref());
        let mut collection = match item {
            Some(Item { value: ShownValue::Collection(collection), .. }) => collection,
            _ => Collection::empty(kind),
        };
        if let Some(count) = &mut collection.count {
            debug_assert!(count.checked_add_signed(growth).is_some(), "only shown elements are removed");
            *count = count.saturating_add_signed(growth);
        } else if growth < 0 {
            let records = collection.records + draft.changes.elements.len() as u64;
            collection.count =
                collection.legacy.count(records, || draft.walk(key, self.records, &NameRange::of(kind)))?;
        }
        let is_empty = collection.count == Some(0);
        let item = (!is_empty).then_some(Item { value: ShownValue::Collection(collection), expiry });
        self.draft(key, item, Edit::Elements(draft))
    }

    /// Returns all elements of a collection, for a caller that writes them to another key. Fails if they are too large for one op.
    pub fn elements_to_write(&self, key: &str, kind: CollectionType) -> Result<Vec<Element>> {
        let mut all = Vec::new();
        let mut bytes = 0;
        for element in self.elements_in_redis_order(key, kind)? {
            let element = element?;
            bytes += ELEMENT_BYTES + element.name.len() + element.value.len();
            self.check(Limit::OpBytes, bytes)?;
            all.push(element);
        }
        Ok(all)
    }
}

/// Returns the collection of an item. Creates an empty collection if the key has no value.
fn begun(item: &mut Option<Item>, kind: CollectionType) -> &mut Collection {
    let empty = || ShownValue::Collection(Collection::empty(kind));
    let item = item.get_or_insert_with(|| Item { value: empty(), expiry: ExpiryChange::UNLIMITED });
    let ShownValue::Collection(collection) = &mut item.value else { unreachable!("the key's type was checked") };
    collection
}
