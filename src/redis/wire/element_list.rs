//! The elements of a reply, or of a result that a command stores. They share one buffer, so that a million of them take
//! about as much memory as their encoding.

use std::hash::BuildHasher;

use causeway_protocol::types::{CollectionType, Elements, MAX_SORTED_ELEMENTS, RedisOrder, Score};
use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::numbers::integer;
use super::reply::{Reply, Resp};
use crate::error::Result;
use crate::limits::permit::BatchSupervisor;

/// The bytes that each element counts towards the size limit of a reply, in addition to its name and value.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// The initial capacity of a list, in short elements. Most lists never grow beyond it.
const USUAL_ELEMENTS: usize = 16;

/// Counts the size of a reply towards the size limit, for replies that are not built as an [`ElementList`].
#[derive(Default)]
pub(crate) struct ReplySize(usize);

impl ReplySize {
    /// Counts `elements` more elements, whose names and values total `bytes`. Fails if the reply is already over its limit.
    pub(crate) fn add(&mut self, supervisor: &BatchSupervisor, elements: usize, bytes: usize) -> Result<()> {
        supervisor.check_reply(self.0)?;
        self.0 += elements * ELEMENT_BYTES + bytes;
        Ok(())
    }
}

/// The parts of each element that an [`ElementList`] stores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Columns {
    Names,
    Values,
    NamesAndValues,
    NamesAndScores,
}

impl Columns {
    pub(crate) fn of(kind: CollectionType, with_values: bool) -> Self {
        match kind {
            CollectionType::List => Self::Values,
            CollectionType::Hash if with_values => Self::NamesAndValues,
            CollectionType::SortedSet if with_values => Self::NamesAndScores,
            _ => Self::Names,
        }
    }

    pub(crate) fn count(self) -> usize {
        if let Self::Names | Self::Values = self { 1 } else { 2 }
    }
}

/// How a reply groups the elements.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Grouping {
    /// All columns of all elements in one array.
    Flat,
    /// An array with an array for each element.
    Nested,
    Set,
    Map,
}

/// One column of one element.
pub(crate) enum ElementCell<'a> {
    Bytes(&'a [u8]),
    Score(Score),
}

