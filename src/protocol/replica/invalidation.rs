//! In a cache, a delete wins against concurrent writes. A client's delete there is marked as an [`Invalidation`], and the
//! nodes remove the values that the delete had not seen. They use ordinary deletes of their own, the *clean-ups*. So the rules
//! for applying ops stay the same, and no clock decides.
//!
//! ```text
//! op   command                              siblings of k at A    at B
//! a1   SET k old                            a1
//! b1   DEL k (unaware of a1)                a1                    nothing
//!      the nodes meet                       a1, which b1 left     a1, which came after b1
//! a2   clean-up, in the commit of b1 at A   nothing               nothing, once a2 has come
//! ```
//!
//! That works because the node that wrote a stale value still has that value when the invalidation arrives. A node cleans a key up
//! in these cases:
//!
//! | case | why |
//! |---|---|
//! | a peer's invalidation has left a value that was there before | the value is concurrent with the delete, so the delete wins |
//! | a value of this node comes back from a peer, after a power failure or a restore | its invalidation may have come first |
//! | the key has a [suspect](Suspects) value | a flush names only the keys that its node had, and a state transfer has no invalidations |
//! | a write builds on a suspect value, as an increment does | the result has a new dot, so the search for suspects would miss it |
//!
//! In the third case, the node finds the keys with a scan of the cache, outside of the replica. In the other cases, the clean-up is
//! staged together with the op that makes it necessary, so one commit has both. The suspects are a part of the checkpoint. So no
//! crash can lose a clean-up that is due.
//!
//! # Members whose settings are unknown
//! A wiped or restored node does not know whether its peers have configured the same databases as caches. Two rules say what it
//! does:
//!
//! - A client's delete is marked and obeyed in each *undisputed* cache: no member is known to have another setting for that
//!   database.
//! - A clean-up that no client has asked for, after a state transfer or when a value comes back, needs a *confirmed* cache: all
//!   members have reported it as a cache. In any other cache, the clean-up is *postponed*. Once that cache is confirmed, this
//!   node's own values are suspect.

use std::collections::{BTreeMap, BTreeSet};

use super::apply::KeyBefore;
use super::caches::CacheAgreement;
use super::deferred::Scans;
use super::effect::{Effect, Write};
use super::log::OpSource;
use super::op::Op;
use super::preparation::Preparation;
use super::view::View;
use super::{KeyStates, Replica, Unreadable};
use crate::causality::{Ancestry, Dot, NodeId, VersionVector};
use crate::types::key_name::database_of;
use crate::types::{Change, DatabaseSet, Entry, Invalidation, Key, NameRange, Siblings, Value};

/// The maximum number of keys in one clean-up.
const MAX_KEYS: usize = 256;

/// The *suspect* values: those in caches that may be stale. They are described by the ops that wrote them, and not by their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suspects {
    /// For each database that a client has emptied, as with `FLUSHDB`: all ops that this node had before that op.
    pub flushed: BTreeMap<usize, VersionVector>,
    /// Set when an incoming state transfer completes, or when all members have reported a `postponed` database as a cache. It has
    /// all ops that this node had at that moment. Each value that this node itself wrote in one of these ops may be stale.
    pub merged: Option<VersionVector>,
    /// The caches whose clean-up is postponed until all members have reported them as caches. When that happens for one of them,
    /// the values that this node wrote count as possibly stale.
    pub postponed: DatabaseSet,
}

impl Suspects {
    pub fn is_empty(&self) -> bool {
        self.flushed.is_empty() && self.merged.is_none() && self.postponed.is_empty()
    }

    /// Whether a clean-up is due in one of these caches.
    pub fn concern(&self, caches: DatabaseSet) -> bool {
        let is_due =
            |database| self.merged.is_some() || self.flushed.contains_key(&database) || self.postponed.has(database);
        caches.numbers().any(is_due)
    }

    /// Records the databases that an op empties, as `FLUSHDB` does. `before` has the ops that came earlier in this node's log.
    pub fn record_op(&mut self, op: &Op, before: &VersionVector) {
        for entry in op.entries.iter().filter(|entry| entry.invalidation == Some(Invalidation::Database)) {
            self.flushed.insert(database_of(&entry.key), before.clone());
        }
    }

    /// Forgets the possibly stale values that a finished search has looked for (`walked`). Those that were recorded after the
    /// search began stay.
    pub(super) fn remove(&mut self, walked: &Self) {
        self.flushed.retain(|database, ops| walked.flushed.get(database) != Some(ops));
        self.merged.take_if(|ops| walked.merged.as_ref() == Some(ops));
    }

    fn postpone(&mut self, caches: DatabaseSet) {
        self.postponed = self.postponed.union(caches);
    }

