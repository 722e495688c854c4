//! The iterators through which commands read elements. Where the store has a [cursor](RecordCursor), a command can
//! [visit](Elements::visit) the elements in place, without an allocation for each.

use std::iter;
use std::ops::Bound;

use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Result};
use super::ties::{TieOrder, TieSorter};
use crate::types::record::{CollectionType, ElementRecord, End, Key, Name, NameRange, RecordCursor, Unreadable};
use crate::types::view::{Collection, Element, ElementRef, Walk};

/// A walk over consecutive elements. Each record that the walk passes, also a hidden one, counts towards the transaction's limit on
/// work.
pub struct Elements<'a> {
    source: ElementSource<'a>,
    /// The maximum number of elements that the walk may still return.
    left: usize,
}

enum ElementSource<'a> {
    InPlace(ElementCursor<'a>),
    Copied(Box<dyn Iterator<Item = Result<Element>> + 'a>),
}

struct ElementCursor<'a> {
    keys: &'a Keyspace<'a>,
    key: Key,
    collection: Collection,
    records: Box<dyn RecordCursor + 'a>,
    /// How many elements of the collection the cursor has not passed. The walk stops at 0, because a further read could make the
    /// store skip many deleted records.
    unseen: usize,
    /// Set if the walk must sort [ties](super::ties): long names with a common prefix, which the store orders by hash. The walk then
    /// switches to a [`TieSorter`] at the first long name.
    ties: Option<TieOrder>,
}

impl ElementCursor<'_> {
    /// Passes elements to `take` without copying them, for as long as `take` returns `true`. Stops at the first element that can't
    /// be read in place, because its record is not `Plain`, and returns a copy of that element.
    #[inline]
    fn visit_plain<E: From<KeyspaceError>>(
        &mut self,
        mut take: impl FnMut(ElementRef<'_>) -> Result<bool, E>,
    ) -> Result<Option<Element>, E> {
        let Self { keys, key, collection, records, unseen, .. } = self;
        while *unseen > 0 {
            match records.next().map_err(KeyspaceError::from)? {
                Some(ElementRecord::Plain(address, record)) => {
                    keys.count_read(record.value.len())?;
                    let Some(element) = collection.plain_element(address, record) else { continue };
                    *unseen -= 1;
                    if !take(element)? {
                        break;
                    }
                }
                Some(ElementRecord::Whole(address, record)) => {
                    if let Some(element) =
                        keys.count_record(collection.whole_element(key, keys.records, &address, &record))?
                    {
                        *unseen -= 1;
                        return Ok(Some(element));
                    }
                }
                None => break,
            }
        }
        Ok(None)
    }
}

impl<'a> Elements<'a> {
    pub fn new(elements: impl Iterator<Item = Result<Element>> + 'a) -> Self {
        Self { source: ElementSource::Copied(Box::new(elements)), left: usize::MAX }
    }

    /// Like [`Iterator::take`], but the result can still [visit](Self::visit) elements in place.
    pub fn at_most(self, count: usize) -> Self {
        Self { left: self.left.min(count), ..self }
    }

    pub(super) fn with_sorted_ties(mut self, order: TieOrder, unsorted: Option<Element>) -> Self {
        match &mut self.source {
            ElementSource::InPlace(cursor) if unsorted.is_none() => cursor.ties = Some(order),
            _ => return Self::new(TieSorter::new(self, order, unsorted)),
        }
        self
    }

    /// Passes elements to `take` for as long as that returns `true`. A later call continues with the next element.
    pub fn visit<E: From<KeyspaceError>>(
        &mut self,
        mut take: impl FnMut(ElementRef<'_>) -> Result<bool, E>,
    ) -> Result<(), E> {
        while let Some(copied) = self.next_copied(|_, element| take(element))? {
            if !take(copied.borrowed())? {
                break;
            }
        }
        Ok(())
    }

    /// Returns the next element that has to be copied, because it can't be read in place. First passes the elements before it to
    /// `take`, in place. If `take` returns `false`, stops and returns `None`.
    #[inline]
    fn next_copied<E: From<KeyspaceError>>(
        &mut self,
        mut take: impl FnMut(CollectionType, ElementRef<'_>) -> Result<bool, E>,
    ) -> Result<Option<Element>, E> {
        if self.left == 0 {
            return Ok(None);
        }
        let copied = match &mut self.source {
            ElementSource::Copied(elements) => elements.next().transpose()?,
            ElementSource::InPlace(cursor) => {
                let kind = cursor.collection.kind;
                let copied = cursor.visit_plain::<E>(|element| {
                    self.left -= 1;
                    Ok(take(kind, element)? && self.left > 0)
                })?;
                match copied {
                    Some(long)
                        if long.address.short().is_none()
                            && let Some(order) = cursor.ties.take() =>
                    {
                        self.sort_ties_from(long, order)?
                    }
                    other => other,
                }
            }
        };
        self.left -= usize::from(copied.is_some());
        Ok(copied)
    }

    /// Sorts the [ties](super::ties) (long names with a common prefix) in the rest of the walk, which begins with `long`. Returns
    /// the first element in that order.
    fn sort_ties_from(&mut self, long: Element, order: TieOrder) -> Result<Option<Element>> {
        let Self { source, left } = std::mem::replace(self, Self::new(iter::empty()));
        let mut sorted = TieSorter::new(iter::once(Ok(long)).chain(Self { source, left: usize::MAX }), order, None);
        let first = sorted.next().transpose();
        *self = Self::new(sorted).at_most(left);
        first
    }
}

impl Iterator for Elements<'_> {
    type Item = Result<Element>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut plain = None;
        let copied = self.next_copied(|kind, element| {
            plain = Some(element.to_element(kind));
            Ok(false)
        });
        plain.map(Ok).or_else(|| copied.transpose())
    }
}

