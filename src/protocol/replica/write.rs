//! A client's write: which siblings it replaces, and the op that it becomes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::apply::{ApplyError, KeyBefore, OpBefore};
use super::deferred::{DeferredTask, Scans, add_scans, advance_scans, scans_for};
use super::effect::{Effect, Replaces, RequestId, Write, WriteError, WriteResults};
use super::idempotency::request_hash;
use super::log::OpSource;
use super::op::{Op, Publication, RequestRecord};
use super::staged_keys::SiblingDots;
use super::{KeyStates, Replica, protocol};
use crate::types::{Change, ClientKnowledge, Entry, EntryWriter, Key, Message, PreparedEntry, RemovalNotes};

/// The entries of an op that is not staged yet.
struct PreparedWrite {
    entries: Vec<Entry>,
    before: OpBefore,
    /// For the keys that have bulk removals.
    notes: BTreeMap<Key, RemovalNotes>,
    /// The new sum for each entry that adds.
    sums: Vec<i128>,
    /// How many entries remove expired values.
    removals: u64,
}

impl Replica {
    /// `scans` are those that were made while the write was deferred.
    pub(super) fn write(
        &mut self,
        request: RequestId,
        mut write: Write,
        mut scans: Scans,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        if self.idempotency.repeat(self.now, request, &write, &self.log, effects) {
            return;
        }
        // The changes of other writes may hold only for the present state.
        let may_wait = matches!(write.replaces, Replaces::Seen(_));
        let changes =
            if may_wait || write.once.is_some() { write.entries.clone() } else { std::mem::take(&mut write.entries) };
        let prepared = self.prepare(changes, &write.replaces, states).and_then(|prepared| {
            self.check_size(&prepared.entries, &write.messages)?;
            Ok(self.scan(prepared, &mut scans, may_wait, states)?)
        });
        match prepared {
            Ok(Some(prepared)) => self.accept(request, write, prepared, effects),
            Ok(None) => self.deferred.push(DeferredTask::Write(request, write), scans),
            Err(error) => effects.push(Effect::Written { request, outcome: Err(error) }),
        }
    }

    /// Refuses an empty op, and one that no peer would take.
    fn check_size(&self, entries: &[Entry], messages: &[Message]) -> Result<(), WriteError> {
        if entries.is_empty() && messages.is_empty() {
            return Err(WriteError::NothingExpired);
        }
        let bytes: usize = entries.iter().map(Entry::max_encoded_bytes).chain(messages.iter().map(Message::size)).sum();
        let limit = protocol::max_op_bytes(self.writable, self.options.max_op_bytes);
        if bytes <= limit {
            return Ok(());
        }
        let largest = entries.iter().max_by_key(|entry| entry.max_encoded_bytes());
        Err(WriteError::OpTooLarge { key: largest.map(|entry| entry.key.clone()).unwrap_or_default(), limit })
    }

    /// Scans the bulk removals of a write. Returns `None` if the write must wait, with the scans that it has then.
    fn scan(
        &self,
        mut prepared: PreparedWrite,
        scans: &mut Scans,
        may_wait: bool,
        states: &dyn KeyStates,
    ) -> Result<Option<PreparedWrite>, ApplyError> {
        *scans = scans_for(&prepared.entries, std::mem::take(scans), self.log.ancestry());
        for scan in scans.iter_mut() {
            if let Some(RemovalNotes { spared: Some(count), .. }) = prepared.notes.get(&scan.key) {
                scan.skip_own_trim(count, &self.keys.over(states))?;
            }
        }
        while !advance_scans(scans, &self.keys.over(states), &self.options)? {
            if may_wait {
                return Ok(None);
            }
        }
        add_scans(&prepared.entries, &mut prepared.before, std::mem::take(scans), &self.keys.over(states))?;
        Ok(Some(prepared))
    }