    /// Updates the record of possibly stale values for the members' current cache settings, and drops what no longer applies.
    /// Postpones the clean-up of a cache until all members have reported it as a cache, and then resumes it. See "Members whose
    /// settings are unknown" at the top of this module. `staged` has all ops of this node's log.
    pub(super) fn adjust(&mut self, caches: CacheAgreement, staged: &VersionVector) {
        let unconfirmed = caches.named.without(caches.confirmed);
        self.flushed.retain(|database, _| caches.undisputed.has(*database));
        self.merged.take_if(|_| caches.named.is_empty());
        self.postponed = self.postponed.common(caches.named);
        if self.merged.is_some() {
            // A search for stale values is due or running. It skips each database that some member has not reported as a cache, and
            // may still skip it if that report arrives during the search. So remember these databases for a later search.
            self.postpone(unconfirmed);
        } else if !self.postponed.common(caches.confirmed).is_empty() {
            self.merged = Some(staged.clone());
            self.postponed = unconfirmed;
        }
    }
}

/// Decides which of a node's values in caches are [suspect](Suspects), that is, may be stale.
pub struct SuspectSearch<'a> {
    suspects: &'a Suspects,
    caches: CacheAgreement,
    own: NodeId,
    ancestry: &'a Ancestry,
}

impl SuspectSearch<'_> {
    /// Iterates over the databases that may have a stale value.
    pub fn databases(&self) -> impl Iterator<Item = usize> {
        let has_suspects =
            |database: &usize| self.merged_in(*database).is_some() || self.suspects.flushed.contains_key(database);
        self.caches.undisputed.numbers().filter(has_suspects)
    }

    fn merged_in(&self, database: usize) -> Option<&VersionVector> {
        self.suspects.merged.as_ref().filter(|_| self.caches.confirmed.has(database))
    }

    fn is_suspect(&self, key: &str, dot: Dot) -> bool {
        let covers = |ops: Option<&VersionVector>| ops.is_some_and(|ops| self.ancestry.covers(ops, dot));
        let database = database_of(key);
        covers(self.suspects.flushed.get(&database))
            || (dot.origin.node == self.own && covers(self.merged_in(database)))
    }

    fn has_suspect(&self, key: &str, record: &Siblings) -> bool {
        record.unpacked().deletable().any(|dot| self.is_suspect(key, dot))
    }

    /// Whether the scan for stale values must read a collection's elements, because they may be [stale](Suspects) even if nothing in
    /// the key's own record is. That is possible after a state transfer: the key's record may have only a sibling that a peer wrote,
    /// while this node wrote some of the elements. It is not possible after a `FLUSHDB`. The key's record then keeps a possibly
    /// stale sibling until the next write to the collection replaces it, and that write causes a clean-up.
    fn may_hide_suspect(&self, key: &str, siblings: &Siblings) -> bool {
        self.merged_in(database_of(key)).is_some() && !siblings.element_counts.is_empty()
    }

    /// Whether a key has a [suspect](Suspects) (possibly stale) value. The key must be in one of the
    /// [`databases`](Self::databases). This function may read all elements of the key.
    pub fn finds(&self, key: &str, siblings: &Siblings, records: &dyn KeyStates) -> Result<bool, Unreadable> {
        if self.has_suspect(key, siblings) {
            return Ok(true);
        }
        if !self.may_hide_suspect(key, siblings) {
            return Ok(false);
        }
        for element in records.elements(key, &NameRange::all()) {
            if self.has_suspect(key, &element?.1) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an op's change to one key (`entry`) builds on a possibly stale value, as an increment does. The stale data would
    /// then survive under a new dot.
    fn is_continued_by(&self, entry: &Entry, before: &KeyBefore) -> bool {
        let replaces_suspect = |replaced: &[Dot], record: &Siblings| {
            record.unpacked().deletable().any(|dot| replaced.contains(&dot) && self.is_suspect(&entry.key, dot))
        };
        let mut elements = entry.elements.iter().zip(&before.elements);
        let adds_to_suspect = elements.any(|(element, record)| {
            matches!(element.value, Some(Value::CounterShard(_))) && replaces_suspect(&element.replaces, record)
        });
        // If an op replaces all values of a key, the replica does not read the key's record, and `before.siblings` is empty. It is
        // then unknown whether a replaced dot was a value or a tombstone, so assume a value. Elements need no such guess, because
        // the replica always reads their records. For them the guess would even be wrong: an empty record can mean that the
        // replaced dot was a tombstone, which this node has reaped.
        let replaces_unread =
            before.siblings.is_empty() && entry.replaces.iter().any(|dot| self.is_suspect(&entry.key, *dot));
        before.summary.values > 0
            && entry.continues_value()
            && (adds_to_suspect || replaces_unread || replaces_suspect(&entry.replaces, &before.siblings))
    }
}

impl View {
    /// Returns the search for possibly stale values that the node `own` must run now, if there is one. The caller runs it on a
    /// snapshot that has at least the ops of this view. It then passes the keys that it finds to the replica, followed by
    /// [`Input::Searched`](super::Input::Searched).
    pub fn suspect_search(&self, own: NodeId) -> Option<SuspectSearch<'_>> {
        let Suspects { flushed, merged, .. } = &self.suspects;
        // Wait until the op that empties the database (`FLUSHDB`) is visible; in the log, it comes right after the ops of `before`.
        // A scan for stale values that ran sooner would also find the keys that this op deletes. Their clean-up could then delete
        // values that clients write to these keys after the `FLUSHDB`.
        let has_flush = |before: &VersionVector| self.includes(before) && self.vector != *before;
        let is_visible = flushed.values().all(has_flush) && merged.iter().all(|ops| self.includes(ops));
        let search =
            SuspectSearch { suspects: &self.suspects, caches: self.cache_agreement, own, ancestry: &self.ancestry };
        (is_visible && search.databases().next().is_some()).then_some(search)
    }
}

