//! Writes the journal of an extended schedule, in the checker's own types.

use causeway_checker::values::journal::{self, Clock, Content, FOREVER, Fact, Observation, Results, Visible};
use causeway_protocol::causality::{VersionVector, WallMs};
use causeway_protocol::replica::{AcceptedWrite, Checkpoint, Effect, KeyStates, Op, Replaces, Write, WriteError};
use causeway_protocol::types::{Add, Change, Entry, Expiry, ExpiryChange, ShownValue, Sibling, Ttl, Value};

use super::World;
use super::expiry::SETTLED_ERROR_MS;
use super::messages::id_of;
use crate::session::{ClientContext, dot};
use crate::volume::Commit;
use crate::without_cause;

impl World {
    pub(super) fn observe(&mut self, machine: usize, vector: &VersionVector, fact: Fact) {
        let (node, at) = (self.machines[machine].node.0, self.machines[machine].true_ms(self.now));
        self.record.say(self.now, || format!("node{machine} at {at}: {fact:?}"));
        self.record.journal.push(Observation { machine, node, at, vector: vector.entries().map(dot).collect(), fact });
    }

    /// Records the outcome of a write. `before` is the staged vector that the write met.
    pub(super) fn journal_write(&mut self, machine: usize, write: &Write, before: &VersionVector, effects: &[Effect]) {
        let mut clock = self.clock(machine);
        for effect in effects {
            match effect {
                Effect::Append(append) => {
                    if write.entries.iter().any(|(_, change)| matches!(change, Change::ReapExpired(_))) {
                        // A node may hide values by its own wrong clock, but it must never reap them by it.
                        clock.max_ahead = clock.max_ahead.or(self.minority_error_ms());
                        self.count_reaping(machine, &append.op);
                    }
                    self.observe(machine, before, Fact::Accepted { clock, write: accepted(write, &append.op) });
                }
                Effect::Written { outcome: Err(WriteError::NothingExpired), .. } => {
                    self.record.coverage.count("removal no longer due");
                }
                Effect::Written {
                    outcome: Err(error @ (WriteError::KeyReused { .. } | WriteError::NotACounter { .. })),
                    ..
                } => {
                    panic!("clients repeat requests unchanged, and add only to counters, but {error}")
                }
                _ => {}
            }
        }
    }

    pub(super) fn journal_answer(&mut self, machine: usize, written: &AcceptedWrite) {
        let told = written.results.as_deref().cloned().unwrap_or_default();
        self.record.coverage.count_if(written.replayed && !told.sums.is_empty(), "add known by its name");
        let results = Results { sums: told.sums, missing: told.missing, expires: told.expires.map(|end| end.0) };
        self.observe(machine, &written.context.wait, Fact::Answered { dot: dot(written.dot), results });
    }

    pub(super) fn journal_read(&mut self, machine: usize, keys: &[usize]) {
        let (clock, vector) = (self.clock(machine), self.machines[machine].volume.vector());
        self.count_clock(machine, clock);
        for key in keys {
            let key = self.keys[*key].clone();
            let stored = self.machines[machine].volume.siblings(&key).expect("nothing damages simulated records");
            self.count_read(&stored, WallMs(clock.now));
            let visible = |it: &Sibling<ShownValue>| Visible { content: shown_content(&it.value), end: it.expiry.at.0 };
            let shown = stored.show(WallMs(clock.now)).iter().map(visible).collect();
            self.observe(machine, &vector, Fact::Read { clock, key, shown });
        }
    }

    pub(super) fn journal_commit(&mut self, machine: usize, commit: &Commit) {
        let volume = &self.machines[machine].volume;
        let read = |key| volume.siblings(key).expect("nothing damages simulated records");
        let keys = commit.keys().map(|key| (key.clone(), read(key).unpacked().iter().map(stored).collect())).collect();
        self.observe(machine, &volume.vector(), Fact::Committed { keys });
    }

