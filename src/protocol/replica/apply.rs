//! Applies an [`Entry`], the part of an op that changes one key, to the records of that key. Both the staging of an op and the
//! replay of a log use this module.
//!
//! Applying an entry needs memory for the entry, but not for the values that it replaces. However, a record is always written
//! whole. So the concurrent values that stay in the record are in memory, too: the entry *keeps* them. [`KeptBytes`] limits their
//! size.

use std::sync::Arc;

use super::delete_scan::DeleteScan;
use super::effect::{KeyUpdate, WriteError};
use super::op::Op;
use crate::causality::Ancestry;
use crate::types::{
    CollectionType, ElementEntry, Entry, Key, KeyStates, KeySummary, RecordChange, Siblings, Unreadable, Value,
    score_index_diff,
};

/// The approximate memory overhead of a changed record until it is stored.
const RECORD_BYTES: usize = 1 << 10;

#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("an op would rewrite more than {limit} bytes of concurrent values, some in key '{key}'")]
    KeepsTooMuch { key: Key, limit: usize },
}

impl From<ApplyError> for WriteError {
    fn from(error: ApplyError) -> Self {
        match error {
            ApplyError::Unreadable(error) => error.into(),
            ApplyError::KeepsTooMuch { key, limit } => Self::ContextTooOld { key, limit },
        }
    }
}

/// Counts the memory for concurrent values: an op that rewrites a record must load the values that it does not replace, and write
/// them again. Each member of a sorted set whose score a bulk delete may change counts, too, as 1 KiB. If one op of a peer exceeds
/// the limit, the node asks for a state transfer.
#[derive(Clone, Copy, Debug)]
pub struct KeptBytes {
    pub used: usize,
    most: usize,
}

impl KeptBytes {
    /// The default limit for the concurrent values that one op may load, in bytes.
    pub const DEFAULT_LIMIT: usize = 64 << 20;

    pub fn at_most(most: usize) -> Self {
        Self { used: 0, most }
    }

    fn take(&mut self, key: &Key, bytes: usize) -> Result<(), ApplyError> {
        self.used += bytes;
        if self.used > self.most {
            Err(ApplyError::KeepsTooMuch { key: key.clone(), limit: self.most })
        } else {
            Ok(())
        }
    }

    /// Fails if the scan for a bulk delete already exceeds the memory limit. Each member of a sorted set whose score the delete may
    /// change counts as `RECORD_BYTES`.
    pub(super) fn check(mut self, scan: &DeleteScan) -> Result<(), ApplyError> {
        self.take(&scan.key, scan.rescored.len() * RECORD_BYTES)
    }
}

/// The state of each key that an op writes, before that op, in the order of `op.entries`.
pub(super) struct OpBefore {
    pub(super) keys: Vec<KeyBefore>,
    pub(super) kept: KeptBytes,
}

impl OpBefore {
    pub(super) fn new(entries: usize, max_kept_bytes: usize) -> Self {
        Self { keys: Vec::with_capacity(entries), kept: KeptBytes::at_most(max_kept_bytes) }
    }
}

/// The state of a key before an op changes it.
#[derive(Debug)]
pub struct KeyBefore {
    pub(super) summary: KeySummary,
    /// The key's siblings; may be empty if the op replaces them all, because they need not be read then.
    pub(super) siblings: Siblings,
    /// The record of each element that the op lists for this key.
    pub(super) elements: Vec<Siblings>,
    /// For each of the op's bulk deletes in this key, the finished scan that has found out which records it deletes.
    scans: Vec<DeleteScan>,
    /// The changes of the score index for the members of a sorted set that survive the bulk deletes, and so may get another score.
    /// The members that are deleted entirely need no changes, because the deletes' masks hide their records.
    rescored: Vec<RecordChange>,
    /// An increment [packs](Siblings::pack) old counter shards into a new sibling only if there are at least this many. `None`
    /// turns packing off.
    pub(super) least_packed: Option<usize>,
}

impl KeyBefore {
    pub(super) fn new(summary: KeySummary, siblings: Siblings, elements: Vec<Siblings>) -> Self {
        Self { summary, siblings, elements, scans: Vec::new(), rescored: Vec::new(), least_packed: None }
    }

