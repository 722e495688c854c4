//! Collections: hashes, sets, sorted sets, lists and streams. Each element has a record of its own, with siblings like a key's. So
//! the cost of a command depends only on the elements that it touches. A delete removes the elements that its node had seen, and an
//! element that another node added concurrently stays. Elements of an earlier [life](super::life) are hidden.

use std::cmp::Reverse;

use super::legacy::{self, LegacyLayer};
use super::{number, scores, stream};
use crate::causality::WallMs;
use crate::types::record::{
    CollectionType, CompactBytes, ElementCounts, Key, KeyStates, Name, NameRange, PlainRecord, RecordCursor, Score,
    Sibling, Siblings, Unreadable, Value, join, write_msgpack,
};

/// A collection as the record of its key describes it, without its elements. The methods that read elements must get the same state
/// of the store from which that record came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collection {
    pub kind: CollectionType,
    /// When the key was created, or written again after it had expired. Elements from before such an expiry are hidden.
    pub(crate) since: WallMs,
    /// Whether the key may still store hidden elements of an earlier [life](super::life), that is, from before it expired and was
    /// written again.
    pub(crate) has_earlier_life: bool,
    /// The number of shown elements; `None` if the key has data of earlier releases (`legacy`), so that only a scan can count them.
    pub(crate) count: Option<u64>,
    /// How many of the shown elements are [notes](Name::is_note): records with a stream's metadata, such as its consumer groups.
    pub(crate) notes: u64,
    /// How many records of this type the key has, hidden ones and tombstones included.
    pub(crate) records: u64,
    /// The highest [number in the order of insertion](crate::types::Meta::ordinal) that any field of the hash has received.
    pub(crate) last_ordinal: u64,
    pub(crate) legacy: LegacyLayer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Element {
    pub address: Name,
    /// The field or the member; in a list, the element's position.
    pub name: CompactBytes,
    /// Empty for a member of a set. In a sorted set, the bytes of the [score](Self::score).
    pub value: CompactBytes,
    /// For a field of a hash, its [number in the order of insertion](crate::types::Meta::ordinal).
    pub ordinal: u64,
}

/// An [`Element`] whose bytes are borrowed.
#[derive(Clone, Copy)]
pub struct ElementRef<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    pub ordinal: u64,
}

impl ElementRef<'_> {
    pub fn score(self) -> Score {
        Score::from_bytes(self.value).unwrap_or(Score::ZERO)
    }

    pub fn to_element(self, kind: CollectionType) -> Element {
        let Self { name, value, ordinal } = self;
        Element { address: Name::new(kind, name), name: name.into(), value: value.into(), ordinal }
    }
}

impl Element {
    pub fn borrowed(&self) -> ElementRef<'_> {
        ElementRef { name: &self.name, value: &self.value, ordinal: self.ordinal }
    }

    /// Returns the score of a member of a sorted set.
    pub fn score(&self) -> Score {
        self.borrowed().score()
    }

    /// Returns the element's sort key in the [order that clients see](NameRange::in_order). For a member of a sorted set, that is
    /// its address in the score index.
    pub fn ranked_address(&self) -> Name {
        match self.address.kind() {
            CollectionType::SortedSet => self.address.by_score(self.score()),
            _ => self.address.clone(),
        }
    }
}

/// The records of a range, each with its element if that is shown.
pub(crate) type Walk<'a> = Box<dyn Iterator<Item = Result<(Name, Option<Element>), Unreadable>> + 'a>;

impl Collection {
    /// Returns a collection that shows none of the stored records.
    pub(crate) fn empty(kind: CollectionType) -> Self {
        Self::whole(kind, WallMs(0), &ElementCounts::default())
    }

    /// Returns a collection that shows all stored records.
    pub(super) fn whole(kind: CollectionType, since: WallMs, element_counts: &ElementCounts) -> Self {
        let count = element_counts.records();
        let notes = element_counts.notes_since(kind, since);
        Self {
            kind,
            since,
            has_earlier_life: false,
            count: Some(count),
            notes,
            records: count,
            last_ordinal: 0,
            legacy: LegacyLayer::default(),
        }
    }