impl From<ElementCell<'_>> for Reply {
    fn from(cell: ElementCell<'_>) -> Self {
        match cell {
            ElementCell::Bytes(bytes) => bytes.into(),
            ElementCell::Score(score) => score.into(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct ElementList {
    pub(crate) columns: Columns,
    bytes: Vec<u8>,
    offsets: Vec<ElementOffsets>,
    /// Whether the list stores scores only to sort the elements, and leaves them out of the reply.
    pub(crate) hides_scores: bool,
}

/// The position of an element in the list's buffer. `u32` is enough, because the size limit of a reply is far below 4 GiB.
#[derive(Clone, Copy, Debug)]
struct ElementOffsets {
    name: u32,
    value: u32,
    end: u32,
}

impl ElementOffsets {
    fn name(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.name as usize..self.value as usize]
    }

    fn value(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.value as usize..self.end as usize]
    }

    fn score(self, bytes: &[u8]) -> Score {
        Score::from_bytes(self.value(bytes)).unwrap_or(Score::ZERO)
    }
}

impl ElementList {
    pub(crate) fn new(columns: Columns) -> Self {
        let bytes = Vec::with_capacity(64 * USUAL_ELEMENTS);
        Self { columns, bytes, offsets: Vec::with_capacity(USUAL_ELEMENTS), hides_scores: false }
    }

    pub(crate) fn of(supervisor: &BatchSupervisor, columns: Columns, mut elements: Elements<'_>) -> Result<Self> {
        let mut list = Self::new(columns);
        elements.visit(|element| list.push(supervisor, element.name, element.value).map(|()| true))?;
        Ok(list)
    }

    /// Like [`of`](Self::of), for all elements of a hash or a set. Gives them the order that they have in Redis.
    pub(crate) fn of_all(
        supervisor: &BatchSupervisor,
        kind: CollectionType,
        columns: Columns,
        mut elements: Elements<'_>,
    ) -> Result<Self> {
        let mut list = Self::new(columns);
        let mut order = RedisOrder::new(kind);
        elements.visit(|element| {
            order.record(element);
            list.push(supervisor, element.name, element.value).map(|()| true)
        })?;
        order.sort(&mut list.offsets);
        Ok(list)
    }

    /// Appends an element. Fails if the list is already over the size limit of a reply.
    pub(crate) fn push(&mut self, supervisor: &BatchSupervisor, name: &[u8], value: &[u8]) -> Result<()> {
        let hidden_bytes = if self.hides_scores { self.len() * size_of::<Score>() } else { 0 };
        supervisor.check_reply(self.size() - hidden_bytes)?;
        self.push_unchecked(name, value);
        Ok(())
    }

    /// Appends an element without checking the size limit of a reply. The caller must bound the list's [size](Self::size).
    pub(crate) fn push_unchecked(&mut self, name: &[u8], value: &[u8]) {
        let start = self.bytes.len() as u32;
        if self.columns != Columns::Values {
            self.bytes.extend_from_slice(name);
        }
        let middle = self.bytes.len() as u32;
        if self.columns != Columns::Names {
            self.bytes.extend_from_slice(value);
        }
        self.offsets.push(ElementOffsets { name: start, value: middle, end: self.bytes.len() as u32 });
    }

    /// Returns the approximate memory of the elements.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.len() * ELEMENT_BYTES
    }

    pub(crate) fn len(&self) -> usize {
        self.offsets.len()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.offsets.iter().map(|element| element.name(&self.bytes))
    }

    pub(crate) fn pairs(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator {
        self.offsets.iter().map(|element| (element.name(&self.bytes), element.value(&self.bytes)))
    }

    pub(crate) fn score(&self, index: usize) -> Score {
        self.offsets[index].score(&self.bytes)
    }

    pub(crate) fn set_score(&mut self, index: usize, score: Score) {
        let ElementOffsets { value, end, .. } = self.offsets[index];
        self.bytes[value as usize..end as usize].copy_from_slice(&score.to_bytes());
    }

    /// Iterates over the elements, and for each over its columns.
    pub(crate) fn rows(&self) -> impl Iterator<Item = impl Iterator<Item = ElementCell<'_>>> {
        self.offsets.iter().map(|element| {
            let name = ElementCell::Bytes(element.name(&self.bytes));
            let value = ElementCell::Bytes(element.value(&self.bytes));
            let (first, second) = match self.columns {
                Columns::Names => (name, None),
                Columns::Values => (value, None),
                Columns::NamesAndValues => (name, Some(value)),
                Columns::NamesAndScores => (name, Some(ElementCell::Score(element.score(&self.bytes)))),
            };
            std::iter::once(first).chain(second)
        })
    }

    /// Returns an upper bound for the length of the elements' RESP encoding.
    pub(crate) fn max_encoded_bytes(&self) -> usize {
        let framing = match self.columns {
            Columns::Names | Columns::Values => "$99\r\n\r\n".len(),
            Columns::NamesAndValues => "*2\r\n$99\r\n\r\n$99\r\n\r\n".len(),
            Columns::NamesAndScores => {
                "*2\r\n$99\r\n\r\n$24\r\n-2.2250738585072014e-308\r\n".len() - size_of::<Score>()
            }
        };
        // `framing` is the RESP overhead of one element, and allows two digits for a string's length. A longer string needs at most
        // one more digit for each 100 bytes.
        self.bytes.len() + self.bytes.len() / 100 + self.len() * framing
    }

    pub(crate) fn reverse(&mut self) {
        self.offsets.reverse();
    }

    pub(crate) fn shuffle(&mut self) {
        fastrand::shuffle(&mut self.offsets);
    }

    /// Sorts by the bytes of the values, then by name. Scores are encoded so that their byte order is their numeric order.
    pub(crate) fn sort_by_value(&mut self) {
        self.offsets.sort_unstable_by_key(|member| (member.value(&self.bytes), member.name(&self.bytes)));
    }

    /// Sorts a small set of integers numerically, as Redis does.
    pub(crate) fn sort_numbers(&mut self) {
        if self.len() <= MAX_SORTED_ELEMENTS && self.names().all(|name| integer(name).is_some()) {
            self.offsets.sort_by_cached_key(|member| integer(member.name(&self.bytes)));
        }
    }

    pub(crate) fn grouped(self, grouping: Grouping) -> Reply {
        Reply::Elements(self.into(), grouping)
    }

    /// Replies with an array. In RESP3, each element with two columns becomes a nested pair; otherwise the array is flat.
    pub(crate) fn listed(self, resp: Resp) -> Reply {
        let has_pairs = resp == Resp::Three && self.columns.count() == 2;
        self.grouped(if has_pairs { Grouping::Nested } else { Grouping::Flat })
    }
}

/// A list in which no name is repeated.
pub(crate) struct DistinctElements {
    pub(crate) list: ElementList,
    indexes: HashTable<u32>,
    hasher: RandomState,
}

impl DistinctElements {
    pub(crate) fn new(columns: Columns) -> Self {
        Self { list: ElementList::new(columns), indexes: HashTable::new(), hasher: RandomState::default() }
    }

    /// If the list has this name already, returns its index and adds nothing.
    pub(crate) fn insert(&mut self, supervisor: &BatchSupervisor, name: &[u8], value: &[u8]) -> Result<Option<usize>> {
        let Self { list, indexes, hasher } = self;
        let name_at = |index: &u32| list.offsets[*index as usize].name(&list.bytes);
        let hash = hasher.hash_one(name);
        if let Some(index) = indexes.find(hash, |index| name_at(index) == name) {
            return Ok(Some(*index as usize));
        }
        indexes.insert_unique(hash, list.len() as u32, |index| hasher.hash_one(name_at(index)));
        list.push(supervisor, name, value).map(|()| None)
    }
}
