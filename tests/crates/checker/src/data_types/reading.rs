//! What a node shows of one key.

pub use crate::values::journal::{FOREVER, Millis};

/// How many names the elements of a hash, a set or a sorted set can have. A name is an index. Among equal scores, the
/// lower name comes first.
pub const NAMES: usize = 4;
/// How many elements clients can add to a list. Each has a name of its own, which is a part of its value.
pub const LIST_NAMES: usize = 16;

pub(super) const KINDS: usize = ValueKind::ALL.len();

/// The name and the value of an element.
pub type NamedValue = (usize, Scalar);

/// The value of a string or of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scalar {
    /// A whole number, or a score in quarters.
    Number(i64),
    /// Bytes that are no number, known by an id.
    Text(u32),
    /// The value of a member of a set.
    Member,
}

/// The types that compete for a key. A number is a plain whole number, a counter, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueKind {
    Text,
    Number,
    Hash,
    Set,
    SortedSet,
    List,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Datum {
    Plain(Scalar),
    /// Only HTTP tells a counter from a plain number.
    Counter(i64),
    /// `len` is the length that the node reports, which it does not get by counting.
    Collection {
        kind: ValueKind,
        len: usize,
        elements: [Option<Scalar>; NAMES],
    },
    /// From the first element on, the name of each and the id of its text.
    List {
        len: usize,
        elements: [Option<(u8, u16)>; LIST_NAMES],
    },
}

/// A value and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueReading {
    pub datum: Datum,
    pub end: Millis,
}

/// What both ports show at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortReadings {
    pub redis: Option<ValueReading>,
    /// The siblings, sorted.
    pub http: Vec<ValueReading>,
}

impl Scalar {
    /// The value of an element of a list, until `LSET` replaces it.
    pub const NEW_IN_LIST: Self = Self::Text(0);

    pub(super) fn kind(self) -> ValueKind {
        if matches!(self, Self::Number(_)) { ValueKind::Number } else { ValueKind::Text }
    }
}

impl ValueKind {
    pub(super) const ALL: [Self; 6] = [Self::Text, Self::Number, Self::Hash, Self::Set, Self::SortedSet, Self::List];

    pub(super) fn is_collection(self) -> bool {
        !matches!(self, Self::Text | Self::Number)
    }
}

impl Datum {
    /// Returns a collection. The order of its elements counts only for a list.
    pub fn collection(kind: ValueKind, len: usize, found: &[NamedValue]) -> Self {
        let names = found.iter().fold(0_u32, |names, (name, _)| names | 1 << name);
        assert_eq!(names.count_ones() as usize, found.len(), "an element is listed twice");
        if kind != ValueKind::List {
            return Self::Collection { kind, len, elements: std::array::from_fn(|name| value_of(found, name)) };
        }
        let packed = |element: &NamedValue| match *element {
            (name, Scalar::Text(id)) => (name as u8, id as u16),
            _ => panic!("clients put only text into lists, but {element:?}"),
        };
        Self::List { len, elements: std::array::from_fn(|rank| found.get(rank).map(packed)) }
    }

    /// Returns the elements of a collection, in the order that clients see.
    pub(super) fn elements(&self) -> Vec<NamedValue> {
        match self {
            Self::Plain(_) | Self::Counter(_) => Vec::new(),
            Self::Collection { elements, .. } => {
                let mut found = Vec::from_iter((0..NAMES).filter_map(|name| Some((name, elements[name]?))));
                found.sort_by_key(|(_, score)| *score);
                found
            }
            Self::List { elements, .. } => {
                elements.iter().flatten().map(|(name, id)| (usize::from(*name), Scalar::Text((*id).into()))).collect()
            }
        }
    }

    pub(super) fn kind(&self) -> ValueKind {
        match self {
            Self::Plain(scalar) => scalar.kind(),
            Self::Counter(_) => ValueKind::Number,
            Self::Collection { kind, .. } => *kind,
            Self::List { .. } => ValueKind::List,
        }
    }
}

pub(super) fn value_of(elements: &[NamedValue], name: usize) -> Option<Scalar> {
    elements.iter().find(|(other, _)| *other == name).map(|(_, value)| *value)
}

impl PortReadings {
    /// Iterates over the values of both ports.
    pub(super) fn iter(&self) -> impl Iterator<Item = &ValueReading> {
        self.redis.iter().chain(&self.http)
    }

    /// Returns what must remain at a later moment, if nothing but time passes.
    pub(super) fn at(&self, now: Millis) -> Self {
        let is_live = |reading: &ValueReading| now < reading.end;
        Self { redis: self.redis.filter(is_live), http: self.http.iter().copied().filter(is_live).collect() }
    }
}
