//! The values of a key, as clients see them.

use std::borrow::Cow;
use std::sync::Arc;

use super::collection::Collection;
use super::hyperloglog;
use super::life::Life;
use crate::causality::WallMs;
use crate::types::record::{ByteString, DataType, Decimal, Number, Precision, Sibling, Siblings, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShownValue {
    String(ByteString),
    Counter(i128),
    /// A counter whose sum has a fraction, or whose newest increment was a float. HTTP clients see it as text.
    Float(Decimal),
    Collection(Collection),
}

impl ShownValue {
    /// Returns the shown form of a string. Returns `None` for other values, which have a meaning only together with their siblings.
    pub(crate) fn of_string(value: &Value) -> Option<Self> {
        assert!(value.is_loaded(), "readers load all values");
        value.string().cloned().map(Self::String)
    }

    pub(crate) fn data_type(&self) -> DataType {
        match self {
            Self::String(_) => DataType::String,
            Self::Counter(_) | Self::Float(_) => DataType::Counter,
            Self::Collection(collection) => DataType::Collection(collection.kind),
        }
    }

    /// Returns the bytes of a string, or a counter in decimal digits. A collection has none: its elements must be read.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::String(string) => Cow::Borrowed(string.as_bytes()),
            Self::Counter(sum) => Cow::Owned(sum.to_string().into_bytes()),
            Self::Float(sum) => Cow::Owned(sum.to_string().into_bytes()),
            Self::Collection(_) => Cow::default(),
        }
    }

    /// Returns the [bytes](Self::bytes), if they are text.
    pub fn text(&self) -> Option<Arc<str>> {
        match self {
            Self::String(ByteString::Text(text)) => Some(text.clone()),
            Self::Counter(sum) => Some(sum.to_string().into()),
            Self::Float(sum) => Some(sum.to_string().into()),
            Self::String(ByteString::Binary(_)) | Self::Collection(_) => None,
        }
    }

    /// Returns the approximate size of the value in bytes, for memory limits. A collection's element records don't count.
    pub fn size(&self) -> usize {
        match self {
            Self::String(string) => string.as_bytes().len(),
            Self::Counter(sum) => size_of_val(sum),
            Self::Float(sum) => size_of_val(sum),
            Self::Collection(collection) => collection.legacy.memory_bytes(),
        }
    }
}

impl Sibling<ShownValue> {
    /// Whether the Redis port merges this string with concurrent HyperLogLogs.
    pub fn is_hyperloglog(&self) -> bool {
        self.meta().is_hyperloglog
    }
}

impl Siblings<ShownValue> {
    /// Whether a client has to choose among the values. HyperLogLogs alone need no choice, because they merge.
    pub fn is_conflict(&self) -> bool {
        self.len() > 1 && !self.iter().all(Sibling::is_hyperloglog)
    }
}

impl From<Number> for ShownValue {
    fn from(sum: Number) -> Self {
        match sum {
            Number::Whole(sum) => Self::Counter(sum),
            Number::Decimal(sum) => Self::Float(sum),
        }
    }
}

/// The API through which a client reads. The two differ in which strings they add a counter's increments to, and in whether they
/// merge HyperLogLogs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    Http,
    Redis,
}

/// One value of a key, which may have expired.
pub(crate) struct KeyValue<'a> {
    /// The counter or the collection that this value's siblings form together. `None` for a string or a union of HyperLogLogs:
    /// these are built only on demand, because the store might not have loaded their bytes.
    pub(crate) combined: Option<ShownValue>,
    /// The siblings that form the value, in order of arrival.
    pub(crate) members: Vec<&'a Sibling>,
    /// The newest of the siblings that form the value, not counting renewals (siblings that only set an expiry).
    pub(crate) newest: &'a Sibling,
    pub(crate) life: Life,
}

impl<'a> KeyValue<'a> {
    pub(crate) fn new(combined: Option<ShownValue>, members: Vec<&'a Sibling>, life: Life) -> Option<Self> {
        let newest = *members.iter().max_by_key(|member| (!member.value.is_renewal(), member.age()))?;
        Some(Self { combined, members, newest, life })
    }

    pub(crate) fn has(&self, sibling: &Sibling) -> bool {
        // An unpacked counter can have hundreds of shards, and callers look up each of them, so try a binary search first.
        let place = |sibling: &Sibling| (sibling.arrival, sibling.dot);
        self.members.binary_search_by_key(&place(sibling), |member| place(member)).is_ok()
            || self.members.iter().any(|member| member.dot == sibling.dot)
    }

    pub(crate) fn is_live(&self, now: WallMs) -> bool {
        self.life.expiry.is_live(now)
    }

    /// Returns the value as a number that can be incremented: the sum of a counter, or the number in a string. `precision` decides
    /// whether a string such as `10.5` counts as a number.
    pub(crate) fn number(&self, precision: Precision) -> Option<Number> {
        match &self.combined {
            Some(ShownValue::Counter(sum)) => Some(Number::Whole(*sum)),
            Some(ShownValue::Float(sum)) => Some(Number::Decimal(*sum)),
            Some(_) => None,
            None => self.newest.value.base(precision),
        }
    }

    pub(crate) fn is_counter(&self) -> bool {
        matches!(self.combined, Some(ShownValue::Counter(_) | ShownValue::Float(_)))
    }

    pub(crate) fn is_hyperloglog(&self) -> bool {
        self.newest.meta().is_hyperloglog
    }

    pub(crate) fn is_whole_counter(&self) -> bool {
        matches!(self.combined, Some(ShownValue::Counter(_)))
    }

    pub(crate) fn collection(&self) -> Option<&Collection> {
        if let Some(ShownValue::Collection(collection)) = &self.combined { Some(collection) } else { None }
    }

    /// Whether the value is a collection of unknown size, so that only a read of its elements tells if it is empty.
    pub(crate) fn may_be_empty(&self) -> bool {
        self.collection().is_some_and(|collection| collection.count.is_none())
    }

    pub(crate) fn into_shown(self) -> Option<ShownValue> {
        if self.is_hyperloglog()
            && let Some(union) = hyperloglog::union(&self.members)
        {
            return Some(ShownValue::String(union));
        }
        self.combined.or_else(|| ShownValue::of_string(&self.newest.value))
    }

    /// Returns one sibling that represents the whole value. It has the dot of the value's newest sibling, and the log position
    /// (`arrival`) of the one that reached this node last. Siblings that only set an expiry don't count.
    pub(super) fn into_sibling(self) -> Option<Sibling<ShownValue>> {
        let written = self.members.iter().filter(|member| !member.value.is_renewal());
        let arrival = written.map(|member| member.arrival).max().unwrap_or(0);
        let Self { newest, life, .. } = self;
        Some(Sibling { arrival, ..newest.with(self.into_shown()?, life.expiry) })
    }
}
