//! Notices the rare situations in ops and records.

use causeway_protocol::replica::{Append, Op};
use causeway_protocol::types::{
    Cause, CollectionType, ElementEntry, KeyStates, LegacyValue, Name, NameRange, Siblings, Value, score_index_changes,
};

use crate::coverage::Coverage;

/// The bytes of one level of a position in a list.
const STEP_BYTES: usize = 20;

/// Looks at the last of a node's staged ops.
pub(super) fn count_last_op(coverage: &mut Coverage, staged: &[Append]) {
    let Some((append, earlier)) = staged.split_last() else { return };
    let pops = |append: &Append| elements(&append.op).any(ElementEntry::is_pop);
    coverage.count_if(pops(append) && earlier.iter().any(pops), "pop after a staged pop");
    for element in elements(&append.op).filter(|it| it.name.kind() == CollectionType::List && it.value.is_some()) {
        coverage.count_if(element.name.as_bytes().len() > 2 * STEP_BYTES, "position of several steps");
    }
    for entry in &append.op.entries {
        for value in entry.value.iter().chain(entry.elements.iter().flat_map(|element| &element.value)) {
            match value {
                Value::CounterShard(shard) if shard.base.is_some() => coverage.count("part with a base"),
                Value::CounterShard(shard) if shard.continues.is_some() => coverage.count("part on a plain number"),
                Value::Renewal(_) => coverage.count("renewal of a counter or collection"),
                Value::Tombstone => coverage.count("tombstone"),
                Value::Legacy(LegacyValue::Clearing) => coverage.count("clearing"),
                _ => {}
            }
        }
        for delete in &entry.bulk_deletes {
            coverage.count(if delete.spared.is_some() { "bulk trim" } else { "bulk removal" });
        }
        let is_new = entry.meta.is_some();
        let kept = append.states.iter().filter(|state| state.key == entry.key).flat_map(|it| it.siblings.iter());
        for sibling in kept.filter(|_| is_new) {
            coverage.count_if(matches!(sibling.value, Value::Legacy(LegacyValue::Map(_))), "elements over an old map");
            coverage.count_if(
                matches!(sibling.value, Value::Legacy(LegacyValue::CounterShard(_))),
                "new part beside an old one",
            );
        }
    }
}

fn elements(op: &Op) -> impl Iterator<Item = &ElementEntry> {
    op.entries.iter().flat_map(|entry| &entry.elements)
}

pub(super) fn has_push(op: &Op) -> bool {
    elements(op).any(|element| matches!(element.cause, Some(Cause::Push(_))))
}

pub(super) fn has_scores(records: &dyn KeyStates, key: &str) -> bool {
    records.elements(key, &NameRange::in_order(CollectionType::SortedSet)).next().is_some()
}

pub(super) fn count_packed_shards(coverage: &mut Coverage, records: &dyn KeyStates, key: &str) {
    coverage.count_if(records.siblings(key).is_ok_and(|record| record.is_packed()), "counter with an archive");
    for (name, _) in records.elements(key, &NameRange::all()).flatten().filter(|(_, record)| record.is_packed()) {
        let is_score = name.kind() == CollectionType::SortedSet;
        coverage.count(if is_score { "score with an archive" } else { "field with an archive" });
    }
}

/// Looks at the records of a key's sorted set.
pub(super) fn count_scores(coverage: &mut Coverage, records: &dyn KeyStates, key: &str) {
    if !has_scores(records, key) {
        return;
    }
    let all = records.elements(key, &NameRange::all()).flatten();
    for (name, record) in all.filter(|(name, _)| name.kind() == CollectionType::SortedSet) {
        let (shards, has_resets) =
            (record.shards().count(), record.iter().flat_map(|it| &it.meta).any(|it| !it.resets.is_empty()));
        let lives = score_index_changes(&name, &Siblings::default(), &record).len();
        coverage.count_if(shards > 1, "score with parts of several origins");
        coverage.count_if(shards > 0 && has_resets, "score with a reset");
        coverage.count_if(lives > 1, "member indexed for several lives");
        coverage.count_if(name.element_type().is_none(), "sorted set beside a clearing");
    }
    // An address in the index has a tag, the score, and the beginning of the name.
    let index = records.elements(key, &NameRange::in_order(CollectionType::SortedSet)).flatten();
    let long = Vec::from_iter(index.filter_map(|(name, _)| Some(name.as_bytes().get(..Name::SHORT_BYTES)?.to_vec())));
    coverage.count_if(long.windows(2).any(|pair| pair[0] == pair[1]), "long names with equal scores");
}
