//! Rebuilds the keys that the user wants back in a *temporary store* on this machine. It replays the archive, and leaves each key
//! as it was before the *mistake*: the flush or the other deletes to undo.
//!
//! This module also finds *rivals*: other flushes that were concurrent with the mistake, and have deleted the same values. If a rival
//! comes first in the archive, the temporary store lacks those values, and the user must undo both flushes together.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::replica::Op;
use causeway_protocol::types::{Entry, Key, KeyPresence, KeyStates, Keyspace, KeyspaceLimits};
use causeway_storage::backup::TemporaryState;
use causeway_storage::backup::archive::{Archive, ArchiveChain, SurveyDepth};

use super::mistaken_keys::MistakenKeys;
use super::unreadable;
use crate::failure::CliError;

/// How many keys are sampled from each `FLUSHDB` or `FLUSHALL` that the archive has before the deletes to undo. The sample shows
/// whether that command was concurrent with those deletes, and has deleted the same values.
const SAMPLED_KEYS: usize = 64;

/// Replays the archive into a temporary store, and returns that store with the old values of the deleted keys. Also adds to
/// `mistaken_keys.rivals` each flush that precedes the mistake in the archive, and has deleted the same values.
pub(super) fn restore(
    directory: &Path,
    chain: &ArchiveChain,
    mistaken_keys: &mut MistakenKeys,
) -> Result<TemporaryState, CliError> {
    mistaken_keys.is_sealed = true;
    let pending = mistaken_keys.deletes.clone();
    let mut filter = EntryFilter {
        mistaken_keys,
        pending,
        samples: HashMap::new(),
        last_flushes: HashMap::new(),
        rivals: BTreeSet::new(),
    };
    let needed = mistaken_keys.deletes.iter().chain(mistaken_keys.amendments.keys()).copied().collect();
    let has_key = |key: &str| mistaken_keys.keys.contains_key(key);
    let state = Archive::open(directory)?
        .temporary_state(chain, has_key, &mistaken_keys.deletes, needed, |op| filter.apply(op))?;
    let EntryFilter { last_flushes, rivals, .. } = filter;
    mistaken_keys.rivals.extend(rivals);
    let snapshot = state.snapshot().map_err(unreadable)?;
    for (key, flush) in last_flushes {
        if !has_value(snapshot.records(), &key)? {
            mistaken_keys.rivals.insert(flush);
        }
    }
    Ok(state)
}

/// Whether the temporary store has a value for a key, expired or not. It has none if the archive has another, concurrent delete
/// before the delete to undo: the replay has then already applied that other delete.
pub(super) fn has_value(saved: &dyn KeyStates, key: &str) -> Result<bool, CliError> {
    let presence = Keyspace::new(saved, KeyspaceLimits::NONE, WallMs(0)).presence(key);
    Ok(presence.map_err(unreadable)? != KeyPresence::Missing)
}

struct EntryFilter<'a> {
    mistaken_keys: &'a MistakenKeys,
    /// The ops to undo that the replay of the archive has not reached yet.
    pending: BTreeSet<Dot>,
    /// Data for detecting *rivals* (see the top of this file). From each flush that precedes the mistake in the archive, the replay
    /// samples some keys that the mistake deletes, too. For each such key, this lists pairs: the dot of a flush, and the dots of the
    /// values that the flush has deleted. If the mistake deletes one of these values again, that flush is a rival.
    ///
    /// A write that was concurrent with the flush may replace one of these values. The list then has the dot of that write instead,
    /// because the mistake would delete the new value.
    samples: HashMap<Key, Vec<(Dot, Vec<Dot>)>>,
    /// The keys in `samples` whose last delete so far was a flush, each with the dot of that flush.
    last_flushes: HashMap<Key, Dot>,
    rivals: BTreeSet<Dot>,
}

impl EntryFilter<'_> {
    /// Removes from `op` the entries (changes of keys) that must not be replayed into the temporary store. An entry stays if it
    /// precedes the delete of its key that the user wants to undo, or if it is a [concurrent change to the deleted
    /// value](MistakenKeys::amendments).
    fn apply(&mut self, op: &mut Op) {
        if self.pending.remove(&op.dot) {
            self.find_rivals(op);
        } else {
            op.entries.iter().for_each(|entry| self.follow_sample(op.dot, entry));
            let flushed = op
                .entries
                .iter()
                .filter(|entry| entry.is_of_flush() && self.mistaken_keys.keys.contains_key(&entry.key));
            for entry in flushed.take(SAMPLED_KEYS) {
                self.samples.entry(entry.key.clone()).or_default().push((op.dot, entry.replaces.clone()));
                self.last_flushes.insert(entry.key.clone(), op.dot);
            }
        }
        let amended = self.mistaken_keys.amendments.get(&op.dot);
        op.entries.retain(|entry| {
            let is_early =
                self.mistaken_keys.keys.get(&entry.key).is_some_and(|key| self.pending.contains(&key.lost_by));
            is_early || amended.is_some_and(|keys| keys.contains(&entry.key))
        });
    }

    fn follow_sample(&mut self, dot: Dot, entry: &Entry) {
        let Some(samples) = self.samples.get_mut(&entry.key) else { return };
        if entry.deletes_key() {
            self.last_flushes.remove(&entry.key);
        }
        for (_, values) in samples {
            if !entry.is_delete()
                && let Some(replaced) = values.iter_mut().find(|value| entry.replaces.contains(value))
            {
                *replaced = dot;
            }
        }
    }

    fn find_rivals(&mut self, mistake: &Op) {
        for entry in &mistake.entries {
            for (flush, values) in self.samples.get(&entry.key).into_iter().flatten() {
                if values.iter().any(|value| entry.replaces.contains(value)) {
                    self.rivals.insert(*flush);
                }
            }
        }
    }
}

/// For each of these ops, returns the first dot of the flush that the op belongs to. A large flush has several ops, and users name the
/// flush by its first dot.
pub(super) fn first_dots(directory: &Path, ops: &BTreeSet<Dot>) -> Result<BTreeSet<Dot>, CliError> {
    if ops.is_empty() {
        return Ok(BTreeSet::new());
    }
    let flushes = Archive::open(directory)?.survey(SurveyDepth::Flushes).deletes;
    let first_dot = |op: &Dot| {
        let firsts = flushes.iter().map(|flush| flush.summary.dot);
        firsts.rev().find(|first| first.origin == op.origin && first.counter <= op.counter).unwrap_or(*op)
    };
    Ok(ops.iter().map(first_dot).collect())
}
