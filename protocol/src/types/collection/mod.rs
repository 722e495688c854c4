//! Collections: hashes, sets, [sorted sets](sorted_set) and [lists](list). Each element has a record of its own, with siblings like a key's. So a command costs what
//! it touches, a removal takes the elements that it had seen, and an element that another node added meanwhile stays.
//!
//! Every write also replaces the *head* in the key's record, which has the key's [life](super::lifetime). Elements of an
//! earlier life are hidden. So are those that a *clearing* covers: a removal that is too large for one op.
//!
//! This file reads collections. [`draft`] changes them in a transaction, and [`mod@write`] turns the changes into an entry.
//! [`span`] has what the two ordered types share.

pub(super) mod draft;
pub(super) mod list;
pub(super) mod sorted_set;
pub(super) mod span;
pub(super) mod write;

use std::sync::Arc;

use super::address::{Name, NameRange};
use super::key_state::KeyValue;
use super::legacy::{self, Field, Map};
use super::lifetime::Lifetime;
use super::records::{KeyStates, Unreadable, join};
use super::siblings::{Sibling, Siblings};
use super::tally::{RecordClass, RecordGroup};
use super::value::{CollectionType, ShownValue, Value};
use super::whole_number;
use crate::causality::WallMs;

/// A collection in which a clearing hides so many records before the first element is taken to have one.
const MAX_SKIPPED_RECORDS: usize = 1_000;

/// A collection as the record of its key describes it. Its methods read the elements from the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collection {
    pub kind: CollectionType,
    /// Elements of lives that began earlier are hidden.
    since: WallMs,
    /// Elements that were written until then are hidden.
    cleared: Option<WallMs>,
    /// `None` if the elements must be counted: they lie over an old map, or a clearing hides some of their life.
    count: Option<u64>,
    /// How many records of this type the key has, hidden ones included.
    records: u64,
    /// The fields that lie beneath the elements.
    old: Option<Arc<Map>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Element {
    pub address: Name,
    /// In a list, the position.
    pub name: Arc<[u8]>,
    /// Empty for a member of a set. In a sorted set, the bytes of the [score](Self::score).
    pub value: Arc<[u8]>,
}

impl Element {
    /// Returns the element's address in the [order that clients see](NameRange::in_order).
    pub fn ordered_address(&self) -> Name {
        match self.address.kind() {
            CollectionType::SortedSet => self.address.by_score(self.score()),
            _ => self.address.clone(),
        }
    }
}

/// The records of a range, each with its element if that is shown.
type Walk<'a> = Box<dyn Iterator<Item = Result<(Name, Option<Element>), Unreadable>> + 'a>;

/// Returns what a sibling says as a head of a collection, unless a clearing hides it.
pub(super) fn head(siblings: &Siblings, kind: CollectionType, sibling: &Sibling) -> Option<Lifetime> {
    let is_cleared = || Some(sibling.meta().written) <= siblings.tally.cleared(kind);
    match sibling.value {
        _ if sibling.value.collection_type() != Some(kind) => None,
        Value::OldMap(_) => legacy::head(sibling),
        _ => (!is_cleared()).then(|| Lifetime::of_head(sibling)),
    }
}

pub(super) fn last_life(siblings: &Siblings, kind: CollectionType) -> Option<Lifetime> {
    Lifetime::last(siblings.iter().filter_map(|sibling| head(siblings, kind, sibling)))
}

/// Returns the collection of a type that a key holds. A head without elements is none.
pub(super) fn value(siblings: &Siblings, kind: CollectionType) -> Option<KeyValue<'_>> {
    let life = last_life(siblings, kind)?;
    let is_member = |it: &&Sibling| match it.value {
        Value::OldMap(_) => kind == CollectionType::Hash && life.since == legacy::SINCE,
        _ => head(siblings, kind, it).is_some_and(|head| head.since >= life.since),
    };
    let members: Vec<_> = siblings.iter().filter(is_member).collect();
    let (tally, old) = (&siblings.tally, legacy::merged_map(members.iter().copied()));
    let (live, records, cleared) =
        (tally.live(kind, |since| since >= life.since), tally.count(kind, |_| true), tally.cleared(kind));
    let old_fields = old.as_ref().map_or(0, |map| map.len() as u64);
    let is_exact = records == 0 || (old.is_none() && cleared < Some(life.since));
    let count = is_exact.then_some(live + old_fields);
    let collection = Collection { kind, since: life.since, cleared, count, records, old };
    KeyValue::new(Some(ShownValue::Collection(collection)), members, life).filter(|_| live + old_fields > 0)
}

