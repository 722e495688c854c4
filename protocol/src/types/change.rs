//! What a client asks to do with a key.

use super::address::Name;
use super::collection::draft::ElementChanges;
use super::counter::{Add, Restart};
use super::entry::{Entry, Key};
use super::expiry::{Expiry, Ttl};
use super::value::{CollectionType, MinProtocol, Value};
use crate::causality::{Dot, Hlc, Origin, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes a string.
    Set(Value, Life),
    Delete,
    /// Gives the live values another expiry.
    Touch(Ttl),
    Add(Add),
    /// Begins the key anew, as a counter.
    Restart(Restart, Life),
    /// Changes a collection. It has no life if no element is left. Valid only for the state that its transaction read.
    Elements(Box<ElementChanges>, Option<Life>),
    /// Deletes what is [garbage](super::Siblings::garbage) at the node's horizon: among the key's siblings, and among
    /// these elements. Only the node itself asks for this.
    RemoveExpired(Vec<Name>),
}

/// How long a written value lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// From the write on.
    For(Ttl),
    /// As long as an earlier value.
    Until(Expiry),
}

impl Life {
    pub const UNLIMITED: Self = Self::Until(Expiry::UNSET);

    /// Returns when the life of a value that is written at `now` ends, if it ever does.
    pub fn end(self, now: WallMs) -> Option<WallMs> {
        match self {
            Self::For(Ttl::Millis(ms)) => Some(WallMs(now.0 + ms)),
            Self::For(Ttl::Unlimited) => None,
            Self::Until(expiry) => expiry.end(),
        }
    }
}

impl Change {
    /// Returns the oldest protocol that has a form for the change.
    pub fn min_protocol(&self) -> MinProtocol {
        match self {
            Self::Set(value, Life::For(Ttl::Unlimited)) => value.min_protocol(),
            Self::Set(value, Life::For(Ttl::Millis(_))) => value.min_protocol().max(MinProtocol::V3),
            Self::Set(value, Life::Until(expiry)) => value.min_protocol().max(expiry.min_protocol()),
            Self::Elements(changes, _) if changes.kind != CollectionType::Hash => MinProtocol::V4,
            Self::Touch(_) | Self::Add(_) | Self::Restart(..) | Self::Elements(..) => MinProtocol::V3,
            Self::Delete | Self::RemoveExpired(_) => MinProtocol::V1,
        }
    }

    /// Whether the change only deletes a key or elements.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Delete | Self::RemoveExpired(_) => true,
            Self::Elements(changes, None | Some(Life::Until(_))) => {
                changes.elements.values().all(|it| it.value.is_none())
            }
            Self::Elements(..) | Self::Set(..) | Self::Touch(_) | Self::Add(_) | Self::Restart(..) => false,
        }
    }

    pub fn value(&self) -> Option<&Value> {
        if let Self::Set(value, _) = self { Some(value) } else { None }
    }

    /// Returns how many bytes the change counts for limits of memory and disk.
    pub fn size(&self) -> usize {
        match self {
            Self::Set(value, _) => value.size(),
            Self::Elements(changes, _) => changes.bytes,
            Self::RemoveExpired(names) => names.iter().map(|name| name.as_bytes().len()).sum(),
            Self::Delete | Self::Touch(_) | Self::Add(_) | Self::Restart(..) => 0,
        }
    }
}

/// A write without a time to live, or a delete.
impl From<Option<Value>> for Change {
    fn from(value: Option<Value>) -> Self {
        value.map_or(Self::Delete, |value| Self::Set(value, Life::For(Ttl::Unlimited)))
    }
}

/// The op that a write is about to become.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextOp {
    /// `None` if the op opens an incarnation.
    pub(crate) origin: Option<Origin>,
    /// The counter of its dot.
    pub(crate) counter: u64,
    pub(crate) hlc: Hlc,
    /// Cluster time.
    pub(crate) now: WallMs,
}

impl NextOp {
    /// Returns an expiry that wins against `replaced`, even if the clock of that one's writer was ahead.
    pub(super) fn expiry(self, ttl: Ttl, replaced: Expiry) -> Expiry {
        let stamp = self.hlc.max(Hlc(replaced.stamp.0.saturating_add(1)));
        Expiry::new(stamp, self.now, ttl)
    }

    /// Returns the expiry of a value that begins a key anew.
    pub(super) fn expiry_of(self, life: Life) -> Expiry {
        match life {
            Life::For(Ttl::Unlimited) => Expiry::UNSET,
            Life::For(ttl) => self.expiry(ttl, Expiry::UNSET),
            Life::Until(expiry) => expiry,
        }
    }

    pub(super) fn is_own(self, dot: Dot) -> bool {
        Some(dot.origin) == self.origin
    }

    /// Returns an entry that replaces nothing yet. The client's context decides what it replaces.
    pub(crate) fn set(self, key: Key, value: Value, life: Life) -> Entry {
        Entry { expiry: self.expiry_of(life), ..Entry::new(key, Some(value), Vec::new()) }
    }
}