impl Keyspace<'_> {
    /// The number of records that a walk reads in about the time of one lookup by name.
    pub const RECORDS_PER_LOOKUP: u64 = 4;

    /// Iterates over the elements in a range of this type.
    pub fn elements(&self, key: &str, kind: CollectionType, range: &NameRange) -> Result<Elements<'_>> {
        Ok(self.elements_of(key, self.collection(key, kind)?.as_ref(), range))
    }

    /// Like [`elements`](Self::elements), for a caller that has the key's current [collection](Self::collection).
    pub(super) fn elements_of(&self, key: &str, item: Option<&Item>, range: &NameRange) -> Elements<'_> {
        let Some(stored) = item.and_then(Item::collection) else { return Elements::new(iter::empty()) };
        if let Edit::Elements(draft) = self.edit_of(key) {
            return self.metered(draft.walk(key, self.records, range));
        }
        let Some(records) = stored.cursor(key, self.records, range) else {
            return self.metered(stored.walk(key, self.records, range)).at_most(stored.most());
        };
        let cursor = ElementCursor {
            keys: self,
            key: key.into(),
            collection: stored.clone(),
            records,
            unseen: stored.most(),
            ties: None,
        };
        Elements { source: ElementSource::InPlace(cursor), left: usize::MAX }
    }

    /// Prepares for `lookups` lookups in a collection; `name` is one of the wanted names. If the lookups are many for the
    /// collection's size, the store reads ahead from `name`, so that repeated commands bring the collection into its cache.
    pub fn expect_lookups(&self, key: &str, item: Option<&Item>, lookups: usize, name: &[u8]) -> Result<()> {
        const MIN_LOOKUPS: usize = 16;
        const MAX_RECORDS_PER_LOOKUP: u64 = 256;
        /// The read-ahead must be short: it does not count towards the transaction's limit on work, so that limit can't stop it.
        const MAX_RECORDS: usize = 512;
        // A lookup counts one unit of work for its name, and one for its record.
        self.expect_work(2 * lookups as u64)?;
        if let Some(collection) = item.and_then(Item::collection)
            && lookups >= MIN_LOOKUPS
            && collection.records <= MAX_RECORDS_PER_LOOKUP * lookups as u64
        {
            let start = Bound::Included(Name::new(collection.kind, name));
            self.records.read_ahead(
                key,
                &NameRange { start, ..NameRange::of(collection.kind) },
                MAX_RECORDS.min(2 * lookups),
            );
        }
        Ok(())
    }

    /// Prepares for a series of trims, each of which deletes few elements from this end, as for a capped list. The store reads
    /// ahead, so that the trims share one seek.
    pub fn expect_trims(&self, key: &str, kind: CollectionType, end: End) -> Result<()> {
        const RECORDS: usize = 16;
        if let Some(stored) = self.continued(key, self.collection(key, kind)?.as_ref()) {
            self.records.read_ahead(key, &NameRange::in_order(kind).read_from(end), RECORDS.min(stored.most()));
        }
        Ok(())
    }

    fn metered<'w>(&'w self, walk: Walk<'w>) -> Elements<'w> {
        Elements::new(walk.filter_map(|record| self.count_record(record.map(|(_, element)| element)).transpose()))
    }

    /// Counts the work of reading one record, and passes its element on. `element` is `None` if the record is hidden.
    fn count_record(&self, element: Result<Option<Element>, Unreadable>) -> Result<Option<Element>> {
        let element = element?;
        self.count_read(element.as_ref().map_or(0, |element| element.name.len() + element.value.len()))?;
        Ok(element)
    }
}
