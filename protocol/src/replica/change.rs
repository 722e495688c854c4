//! What a client asks to do with a key, and the entries that result from touches, adds and removals.

use super::effect::WriteError;
use super::expiry::{Expiry, Ttl};
use super::op::{Entry, Key};
use super::siblings::Siblings;
use super::value::Value;
use crate::causality::{Hlc, Origin, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes a value. A counter begins anew, with this origin's part.
    Set(Value, Ttl),
    /// Writes a value that takes over the expiry of an earlier one.
    SetUntil(Value, Expiry),
    Delete,
    /// Gives the live siblings another expiry.
    Touch(Ttl),
    /// Adds to a counter. Without a time to live, the counter keeps its expiry.
    Add(i64, Option<Ttl>),
    /// Like `Add`, but replaces the siblings that are no counter, where `Add` refuses.
    AddOver(i128, Option<Ttl>),
    /// Deletes the siblings whose grace period ended before the node's horizon. Only the node itself asks for this.
    RemoveExpired,
}

impl Change {
    /// Whether the change needs [`Feature::ExtendedValues`](super::Feature::ExtendedValues).
    pub fn is_extended(&self) -> bool {
        match self {
            Self::Set(value, ttl) => value.is_extended() || *ttl != Ttl::Unlimited,
            Self::SetUntil(value, expiry) => value.is_extended() || expiry.is_set(),
            Self::Touch(_) | Self::Add(..) | Self::AddOver(..) => true,
            Self::Delete | Self::RemoveExpired => false,
        }
    }

    pub fn value(&self) -> Option<&Value> {
        if let Self::Set(value, _) | Self::SetUntil(value, _) = self { Some(value) } else { None }
    }
}

/// A write without a time to live, or a delete.
impl From<Option<Value>> for Change {
    fn from(value: Option<Value>) -> Self {
        value.map_or(Self::Delete, |value| Self::Set(value, Ttl::Unlimited))
    }
}

/// The op that a write is about to become.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextOp {
    /// `None` if the op opens an incarnation.
    pub(super) origin: Option<Origin>,
    pub(super) hlc: Hlc,
    /// Cluster time.
    pub(super) now: WallMs,
}

impl NextOp {
    /// Returns an expiry that wins against `replaced`, even if the clock of that one's writer was ahead.
    pub(super) fn expiry(self, ttl: Ttl, replaced: Expiry) -> Expiry {
        let stamp = self.hlc.max(Hlc(replaced.stamp.0.saturating_add(1)));
        Expiry::new(stamp, self.now, ttl)
    }

    pub(super) fn touch(self, key: Key, siblings: &Siblings, ttl: Ttl) -> Entry {
        let touches = siblings.unexpired(self.now).map(|(sibling, _)| sibling.dot).collect();
        let expiry = self.expiry(ttl, siblings.newest_expiry(self.now));
        Entry { expiry, touches, ..Entry::new(key, None, Vec::new()) }
    }

    /// Returns the entry that replaces this origin's part of a counter.
    ///
    /// An incarnation never takes over the part of an earlier one: a copy of the disk could do the same, and the part
    /// would count twice.
    pub(super) fn add(
        self,
        key: Key,
        siblings: &Siblings,
        amount: i128,
        ttl: Option<Ttl>,
    ) -> Result<Entry, WriteError> {
        let all_expired = siblings.unexpired(self.now).next().is_none();
        let (mut part, mut replaces, mut touches) = (amount, Vec::new(), Vec::new());
        for (sibling, expiry) in siblings.with_expiries() {
            let is_own = Some(sibling.dot.origin) == self.origin;
            match (sibling.value.counter(), expiry.is_live(self.now)) {
                (None, true) => return Err(WriteError::NotACounter { key }),
                (Some(before), true) if is_own => {
                    part = part.wrapping_add(before);
                    replaces.push(sibling.dot);
                }
                (Some(_), true) => touches.extend(ttl.map(|_| sibling.dot)),
                // An expired part without an expiry of its own must go, or it would inherit that of the new part.
                (Some(_), false) if !is_own && !all_expired && sibling.expiry.is_set() => {}
                (_, false) => replaces.push(sibling.dot),
            }
        }
        let newest = siblings.newest_expiry(self.now);
        let expiry = ttl.map_or(newest, |ttl| self.expiry(ttl, newest));
        Ok(Entry { key, value: Some(Value::Counter(part)), replaces, expiry, touches })
    }

    pub(super) fn add_over(
        self,
        key: Key,
        siblings: &Siblings,
        amount: i128,
        ttl: Option<Ttl>,
    ) -> Result<Entry, WriteError> {
        let (parts, others): (Vec<_>, Vec<_>) = siblings.iter().cloned().partition(|it| it.value.counter().is_some());
        let mut entry = self.add(key, &Siblings::new(parts), amount, ttl)?;
        entry.replaces.extend(others.iter().map(|other| other.dot));
        Ok(entry)
    }
}

/// Returns the delete of the siblings whose grace period is over at `horizon`, if there are any. Parts of a counter that
/// share an expiry go together.
pub(super) fn remove_expired(key: Key, siblings: &Siblings, horizon: WallMs) -> Option<Entry> {
    let due = siblings.with_expiries().filter(|(_, expiry)| expiry.removable_at().is_some_and(|at| at <= horizon));
    let replaces: Vec<_> = due.map(|(sibling, _)| sibling.dot).collect();
    (!replaces.is_empty()).then(|| Entry::new(key, None, replaces))
}