impl Siblings {
    /// Returns the head and the collection of a key that holds one collection and nothing else, as most such keys do.
    pub(super) fn only_collection(&self) -> Option<(&Sibling, Collection)> {
        let ([head], &[RecordGroup { kind, class, count }]) = (self.as_slice(), self.tally.groups()) else {
            return None;
        };
        let since = head.meta().since;
        let is_whole = matches!(head.value, Value::Head(of) if of == kind) && class == RecordClass::Live(since);
        is_whole.then(|| (head, Collection { since, count: Some(count), records: count, ..Collection::new(kind) }))
    }
}

impl Collection {
    /// Returns a collection that shows none of the stored records.
    fn new(kind: CollectionType) -> Self {
        Self { kind, since: WallMs(0), cleared: None, count: Some(0), records: 0, old: None }
    }

    pub(super) fn of_old(map: Arc<Map>) -> Self {
        Self { count: Some(map.len() as u64), old: Some(map), ..Self::new(CollectionType::Hash) }
    }

    pub fn len(&self, key: &str, records: &dyn KeyStates) -> Result<u64, Unreadable> {
        let walk = || self.elements(key, records, &NameRange::of(self.kind)).try_fold(0, |sum, it| it.map(|_| sum + 1));
        self.count.map_or_else(walk, Ok)
    }

    /// Returns the number of elements, unless they must be counted.
    pub(super) fn known_len(&self) -> Option<u64> {
        self.count
    }

    /// Whether the collection has no element. The record of its key can't always tell.
    pub fn is_empty(&self, key: &str, records: &dyn KeyStates) -> Result<bool, Unreadable> {
        match self.count {
            Some(count) => Ok(count == 0),
            None => self.has_none(self.walk(key, records, &NameRange::of(self.kind))),
        }
    }

    fn has_none<T>(
        &self,
        walk: impl Iterator<Item = Result<(Name, Option<T>), Unreadable>>,
    ) -> Result<bool, Unreadable> {
        for (skipped, record) in walk.enumerate() {
            if record?.1.is_some() || (self.old.is_none() && skipped >= MAX_SKIPPED_RECORDS) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the value of an element.
    pub fn get(&self, key: &str, records: &dyn KeyStates, name: &[u8]) -> Result<Option<Arc<[u8]>>, Unreadable> {
        let record =
            if self.records > 0 { records.element(key, &Name::new(self.kind, name))? } else { Siblings::default() };
        Ok(self.show(&record, self.old_field(name)))
    }

    /// Iterates over the elements in a range of this collection's type.
    pub fn elements<'a>(
        &self,
        key: &str,
        records: &'a dyn KeyStates,
        range: &NameRange,
    ) -> impl Iterator<Item = Result<Element, Unreadable>> + use<'a> {
        // After the last element, a store may have many deleted records to skip.
        let most = self.count.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
        self.walk(key, records, range).filter_map(|record| record.map(|(_, element)| element).transpose()).take(most)
    }

