//! What a client asks to do with a key.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::causality::WallMs;
use crate::types::record::{
    ByteString, Cause, CollectionType, CompactBytes, Expiry, Invalidation, Key, KeyCause, Name, Number, Score,
    Siblings, Ttl, Unreadable, Value,
};
use crate::types::view::{Collection, ScoreChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes a string.
    Set(Value, ExpiryChange),
    HyperLogLog(HyperLogLogWrite),
    Delete,
    /// Gives the live values another expiry.
    Touch(Ttl),
    Add(Add),
    /// Replaces the key's value with a new counter.
    Restart(Restart, ExpiryChange),
    /// Changes the elements of a collection. The expiry is `None` if no element is left. The change refers to the records that its
    /// transaction has read, so it is invalid once another write has changed them.
    Elements(Box<ElementChanges>, Option<ExpiryChange>),
    /// Reaps the [expired data](Siblings::garbage) among the key's siblings and among these elements, up to the time until which the
    /// node may reap (its reap horizon). Only the node itself requests this change.
    ReapExpired(Vec<Name>),
    /// Like `ReapExpired`, for the tombstones that [no node needs any more](crate::types::StableOps).
    ReapSpent(Vec<Name>),
    /// Wraps a change, and names the command that caused it, for example for keyspace notifications.
    Caused(KeyCause, Box<Change>),
    /// Wraps a change, which may be a `Caused`, and marks it as an [`Invalidation`]: a delete in a cache that also removes
    /// concurrent values.
    Invalidating(Invalidation, Box<Change>),
    /// Wraps a write to a session, and says how the write changes the key's creation dots. The inner change may be an
    /// `Invalidating` or a `Caused`.
    OfSession(SessionMarks, Box<Change>),
}

/// Facts about a write to a session that only its transaction knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionMarks {
    /// Whether an earlier command of the transaction has deleted the key. The write then also ends the old session, by removing its
    /// creation dots.
    pub(crate) follows_delete: bool,
    /// Whether the write begins a session, with a new creation dot, if the key has no creation dots.
    pub(crate) may_begin: bool,
}

/// Which expiry a written value gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryChange {
    /// A new expiry, counted from the write.
    Set(Ttl),
    /// The expiry of an earlier value.
    Keep(Expiry),
}

impl ExpiryChange {
    pub const UNLIMITED: Self = Self::Keep(Expiry::UNSET);

    /// Returns the new time to live; `None` if the written value keeps the expiry of an earlier value.
    pub(crate) fn ttl(self) -> Option<Ttl> {
        if let Self::Set(ttl) = self { Some(ttl) } else { None }
    }

    /// Returns when a value that is written at `now` expires, if it ever does.
    pub fn end(self, now: WallMs) -> Option<WallMs> {
        match self {
            Self::Set(Ttl::Millis(ms)) => Some(WallMs(now.0 + ms)),
            Self::Set(Ttl::Unlimited) => None,
            Self::Keep(expiry) => expiry.end(),
        }
    }
}

impl Change {
    /// Whether the change only deletes a key or elements. A write to the metadata records (notes) of an existing stream also counts
    /// as such a change, because consumers must update those records to read and empty the stream.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Delete | Self::ReapExpired(_) | Self::ReapSpent(_) => true,
            Self::Caused(_, change) | Self::Invalidating(_, change) | Self::OfSession(_, change) => {
                change.only_removes()
            }
            Self::Elements(changes, None | Some(ExpiryChange::Keep(_))) => {
                let is_continued = changes.continued.is_some();
                changes
                    .elements
                    .iter()
                    .all(|(name, element)| element.value.is_none() || (is_continued && name.is_note()))
            }
            Self::Elements(..) | Self::Set(..) | Self::Touch(_) | Self::Add(_) | Self::Restart(..) => false,
            Self::HyperLogLog(_) => false,
        }
    }

    /// Whether the change only gives a key another expiry.
    pub fn is_touch(&self) -> bool {
        match self {
            Self::Caused(_, change) | Self::Invalidating(_, change) | Self::OfSession(_, change) => change.is_touch(),
            change => matches!(change, Self::Touch(_)),
        }
    }

    pub(crate) fn without_session_marks(self) -> (Self, SessionMarks) {
        if let Self::OfSession(marks, change) = self { (*change, marks) } else { (self, SessionMarks::default()) }
    }

    pub(crate) fn without_invalidation(self) -> (Self, Option<Invalidation>) {
        if let Self::Invalidating(scope, change) = self { (*change, Some(scope)) } else { (self, None) }
    }

    /// Unwraps a `Caused`: returns the inner change, and the command that caused it.
    pub(crate) fn without_cause(self) -> (Self, Option<KeyCause>) {
        if let Self::Caused(cause, change) = self { (*change, Some(cause)) } else { (self, None) }
    }

    pub fn value(&self) -> Option<&Value> {
        if let Self::Set(value, _) = self { Some(value) } else { None }
    }

    /// Returns the approximate size of the change in bytes, for the limits on memory and disk space.
    pub fn size(&self) -> usize {
        match self {
            Self::Set(value, _) => value.size(),
            Self::HyperLogLog(write) => write.string.as_bytes().len(),
            Self::Elements(changes, _) => changes.bytes,
            Self::Caused(_, change) | Self::Invalidating(_, change) | Self::OfSession(_, change) => change.size(),
            Self::ReapExpired(names) | Self::ReapSpent(names) => names.iter().map(|name| name.as_bytes().len()).sum(),
            Self::Delete | Self::Touch(_) | Self::Add(_) | Self::Restart(..) => 0,
        }
    }
}

