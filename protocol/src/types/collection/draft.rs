//! The commands of transactions on collections. A draft has the changed elements, which lie over the stored ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Collection, Element, Walk};
use crate::types::address::{End, Name, NameRange};
use crate::types::change::Life;
use crate::types::counter::{Restart, whole_number};
use crate::types::entry::Cause;
use crate::types::keyspace::{Edit, Item, Keyspace, KeyspaceError, Limit, Result};
use crate::types::records::join;
use crate::types::siblings::Siblings;
use crate::types::value::{CollectionType, ShownValue};

/// About what an element takes in an op, besides its name and value.
const ELEMENT_BYTES: usize = 64;

/// What a transaction did to a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementChanges {
    pub(in crate::types) kind: CollectionType,
    /// The collection that the transaction continues. `None`: it began the key anew.
    pub(in crate::types) continued: Option<Collection>,
    pub(in crate::types) elements: BTreeMap<Name, ElementChange>,
    /// For an ordered type, the written elements by their [ordered addresses](Element::ordered_address).
    ordered: BTreeMap<Name, Element>,
    /// For each [`End`], the last element that was popped from it. No stored element before it is left unchanged, so many
    /// pops don't walk over the earlier ones.
    popped: [Option<Name>; 2],
    /// About their size in an op.
    pub(in crate::types) bytes: usize,
    /// The limit of a value, which holds for a whole [old map](crate::types::legacy).
    pub(in crate::types) max_value_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::types) struct ElementChange {
    pub(in crate::types) name: Arc<[u8]>,
    /// The value afterwards.
    pub(in crate::types) value: Option<Arc<[u8]>>,
    pub(super) edit: ElementEdit,
    pub(super) cause: Option<Cause>,
    /// The record before the transaction.
    pub(super) stored: Siblings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElementEdit {
    /// A write or a removal.
    Write,
    Add(i128),
    Restart(Restart),
}

/// What a command makes of an element.
pub(super) struct NewElement {
    /// `None` removes it.
    pub(super) value: Option<Arc<[u8]>>,
    pub(super) edit: ElementEdit,
    pub(super) cause: Option<Cause>,
}

impl NewElement {
    pub(super) fn written(value: Option<&[u8]>, cause: Option<Cause>) -> Self {
        Self { value: value.map(Into::into), edit: ElementEdit::Write, cause }
    }
}

impl ElementChange {
    fn element(&self, address: &Name) -> Option<Element> {
        Some(Element { value: self.value.clone()?, address: address.clone(), name: self.name.clone() })
    }

    fn bytes(&self) -> usize {
        ELEMENT_BYTES + self.name.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

impl ElementChanges {
    fn new(kind: CollectionType, continued: Option<Collection>, max_value_bytes: usize) -> Self {
        let (elements, ordered, popped) = Default::default();
        Self { kind, continued, elements, ordered, popped, bytes: 0, max_value_bytes }
    }

    /// Iterates over the records in a range as the transaction sees them.
    fn walk<'a>(&'a self, keys: &'a Keyspace<'_>, key: &str, range: &NameRange) -> Walk<'a> {
        let stored = |range: &NameRange| self.continued.as_ref().map(|it| it.walk(key, keys.records, range));
        if range.is_ordered() {
            let popped = self.popped[usize::from(range.is_reverse)].clone().filter(|name| range.contains(name));
            let stored = stored(&popped.into_iter().fold(range.clone(), NameRange::after)).into_iter().flatten();
            let written = range.select(&self.ordered).map(|(address, element)| (address.clone(), element));
            return Box::new(join(stored, written, range.is_reverse).map(|joined| {
                let (address, stored, written) = joined?;
                let unchanged = stored.flatten().filter(|element| !self.elements.contains_key(&element.address));
                Ok((address, written.cloned().or(unchanged)))
            }));
        }
        let changed = range.select(&self.elements).map(|(address, change)| (address.clone(), change));
        Box::new(join(stored(range).into_iter().flatten(), changed, range.is_reverse).map(|joined| {
            let (address, stored, change) = joined?;
            let element = change.map_or(stored.flatten(), |change| change.element(&address));
            Ok((address, element))
        }))
    }

    fn insert(&mut self, address: Name, change: ElementChange) {
        let ordered = |change: &ElementChange| change.element(&address).filter(|_| self.kind.is_ordered());
        if let Some(earlier) = self.elements.get(&address) {
            self.bytes -= earlier.bytes();
            if let Some(element) = ordered(earlier) {
                self.ordered.remove(&element.ordered_address());
            }
        }
        self.bytes += change.bytes();
        self.ordered.extend(ordered(&change).map(|element| (element.ordered_address(), element)));
        self.elements.insert(address, change);
    }
}

impl Item {
    pub fn collection(&self) -> Option<&Collection> {
        if let ShownValue::Collection(collection) = &self.value { Some(collection) } else { None }
    }
}

impl Keyspace<'_> {
    /// Like [`get`](Self::get), but fails unless the value is a collection of this type.
    pub fn collection(&self, key: &str, kind: CollectionType) -> Result<Option<Item>> {
        let item = self.get_blanked(key)?;
        let is_right = item.as_ref().is_none_or(|item| item.collection().is_some_and(|it| it.kind == kind));
        if is_right { Ok(item) } else { Err(KeyspaceError::WrongType) }
    }

    /// Returns the number of elements.
    pub fn len(&self, key: &str, kind: CollectionType) -> Result<u64> {
        match self.collection(key, kind)?.as_ref().and_then(Item::collection) {
            None => Ok(0),
            Some(Collection { count: Some(count), .. }) => Ok(*count),
            Some(_) => self.elements(key, kind, &NameRange::of(kind))?.try_fold(0, |sum, it| it.map(|_| sum + 1)),
        }
    }

    /// Whether a collection has at most so many elements. Never counts more than these.
    pub fn is_at_most(&self, key: &str, kind: CollectionType, most: usize) -> Result<bool> {
        match self.collection(key, kind)?.as_ref().and_then(Item::collection).map_or(Some(0), |it| it.count) {
            Some(count) => Ok(count <= most as u64),
            None => Ok(self.elements(key, kind, &NameRange::of(kind))?.nth(most).transpose()?.is_none()),
        }
    }

    /// Returns the value of an element.
    pub fn element(&self, key: &str, kind: CollectionType, name: &[u8]) -> Result<Option<Arc<[u8]>>> {
        let item = self.collection(key, kind)?;
        let stored = match (item.as_ref().and_then(Item::collection), self.edit_of(key)) {
            (Some(_), Edit::Elements(changes)) => match changes.elements.get(&Name::new(kind, name)) {
                Some(change) => return Ok(change.value.clone()),
                None => changes.continued.as_ref(),
            },
            (collection, _) => collection,
        };
        Ok(stored.map_or(Ok(None), |collection| collection.get(key, self.records, name))?)
    }

    /// Iterates over the elements in a range of this type.
    pub fn elements(
        &self,
        key: &str,
        kind: CollectionType,
        range: &NameRange,
    ) -> Result<Box<dyn Iterator<Item = Result<Element>> + '_>> {
        let item = self.collection(key, kind)?;
        Ok(match (item.as_ref().and_then(Item::collection), self.edit_of(key)) {
            (None, _) => Box::new(std::iter::empty()),
            (Some(_), Edit::Elements(changes)) => {
                let shown = changes.walk(self, key, range).filter_map(|it| it.map(|(_, element)| element).transpose());
                Box::new(shown.map(|element| Ok(element?)))
            }
            (Some(stored), _) => Box::new(stored.elements(key, self.records, range).map(|element| Ok(element?))),
        })
    }

    /// Writes an element, and returns whether it is new. The value of a member of a set is empty.
    pub fn put_element(&mut self, key: &str, kind: CollectionType, name: &[u8], value: &[u8]) -> Result<bool> {
        self.check(Limit::ValueBytes, value.len())?;
        self.change_element(key, kind, name, |_, _| Some(NewElement::written(Some(value), None))).map(|had| !had)
    }

    /// Returns whether the element existed.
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
        self.change_element(key, kind, name, |old, _| old.map(|_| NewElement::written(None, cause)))
    }

    /// Removes an element that is at this end of its collection.
    pub(super) fn remove_popped(&mut self, key: &str, end: End, element: &Element) -> Result<()> {
        self.remove_element_for(Some(Cause::Pop(end)), key, element.address.kind(), &element.name)?;
        // The store has long names in another order.
        if let Some(Edit::Elements(changes)) = self.edit_mut(key).filter(|_| element.address.short().is_some()) {
            let (popped, address) = (&mut changes.popped[end as usize], element.ordered_address());
            let range = NameRange::all().read_from(end);
            // The element may be one that this transaction has put before those that it had popped.
            if popped.as_ref().is_none_or(|earlier| range.is_before(earlier, &address)) {
                *popped = Some(address);
            }
        }
        Ok(())
    }

    /// Adds to a field of a hash, which must be missing or a [whole number](whole_number).
    pub fn add_to_field(&mut self, key: &str, name: &[u8], amount: i128) -> Result<()> {
        let add = |old: Option<&[u8]>, earlier: Option<ElementEdit>| {
            let edit = match earlier {
                None => ElementEdit::Add(amount),
                Some(ElementEdit::Add(earlier)) => ElementEdit::Add(earlier + amount),
                Some(ElementEdit::Restart(earlier)) => ElementEdit::Restart(earlier.plus(amount)),
                Some(ElementEdit::Write) => ElementEdit::Restart(Restart::on(old, amount)),
            };
            let sum = i128::from(old.and_then(whole_number).unwrap_or(0)) + amount;
            Some(NewElement { value: Some(sum.to_string().as_bytes().into()), edit, cause: None })
        };
        self.change_element(key, CollectionType::Hash, name, add).map(drop)
    }

    /// `change` gets the element's value and its earlier edit, and returns what to change, if anything. Returns whether the
    /// element existed.
    pub(super) fn change_element(
        &mut self,
        key: &str,
        kind: CollectionType,
        name: &[u8],
        change: impl FnOnce(Option<&[u8]>, Option<ElementEdit>) -> Option<NewElement>,
    ) -> Result<bool> {
        let (item, address) = (self.collection(key, kind)?, Name::new(kind, name));
        let (continued, earlier) = match self.edit_of(key) {
            Edit::Elements(it) if it.kind == kind => {
                (it.continued.as_ref().filter(|_| item.is_some()), it.elements.get(&address))
            }
            _ => (item.as_ref().and_then(Item::collection), None),
        };
        let (stored, old) = match earlier {
            Some(earlier) => (earlier.stored.clone(), earlier.value.clone()),
            None => {
                let has_records = continued.map_or_else(|| self.has_elements(key), |it| Ok(it.records > 0))?;
                let stored = if has_records { self.records.element(key, &address)? } else { Siblings::default() };
                let old = continued.and_then(|collection| collection.show(&stored, collection.old_field(name)));
                (stored, old)
            }
        };
        let Some(NewElement { value, edit, cause }) = change(old.as_deref(), earlier.map(|it| it.edit)) else {
            return Ok(old.is_some());
        };
        // A change of an element that this transaction has pushed is a part of that push.
        let cause = cause.or(earlier.and_then(|it| it.cause).filter(|_| value.is_some() && old.is_some()));
        // A trim of many long values must not keep them in memory.
        let stored =
            if value.is_none() && kind == CollectionType::List { stored.without_long_strings() } else { stored };
        if old.is_none() && kind != CollectionType::List {
            self.check(Limit::ValueBytes, name.len())?;
        }
        let (continued, step) = (continued.cloned(), i64::from(value.is_some()) - i64::from(old.is_some()));
        let mut changes = match self.take_edit(key) {
            Edit::Elements(changes) if changes.kind == kind => ElementChanges { continued, ..changes },
            _ => ElementChanges::new(kind, continued, self.limits.value_bytes),
        };
        changes.insert(address, ElementChange { name: name.into(), value, edit, cause, stored });
        let item = self.item_after(key, item, &changes, step)?;
        self.draft(key, item, Edit::Elements(changes)).map(|()| old.is_some())
    }

    fn has_elements(&self, key: &str) -> Result<bool> {
        Ok(!self.stored(key)?.tally.is_empty())
    }

    /// Returns the key's item after its number of elements has changed by `step`.
    fn item_after(&self, key: &str, item: Option<Item>, changes: &ElementChanges, step: i64) -> Result<Option<Item>> {
        let life = Life::kept(item.as_ref());
        let before = item.as_ref().and_then(Item::collection).cloned().unwrap_or_else(|| Collection::new(changes.kind));
        let after = Collection { count: before.count.map(|count| count.saturating_add_signed(step)), ..before };
        let is_empty = match after.count {
            None if step < 0 => after.has_none(changes.walk(self, key, &NameRange::of(after.kind)))?,
            count => count == Some(0),
        };
        Ok((!is_empty).then_some(Item { value: ShownValue::Collection(after), life }))
    }

    /// Returns all elements of a collection, unless they are too large for one op.
    pub fn elements_to_write(&self, key: &str, kind: CollectionType) -> Result<Vec<Element>> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        for element in self.elements(key, kind, &NameRange::of(kind))? {
            let element = element?;
            bytes += ELEMENT_BYTES + element.name.len() + element.value.len();
            self.check(Limit::OpBytes, bytes)?;
            all.push(element);
        }
        Ok(all)
    }
}