impl Replica {
    fn suspect_search(&self) -> SuspectSearch<'_> {
        SuspectSearch {
            suspects: self.log.suspects(),
            caches: self.links.cache_agreement(),
            own: self.options.node,
            ancestry: self.log.ancestry(),
        }
    }

    /// Marks a key for a clean-up if the op's change to that key (`entry`) leaves a value that may be stale. Call this before the
    /// op is staged.
    pub(super) fn record_stale_key(&mut self, op: &Op, entry: &Entry, before: &KeyBefore, source: &OpSource) {
        if !self.options.caches.databases.has_key(&entry.key) {
            return;
        }
        let is_of_peer = matches!(source, OpSource::Peer(_));
        let leaves_value = || before.siblings.unpacked().deletable().any(|dot| !entry.replaces.contains(&dot));
        let has_come_back = is_of_peer && op.dot.origin.node == self.options.node && !entry.is_delete();
        let is_postponed = has_come_back && !self.links.cache_agreement().confirmed.has_key(&entry.key);
        if is_postponed {
            self.log.suspects_mut().postpone(DatabaseSet::only(database_of(&entry.key)));
        }
        let is_stale = (has_come_back && !is_postponed)
            || (is_of_peer && entry.invalidation.is_some() && leaves_value())
            || (!self.log.suspects().is_empty() && self.suspect_search().is_continued_by(entry, before));
        if is_stale {
            self.stale_keys.insert(entry.key.clone());
        }
    }

    /// Schedules a clean-up for the keys that a scan for stale values has found, unless their possibly stale values were overwritten
    /// meanwhile.
    pub(super) fn record_found_keys(&mut self, mut keys: Vec<Key>, states: &dyn KeyStates) {
        let search = self.suspect_search();
        keys.retain(|key| {
            let siblings = self.keys.siblings(key, states).unwrap_or_default();
            search.may_hide_suspect(key, &siblings) || search.has_suspect(key, &siblings)
        });
        self.stale_keys.extend(keys);
    }

    /// Stages the clean-ups that the last input has made necessary.
    pub(super) fn clean_up(&mut self, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        if self.stale_keys.is_empty() && self.log.suspects().is_empty() {
            return;
        }
        let stale: BTreeSet<Key> = std::mem::take(&mut self.stale_keys);
        let caches = self.links.cache_agreement();
        self.log.adjust_suspects(caches);
        let has_value = |key: &Key| self.keys.siblings(key, states).is_ok_and(|siblings| siblings.has_value());
        let keys = Vec::from_iter(stale.into_iter().filter(|key| caches.undisputed.has_key(key) && has_value(key)));
        for chunk in keys.chunks(MAX_KEYS) {
            if !self.delete_stale(chunk, states, effects) {
                // The op was too large, or a key is damaged: try each key alone. It is safe to skip a damaged key. A state transfer
                // will repair it, and each state transfer causes a new search for stale values among those that this node wrote.
                for key in chunk.chunks(1) {
                    self.delete_stale(key, states, effects);
                }
            }
        }
    }

    /// Stages one op that deletes these keys. Returns `false` if the op could not be prepared.
    fn delete_stale(&mut self, keys: &[Key], states: &dyn KeyStates, effects: &mut Vec<Effect>) -> bool {
        let changes = keys.iter().map(|key| (key.clone(), Change::Delete)).collect();
        let write = Write { may_skip_sync: true, ..Write::new(Vec::new()) };
        let preparation =
            Preparation { replica: self, log: &self.log, own: &self.own, keys: &self.keys, base: None, states };
        let Ok(Some(prepared)) = preparation.prepare(changes, &write, &mut Scans::new()) else { return false };
        self.statistics.stale_keys += keys.len() as u64;
        self.accept(None, write, prepared, effects);
        true
    }
}