    /// Reads all records that are needed to apply `entry`, an op's change to one key. If the change has bulk deletes, this one call
    /// scans all their records, however long that takes.
    pub fn read(
        entry: &Entry,
        records: &dyn KeyStates,
        ancestry: &Ancestry,
        kept: &mut KeptBytes,
    ) -> Result<Self, ApplyError> {
        let mut key = Self::read_named(entry, records, kept)?;
        for delete in &entry.bulk_deletes {
            let mut scan = DeleteScan::new(&entry.key, delete, &Arc::new(ancestry.clone()));
            scan.advance(records, &mut { usize::MAX })?;
            key.add_scan(scan, records, kept)?;
        }
        Ok(key)
    }

    /// Reads the key's record, and the records of the elements that the op lists for this key (`entry`). Does not scan the records
    /// that its bulk deletes cover.
    pub(super) fn read_named(entry: &Entry, records: &dyn KeyStates, kept: &mut KeptBytes) -> Result<Self, ApplyError> {
        let siblings = records.siblings_in_line(&entry.key)?;
        let mut elements = vec![Siblings::default(); entry.elements.len()];
        if !siblings.element_counts.is_empty() {
            for (element, record) in entry.elements.iter().zip(&mut elements) {
                *record = needed_siblings(element, records.element(&entry.key, &element.name)?);
                kept.take(&entry.key, record.size().saturating_sub(RECORD_BYTES))?;
            }
        }
        Ok(Self::new(siblings.summary(), siblings, elements))
    }

    /// Adds the finished scan of one of the op's bulk deletes in this key.
    pub(super) fn add_scan(
        &mut self,
        scan: DeleteScan,
        records: &dyn KeyStates,
        kept: &mut KeptBytes,
    ) -> Result<(), ApplyError> {
        kept.take(&scan.key, scan.rescored.len() * RECORD_BYTES)?;
        for member in &scan.rescored {
            let before = records.element(&scan.key, member)?;
            let after = scan.mask.apply(member, before.clone());
            self.rescored.extend(score_index_diff(member, &before, &after));
        }
        self.scans.push(scan);
        Ok(())
    }

    /// Applies `entry`, the change of `op` to this key: first its bulk deletes, then its other changes. `position` is the op's
    /// position in the log.
    pub fn apply(self, op: &Op, position: u64, entry: &Entry) -> KeyUpdate {
        let Self { summary, mut siblings, elements: stored, scans, rescored: mut changes, least_packed } = self;
        debug_assert_eq!(scans.len(), entry.bulk_deletes.len());
        let mut records = stored.clone();
        let mut bulk_deletes = Vec::new();
        for mut scan in scans {
            for (element, record) in entry.elements.iter().zip(&mut records) {
                *record = scan.apply_to_named(&element.name, std::mem::take(record));
            }
            bulk_deletes.push(scan.finish(&mut siblings.element_counts));
        }
        siblings.apply_entry(op.dot, op.hlc, position, entry, &mut records);
        if let Some(least) = least_packed {
            pack_incremented(entry, &mut siblings, &mut records, least);
        }
        let members = entry.elements.iter().filter(|element| element.name.kind() == CollectionType::SortedSet);
        changes.reserve_exact(records.len() + members.count());
        for ((ElementEntry { name, .. }, before), after) in entry.elements.iter().zip(stored).zip(records) {
            if before.is_empty() && after.is_empty() {
                continue;
            }
            if name.kind() == CollectionType::SortedSet {
                let indexed =
                    bulk_deletes.iter().fold(before.clone(), |record, delete| delete.mask.apply(name, record));
                changes.extend(score_index_diff(name, &indexed, &after));
            }
            changes.push(RecordChange { name: name.clone(), before, after });
        }
        KeyUpdate {
            key: entry.key.clone(),
            before: summary,
            after: siblings.summary(),
            siblings,
            bulk_deletes,
            elements: changes,
            sum: None,
            ending: None,
        }
    }
}

fn pack_incremented(entry: &Entry, key: &mut Siblings, records: &mut [Siblings], least: usize) {
    if entry.is_add() {
        key.pack(None, least);
    }
    for (element, record) in entry.elements.iter().zip(records) {
        if matches!(element.value, Some(Value::CounterShard(_))) {
            record.pack(Some(&element.name), least);
        }
    }
}

/// Shrinks an element's record to what is needed to apply the change `element`, by dropping the long strings that the change
/// replaces. Returns an empty record if the change would leave the record as it is.
fn needed_siblings(element: &ElementEntry, record: Siblings) -> Siblings {
    let is_replaced = |dot| element.replaces.contains(&dot);
    if element.value.is_none() && !record.is_packed() && !record.dots().any(is_replaced) {
        return Siblings::default();
    }
    record.outlined(is_replaced)
}
