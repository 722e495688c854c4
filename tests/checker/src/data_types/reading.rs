//! What a node shows of one key.

pub use crate::values::journal::{FOREVER, Millis};

/// How many names the elements of a collection can have. A name is an index.
pub const NAMES: usize = 4;

/// The value of a string or of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scalar {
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
    pub(super) fn kind(self) -> ValueKind {
        if matches!(self, Self::Number(_)) { ValueKind::Number } else { ValueKind::Text }
    }
}

impl ValueKind {
    pub(super) const ALL: [Self; 4] = [Self::Text, Self::Number, Self::Hash, Self::Set];

    pub(super) fn is_collection(self) -> bool {
        matches!(self, Self::Hash | Self::Set)
    }
}

impl Datum {
    pub(super) fn kind(&self) -> ValueKind {
        match self {
            Self::Plain(scalar) => scalar.kind(),
            Self::Counter(_) => ValueKind::Number,
            Self::Collection { kind, .. } => *kind,
        }
    }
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