    /// Returns the collection with the elements of the [life](super::life) that began at `since`. Returns `None` if the element
    /// counts show that it is empty.
    pub(super) fn stored(
        kind: CollectionType,
        since: WallMs,
        element_counts: &ElementCounts,
        legacy: LegacyLayer,
    ) -> Option<Self> {
        let records = element_counts.records_of(kind);
        let most = element_counts.values_since(kind, since) + legacy.len();
        let is_exact = records == 0 || !legacy.obscures_count(since);
        let count = is_exact.then_some(most);
        let has_earlier_life = element_counts.values_before(kind, since) > 0;
        (most > 0).then_some(Self {
            has_earlier_life,
            count,
            records,
            legacy,
            ..Self::whole(kind, since, element_counts)
        })
    }

    /// Returns the collection with `last_ordinal` set to the highest insertion number of a field that `heads` record. `heads` are
    /// the siblings that represent the collection in its key's record.
    pub(super) fn numbered_by(self, heads: &[&Sibling]) -> Self {
        Self { last_ordinal: heads.iter().map(|head| head.meta().ordinal).max().unwrap_or(0), ..self }
    }

    /// Returns the number of elements. A stream's metadata records are not [listed](NameRange::listed), and don't count.
    pub fn len(&self, key: &str, records: &dyn KeyStates) -> Result<u64, Unreadable> {
        match self.count {
            Some(count) => Ok(count - self.notes),
            None => self.elements(key, records, &NameRange::listed(self.kind)).map(|element| element.and(Ok(1))).sum(),
        }
    }

    /// Whether the collection has no element. If the key has data of earlier releases, this may have to read elements.
    pub fn is_empty(&self, key: &str, records: &dyn KeyStates) -> Result<bool, Unreadable> {
        match self.count {
            Some(count) => Ok(count == 0),
            None => self.legacy.shows_nothing(self.records, || self.walk(key, records, &NameRange::of(self.kind))),
        }
    }

    pub(crate) fn get(
        &self,
        key: &str,
        records: &dyn KeyStates,
        name: &[u8],
    ) -> Result<Option<CompactBytes>, Unreadable> {
        let address = Name::new(self.kind, name);
        let record = match self.records {
            0 => Siblings::default(),
            _ if self.legacy.lies_beneath() => records.element(key, &address)?,
            _ => records.element_with_value(key, &address)?,
        };
        Ok(self.value(name, &record))
    }

    /// Returns the other strings that concurrent writes have left in a field of a hash, the newest first.
    pub fn losing_values(
        &self,
        key: &str,
        records: &dyn KeyStates,
        field: &Element,
    ) -> Result<Vec<Sibling>, Unreadable> {
        if self.kind != CollectionType::Hash || self.records == 0 {
            return Ok(Vec::new());
        }
        let record = records.element(key, &field.address)?;
        let is_string = |sibling: &&Sibling| self.shows(sibling) && matches!(sibling.value, Value::String(_));
        let mut strings = Vec::from_iter(record.iter().filter(is_string).cloned());
        strings.sort_by_key(|sibling| Reverse(sibling.age()));
        // If the field has counter shards, they are added to the newest string (their *base*). That string is then part of the shown
        // sum, and not a losing value.
        let is_base = |index| index == 0 && record.shards().next().is_some();
        let has_lost = |(index, sibling): &(usize, Sibling)| {
            !is_base(*index) && matches!(&sibling.value, Value::String(string) if string.as_bytes() != &*field.value)
        };
        Ok(strings.into_iter().enumerate().filter(has_lost).map(|(_, sibling)| sibling).collect())
    }

