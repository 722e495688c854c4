//! Replay: ops of the log are applied again to keys that do not have them yet.

use std::collections::BTreeMap;

use super::elements;
use super::engine::{CommitChanges, Engine};
use super::indexes::IndexChanges;
use super::read_versions::ReadVersion;
use super::record;
use crate::replica::Op;
use crate::storage::StorageError;
use crate::types::{Entry, Key, Siblings, score_index_changes};

/// How many ops and elements are replayed in one write.
const MAX_PER_WRITE: usize = 1_024;

/// The changes of replayed ops since the last write, collected for the next.
pub(super) struct ReplayedChanges<'a> {
    engine: &'a Engine,
    /// As of the last write.
    version: ReadVersion,
    states: BTreeMap<Key, Siblings>,
    elements: BTreeMap<Vec<u8>, Siblings>,
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    indexes: IndexChanges,
    ops: usize,
}

impl<'a> ReplayedChanges<'a> {
    pub(super) fn new(engine: &'a Engine) -> Self {
        let (states, records, indexes) = (BTreeMap::new(), Vec::new(), IndexChanges::default());
        Self { engine, version: engine.now(), states, elements: BTreeMap::new(), records, indexes, ops: 0 }
    }

    /// Whether the changes should be written.
    pub(super) fn is_large(&self) -> bool {
        self.ops + self.elements.len() >= MAX_PER_WRITE
    }

    /// Replays an op; `apply` applies one of its entries.
    pub(super) fn op(
        &mut self,
        op: &Op,
        mut apply: impl FnMut(&Entry, &mut Siblings, &mut [Siblings]),
    ) -> Result<(), StorageError> {
        for entry in &op.entries {
            let mut siblings = match self.states.remove(&entry.key) {
                Some(siblings) => siblings,
                None => self.engine.siblings_in_line(&self.version, &entry.key)?,
            };
            let before = siblings.summary();
            let keys: Vec<_> = entry.elements.iter().map(|it| elements::engine_key(&entry.key, &it.name)).collect();
            let records = keys.iter().zip(&entry.elements).map(|(key, element)| match self.elements.remove(key) {
                Some(record) => Ok(record),
                None => self.engine.element(&self.version, &entry.key, &element.name),
            });
            let old = records.collect::<Result<Vec<_>, _>>()?;
            let mut records = old.clone();
            apply(entry, &mut siblings, &mut records);
            for (element, (old, new)) in entry.elements.iter().zip(old.iter().zip(&records)) {
                let index = score_index_changes(&element.name, old, new).into_iter();
                self.elements.extend(index.map(|(name, record)| (elements::engine_key(&entry.key, &name), record)));
            }
            self.elements.extend(keys.into_iter().zip(records));
            self.indexes.note(&entry.key, before, siblings.summary());
            self.states.insert(entry.key.clone(), siblings);
        }
        if !op.parents.is_empty() {
            self.records.push(record::ancestry(op.dot.origin, &op.parents));
        }
        self.ops += 1;
        Ok(())
    }

    /// Writes the changes, once there is room.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        self.engine.compactor.wait_for_room()?;
        let states = std::mem::take(&mut self.states);
        let states = states.iter().map(|(key, siblings)| (&**key, siblings)).collect();
        let (indexes, records) = (std::mem::take(&mut self.indexes), std::mem::take(&mut self.records));
        let elements = std::mem::take(&mut self.elements);
        let elements = elements.iter().map(|(key, record)| (key.clone(), record)).collect();
        self.engine.write(CommitChanges { states, elements, indexes, records, ..CommitChanges::default() })?;
        (self.version, self.ops) = (self.engine.now(), 0);
        Ok(())
    }
}
