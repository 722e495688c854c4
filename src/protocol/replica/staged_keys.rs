//! The key states as of the last staged op: the store, with the [overlay](super::overlay) and the [dot cache](super::dot_cache) in
//! front of it.

use super::apply::{ApplyError, KeptBytes, KeyBefore};
use super::dot_cache::DotCache;
use super::effect::KeyUpdate;
use super::overlay::{Overlay, StagedRecords};
use super::{KeyStates, Seed, Unreadable, protocol};
use crate::causality::Dot;
use crate::types::{Entry, Key, KeySummary, Siblings};

/// The dots of a key's siblings, and what the store needs for its totals and indexes, but not the values. An op that replaces all
/// siblings needs no more than this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SiblingDots {
    pub(super) dots: Vec<Dot>,
    pub(super) summary: KeySummary,
}

impl From<&Siblings> for SiblingDots {
    fn from(siblings: &Siblings) -> Self {
        Self { dots: siblings.dots().collect(), summary: siblings.summary() }
    }
}

/// The two in-memory layers in front of the store: the overlay, and the [dot cache](super::dot_cache). Invariant: the overlay and
/// the dot cache have seen the same ops.
#[derive(Debug)]
pub(super) struct StagedKeys {
    overlay: Overlay,
    dot_cache: DotCache,
}

impl StagedKeys {
    pub(super) fn new(dot_cache_bytes: u64, seed: Seed) -> Self {
        Self { overlay: Overlay::new(seed.boot), dot_cache: DotCache::new(dot_cache_bytes, seed) }
    }

    pub(super) fn dot_cache_bytes(&self) -> u64 {
        self.dot_cache.memory_bytes() as u64
    }

    pub(super) fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    pub(super) fn over<'a>(&'a self, states: &'a dyn KeyStates) -> StagedRecords<'a> {
        self.overlay.over(states)
    }

    pub(super) fn prefetch<'k>(&self, keys: impl ExactSizeIterator<Item = &'k Key>) {
        self.dot_cache.prefetch(keys);
    }

    pub(super) fn siblings(&self, key: &str, states: &dyn KeyStates) -> Result<Siblings, Unreadable> {
        match self.overlay.get(key) {
            Some(siblings) => Ok(siblings.clone()),
            None => states.siblings(key),
        }
    }

    pub(super) fn dots(&self, key: &str, states: &dyn KeyStates) -> Result<SiblingDots, Unreadable> {
        self.dot_cache.get(key).map_or_else(|| Ok((&self.siblings(key, states)?).into()), Ok)
    }

    /// Returns a key's state before an op. Skips the read of the key's record if the op replaces all siblings, and the key has no
    /// [stored form that is newer than release 0.2.0](KeySummary::has_new_forms), such as element counts.
    pub(super) fn before(
        &self,
        key: &str,
        summary: KeySummary,
        replaces_all: bool,
        states: &dyn KeyStates,
    ) -> Result<KeyBefore, Unreadable> {
        let is_known = replaces_all && !summary.has_new_forms;
        let siblings = if is_known { Siblings::default() } else { self.siblings(key, states)? };
        Ok(KeyBefore::new(summary, siblings, Vec::new()))
    }

    /// Returns a key's state before a peer's op changes it. `entry` is the op's change to that key.
    pub(super) fn before_entry(
        &self,
        entry: &Entry,
        states: &dyn KeyStates,
        kept: &mut KeptBytes,
    ) -> Result<KeyBefore, ApplyError> {
        if protocol::needs_only_dots(entry) {
            let SiblingDots { dots, summary } = self.dots(&entry.key, states)?;
            let replaces_all = dots.iter().all(|dot| entry.replaces.contains(dot));
            return Ok(self.before(&entry.key, summary, replaces_all, states)?);
        }
        KeyBefore::read_named(entry, &self.over(states), kept)
    }

    pub(super) fn insert(&mut self, position: u64, update: &KeyUpdate) {
        self.dot_cache.replace(&update.key, &update.siblings, update.after);
        self.overlay.insert(position, update);
    }

    /// Drops the staged records up to this log position, because the store now has them.
    pub(super) fn record_durable(&mut self, through: u64) {
        self.overlay.drop_through(through);
    }

    /// Clears the overlay and the dot cache. Call this when they no longer match the store: after a failed commit or a state
    /// transfer.
    pub(super) fn clear(&mut self) {
        self.overlay.clear();
        self.dot_cache.clear();
    }
}
