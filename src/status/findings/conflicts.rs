//! Finds the conflicts that a person must resolve by choosing a value. Equal values need no choice, HyperLogLogs merge, and any
//! value in a cache is good enough.
//!
//! The store's index has all keys with several values, which can be millions. So each *walk* (one scan of the index) reads only a
//! limited number of keys, and the next walk resumes the count after them. A *lap* is a series of walks that covers the whole
//! index.

use std::collections::BTreeMap;

use causeway_node::NodeHandle;
use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::DatabaseSet;
use causeway_protocol::types::key_name::{database_of, skip_database};
use causeway_protocol::types::{Key, Siblings, Unreadable};
use causeway_storage::{Snapshot, StoredKeys};

use super::{Finding, FindingKind, add_key};

/// The most keys that one [`ConflictWalk`] reads from the index of conflicts.
const MAX_VISITS: usize = 1_000;

/// Iterates over the keys that begin with `prefix`, and have a conflict that a person must resolve by choosing a value.
pub struct ConflictWalk<'a> {
    snapshot: &'a dyn Snapshot,
    prefix: &'a str,
    caches: DatabaseSet,
    now: WallMs,
    stored: StoredKeys<'a>,
    visits: usize,
    last_read: Option<Key>,
}

impl<'a> ConflictWalk<'a> {
    pub fn new(node: &NodeHandle, snapshot: &'a dyn Snapshot, prefix: &'a str, after: Option<&str>) -> Self {
        let stored = snapshot.walk_conflicts(prefix, after);
        Self {
            snapshot,
            prefix,
            caches: node.caches().configured(),
            now: node.cluster_time(),
            stored,
            visits: 0,
            last_read: None,
        }
    }

    /// Returns the next key whose conflict a person must resolve. Returns `None` at the end, and when this scan has [reached its
    /// limit of keys](Self::stopped_at).
    pub fn next_conflict(&mut self) -> Result<Option<(Key, Siblings)>, Unreadable> {
        while self.visits < MAX_VISITS
            && let Some((key, stored)) = self.stored.next().transpose()?
        {
            self.visits += 1;
            self.last_read = Some(key.clone());
            if !self.caches.has_key(&key) {
                if stored.needs_choice(self.now, &key, self.snapshot.records())? {
                    return Ok(Some((key, stored)));
                }
            } else if let Some(end) = skip_database(&key) {
                self.stored = self.snapshot.walk_conflicts(self.prefix, Some(&end));
            }
        }
        Ok(None)
    }

    /// Returns the last key that this scan has read, if the scan has reached its limit of keys.
    pub fn stopped_at(&self) -> Option<Key> {
        self.last_read.clone().filter(|_| self.visits >= MAX_VISITS)
    }
}

#[derive(Clone, Default)]
struct ConflictCount {
    count: u64,
    keys: Vec<String>,
}

/// Counts the conflicts of each database. One call reads only a part of the index of conflicts. A *lap* is one pass over the whole
/// index, and may take several calls.
#[derive(Default)]
pub(super) struct ConflictCounter {
    last_lap: BTreeMap<usize, ConflictCount>,
    this_lap: BTreeMap<usize, ConflictCount>,
    after: Option<Key>,
}

impl ConflictCounter {
    /// Counts the conflicts in the next range of the index, and returns a finding for each database with conflicts. If the index
    /// needs several calls, the result can be as old as the last complete pass over it.
    pub(super) fn findings(&mut self, node: &NodeHandle) -> Vec<Finding> {
        if node.view().totals.conflicts == 0 {
            *self = Self::default();
            return Vec::new();
        }
        let is_new_lap = self.after.is_none();
        // If the scan meets damaged data, end this pass over the index, and ignore the error. Damage has its own finding, and an
        // error here must not hide the other findings.
        self.after = self.walk(node).unwrap_or(None);
        if self.after.is_none() {
            self.last_lap = std::mem::take(&mut self.this_lap);
        }
        // The counts are exact only if this call has read the whole index. A pass that takes several calls misses the conflicts
        // that arise in the ranges that it has already read.
        let is_exact = is_new_lap && self.after.is_none();
        let mut known = self.last_lap.clone();
        for (database, so_far) in &self.this_lap {
            if known.get(database).is_none_or(|lap| lap.count < so_far.count) {
                known.insert(*database, so_far.clone());
            }
        }
        let mut findings = Vec::new();
        for (database, ConflictCount { count, keys }) in known {
            let subject = if count == 1 { "key has" } else { "keys have" };
            let at_least = if is_exact { "" } else { "at least " };
            let message = format!("In database {database}, {at_least}{count} {subject} conflicting values.");
            let finding = Finding::new(FindingKind::Conflicts, vec![node.members().own.0], message);
            findings.push(Finding { database: Some(database as u32), count: Some(count), keys, ..finding });
        }
        findings
    }

    /// Counts the conflicts in the next range of the index. Returns the key after which the next call resumes; `None` at the end of
    /// the index.
    fn walk(&mut self, node: &NodeHandle) -> Result<Option<Key>, Unreadable> {
        let snapshot = node.snapshot()?;
        let mut walk = ConflictWalk::new(node, &*snapshot, "", self.after.as_deref());
        while let Some((key, _)) = walk.next_conflict()? {
            let of_database = self.this_lap.entry(database_of(&key)).or_default();
            of_database.count += 1;
            add_key(&mut of_database.keys, &key);
        }
        Ok(walk.stopped_at())
    }
}
