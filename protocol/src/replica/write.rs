//! A client's write: which siblings it replaces, its dot, and its dependencies.

use std::sync::Arc;

use super::effect::{Effect, Now, Replaces, RequestId, Write, WriteError, WriteResults};
use super::idempotency::request_hash;
use super::op::{Op, Publication, RequestRecord};
use super::staging::{KeyBefore, OpSource, SiblingDots};
use super::{KeyStates, Replica};
use crate::causality::{Dot, Origin, Parents};
use crate::types::{Change, Entry, EntryWriter, Key, MinProtocol, NextOp, PreparedEntry, RemovalBudget};

/// The entries of an op that is not staged yet.
struct PreparedWrite {
    entries: Vec<Entry>,
    /// The key of each entry.
    keys: Vec<KeyBefore>,
    /// The new sum for each entry that adds.
    sums: Vec<i128>,
    /// How many entries remove expired values.
    removals: u64,
}

impl Replica {
    pub(super) fn write(
        &mut self,
        now: Now,
        request: RequestId,
        write: Write,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        let Write { entries, replaces, trace, once, messages } = write;
        if once.as_ref().is_some_and(|once| self.repeat(now, request, once, &entries, effects)) {
            return;
        }
        let changes = once.is_some().then(|| entries.clone());
        let PreparedWrite { entries, keys, sums, removals } = match self.prepare(now, entries, &replaces, states) {
            Ok(prepared) if prepared.entries.is_empty() && messages.is_empty() => {
                return effects.push(Effect::Written { request, outcome: Err(WriteError::NothingExpired) });
            }
            Ok(prepared) => prepared,
            Err(error) => return effects.push(Effect::Written { request, outcome: Err(error) }),
        };
        self.expired_keys += removals;
        let (dot, parents) = self.next_dot();
        let deps = self.take_deps(dot);
        let hlc = self.clock.tick(now.wall);
        let idempotency_key = once.map(|once| once.key);
        let results = WriteResults::of(&entries, &sums);
        let recorded = changes.filter(|_| entries.iter().any(|entry| entry.min_protocol() > MinProtocol::V1));
        let record = recorded.map(|changes| Box::new(RequestRecord { hash: request_hash(&changes), sums }));
        let publication =
            (!messages.is_empty()).then(|| Box::new(Publication { at: self.undisputed_time(), messages }));
        let op =
            Arc::new(Op { dot, parents, deps, hlc, entries, trace, idempotency_key, request: record, publication });
        self.stage(op, keys, OpSource::Client(request, replaces, results), now, effects);
    }

    /// Turns the changes into entries, or refuses them all. Changes nothing.
    fn prepare(
        &self,
        now: Now,
        changes: Vec<(Key, Change)>,
        replaced: &Replaces,
        states: &dyn KeyStates,
    ) -> Result<PreparedWrite, WriteError> {
        if self.read_only {
            return Err(WriteError::ReadOnly);
        }
        if self.is_out_of_incarnations() {
            return Err(WriteError::TooManyIncarnations { limit: self.options.max_incarnations });
        }
        let last = self.last_own();
        let next = NextOp {
            origin: last.map(|last| last.origin),
            counter: last.map_or(1, |last| last.counter + 1),
            hlc: self.clock.next(now.wall),
            now: self.cluster_time(),
        };
        let is_seen = |dot: Dot| match replaced {
            Replaces::Held => true,
            Replaces::Seen(context) => context.seen.covers(dot, &self.ancestry),
        };
        let (records, budget) = (&self.overlay.over(states), RemovalBudget::new(self.options.max_removed_elements));
        let mut writer = EntryWriter { next, records, is_seen: &is_seen, writable: self.writable, budget };
        let (entries, keys) = (Vec::with_capacity(changes.len()), Vec::with_capacity(changes.len()));
        let mut prepared = PreparedWrite { entries, keys, sums: Vec::new(), removals: 0 };
        self.dot_cache.prefetch(changes.iter().map(|(key, _)| key));
        for (key, change) in changes {
            let is_removal = matches!(change, Change::RemoveExpired(_));
            let Some((entry, before)) = self.entry(&mut writer, key, change, &mut prepared.sums, states)? else {
                continue;
            };
            prepared.removals += u64::from(is_removal && before.has_values() && !entry.replaces.is_empty());
            prepared.entries.push(entry);
            prepared.keys.push(before);
        }
        Ok(prepared)
    }

