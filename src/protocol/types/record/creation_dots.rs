//! Creation dots, which make a delete in a *session database* win against concurrent writes.
//!
//! Besides its siblings, a key's record has a list of *creation dots*. The write that begins a session adds its own dot to that
//! list. Each string, counter shard and head of a hash *names* (stores a copy of) all creation dots of its record. Only a delete
//! *ends* creation dots, that is, takes them off the list. A sibling that names a missing creation dot is *stale*, and its key is
//! *ended*: the key has no value until the next write, which replaces all siblings and elements.
//!
//! ```text
//! op   command                   creation dots   siblings after all ops so far      shown
//! a1   SET k one                 a1              a1 names a1                        one
//! a2   DEL k                                                                        nothing
//! b1   SET k two (unaware of a2)                 b1 names a1, which is missing      nothing
//! a3   SET k three               a3              a3 names a3                        three
//! ```
//!
//! A stale sibling hides its whole key, because the fields of a hash don't record to which session they belong.

use std::sync::Arc;

use super::meta::Meta;
use super::siblings::{Sibling, Siblings};
use crate::causality::Dot;

/// The dots of the ops that began a session, in ascending order. If several nodes begin the session concurrently, each adds one
/// dot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreationDots(Option<Arc<[Dot]>>);

impl CreationDots {
    pub const NONE: Self = Self(None);

    pub fn as_slice(&self) -> &[Dot] {
        self.0.as_deref().unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = Dot> {
        self.as_slice().iter().copied()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn contains(&self, creation_dot: Dot) -> bool {
        self.as_slice().contains(&creation_dot)
    }
}

impl From<Dot> for CreationDots {
    fn from(only: Dot) -> Self {
        Self(Some(Arc::new([only])))
    }
}

impl FromIterator<Dot> for CreationDots {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut dots = Vec::from_iter(dots);
        dots.sort_unstable();
        dots.dedup();
        Self((!dots.is_empty()).then(|| dots.into()))
    }
}

/// How one write changes the creation dots of its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreationDotChange {
    /// The creation dots that a delete takes out of the key's record.
    pub ended: CreationDots,
    /// The creation dots of the session that the written value continues. The new sibling stores them.
    pub named: CreationDots,
    /// Whether this write begins a session. The op's dot then becomes a creation dot, and the new sibling names only that dot.
    pub is_creation: bool,
}

impl CreationDotChange {
    /// Returns the change in the form in which an op stores it: `None` if it changes nothing.
    pub fn boxed(self) -> Option<Box<Self>> {
        (self.is_creation || !self.named.is_empty() || !self.ended.is_empty()).then(|| self.into())
    }

    /// Returns the metadata of the sibling that the op `dot` writes. `meta` is the metadata that the op carries for this key.
    pub(super) fn meta_of_sibling(&self, dot: Dot, meta: Option<&Meta>) -> Option<Arc<Meta>> {
        let creation_dots = if self.is_creation { dot.into() } else { self.named.clone() };
        Meta { creation_dots, ..meta.cloned().unwrap_or_default() }.shared()
    }
}

impl Siblings {
    #[inline]
    fn is_stale(&self, sibling: &Sibling) -> bool {
        sibling.meta.as_ref().is_some_and(|meta| {
            meta.creation_dots.iter().any(|creation_dot| !self.creation_dots.contains(creation_dot))
        })
    }

    /// Iterates over the siblings that continue a session which a delete has ended.
    pub fn stale(&self) -> impl Iterator<Item = &Sibling> {
        self.iter().filter(|sibling| self.is_stale(sibling))
    }

    /// Whether the key is *ended*: one of its siblings continues a deleted session, and so hides the whole key.
    #[inline]
    pub fn is_ended(&self) -> bool {
        self.iter().any(|sibling| self.is_stale(sibling))
    }

    /// Returns the sibling of a key that has exactly one, unless that sibling is stale: it continues a deleted session.
    #[inline]
    pub(crate) fn sole(&self) -> Option<&Sibling> {
        let [only] = self.as_slice() else { return None };
        (!self.is_stale(only)).then_some(only)
    }

    /// Whether the key has creation dots or a stale sibling ([`is_ended`](Self::is_ended)). Such a key is deleted and reaped only
    /// as a whole.
    pub fn is_session(&self) -> bool {
        !self.creation_dots.is_empty() || self.is_ended()
    }

    /// Applies the op `dot`'s change of the creation dots. Call this after the op's other changes to this key are applied.
    /// `position` is the op's position in this node's log.
    pub(super) fn change_creation_dots(&mut self, dot: Dot, position: u64, change: &CreationDotChange) {
        if change.is_creation || !change.ended.is_empty() {
            let kept = self.creation_dots.iter().filter(|creation_dot| !change.ended.contains(*creation_dot));
            self.creation_dots = kept.chain(change.is_creation.then_some(dot)).collect();
        }
        self.record_if_ended(position);
    }

    /// If a stale sibling [hides the key](Self::is_ended), records the log position since which the key is hidden. The record has
    /// no field for that, so `position` overwrites the `arrival` of the latest sibling. This is safe: no reader sees that sibling,
    /// and the siblings keep their order of arrival.
    pub(crate) fn record_if_ended(&mut self, position: u64) {
        if let Some(latest) = self.latest().filter(|latest| latest.arrival < position && self.is_ended()) {
            self.arrived(latest.dot, position);
        }
    }

    /// Returns a position of this node's log at which a stale sibling already [hid the key](Self::is_ended); `None` if the key has
    /// no stale sibling.
    pub(crate) fn ended_at(&self) -> Option<u64> {
        self.latest().filter(|_| self.is_ended()).map(|latest| latest.arrival)
    }
}
