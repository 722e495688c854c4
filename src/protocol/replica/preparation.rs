//! Turns the changes of a write into the entries of an op: for the replica's own ops, and for [tentative ops](super::tentative).

use std::collections::BTreeMap;

use super::apply::{ApplyError, KeyBefore, OpBefore};
use super::deferred::{Scans, add_scans, advance_scans, scans_for};
use super::effect::{Replaces, Write, WriteError};
use super::log::LogState;
use super::own_ops::OwnOps;
use super::staged_keys::{SiblingDots, StagedKeys};
use super::{KeyStates, Replica, Unreadable};
use crate::types::{
    Change, ClientKnowledge, DeleteNotes, Entry, EntryWriter, Key, Message, PreparedEntry, SessionWrite, Siblings,
};

/// The entries of an op that is not staged yet.
pub(super) struct PreparedWrite {
    pub(super) entries: Vec<Entry>,
    pub(super) before: OpBefore,
    /// For each key with bulk deletes, the details that the op itself does not store.
    pub(super) notes: BTreeMap<Key, DeleteNotes>,
    /// The counter's new sum for each entry that increments one.
    pub(super) sums: Vec<i128>,
    /// How many entries reap expired values.
    pub(super) reaped_keys: u64,
}

/// The state on which a write is prepared.
pub(super) struct Preparation<'a> {
    /// Supplies the limits and the time.
    pub(super) replica: &'a Replica,
    pub(super) log: &'a LogState,
    pub(super) own: &'a OwnOps,
    pub(super) keys: &'a StagedKeys,
    /// Set only for an op of the primary's tentative entry. This field then has the replica's staged keys, and `keys` has the
    /// tentative entry's changes on top of them. Reads from `states` already include the replica's staged keys.
    pub(super) base: Option<&'a StagedKeys>,
    /// The records to read where `keys` has no staged record.
    pub(super) states: &'a dyn KeyStates,
}

