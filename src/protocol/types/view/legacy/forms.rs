//! Reads the counter shards and maps (whole hashes in one sibling) of release 0.2.0, in the record of a key that later releases have
//! written, too.

use std::sync::Arc;

use super::clearing::is_cleared;
use crate::causality::WallMs;
use crate::types::record::CollectionType::Hash;
use crate::types::record::{LegacyValue, Map, Sibling, Siblings, Value};
use crate::types::view::counter::counter;
use crate::types::view::life::Life;
use crate::types::view::number::RecordResets;
use crate::types::view::shown::KeyValue;

/// The start time of the [`Life`] (the period from a key's first write to its expiry) to which all legacy counter shards and maps
/// belong.
pub(super) const SINCE: WallMs = WallMs(0);

pub(crate) fn old_shard(value: &Value) -> Option<i128> {
    if let Value::Legacy(LegacyValue::CounterShard(total)) = value { Some(**total) } else { None }
}

pub(crate) fn old_map(value: &Value) -> Option<&Arc<Map>> {
    if let Value::Legacy(LegacyValue::Map(map)) = value { Some(map) } else { None }
}

pub(super) fn has_fields(value: &Value) -> bool {
    old_map(value).is_some_and(|map| !map.is_empty())
}

/// Returns the start, the last write and the expiry of a key, according to a counter shard or a map (a whole hash) of release 0.2.0.
/// Returns `None` for a map without live fields: the expiry of such a map applies only to its markers for deleted fields.
pub(super) fn life(sibling: &Sibling) -> Option<Life> {
    let is_head = old_shard(&sibling.value).is_some() || has_fields(&sibling.value);
    is_head.then(|| Life { since: SINCE, ..Life::of_plain(sibling) })
}

/// Returns the start and the expiry of a collection according to one [head](Value::Head), a sibling that represents the collection
/// in its key's record. The result is `own`, which the head itself stores, with two exceptions. For a hash of release 0.2.0, it
/// comes from the function `life`. It is `None` if a [delete by release 0.3.0](super::clearing) hides the head.
pub(crate) fn corrected_life(key: &Siblings, head: &Sibling, own: Life) -> Option<Life> {
    if old_map(&head.value).is_some() {
        return life(head);
    }
    (!is_cleared(&key.element_counts, head.value.collection_type()?, head)).then_some(own)
}

/// Whether `head` is a legacy map (a whole hash in one sibling) whose markers for deleted fields apply to the hash with this
/// [`Life`]. The markers apply only until the key first expires, that is, if `life` began at [`SINCE`]. They apply even if the map
/// has no live field left.
pub(crate) fn has_marks_of(head: &Sibling, life: Life) -> bool {
    old_map(&head.value).is_some() && life.since == SINCE
}

/// Whether a value writes or deletes a collection as a whole.
pub(crate) fn is_whole_collection(value: &Value) -> bool {
    matches!(value, Value::Legacy(LegacyValue::Map(_) | LegacyValue::Clearing))
}

/// Returns the counters of a key, including its legacy counter shards. `current` is the counter that the other siblings form. The
/// legacy shards join that counter, unless it has a base (a written number to which its increments add). Legacy shards are never
/// added to a base, so they then form a second counter.
pub(crate) fn with_old_shards<'a>(
    key: &'a Siblings,
    current: Option<KeyValue<'a>>,
    base: Option<&Sibling>,
    life_of_member: impl Fn(&Sibling) -> Option<Life>,
) -> [Option<KeyValue<'a>>; 2] {
    if key.iter().all(|sibling| old_shard(&sibling.value).is_none()) {
        return [current, None];
    }
    let life_of_shard = |sibling: &Sibling| old_shard(&sibling.value).and_then(|_| life(sibling));
    let resets = RecordResets::of(key);
    if base.is_some() || key.iter().any(|sibling| resets.carried_base(sibling).is_some()) {
        return [current, counter(key, life_of_shard, None)];
    }
    [counter(key, |sibling| life_of_shard(sibling).or_else(|| life_of_member(sibling)), None), None]
}

/// Merges the legacy maps (whole hashes in one sibling) among `siblings`. Returns `None` if there are none.
pub(crate) fn merged_map<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Option<Arc<Map>> {
    let mut maps = siblings.filter_map(|sibling| old_map(&sibling.value));
    let mut merged = maps.next()?.clone();
    for map in maps {
        Arc::make_mut(&mut merged).merge(map);
    }
    Some(merged)
}

/// Whether the tombstones of a key's elements must stay, because they hide fields of a legacy map (a whole hash in one sibling).
pub(crate) fn needs_tombstones(key: &Siblings) -> bool {
    key.iter().any(|sibling| old_map(&sibling.value).is_some())
}

/// Whether a legacy map (a whole hash in one sibling) may be reaped, given that the hash's [lives](Life) (periods from a first write
/// to an expiry) that began before `before` are garbage. Returns `None` if `map` is not a legacy map.
///
/// The map may be reaped while element records remain only if a newer [head](Value::Head) (a sibling that represents the hash)
/// preserves its expiry. It is then reaped first: reaping an element record first would uncover the older version of its field in
/// the map.
pub(crate) fn is_garbage(key: &Siblings, map: &Sibling, before: WallMs, has_elements: bool) -> Option<bool> {
    old_map(&map.value)?;
    let keeps_end = |head: &Sibling| {
        old_map(&head.value).is_none() && !is_cleared(&key.element_counts, Hash, head) && head.expiry >= map.expiry
    };
    Some(before > SINCE && (!has_elements || key.heads(Hash).any(keeps_end)))
}
