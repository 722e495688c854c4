//! Conflict records: one for each key that has more than one sibling, so that these are found without a scan of all
//! keys.
//!
//! Conflicts are rare, so a write does not look up the conflict record. The siblings that an op replaces show whether
//! it may have ended a conflict.

use std::collections::BTreeMap;

use super::record;
use crate::replica::{Entry, Siblings};

/// The changes: whether a key has a conflict.
#[derive(Default)]
pub(super) struct ConflictChanges(BTreeMap<Box<str>, bool>);

impl ConflictChanges {
    /// Notes an entry of an op, and the siblings of its key afterwards.
    pub(super) fn note(&mut self, entry: &Entry, after: &Siblings) {
        if after.len() > 1 {
            self.0.insert((*entry.key).into(), true);
        } else if may_end_conflict(entry, after) {
            self.0.insert((*entry.key).into(), false);
        }
    }

    /// Notes the siblings of a key that had none.
    pub(super) fn note_new(&mut self, key: &str, siblings: &Siblings) {
        if siblings.len() > 1 {
            self.0.insert(key.into(), true);
        }
    }

    /// Whether a key has more than one sibling, or may have had.
    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// The changed records; `None` removes one.
    pub(super) fn into_records(self) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> {
        self.0.into_iter().map(|(key, conflict)| (record::conflict(&key), conflict.then(Vec::new)))
    }
}

/// Whether a key that has at most one sibling may have had more: the op replaced several, or deleted one while another
/// stays. (Some of those that it replaced may have been gone already.)
fn may_end_conflict(entry: &Entry, after: &Siblings) -> bool {
    entry.replaces.len() > 1 || (entry.value.is_none() && !after.is_empty())
}