/// A write without a time to live, or a delete.
impl From<Option<Value>> for Change {
    fn from(value: Option<Value>) -> Self {
        value.map_or(Self::Delete, |value| Self::Set(value, ExpiryChange::Set(Ttl::Unlimited)))
    }
}

/// A write of a valid HyperLogLog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HyperLogLogWrite {
    pub(crate) string: ByteString,
    pub(crate) expiry: ExpiryChange,
    /// Whether the write adds elements to the key's current HyperLogLog, if the Redis port shows one. If `false`, the write
    /// replaces the value, as if it created the key.
    pub(crate) is_continued: bool,
}

/// An addition to a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Add {
    pub amount: Number,
    /// `None` keeps the counter's expiry.
    pub ttl: Option<Ttl>,
    /// If `true`, the increment adds to the value that the Redis port shows, and replaces the key's other values. If `false`, the
    /// increment fails when the key has a live value of another type.
    pub replaces_others: bool,
}

impl Add {
    /// Returns an increment that fails if the key has a live value of another type.
    pub fn new(amount: i64, ttl: Option<Ttl>) -> Self {
        Self { amount: amount.into(), ttl, replaces_others: false }
    }
}

/// A write or a delete that is followed by increments in the same op, such as `SET k 5` and then `INCR k`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restart {
    /// The number that was written before the increments; `None` if the key was deleted instead.
    pub base: Option<Number>,
    pub amount: Number,
}

impl Restart {
    /// Returns the change that writes `old` and then adds `amount` to it. `old` must be `None`, or the text of a number to which an
    /// increment like `amount` (integer or float) can be added.
    pub(crate) fn on(old: Option<&[u8]>, amount: Number) -> Self {
        Self { base: old.and_then(|old| amount.precision().parse_base(old)), amount }
    }

    pub(crate) fn plus(self, more: Number) -> Self {
        Self { amount: self.amount + more, ..self }
    }

    pub(crate) fn sum(self) -> Number {
        self.amount + self.base.unwrap_or(Number::ZERO)
    }
}

/// What a transaction did to a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementChanges {
    pub(crate) kind: CollectionType,
    /// The stored collection that the transaction changes; `None` if the transaction has created the collection or replaced it
    /// whole.
    pub(crate) continued: Option<Collection>,
    /// The changes are boxed, because a `BTreeMap` allocates eleven slots at once, and an op may change one element each of
    /// many keys.
    pub(crate) elements: BTreeMap<Name, Box<ElementChange>>,
    /// Set if a trim has deleted more elements from the stored list or stream than the op may list. The trim then becomes a bulk
    /// delete.
    pub(crate) trim: Option<ListTrim>,
    /// About the size of `elements` in an op.
    pub(crate) bytes: usize,
}

impl ElementChanges {
    /// Returns the highest [ordinal](crate::types::Meta::ordinal) (number in the order of insertion) that any field has received,
    /// these changes included. The key's record stores it.
    pub(super) fn last_ordinal(&self) -> u64 {
        let stored = self.continued.as_ref().map_or(0, |collection| collection.last_ordinal);
        self.elements.values().map(|change| change.ordinal).fold(stored, u64::max)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListTrim {
    /// The range of addresses that a command such as `LTRIM` keeps, which may be empty. The command deletes all stored elements
    /// outside of it.
    pub(crate) spared: RangeInclusive<Name>,
    /// A lower bound for the number of stored elements in `spared`. It may omit the elements that are left from before the
    /// collection last expired.
    pub(crate) count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ElementChange {
    pub(crate) name: CompactBytes,
    /// The element's value after the transaction; `None` if the transaction has removed the element.
    pub(crate) value: Option<CompactBytes>,
    pub(crate) edit: ElementEdit,
    pub(crate) cause: Option<Cause>,
    pub(crate) ordinal: u64,
    /// The element's record before the transaction. Its long strings are [dropped](Siblings::outlined) to save memory, unless the
    /// change is an increment or the element is a stream's [metadata record](Name::is_note).
    pub(crate) stored: Siblings,
}

impl ElementChange {
    /// Returns the change that writes an element which has no record.
    pub(crate) fn new(name: CompactBytes, value: CompactBytes) -> Self {
        Self {
            name,
            value: Some(value),
            edit: ElementEdit::Write,
            cause: None,
            ordinal: 0,
            stored: Siblings::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElementEdit {
    /// A write or a delete.
    Write,
    Add(Number),
    Restart(Restart),
    /// An increment of the score of a sorted set's member.
    AddScore(ScoreChange),
    /// A write or a delete of a sorted set's member, followed by increments of its score in the same op.
    RestartScore {
        base: Option<Score>,
        change: ScoreChange,
    },
}

/// Why a requested change can't become a part of an op.
pub(crate) enum ChangeError {
    /// The increment found a live value of another type under this key.
    NotACounter(Key),
    Unreadable(Unreadable),
}

impl From<Unreadable> for ChangeError {
    fn from(error: Unreadable) -> Self {
        Self::Unreadable(error)
    }
}
