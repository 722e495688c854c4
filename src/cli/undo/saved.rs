//! Restores the keys of a mistake into a temporary store, each as it was before its delete.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Op;
use causeway_protocol::types::Key;
use causeway_storage::backup::TemporaryState;
use causeway_storage::backup::archive::{Archive, ArchiveChain, SurveyDepth};

use super::fates::KeyFates;
use crate::failure::CliError;

/// How many keys of each earlier flush are compared with the mistake.
const SAMPLED_KEYS: usize = 64;

/// Returns the store. Adds the earlier flushes that have deleted the same values to the rivals of `fates`.
pub(super) fn restore(
    directory: &Path,
    chain: &ArchiveChain,
    fates: &mut KeyFates,
) -> Result<TemporaryState, CliError> {
    fates.is_sealed = true;
    let mut filter = EntryFilter { fates, pending: fates.deletes.clone(), samples: HashMap::new(), rivals: Vec::new() };
    let needed = fates.deletes.iter().chain(fates.amendments.keys()).copied().collect();
    let has_key = |key: &str| fates.keys.contains_key(key);
    let state =
        Archive::open(directory)?.temporary_state(chain, has_key, &fates.deletes, needed, |op| filter.apply(op))?;
    let rivals = filter.rivals;
    fates.rivals.extend(rivals);
    Ok(state)
}

struct EntryFilter<'a> {
    fates: &'a KeyFates,
    /// The ops of the mistake that are still to come.
    pending: BTreeSet<Dot>,
    /// Some keys of earlier flushes, each with the op and the values that it has deleted.
    samples: HashMap<Key, Vec<(Dot, Vec<Dot>)>>,
    rivals: Vec<Dot>,
}

impl EntryFilter<'_> {
    /// Keeps the entries that precede the delete of their key, and the amendments.
    fn apply(&mut self, op: &mut Op) {
        if self.pending.remove(&op.dot) {
            self.find_rivals(op);
        } else {
            let flushed =
                op.entries.iter().filter(|entry| entry.is_of_flush() && self.fates.keys.contains_key(&entry.key));
            for entry in flushed.take(SAMPLED_KEYS) {
                self.samples.entry(entry.key.clone()).or_default().push((op.dot, entry.replaces.clone()));
            }
        }
        let amended = self.fates.amendments.get(&op.dot);
        op.entries.retain(|entry| {
            let is_early = self.fates.keys.get(&entry.key).is_some_and(|key| self.pending.contains(&key.lost_by));
            is_early || amended.is_some_and(|keys| keys.contains(&entry.key))
        });
    }

    fn find_rivals(&mut self, mistake: &Op) {
        for entry in &mistake.entries {
            for (flush, values) in self.samples.get(&entry.key).into_iter().flatten() {
                if values.iter().any(|value| entry.replaces.contains(value)) && !self.rivals.contains(flush) {
                    self.rivals.push(*flush);
                }
            }
        }
    }
}

/// Returns the first dots of the flushes to which these ops belong.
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