    /// Makes the op and stages it. `write` still has its changes if it has an idempotency key.
    fn accept(&mut self, request: RequestId, write: Write, prepared: PreparedWrite, effects: &mut Vec<Effect>) {
        let Write { entries: changes, replaces, trace, once, messages, is_ordered } = write;
        let PreparedWrite { entries, before, notes, sums, removals } = prepared;
        for (key, _) in notes.into_iter().filter(|(_, notes)| notes.lacks_resets) {
            effects.push(Effect::ResetsLeftOut { key });
        }
        self.statistics.expired_keys += removals;
        let (dot, parents) = self.own.next_dot(&self.log, &mut self.random);
        let is_ordered = is_ordered && protocol::may_mark_ordered(self.writable);
        if is_ordered {
            debug_assert!(once.is_none(), "an ordered write has no idempotency key");
            self.log.staged().vector.entries().for_each(|last| self.own.note_dependency(last));
        }
        let deps = self.own.take_deps(&self.log);
        let hlc = self.own.clock.tick(self.now.wall);
        let idempotency_key = once.map(|once| once.key);
        let results = WriteResults::of(&entries, &sums);
        let is_recorded = idempotency_key.is_some() && protocol::needs_request_record(&entries);
        let record = is_recorded.then(|| Box::new(RequestRecord { hash: request_hash(&changes), sums }));
        let publication =
            (!messages.is_empty()).then(|| Box::new(Publication { at: self.undisputed_time(), messages }));
        let op = Arc::new(Op {
            dot,
            parents,
            deps,
            hlc,
            entries,
            trace,
            idempotency_key,
            request: record,
            publication,
            is_ordered,
        });
        self.stage(op, before, OpSource::Client(request, replaces, results), self.now, effects);
    }

    /// Turns the changes into entries, or refuses them all. Changes nothing.
    fn prepare(
        &self,
        changes: Vec<(Key, Change)>,
        replaced: &Replaces,
        states: &dyn KeyStates,
    ) -> Result<PreparedWrite, WriteError> {
        if self.log.is_read_only() {
            return Err(WriteError::ReadOnly);
        }
        if self.own.is_out_of_incarnations(&self.log) {
            return Err(WriteError::TooManyIncarnations { limit: self.options.max_incarnations });
        }
        let context = if let Replaces::Seen(context) = replaced { Some(context) } else { None };
        let mut writer = EntryWriter {
            next: self.own.next_op(&self.log, self.now.wall, self.cluster_time()),
            records: &self.keys.over(states),
            seen: ClientKnowledge { context, held: &self.log.staged().vector, ancestry: self.log.ancestry() },
            writable: self.writable,
            budgets: self.options.removal_budgets,
        };
        let mut prepared = PreparedWrite {
            entries: Vec::with_capacity(changes.len()),
            before: OpBefore::new(changes.len(), self.options.max_kept_bytes),
            notes: BTreeMap::new(),
            sums: Vec::new(),
            removals: 0,
        };
        self.keys.prefetch(changes.iter().map(|(key, _)| key));
        for (key, change) in changes {
            let (change, cause) = change.without_cause();
            let is_removal = matches!(change, Change::RemoveExpired(_));
            let Some((entry, before)) = self.entry(&mut writer, key, change, &mut prepared, states)? else {
                continue;
            };
            prepared.removals += u64::from(is_removal && before.summary.values > 0 && !entry.replaces.is_empty());
            prepared.entries.push(Entry { cause, ..entry });
            prepared.before.keys.push(before);
        }
        Ok(prepared)
    }

    /// Returns the entry of a change, if it has one, and its key. Adds its sum and its notes to `write`.
    fn entry(
        &self,
        writer: &mut EntryWriter<'_>,
        key: Key,
        change: Change,
        write: &mut PreparedWrite,
        states: &dyn KeyStates,
    ) -> Result<Option<(Entry, KeyBefore)>, WriteError> {
        if let Change::Set(..) | Change::Delete = change {
            let SiblingDots { mut dots, summary } = self.keys.dots(&key, states)?;
            let held = dots.len();
            dots.retain(|dot| writer.seen.covers(*dot));
            let (siblings, limit) = (summary.values, self.sibling_limit(&change));
            if change != Change::Delete && dots.is_empty() && siblings >= limit {
                return Err(WriteError::TooManySiblings { key, siblings, limit });
            }
            // Most writes need only the dots that they replace.
            if !summary.has_new_forms {
                let before = self.keys.before(&key, summary, dots.len() == held, states)?;
                let entry = match change {
                    Change::Set(value, expiry) => Entry { replaces: dots, ..writer.next.set(key, value, expiry) },
                    _ => Entry::new(key, None, dots),
                };
                return Ok(Some((entry, before)));
            }
        }
        let siblings = self.keys.siblings(&key, states)?;
        let prepared = writer.entry(key, change, &siblings, || self.horizon())?;
        Ok(prepared.map(|PreparedEntry { entry, elements, notes, sum }| {
            write.sums.extend(sum);
            if !entry.removals.is_empty() {
                write.notes.insert(entry.key.clone(), notes);
            }
            (entry, KeyBefore::new(siblings.summary(), siblings, elements))
        }))
    }

    /// Returns how many siblings a write may leave. A node reads and sends a key with all its values, so a large value
    /// counts once for each MiB.
    fn sibling_limit(&self, change: &Change) -> usize {
        let most = self.options.max_siblings;
        (most / change.size().div_ceil(1 << 20).max(1)).max(most.min(2))
    }
}
