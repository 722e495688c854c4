//! Groups the siblings of a key into values. A key may hold values of several types.

use super::life::Life;
use super::shown::{KeyValue, Port, ShownValue};
use super::{counter, heads, hyperloglog, legacy};
use crate::causality::WallMs;
use crate::types::record::{CollectionType, KeyStates, Siblings, Unreadable};

/// Returns the values of a key, expired ones included. An [ended](Siblings::is_ended) key (a deleted session) has no values. `now`
/// matters only for data that earlier releases have written.
pub(crate) fn all(siblings: &Siblings, port: Port, now: WallMs) -> Vec<KeyValue<'_>> {
    if let Some(only) = only_collection(siblings) {
        return vec![only];
    }
    if siblings.is_ended() {
        return Vec::new();
    }
    let mut values = legacy::values(siblings, now).unwrap_or_else(|| with_heads(siblings, port));
    let has_counter = values.iter().any(KeyValue::is_counter);
    for string in siblings.iter().filter(|sibling| sibling.is_plain_string()) {
        let is_base =
            has_counter && (counter::is_continued(siblings, string) || values.iter().any(|value| value.has(string)));
        if !is_base {
            values.extend(KeyValue::new(None, vec![string], Life::of_plain(string)));
        }
    }
    values
}

fn only_collection(siblings: &Siblings) -> Option<KeyValue<'_>> {
    let (head, collection) = heads::only_collection(siblings)?;
    let combined = Some(ShownValue::Collection(collection));
    Some(KeyValue { combined, members: vec![head], newest: head, life: Life::of_head(head) })
}

/// Returns a key's counters, HyperLogLogs and collections, but not its plain strings. These types derive [one expiry](super::life)
/// from all their concurrent writes.
fn with_heads(siblings: &Siblings, port: Port) -> Vec<KeyValue<'_>> {
    let mut values = Vec::with_capacity(1);
    values.extend(counter::counters(siblings, port).into_iter().flatten());
    values.extend(hyperloglog::values(siblings, port));
    for kind in CollectionType::ALL {
        values.extend(heads::collection(siblings, kind));
    }
    values
}

/// Returns a key's values like [`all`], but leaves out empty collections. Reads elements where that is needed to find them.
pub(crate) fn present<'a>(
    siblings: &'a Siblings,
    port: Port,
    now: WallMs,
    key: &str,
    records: &dyn KeyStates,
) -> Result<Vec<KeyValue<'a>>, Unreadable> {
    let mut values = all(siblings, port, now);
    for index in (0..values.len()).rev() {
        if let Some(collection) = values[index].collection()
            && collection.is_empty(key, records)?
        {
            values.remove(index);
        }
    }
    Ok(values)
}

/// Iterates over the values that HTTP shows.
pub(crate) fn on_http(siblings: &Siblings, now: WallMs) -> impl Iterator<Item = KeyValue<'_>> {
    all(siblings, Port::Http, now).into_iter().filter(move |value| value.is_live(now))
}

/// Returns what the Redis port shows: the newest value, and nothing if that has expired.
pub(crate) fn on_redis<'a>(
    siblings: &'a Siblings,
    now: WallMs,
    key: &str,
    records: &dyn KeyStates,
) -> Result<Option<KeyValue<'a>>, Unreadable> {
    if let Some(only) = only_collection(siblings) {
        return Ok(only.is_live(now).then_some(only));
    }
    let values = present(siblings, Port::Redis, now, key, records)?;
    Ok(values.into_iter().max_by_key(|value| value.newest.age()).filter(|value| value.is_live(now)))
}
