//! The counters that a replica keeps for its operator, since the start. No decision depends on them.
//!
//! In a *lost update*, a command has computed a value from what its node showed, while another node wrote the same record. Readers
//! see only one of the two values. No node can prevent that, but each can tell its operator. A node counts a lost update if a
//! peer's read-modify-write leaves a concurrent value in place. Two values that depend on no read are not a lost update: the newer
//! one has overwritten the other, as it would at one node.
//!
//! The count covers `APPEND`, `SETRANGE`, `SETBIT`, `BITFIELD`, float increments that write a whole value, `XADD` with an id that
//! another node has used, too, and [mixtures](super::mixtures) (two nodes have each replaced a whole collection, and readers get
//! the elements of both). It misses conditional writes, writes that arrive by state transfer, and a `SET` or `HSET` whose value a
//! client or a script has computed from a read.

use super::apply::KeyBefore;
use super::duplicate_deliveries::DuplicateDeliveries;
use super::effect::Effect;
use super::two_primaries::OrderedOps;
use crate::causality::Dot;
use crate::types::{CollectionType, ElementEntry, Entry, KeyCause, Sibling, Siblings, Value};

/// [`View`](super::View) explains the counters.
#[derive(Debug, Default)]
pub(super) struct ReplicaStatistics {
    pub(super) received_ops: u64,
    pub(super) redundant_ops: u64,
    pub(super) received_pushes: u64,
    pub(super) installations: u64,
    pub(super) expired_keys: u64,
    pub(super) stale_keys: u64,
    pub(super) stale_writes: u64,
    pub(super) late_messages: u64,
    pub(super) late_entries: u64,
    pub(super) lost_updates: u64,
    pub(super) pops: DuplicateDeliveries,
    pub(super) ordered_ops: OrderedOps,
}

impl ReplicaStatistics {
    /// Counts the anomalies of concurrent writes that an entry reveals: duplicate deliveries (two consumers got one element),
    /// stream entries that arrive out of the order of their ids, and lost updates.
    pub(super) fn record_entry(&mut self, entry: &Entry, key: &KeyBefore, is_own: bool, effects: &mut Vec<Effect>) {
        effects.extend(self.pops.record(entry, &key.elements, is_own));
        if !is_own {
            self.late_entries += entry.late_ids(&key.elements);
            self.record_lost_updates(entry, lost_updates(entry, key), effects);
        }
    }

    pub(super) fn record_lost_updates(&mut self, entry: &Entry, count: u64, effects: &mut Vec<Effect>) {
        self.lost_updates += count;
        effects.extend((count > 0).then(|| Effect::LostUpdate { key: entry.key.clone() }));
    }
}

/// Counts the lost updates in a peer's change of one key: the records in which a read-modify-write, such as `APPEND`, has missed a
/// concurrent value.
fn lost_updates(entry: &Entry, before: &KeyBefore) -> u64 {
    use KeyCause::{Append, IncrByFloat, SetBit, SetRange};
    if matches!(entry.cause, Some(Append | SetRange | SetBit | IncrByFloat)) && is_string(entry.value.as_ref()) {
        return concurrent(&before.siblings, &entry.replaces).next().is_some().into();
    }
    let elements = entry.elements.iter().zip(&before.elements);
    elements.filter(|(element, record)| is_lost(element, entry.cause, record)).count() as u64
}

fn is_lost(element: &ElementEntry, cause: Option<KeyCause>, record: &Siblings) -> bool {
    let mut others = concurrent(record, &element.replaces);
    match element.name.kind() {
        _ if !is_string(element.value.as_ref()) => false,
        CollectionType::Hash => cause == Some(KeyCause::HIncrByFloat) && others.next().is_some(),
        // `XADD` reads the stream to check that its id is new. So if another node has concurrently added an entry with the same id,
        // one of the two is a lost update. A sibling with an equal value does not count, because it is a copy of the same entry.
        // Entries that two processes have added always differ, because each value names its process (its *lane*).
        CollectionType::Stream if !element.name.is_note() => {
            others.any(|other| Some(&other.value) != element.value.as_ref())
        }
        _ => false,
    }
}

fn is_string(value: Option<&Value>) -> bool {
    value.is_some_and(Value::is_string)
}

/// Iterates over the values of a record that a write has not seen.
fn concurrent<'a>(record: &'a Siblings, replaced: &'a [Dot]) -> impl Iterator<Item = &'a Sibling> {
    let values = record.iter().filter(|sibling| !sibling.value.is_tombstone() && !sibling.value.is_renewal());
    values.filter(|sibling| !replaced.contains(&sibling.dot))
}