    /// Returns the entry of a change, if it has one, and its key. Notes the sum of an add.
    fn entry(
        &self,
        writer: &mut EntryWriter<'_>,
        key: Key,
        change: Change,
        sums: &mut Vec<i128>,
        states: &dyn KeyStates,
    ) -> Result<Option<(Entry, KeyBefore)>, WriteError> {
        if let Change::Set(..) | Change::Delete = change {
            let SiblingDots { mut dots, summary } = self.staged_dots(&key, states)?;
            let held = dots.len();
            dots.retain(|dot| (writer.is_seen)(*dot));
            let (siblings, limit) = (summary.values, self.sibling_limit(&change));
            if change != Change::Delete && dots.is_empty() && siblings >= limit {
                return Err(WriteError::TooManySiblings { key, siblings, limit });
            }
            // Most writes need only the dots that they replace.
            if !summary.has_new_forms {
                let before = self.before(&key, summary, dots.len() == held, states)?;
                let entry = match change {
                    Change::Set(value, expiry) => Entry { replaces: dots, ..writer.next.set(key, value, expiry) },
                    _ => Entry::new(key, None, dots),
                };
                return Ok(Some((entry, before)));
            }
        }
        let siblings = self.staged_siblings(&key, states)?;
        let prepared = writer.entry(key, change, &siblings, || self.horizon())?;
        Ok(prepared.map(|PreparedEntry { entry, elements, sum }| {
            sums.extend(sum);
            (entry, KeyBefore::new(siblings, elements))
        }))
    }

    /// Returns how many siblings a write may leave. A node reads and sends a key with all its values, so a large value
    /// counts once for each MiB.
    fn sibling_limit(&self, change: &Change) -> usize {
        let most = self.options.max_siblings;
        (most / change.size().div_ceil(1 << 20).max(1)).max(most.min(2))
    }

    /// Returns the last op of the current incarnation. `None`: the next write opens one, because there is none yet or
    /// the version vector has other entries of this node.
    fn last_own(&self) -> Option<Dot> {
        let mut own = self.staged.entries_of(self.options.node);
        match (self.origin, own.next(), own.next()) {
            (Some(origin), Some(last), None) if last.origin == origin => Some(last),
            _ => None,
        }
    }

    /// Whether the next write would open an incarnation beyond the maximum.
    pub(super) fn is_out_of_incarnations(&self) -> bool {
        let had = || self.ancestry.incarnations(&self.staged, self.options.node);
        self.last_own().is_none() && had() >= self.options.max_incarnations
    }

    /// Returns the next op's dot. If the op opens an incarnation, its parents are all entries of this node.
    fn next_dot(&mut self) -> (Dot, Parents) {
        match self.last_own() {
            Some(last) => (last.origin.dot(last.counter + 1), Parents::new()),
            None => {
                let own: Parents = self.staged.entries_of(self.options.node).collect();
                let origin = Origin::new(self.options.node, self.random.incarnation());
                self.origin = Some(origin);
                self.changed = self.staged.entries().map(|dot| (dot.origin, dot.counter)).collect();
                (origin.dot(1), own)
            }
        }
    }

    /// Returns the next op's dependencies: the entries of other nodes that changed since the previous op of this
    /// origin.
    fn take_deps(&mut self, dot: Dot) -> Vec<Dot> {
        let changed = std::mem::take(&mut self.changed);
        let others = changed.into_iter().filter(|(origin, _)| origin.node != dot.origin.node);
        // If an entry is missing because a later incarnation implies it, the entry of that incarnation has changed,
        // too.
        others
            .filter(|(origin, counter)| self.staged.get(*origin) == *counter)
            .map(|(origin, counter)| origin.dot(counter))
            .collect()
    }
}