    /// Iterates over the shown elements in `range`, which must be a range for this collection's type.
    pub fn elements<'a>(
        &self,
        key: &str,
        records: &'a dyn KeyStates,
        range: &NameRange,
    ) -> impl Iterator<Item = Result<Element, Unreadable>> + use<'a> {
        let walk = self.walk(key, records, range);
        walk.filter_map(|record| record.map(|(_, element)| element).transpose()).take(self.most())
    }

    /// Returns an upper bound for the number of elements. A walk stops once it has found that many, because a search for one more
    /// could make the store scan many deleted records.
    pub(crate) fn most(&self) -> usize {
        self.count.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX)
    }

    pub(crate) fn walk<'a>(&self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        // If the key has expired and was written again, its older elements are hidden, and the store can skip them. It must not
        // skip any if the key has data of earlier releases, because only this module knows which elements that data hides.
        let life = (self.has_earlier_life && self.count.is_some()).then_some(self.since);
        let range = &NameRange { has_tombstones: self.legacy.lies_beneath(), life, ..range.clone() };
        if range.is_by_score() && self.records > 0 {
            return self.walk_by_score(key, records, range);
        }
        let collection = self.clone();
        let stored = (self.records > 0).then(|| records.elements(key, range)).into_iter().flatten();
        Box::new(join(stored, self.legacy.names_in(range).into_iter(), range.is_reverse).map(move |joined| {
            let (address, record, name) = joined?;
            let element = collection.element(&address, &record.unwrap_or_default(), name.map(Into::into));
            Ok((address, element))
        }))
    }

    /// Returns a cursor over the records that [`walk`](Self::walk) would read. Returns `None` if the store has no cursor for this
    /// range, or if only `walk` can read this collection.
    pub(crate) fn cursor<'a>(
        &self,
        key: &str,
        records: &'a dyn KeyStates,
        range: &NameRange,
    ) -> Option<Box<dyn RecordCursor + 'a>> {
        // A cursor ignores the data of earlier releases (`legacy`), and can't skip over the hidden elements that remain from before
        // the key last expired. A collection with either needs `walk`.
        if self.legacy.is_absent() && !self.has_earlier_life && self.records > 0 {
            records.cursor(key, range)
        } else {
            None
        }
    }

    /// Returns the element of a record from a cursor, if it is shown.
    #[inline]
    pub(crate) fn plain_element<'a>(&self, address: &'a [u8], record: PlainRecord<'a>) -> Option<ElementRef<'a>> {
        let PlainRecord { since, ordinal, value } = record;
        let (score, name) = Name::split(address)?;
        (is_of_life(since, self.since) && score.is_none_or(|score| score == value)).then_some(ElementRef {
            name,
            value,
            ordinal,
        })
    }

    /// Like [`plain_element`](Self::plain_element), but accepts any record. The score index has only a prefix and a hash of a long
    /// name. So for such a record of the index, this reads the full name from the member's own record.
    pub(crate) fn whole_element(
        &self,
        key: &str,
        records: &dyn KeyStates,
        address: &Name,
        record: &Siblings,
    ) -> Result<Option<Element>, Unreadable> {
        let Some((score, address)) = address.score_and_member() else { return Ok(self.element(address, record, None)) };
        if self.score(record) != Some(score) {
            return Ok(None);
        }
        let name = match address.short() {
            Some(name) => name.into(),
            None => name_of(&address, &records.element(key, &address)?),
        };
        Ok(Some(Element { address, name, value: score.to_bytes().into(), ordinal: 0 }))
    }

    /// Returns the element of a record, if it is shown. `name` is the field's name if a legacy map also holds this field.
    fn element(&self, address: &Name, record: &Siblings, name: Option<CompactBytes>) -> Option<Element> {
        // If an element's name is too long for the record's address, only its values store the name, and a tombstone does not.
        // Without this check, such a tombstone would be mistaken for the field with the empty name.
        if name.is_none() && !record.has_value() {
            return None;
        }
        let name = name.unwrap_or_else(|| name_of(address, record));
        let value = self.value(&name, record)?;
        Some(Element { address: address.clone(), name, value, ordinal: self.ordinal(record) })
    }

    fn walk_by_score<'a>(&self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        let index = if self.legacy.hides_some_of(self.since) {
            let members = records.elements(key, &NameRange::of(self.kind));
            legacy::score_index(members, range, |sibling| self.shows(sibling))
        } else {
            records.elements(key, range)
        };
        let collection = self.clone();
        let key = Key::from(key);
        Box::new(index.map(move |record| {
            let (indexed, record) = record?;
            let element = collection.whole_element(&key, records, &indexed, &record)?;
            Ok((indexed, element))
        }))
    }

    /// Encodes a hash, a sorted set or a stream as a MessagePack map, and a set or a list as an array.
    /// A sorted set has the lowest score first, and each score is a `float 64`. A stream has only its entries, and no groups.
    /// Returns `None` if that takes more than `max_bytes`.
    pub fn to_msgpack(
        &self,
        key: &str,
        records: &dyn KeyStates,
        max_bytes: usize,
    ) -> Result<Option<Vec<u8>>, Unreadable> {
        if self.count.is_some_and(|count| count - self.notes > max_bytes as u64) {
            return Ok(None);
        }
        let mut items = rmp::encode::ByteBuf::new();
        let mut count = 0;
        for element in self.elements(key, records, &NameRange::listed(self.kind)) {
            let element = element?;
            if !self.kind.has_positions() {
                write_msgpack(&mut items, &element.name);
            }
            match self.kind {
                CollectionType::Hash | CollectionType::List => write_msgpack(&mut items, &element.value),
                CollectionType::SortedSet => {
                    let Ok(()) = rmp::encode::write_f64(&mut items, element.score().get());
                }
                CollectionType::Stream => stream::write_entry(&mut items, &element),
                CollectionType::Set => {}
            }
            count += 1;
            if items.as_slice().len() > max_bytes {
                return Ok(None);
            }
        }
        let mut length = rmp::encode::ByteBuf::new();
        let Ok(_) = match self.kind {
            CollectionType::Hash | CollectionType::SortedSet | CollectionType::Stream => {
                rmp::encode::write_map_len(&mut length, count)
            }
            CollectionType::Set | CollectionType::List => rmp::encode::write_array_len(&mut length, count),
        };
        Ok(Some([length.as_slice(), items.as_slice()].concat()))
    }

    /// Whether a sibling of an element is a value that is not hidden.
    pub(crate) fn shows(&self, sibling: &Sibling) -> bool {
        !sibling.value.is_tombstone() && is_of_life(sibling.meta().since, self.since) && !self.legacy.hides(sibling)
    }

    /// Returns a hash field's number in the order of insertion. If nodes have added the field concurrently, the lowest number wins.
    pub(crate) fn ordinal(&self, record: &Siblings) -> u64 {
        record.iter().filter(|sibling| self.shows(sibling)).map(|sibling| sibling.meta().ordinal).min().unwrap_or(0)
    }

    pub(super) fn score(&self, record: &Siblings) -> Option<Score> {
        scores::score(record, |sibling| self.shows(sibling))
    }

    /// Returns the value of the element `name`, given the record at its address. Two long names can hash to the same address, so
    /// this ignores values in the record that belong to another name.
    pub(crate) fn value(&self, name: &[u8], record: &Siblings) -> Option<CompactBytes> {
        if name.len() <= Name::SHORT_BYTES {
            return self.own_value(name, record);
        }
        match record.long_name() {
            Some(other) if **other != *name => self.own_value(name, &Siblings::default()),
            _ => self.own_value(name, &record.without_other_names()),
        }
    }

    fn own_value(&self, name: &[u8], record: &Siblings) -> Option<CompactBytes> {
        if self.kind == CollectionType::SortedSet {
            return Some(self.score(record)?.to_bytes().into());
        }
        let shown = record.iter().filter(|sibling| self.shows(sibling));
        match record.as_slice() {
            _ if self.legacy.lies_beneath() => self.legacy.value(name, record, shown),
            [only @ Sibling { value: Value::String(string), .. }] if self.shows(only) => {
                Some(string.clone().into_bytes().into())
            }
            _ if self.kind == CollectionType::Stream => stream::value(name, shown),
            _ => number::element_value(record, shown, None),
        }
    }
}

/// Whether an element's value belongs to the collection's [life](super::life) that began at `beginning`. `since` is the start time
/// that the value's metadata records. This is the one rule for hiding the elements of earlier lives: walks, cursors and block counts
/// all call it.
#[inline]
pub(super) fn is_of_life(since: WallMs, beginning: WallMs) -> bool {
    since >= beginning
}

/// Returns the name of an element that is shown. A short name is part of the record's address, and a long one is stored in the
/// record.
fn name_of(address: &Name, record: &Siblings) -> CompactBytes {
    match address.short() {
        Some(name) => name.into(),
        None => record.long_name().cloned().unwrap_or_default().into(),
    }
}
