//! The keys that a *mistake* has deleted, and what later ops have done to each key. The mistake is the flush or the other deletes that
//! the user wants to undo.
//!
//! A flush (`FLUSHDB` or `FLUSHALL`) can delete millions of keys, so the state of each key is kept small, and all keys of one op
//! share one copy of its dot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use causeway_protocol::causality::{Dot, Origin, VersionVector};
use causeway_protocol::format::archive::KeyDeletes;
use causeway_protocol::format::undo::TRACE;
use causeway_protocol::replica::Op;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{CreationDots, Entry, Key, KeyCause, SavingProgress, Value};
use indexmap::IndexMap;

/// The approximate memory for the state of one deleted key, in addition to the key's name.
const KEY_BYTES: usize = 170;
/// The approximate extra memory for the creation dots of a session.
const CREATION_DOTS_BYTES: usize = 48;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LaterOutcome {
    /// No client has written or deleted the key since the mistake (the delete that the user wants to undo).
    Lost,
    /// A client has written the key since the delete that the user wants to undo.
    Written,
    /// A client has deleted the key again since the delete that the user wants to undo.
    Deleted,
    /// Another flush, such as a concurrent `FLUSHDB` at another node, has deleted the same value.
    FlushedTwice,
    /// The mistake is a flush, but the key was deleted by another command that shares the flush's op. A client may have intended
    /// that delete, for example as a logout.
    DeletedBeside,
    /// An undo has restored the key, or has begun to restore it.
    Returned(KeyReturn),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyReturn {
    /// The undo's last op that wrote this key.
    written_by: Arc<Dot>,
    /// For a collection, which the undo restores in several parts (pages): how far the undo has got.
    progress: Option<Box<SavingProgress>>,
    /// Whether a client has deleted or replaced the key since the undo began to restore it. If so, the undo must not write the
    /// remaining elements of the collection.
    pub(super) is_closed: bool,
    pub(super) has_changed: bool,
}

impl KeyReturn {
    pub(super) fn progress(&self) -> SavingProgress {
        self.progress.as_deref().cloned().unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(super) struct MistakenKey {
    /// The op of the mistake that has deleted the key.
    pub(super) lost_by: Arc<Dot>,
    pub(super) later_outcome: LaterOutcome,
    is_collection: bool,
    /// If the deleted key was a session, its creation dots; otherwise empty.
    creation_dots: CreationDots,
    /// Whether a client has given the key an expiry since the delete that the user wants to undo.
    pub(super) may_expire: bool,
    /// Whether a client's change to the key was concurrent with the undo. That is so if the client's node had not yet seen all of
    /// the undo's writes to the key. It is also so if the change is an [amendment](MistakenKeys::amendments) that the undo has read
    /// too late to apply it to the old value.
    pub(super) is_mixed: bool,
    /// Whether this run of the undo has found data to restore for the key in the [temporary store](super::saved). That is the key's
    /// whole old value or, if an earlier run has restored a part of a collection, the remaining elements.
    pub(super) is_saved: bool,
    pub(super) had_siblings: bool,
    /// Whether the node has no value for the key after the undo, although the value from before the mistake has not expired.
    pub(super) is_missing: bool,
}

#[derive(Default)]
pub(super) struct MistakenKeys {
    /// The ops that the user has named as the mistake, and that have not been read yet.
    awaited: BTreeSet<Dot>,
    /// The ops that the user has asked to undo, but that have deleted no key.
    pub(super) harmless: Vec<Dot>,
    /// The flushes to undo, by the origin of their ops. A large flush consists of several ops, and the user names only the first. So
    /// the undo checks whether later ops of the same origin continue that flush.
    flushes: BTreeMap<Origin, KeyDeletes>,
    /// The first op of the next `FLUSHDB` or `FLUSHALL` after the deletes to undo, unless it affects only databases that the undo
    /// excludes. The report tells the user about it, because it may be the rest of the flush to undo, which has continued after a
    /// pause.
    pub(super) later_flush: Option<Dot>,
    /// The ops of other `FLUSHDB` or `FLUSHALL` commands that have deleted the same values as the ops to undo.
    pub(super) rivals: BTreeSet<Dot>,
    /// The keys that the ops to undo have deleted twice, with a client's write between the two deletes. Each has the dot of the
    /// first delete.
    pub(super) rewritten: BTreeMap<Key, Arc<Dot>>,
    /// The ops to undo that have been read so far.
    pub(super) deletes: BTreeSet<Dot>,
    /// For each database that the undo excludes, how many of its keys the ops to undo have deleted.
    pub(super) left_out: BTreeMap<usize, u64>,
    /// The state of each deleted key. While the map grows, it briefly holds its entries twice. Boxing the states keeps those entries
    /// small.
    pub(super) keys: IndexMap<Key, Box<MistakenKey>>,
    /// The approximate memory that `keys` needs until the end of the undo.
    pub(super) bytes: u64,
    /// The *amendments*, each with the keys that it has changed. An amendment is an op that was concurrent with the mistake, and has
    /// modified a value that the mistake deletes: it has deleted elements, changed the expiry, or written to the session. The undo
    /// applies the amendments to the old values before it sends those values to the cluster.
    pub(super) amendments: BTreeMap<Dot, BTreeSet<Key>>,
    /// Whether the undo has begun to rebuild the old values in the [temporary store](super::saved). If it reads a [concurrent change
    /// to such a value](Self::amendments) after that, it can no longer apply the change.
    pub(super) is_sealed: bool,
    /// For each origin, the ops that this origin is known to have seen. They are collected from each of its ops: the op itself, the
    /// op's dependencies, and the op's `parents` (the last ops of the same node's earlier incarnations).
    seen: BTreeMap<Origin, VersionVector>,
}

impl MistakenKeys {
    pub(super) fn new(dots: &[Dot], left_out: impl Iterator<Item = usize>) -> Self {
        Self {
            awaited: dots.iter().copied().collect(),
            left_out: left_out.map(|database| (database, 0)).collect(),
            ..Self::default()
        }
    }

    /// Records a gap in the archive: a period whose ops the archive lacks. If a flush that the user wants to undo continues after
    /// the gap, its later ops are not undone, because the archive may lack the values that those ops delete.
    pub(super) fn record_gap(&mut self) {
        self.flushes.clear();
    }

    /// Processes the next op. `is_in_cluster` is false if the cluster no longer has the op, because the cluster was restored from an
    /// older backup. Such an op is ignored, unless it is a part of the mistake.
    pub(super) fn record(&mut self, op: &Op, is_in_cluster: bool) {
        let flush = KeyDeletes::of_flush(op);
        let flushed = flush.as_ref().map(|flush| flush.databases);
        let dot = Arc::new(op.dot);
        let seen = self.seen.entry(op.dot.origin).or_default();
        op.deps.iter().chain(&op.parents).chain([&op.dot]).for_each(|dot| seen.raise(*dot));
        if self.is_mistake(op, flush) {
            op.entries.iter().for_each(|entry| self.record_mistake(&dot, entry, flushed));
        } else if is_in_cluster {
            let is_wanted = |entry: &Entry| !self.left_out.contains_key(&database_of(&entry.key));
            if flushed.is_some() && !self.deletes.is_empty() && op.entries.iter().any(is_wanted) {
                self.later_flush.get_or_insert(op.dot);
            }
            op.entries.iter().for_each(|entry| self.record_later(&dot, entry, op.trace == Some(TRACE)));
        }
    }

    fn is_mistake(&mut self, op: &Op, flush: Option<KeyDeletes>) -> bool {
        let origin = op.dot.origin;
        if self.awaited.remove(&op.dot) {
            self.flushes.extend(flush.map(|flush| (origin, flush)));
            if !op.entries.iter().any(Entry::deletes_key) {
                self.harmless.push(op.dot);
            }
        } else {
            let Some((named, next)) = self.flushes.get_mut(&origin).zip(flush) else { return false };
            if !named.extend(&next) {
                self.flushes.remove(&origin);
                return false;
            }
        }
        self.deletes.insert(op.dot);
        true
    }

    /// Records one entry (the change of one key) of an op that the user wants to undo. `flushed` has a bit for each database that
    /// the op flushes, or is `None` if the op is not a flush.
    fn record_mistake(&mut self, dot: &Arc<Dot>, entry: &Entry, flushed: Option<u16>) {
        let database = database_of(&entry.key);
        let is_beside = flushed.is_some_and(|bits| bits >> database & 1 == 1) && !entry.replaces.is_empty();
        let later_outcome = match entry.deletes_key() {
            true if flushed.is_none() || entry.is_of_flush() => LaterOutcome::Lost,
            // The key was deleted by another command that shares the op of the `FLUSHDB` or `FLUSHALL`. Don't require that the key's
            // database is in `flushed`, which can be incomplete. It lists a database only if the flush itself has deleted a key
            // there, and the op's other commands may have changed every key of that database.
            true => LaterOutcome::DeletedBeside,
            false if is_beside && !entry.is_delete() => LaterOutcome::Written,
            false => return self.record_later(dot, entry, false),
        };
        if let Some(count) = self.left_out.get_mut(&database) {
            *count += 1;
            return;
        }
        // The flush was still running when the undo rebuilt the old values, and this op is a later part of it. The undo has rebuilt
        // no value for this key, so it skips the key. The next run of `causeway undo` restores it.
        if self.is_sealed {
            return;
        }
        // If two nodes have deleted the key concurrently, keep the delete that was read first. The undo restores the value from just
        // before the recorded delete, and just before the second delete the key had no value.
        if later_outcome != LaterOutcome::Lost
            || self.keys.get(&entry.key).is_none_or(|known| known.later_outcome != LaterOutcome::Lost)
        {
            let known = self.keys.insert(entry.key.clone(), MistakenKey::new(dot.clone(), entry, later_outcome).into());
            match known.map(|known| *known) {
                None => {
                    self.bytes +=
                        (KEY_BYTES + entry.key.len() + usize::from(entry.ends_creation_dots()) * CREATION_DOTS_BYTES)
                            as u64
                }
                Some(MistakenKey { later_outcome: LaterOutcome::Written, lost_by, .. }) => {
                    self.rewritten.entry(entry.key.clone()).or_insert(lost_by);
                }
                Some(_) => {}
            }
        }
    }

    fn record_later(&mut self, dot: &Arc<Dot>, entry: &Entry, is_of_undo: bool) {
        let Some(key) = self.keys.get_mut(&entry.key).filter(|_| !entry.removes_only_tombstones()) else { return };
        if is_of_undo {
            return key.record_return(dot, entry);
        }
        key.may_expire |= entry.expiry.end().is_some();
        let is_amendment = |dot: &Dot| self.amendments.get(dot).is_some_and(|keys| keys.contains(&entry.key));
        // A write that was concurrent with the mistake (see `amendments`) can leave a sibling that clients don't see as a value:
        // one that only marks a collection's existence, or only renews an expiry. A delete that removes only such leftovers does
        // not count as a client's delete of the key.
        let removes_leftovers = match key.creation_dots.is_empty() {
            true => !entry.changes_elements() && (key.is_collection || entry.replaces.iter().all(is_amendment)),
            // The key is a session. A logout at a node that still had the session removes the session's creation dots. So a delete
            // that removes no creation dot only cleans up a stale write.
            false => !entry.ends_creation_dots(),
        };
        let removes_elements = changes_only_elements(entry) && !entry.adds_elements();
        match key.later_outcome {
            LaterOutcome::Lost if entry.is_delete() && removes_leftovers => {}
            LaterOutcome::Lost if entry.is_touch() || removes_elements || key.is_continued_by(entry) => {
                key.is_mixed |= self.is_sealed;
                self.amendments.entry(**dot).or_default().insert(entry.key.clone());
            }
            LaterOutcome::Lost | LaterOutcome::FlushedTwice if entry.is_of_flush() => {
                key.later_outcome = LaterOutcome::FlushedTwice;
                self.rivals.insert(**dot);
            }
            _ if entry.is_touch() => {}
            _ => key.record_change(entry, &self.seen[&dot.origin]),
        }
    }
}

impl MistakenKey {
    fn new(lost_by: Arc<Dot>, entry: &Entry, later_outcome: LaterOutcome) -> Self {
        Self {
            lost_by,
            later_outcome,
            is_collection: entry.changes_elements(),
            creation_dots: entry.creation_dots.as_ref().map(|change| change.ended.clone()).unwrap_or_default(),
            may_expire: entry.expiry.end().is_some(),
            is_mixed: false,
            is_saved: false,
            had_siblings: false,
            is_missing: false,
        }
    }

    /// Whether `entry`, a later op's change to this key, writes to the deleted session: it names one of that session's creation
    /// dots.
    fn is_continued_by(&self, entry: &Entry) -> bool {
        entry
            .creation_dots
            .as_ref()
            .is_some_and(|change| change.named.iter().any(|creation_dot| self.creation_dots.contains(creation_dot)))
    }

    fn record_return(&mut self, written_by: &Arc<Dot>, entry: &Entry) {
        let written_by = written_by.clone();
        let progress = entry.changes_elements().then(|| SavingProgress::after(entry).into());
        match &mut self.later_outcome {
            LaterOutcome::Returned(returned) => {
                self.is_mixed |= returned.has_changed;
                *returned = KeyReturn { written_by, progress, ..*returned };
            }
            LaterOutcome::Lost | LaterOutcome::FlushedTwice => {
                self.later_outcome =
                    LaterOutcome::Returned(KeyReturn { written_by, progress, is_closed: false, has_changed: false });
            }
            LaterOutcome::Written | LaterOutcome::Deleted | LaterOutcome::DeletedBeside => {
                self.later_outcome = LaterOutcome::Written;
                self.may_expire |= entry.expiry.end().is_some();
            }
        }
    }

    /// Records that a client has changed the key. `seen` has the ops that the client's node had when it made the change.
    fn record_change(&mut self, entry: &Entry, seen: &VersionVector) {
        let LaterOutcome::Returned(returned) = &mut self.later_outcome else {
            self.later_outcome = if entry.is_delete() { LaterOutcome::Deleted } else { LaterOutcome::Written };
            return;
        };
        returned.has_changed = true;
        returned.is_closed |= !changes_only_elements(entry);
        self.is_mixed |= seen.get(returned.written_by.origin) < returned.written_by.counter;
    }
}

/// Whether `entry`, an op's change to one key, changes elements of a collection, and does not delete or replace the whole key.
/// Deleting the last element counts as a change of elements.
fn changes_only_elements(entry: &Entry) -> bool {
    use KeyCause::{LastElement, SPop, ZRemRangeByLex, ZRemRangeByRank, ZRemRangeByScore};
    match entry.value {
        Some(Value::Head(_)) => !entry.cause.is_some_and(KeyCause::is_replacement),
        _ => matches!(entry.cause, Some(LastElement | SPop | ZRemRangeByLex | ZRemRangeByRank | ZRemRangeByScore)),
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation, NodeId};

    use super::*;

    fn op(node: u32, counter: u64, value: Option<&str>) -> Op {
        let origin = Origin::new(NodeId(node), Incarnation(7));
        Op::new(origin.dot(counter), Hlc(1), vec![Entry::new("k".into(), value.map(Into::into), vec![origin.dot(1)])])
    }

    #[test]
    fn change_that_has_not_seen_the_undo_is_noticed() {
        let mistake = op(0, 2, None);
        let undo = Op { trace: Some(TRACE), ..op(0, 3, Some("old")) };
        let cases = [
            (Op { deps: vec![mistake.dot], ..op(1, 2, Some("new")) }, true),
            (Op { deps: vec![mistake.dot], ..op(1, 2, None) }, true),
            (Op { deps: vec![undo.dot], ..op(1, 2, Some("new")) }, false),
            (op(0, 4, Some("new")), false),
        ];
        for (change, is_mixed) in cases {
            let mut mistaken_keys = MistakenKeys::new(&[mistake.dot], [].into_iter());
            [&mistake, &undo, &change].into_iter().for_each(|op| mistaken_keys.record(op, true));
            let key = &mistaken_keys.keys["k"];
            assert!(matches!(key.later_outcome, LaterOutcome::Returned(_)) && key.is_mixed == is_mixed, "{change:?}");
        }
    }
}