    fn walk<'a>(&self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        if range.is_by_score() && self.records > 0 {
            return self.walk_by_score(key, records, range);
        }
        let stored = (self.records > 0).then(|| records.elements(key, range)).into_iter().flatten();
        let old = self.old.as_ref().map(|map| map.fields_in(range)).unwrap_or_default();
        let collection = self.clone();
        Box::new(join(stored, old.into_iter(), range.is_reverse).map(move |joined| {
            let (address, record, old) = joined?;
            let (record, (old_name, old_field)) = (record.unwrap_or_default(), old.unzip());
            let element = collection.show(&record, old_field.as_ref()).map(|value| {
                let name = old_name.unwrap_or_else(|| name_of(&address, &record));
                Element { address: address.clone(), name, value }
            });
            Ok((address, element))
        }))
    }

    /// Encodes a hash or a sorted set as a MessagePack map, and a set or a list as an array. Returns `None` if that takes more than `max_bytes`.
    pub fn to_msgpack(
        &self,
        key: &str,
        records: &dyn KeyStates,
        max_bytes: usize,
    ) -> Result<Option<Vec<u8>>, Unreadable> {
        if self.count.is_some_and(|count| count > max_bytes as u64) {
            return Ok(None);
        }
        let (mut items, mut count) = (rmp::encode::ByteBuf::new(), 0);
        for element in self.elements(key, records, &NameRange::in_order(self.kind)) {
            let element = element?;
            if self.kind != CollectionType::List {
                write_msgpack(&mut items, &element.name);
            }
            match self.kind {
                CollectionType::Hash | CollectionType::List => write_msgpack(&mut items, &element.value),
                CollectionType::SortedSet => {
                    let Ok(()) = rmp::encode::write_f64(&mut items, element.score().get());
                }
                CollectionType::Set => {}
            }
            count += 1;
            if items.as_slice().len() > max_bytes {
                return Ok(None);
            }
        }
        let mut length = rmp::encode::ByteBuf::new();
        let Ok(_) = match self.kind {
            CollectionType::Hash | CollectionType::SortedSet => rmp::encode::write_map_len(&mut length, count),
            CollectionType::Set | CollectionType::List => rmp::encode::write_array_len(&mut length, count),
        };
        Ok(Some([length.as_slice(), items.as_slice()].concat()))
    }

    /// Returns the memory of the fields that the collection has in itself.
    pub(super) fn memory_bytes(&self) -> usize {
        self.old.as_ref().map_or(0, |map| map.memory_bytes())
    }

    fn old_field(&self, name: &[u8]) -> Option<&Field> {
        self.old.as_ref()?.field(name)
    }

    /// Whether a sibling of an element is a value that is not hidden.
    fn has(&self, sibling: &Sibling) -> bool {
        let meta = sibling.meta();
        sibling.value != Value::Tombstone && meta.since >= self.since && Some(meta.written) > self.cleared
    }

    /// Returns the value of an element: the newest, or a number with its increments if one of these is newer.
    fn show(&self, record: &Siblings, old: Option<&Field>) -> Option<Arc<[u8]>> {
        if self.kind == CollectionType::SortedSet {
            return record.score_of(|it| self.has(it)).map(|score| score.to_bytes().into());
        }
        if let ([Sibling { value: Value::String(string), .. }], None) = (record.as_slice(), old) {
            return record.iter().any(|only| self.has(only)).then(|| string.clone().into_bytes());
        }
        let old = old.filter(|field| record.iter().all(|it| it.meta().over < field.stamp));
        // An old mark deletes older values.
        let is_marked = |it: &Sibling| old.is_some_and(|old| old.value.is_none() && it.hlc < old.stamp);
        let shown = record.iter().filter(|it| self.has(it) && (it.value.part().is_some() || !is_marked(it)));
        let old = old.and_then(|field| Some((field.stamp, field.value.as_ref()?)));
        let newest = shown.clone().max_by_key(|it| it.age());
        let is_old_newer = old.is_some_and(|(stamp, _)| newest.is_none_or(|it| it.hlc < stamp));
        let old_base = old.and_then(|(stamp, value)| Some((stamp, whole_number(value)?)));
        let is_number = match is_old_newer {
            true => old_base.is_some(),
            false => newest.is_some_and(|it| it.value.part().is_some() || it.value.whole_number().is_some()),
        };
        if is_number && shown.clone().any(|it| it.value.part().is_some()) {
            Some(record.sum_of(shown, old_base).to_string().as_bytes().into())
        } else if is_old_newer {
            old.map(|(_, value)| value.clone())
        } else {
            newest.map(|it| it.value.string().map(|string| string.clone().into_bytes()).unwrap_or_default())
        }
    }
}

/// Returns the whole name of an element that is shown.
fn name_of(address: &Name, record: &Siblings) -> Arc<[u8]> {
    let long = || record.iter().find_map(|sibling| sibling.meta().name.clone());
    address.short().map(Into::into).or_else(long).unwrap_or_default()
}

/// Appends bytes as a MessagePack `str` if they are UTF-8, else as a `bin`.
pub(super) fn write_msgpack(to: &mut rmp::encode::ByteBuf, bytes: &[u8]) {
    let Ok(()) = match std::str::from_utf8(bytes) {
        Ok(text) => rmp::encode::write_str(to, text),
        Err(_) => rmp::encode::write_bin(to, bytes),
    };
}