    /// Records the contents of a volume. Does nothing in a plain schedule.
    pub(super) fn journal_volume(&mut self, machine: usize) {
        if !self.settings.is_extended {
            return;
        }
        let volume = &self.machines[machine].volume;
        let keys = volume
            .states()
            .map(|(key, siblings)| (key.clone(), siblings.unpacked().iter().map(stored).collect()))
            .collect();
        let Checkpoint { vector, totals, .. } = volume.checkpoint();
        self.observe(machine, &vector, Fact::Stored { keys, totals: [totals.keys, totals.conflicts, totals.siblings] });
    }

    pub(super) fn journal_settled(&mut self, node: usize) {
        self.journal_volume(node);
        self.journal_read(node, &Vec::from_iter(0..self.keys.len()));
        let clock = Clock { max_ahead: Some(SETTLED_ERROR_MS), max_behind: Some(SETTLED_ERROR_MS), ..self.clock(node) };
        self.observe(node, &self.machines[node].volume.vector(), Fact::Settled { clock });
    }
}

/// Converts a request. Of the op's entries, the checker learns only which siblings the op reaps.
fn accepted(write: &Write, op: &Op) -> journal::Write {
    let millis = |ttl: Ttl| if let Ttl::Millis(ms) = ttl { ms } else { FOREVER };
    let life = |life: ExpiryChange| match life {
        ExpiryChange::Set(ttl) => journal::Life::For(millis(ttl)),
        ExpiryChange::Keep(kept) => journal::Life::Until(expiry(kept)),
    };
    let changes = write.entries.iter().map(|(key, change)| {
        let change = match without_cause(change) {
            Change::Set(value, given) => journal::Change::Set(content(value), life(*given)),
            Change::Delete => journal::Change::Delete,
            Change::Touch(ttl) => journal::Change::Touch(millis(*ttl)),
            Change::Add(Add { amount, .. }) => journal::Change::Add(amount.truncated()),
            Change::Restart(..)
            | Change::Elements(..)
            | Change::HyperLogLog(_)
            | Change::Caused(..)
            | Change::OfSession(..)
            | Change::Invalidating(..)
            | Change::ReapSpent(_) => {
                unreachable!("extended schedules have only strings, and counters that get only adds")
            }
            Change::ReapExpired(_) => {
                let entries = op.entries.iter().filter(|entry| entry.key == *key);
                journal::Change::Remove(entries.flat_map(|Entry { replaces, .. }| replaces).copied().map(dot).collect())
            }
        };
        (key.clone(), change)
    });
    let context = match &write.replaces {
        Replaces::Held => None,
        Replaces::Seen(context) => Some((*ClientContext::new(context).decoded).clone()),
    };
    let idempotency_key = write.once.as_ref().map(|once| once.key.clone());
    let messages = write.messages.iter().map(id_of).collect();
    journal::Write { dot: dot(op.dot), hlc: op.hlc.0, changes: changes.collect(), context, idempotency_key, messages }
}

fn stored(sibling: &Sibling) -> journal::Sibling {
    journal::Sibling { dot: dot(sibling.dot), content: content(&sibling.value), expiry: expiry(sibling.expiry) }
}

fn expiry(expiry: Expiry) -> Option<journal::Expiry> {
    let ttl = if expiry.ttl_ms == 0 { FOREVER } else { expiry.ttl_ms };
    (expiry != Expiry::UNSET).then_some(journal::Expiry { stamp: expiry.stamp.0, end: expiry.at.0, ttl })
}

fn content(value: &Value) -> Content {
    if let Value::CounterShard(shard) = value {
        Content::Counter(shard.total.truncated())
    } else {
        Content::Bytes(value.bytes().into_owned())
    }
}

fn shown_content(value: &ShownValue) -> Content {
    if let ShownValue::Counter(sum) = value {
        Content::Counter(*sum)
    } else {
        Content::Bytes(value.bytes().into_owned())
    }
}
