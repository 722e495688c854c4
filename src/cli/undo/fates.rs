//! The keys that a mistake has deleted, and what later ops have done to each.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::{Dot, Origin, VersionVector};
use causeway_protocol::format::archive::KeyDeletes;
use causeway_protocol::format::undo::TRACE;
use causeway_protocol::replica::Op;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{Entry, Key, KeyCause, SavingProgress, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyFate {
    /// The key's last change is this op of the mistake.
    Lost(Dot),
    /// A client has written the key since.
    Written,
    /// A client has deleted the key since the mistake.
    Deleted,
    /// An undo has brought the key back, or has begun to.
    Returned(Box<KeyReturn>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyReturn {
    lost_by: Dot,
    /// The last op of the undo.
    written_by: Dot,
    /// How far the undo has written the key. `None` once a client has deleted or replaced the key, so that no further page may follow.
    pub(super) progress: Option<SavingProgress>,
    has_changed: bool,
    /// Whether a client has changed the key without having seen all of the undo's writes to it.
    pub(super) is_mixed: bool,
}

#[derive(Default)]
pub(super) struct KeyFates {
    /// The ops that the user has named as the mistake, and that have not been read yet.
    awaited: BTreeSet<Dot>,
    /// The named ops that have deleted no key.
    pub(super) harmless: Vec<Dot>,
    /// For each origin, the named flush that later ops may continue. A large flush consists of several ops.
    flushes: BTreeMap<Origin, KeyDeletes>,
    /// The first op of the first flush after the mistake, in a database that is not left out. That flush may be the rest of the
    /// mistaken one, after a pause.
    pub(super) later_flush: Option<Dot>,
    /// The ops of the mistake so far.
    pub(super) deletes: BTreeSet<Dot>,
    /// For each database that is left out, how many keys it has lost.
    pub(super) left_out: BTreeMap<usize, u64>,
    pub(super) keys: BTreeMap<Key, KeyFate>,
    /// For each origin, the ops that it is known to have seen: its own ops, and their dependencies and parents.
    seen: BTreeMap<Origin, VersionVector>,
}

impl KeyFates {
    pub(super) fn new(dots: &[Dot], left_out: impl Iterator<Item = usize>) -> Self {
        Self {
            awaited: dots.iter().copied().collect(),
            left_out: left_out.map(|database| (database, 0)).collect(),
            ..Self::default()
        }
    }

    /// Ends the named flushes at a gap. Their later ops do not count as the mistake, because the archive may lack the values
    /// that they delete.
    pub(super) fn note_gap(&mut self) {
        self.flushes.clear();
    }

    pub(super) fn note(&mut self, op: &Op) {
        let flush = KeyDeletes::of_flush(op);
        let is_flush = flush.is_some();
        let is_mistake = self.is_mistake(op, flush);
        if is_flush
            && !is_mistake
            && !self.deletes.is_empty()
            && op.entries.iter().any(|entry| !self.left_out.contains_key(&database_of(&entry.key)))
        {
            self.later_flush.get_or_insert(op.dot);
        }
        let seen = self.seen.entry(op.dot.origin).or_default();
        op.deps.iter().chain(&op.parents).chain([&op.dot]).for_each(|dot| seen.raise(*dot));
        for entry in &op.entries {
            let fate = self.keys.get_mut(&entry.key);
            if is_mistake && entry.deletes_key() && (!is_flush || entry.cause == Some(KeyCause::Flush)) {
                match (self.left_out.get_mut(&database_of(&entry.key)), fate) {
                    (Some(count), _) => *count += 1,
                    // Two nodes have deleted the key concurrently. Only the first op has found its value.
                    (_, Some(KeyFate::Lost(_))) => {}
                    _ => _ = self.keys.insert(entry.key.clone(), KeyFate::Lost(op.dot)),
                }
            } else if let Some(fate) = fate {
                if op.trace == Some(TRACE) {
                    fate.note_return(op.dot, entry);
                } else if !entry.removes_only_tombstones() && !entry.is_touch() {
                    fate.note_change(entry, seen);
                }
            }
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

    /// Returns the op of the mistake that has deleted the key, or `None` if the undo must no longer write the key.
    pub(super) fn delete_of(&self, key: &str) -> Option<Dot> {
        match self.keys.get(key)? {
            KeyFate::Lost(dot) => Some(*dot),
            KeyFate::Returned(returned) => returned.progress.as_ref().map(|_| returned.lost_by),
            KeyFate::Written | KeyFate::Deleted => None,
        }
    }
}

impl KeyFate {
    fn note_return(&mut self, written_by: Dot, entry: &Entry) {
        let progress = Some(SavingProgress::after(entry));
        match self {
            Self::Lost(lost_by) => {
                *self = Self::Returned(
                    KeyReturn { lost_by: *lost_by, written_by, progress, has_changed: false, is_mixed: false }.into(),
                );
            }
            Self::Returned(returned) => {
                returned.written_by = written_by;
                returned.progress = returned.progress.take().and(progress);
                returned.is_mixed |= returned.has_changed;
            }
            Self::Written | Self::Deleted => *self = Self::Written,
        }
    }

    /// Records that a client has changed the key. `seen` has the ops that the entry's origin had when it wrote the entry.
    fn note_change(&mut self, entry: &Entry, seen: &VersionVector) {
        let Self::Returned(returned) = self else {
            *self = if entry.is_delete() { Self::Deleted } else { Self::Written };
            return;
        };
        returned.has_changed = true;
        returned.is_mixed |= seen.get(returned.written_by.origin) < returned.written_by.counter;
        if !changes_only_elements(entry) {
            returned.progress = None;
        }
    }
}

/// Whether an entry changes elements of a collection, and does not delete or replace the whole key. Removing the last element
/// counts as a change of elements.
fn changes_only_elements(entry: &Entry) -> bool {
    use KeyCause::{LastRemoval, SPop, ZRemRangeByLex, ZRemRangeByRank, ZRemRangeByScore};
    match entry.value {
        Some(Value::Head(_)) => !entry.cause.is_some_and(KeyCause::is_replacement),
        _ => matches!(entry.cause, Some(LastRemoval | SPop | ZRemRangeByLex | ZRemRangeByRank | ZRemRangeByScore)),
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
            let mut fates = KeyFates::new(&[mistake.dot], [].into_iter());
            [&mistake, &undo, &change].into_iter().for_each(|op| fates.note(op));
            assert!(
                matches!(&fates.keys["k"], KeyFate::Returned(returned) if returned.is_mixed == is_mixed),
                "{change:?}"
            );
        }
    }
}