impl Preparation<'_> {
    /// Prepares the `changes` of a write, or rejects them all. Changes nothing but `scans`. Returns `None` if a write with a causal
    /// context must wait, because the [scans](super::delete_scan) for its bulk deletes are not finished.
    pub(super) fn prepare(
        &self,
        changes: Vec<(Key, Change)>,
        write: &Write,
        scans: &mut Scans,
    ) -> Result<Option<PreparedWrite>, WriteError> {
        let prepared = self.entries(changes, write)?;
        self.check_size(&prepared.entries, &write.messages)?;
        let is_writable = |entry: &Entry| entry.min_protocol() as u32 <= self.replica.writable;
        debug_assert!(prepared.entries.iter().all(is_writable), "a peer could not read this op");
        Ok(self.scan(prepared, scans, matches!(write.replaces, Replaces::Seen(_)))?)
    }

    /// Rejects an empty op, and an op that is too large for peers to accept.
    fn check_size(&self, entries: &[Entry], messages: &[Message]) -> Result<(), WriteError> {
        if entries.is_empty() && messages.is_empty() {
            return Err(WriteError::NothingExpired);
        }
        let bytes: usize = entries.iter().map(Entry::max_encoded_bytes).chain(messages.iter().map(Message::size)).sum();
        let limit = self.replica.options.max_op_bytes;
        if bytes <= limit {
            return Ok(());
        }
        let largest = entries.iter().max_by_key(|entry| entry.max_encoded_bytes());
        Err(WriteError::OpTooLarge { key: largest.map(|entry| entry.key.clone()).unwrap_or_default(), limit })
    }

    /// [Scans](super::delete_scan) the records that the write's bulk deletes affect. Returns `None` if the write must wait; `scans`
    /// then holds the progress so far.
    fn scan(
        &self,
        mut prepared: PreparedWrite,
        scans: &mut Scans,
        may_wait: bool,
    ) -> Result<Option<PreparedWrite>, ApplyError> {
        *scans = scans_for(&prepared.entries, std::mem::take(scans), self.log.ancestry());
        for scan in scans.iter_mut() {
            if let Some(DeleteNotes { spared: Some(count), .. }) = prepared.notes.get(&scan.key) {
                scan.skip_own_trim(count, &self.keys.over(self.states))?;
            }
        }
        while !advance_scans(scans, &self.keys.over(self.states), self.replica.options.scan_limits())? {
            if may_wait {
                return Ok(None);
            }
        }
        add_scans(&prepared.entries, &mut prepared.before, std::mem::take(scans), &self.keys.over(self.states))?;
        Ok(Some(prepared))
    }

    /// Turns the changes into entries.
    fn entries(&self, changes: Vec<(Key, Change)>, write: &Write) -> Result<PreparedWrite, WriteError> {
        if self.log.is_read_only() {
            return Err(WriteError::ReadOnly);
        }
        if self.own.is_out_of_incarnations(self.log) {
            return Err(WriteError::TooManyIncarnations { limit: self.replica.options.max_incarnations });
        }
        let context = if let Replaces::Seen(context) = &write.replaces { Some(context) } else { None };
        let mut writer = EntryWriter {
            next: self.own.next_op(
                self.log,
                self.replica.now.wall,
                self.replica.cluster_time(),
                self.replica.resets_end(),
            ),
            records: &self.keys.over(self.states),
            seen: ClientKnowledge { context, held: &self.log.staged().vector, ancestry: self.log.ancestry() },
            budgets: self.replica.options.delete_budgets,
        };
        let mut prepared = PreparedWrite {
            entries: Vec::with_capacity(changes.len()),
            before: OpBefore::new(changes.len(), self.replica.options.max_kept_bytes),
            notes: BTreeMap::new(),
            sums: Vec::new(),
            reaped_keys: 0,
        };
        self.base.unwrap_or(self.keys).prefetch(changes.iter().map(|(key, _)| key));
        let mut known_siblings = write.known_siblings.iter().peekable();
        for (key, change) in changes {
            let known = known_siblings.next_if(|(known, _)| *known == key).map(|(_, siblings)| siblings);
            let (change, marks) = change.without_session_marks();
            let session = SessionWrite { is_listed: self.replica.options.sessions.has_key(&key), marks };
            let (change, invalidation) = change.without_invalidation();
            let (change, cause) = change.without_cause();
            let is_reaping = matches!(change, Change::ReapExpired(_));
            let Some((entry, before)) = self.entry(&mut writer, key, known, change, session, &mut prepared)? else {
                continue;
            };
            prepared.reaped_keys += u64::from(is_reaping && before.summary.values > 0 && !entry.replaces.is_empty());
            prepared.entries.push(Entry { cause: cause.or(entry.cause), invalidation, ..entry });
            prepared.before.keys.push(before);
        }
        Ok(prepared)
    }

    /// Turns a change into an `Entry` of the op, and returns it with the key's previous state; `None` if the change needs no entry.
    /// Also records in `write` the new sum if the change increments a counter, and the [`DeleteNotes`] if it has bulk deletes.
    fn entry(
        &self,
        writer: &mut EntryWriter<'_>,
        key: Key,
        known: Option<&Siblings>,
        change: Change,
        session: SessionWrite,
        write: &mut PreparedWrite,
    ) -> Result<Option<(Entry, KeyBefore)>, WriteError> {
        debug_assert!(
            known.is_none_or(|known| self.dots(&key).ok().is_none_or(|dots| dots == known.into())),
            "a transaction knows the present siblings of {key}"
        );
        // This branch checks the sibling limit, and tries a fast path that needs only the dots of the key's siblings. A
        // transaction's write to a session skips both: it needs the key's whole record, and it can't exceed the limit because it
        // replaces all siblings.
        if matches!(change, Change::Set(..) | Change::Delete) && !session.marks.may_begin {
            let SiblingDots { mut dots, summary } = known.map_or_else(|| self.dots(&key), |known| Ok(known.into()))?;
            let held = dots.len();
            dots.retain(|dot| writer.seen.covers(*dot));
            let siblings = summary.values;
            let limit = self.sibling_limit(&change);
            if change != Change::Delete && dots.is_empty() && siblings >= limit {
                return Err(WriteError::TooManySiblings { key, siblings, limit });
            }
            // Most writes need only the dots of the siblings that they replace, and not the key's whole record.
            if !summary.has_new_forms {
                let before = self.keys.before(&key, summary, dots.len() == held, self.states)?;
                let entry = match change {
                    Change::Set(value, expiry) => Entry { replaces: dots, ..writer.next.set(key, value, expiry) },
                    _ => Entry::new(key, None, dots),
                };
                return Ok(Some((entry, before)));
            }
        }
        let siblings = known.cloned().map_or_else(|| self.keys.siblings(&key, self.states), Ok)?;
        let prepared = writer.entry(key, change, session, &siblings, self.replica)?;
        Ok(prepared.map(|PreparedEntry { entry, elements, notes, sum }| {
            write.sums.extend(sum);
            if !entry.bulk_deletes.is_empty() {
                write.notes.insert(entry.key.clone(), notes);
            }
            (entry, KeyBefore::new(siblings.summary(), siblings, elements))
        }))
    }

    fn dots(&self, key: &str) -> Result<SiblingDots, Unreadable> {
        // The replica's staged keys have a cache that returns the dot of a key's value without a read of the store. A tentative
        // entry has no such cache. So use the replica's staged keys for a key that the tentative entry has not written.
        let base = self.base.filter(|_| self.keys.overlay().get(key).is_none());
        base.unwrap_or(self.keys).dots(key, self.states)
    }

    /// Returns how many siblings the key may have after this change. The limit is divided by the size of the new value in MiB,
    /// because a node must read and send all values of a key together.
    fn sibling_limit(&self, change: &Change) -> usize {
        let most = self.replica.options.max_siblings;
        (most / change.size().div_ceil(1 << 20).max(1)).max(most.min(2))
    }
}
