//! Keys that have only the stored forms of release 0.2.0: strings, legacy counter shards and legacy maps. Each sibling expires by
//! itself.
//!
//! Some functions here override the current rules for such keys. They return `None` for any other key, to which the current rules
//! apply.

use super::elements::LegacyLayer;
use super::forms::{self, SINCE, has_fields, old_map, old_shard};
use crate::causality::WallMs;
use crate::types::record::CollectionType::Hash;
use crate::types::record::{Expiry, LegacyValue, Sibling, Siblings, Value};
use crate::types::view::collection::Collection;
use crate::types::view::life::Life;
use crate::types::view::shown::{KeyValue, ShownValue};

/// Returns the effective expiry of a sibling, which it may inherit from other siblings.
pub(crate) fn expiry_of(key: &Siblings, sibling: &Sibling) -> Expiry {
    let inherited = match &sibling.value {
        // One node may increment while another sets the expiry. So a shard without an expiry inherits that of the other shards.
        Value::Legacy(LegacyValue::CounterShard(_)) if !sibling.expiry.is_set() => {
            key.shards().map(|shard| shard.expiry).max()
        }
        // A legacy map is a whole hash in one sibling. If it has only markers of deleted fields, it lasts as long as the key's
        // other maps. Otherwise the deleted fields would come back.
        Value::Legacy(LegacyValue::Map(map)) if map.is_empty() => {
            key.iter().filter(|other| has_fields(&other.value)).map(|other| other.expiry).reduce(Expiry::last_to_end)
        }
        _ => None,
    };
    inherited.unwrap_or(sibling.expiry)
}

pub(crate) fn unexpired(key: &Siblings, now: WallMs) -> impl Iterator<Item = &Sibling> + Clone {
    key.iter().filter(move |sibling| expiry_of(key, sibling).is_live(now))
}

pub(crate) fn values(key: &Siblings, now: WallMs) -> Option<Vec<KeyValue<'_>>> {
    if key.has_new_forms() {
        return None;
    }
    let mut values = Vec::with_capacity(1);
    values.extend(counter(key, now).into_iter().chain(hash(key, now)));
    Some(values)
}

fn counter(key: &Siblings, now: WallMs) -> Option<KeyValue<'_>> {
    let shards: Vec<_> = unexpired(key, now).filter(|sibling| sibling.value.is_shard()).collect();
    let sum = shards.iter().filter_map(|shard| old_shard(&shard.value)).fold(0, i128::wrapping_add);
    value_of(key, shards, ShownValue::Counter(sum))
}

fn hash(key: &Siblings, now: WallMs) -> Option<KeyValue<'_>> {
    let maps: Vec<_> = unexpired(key, now).filter(|sibling| old_map(&sibling.value).is_some()).collect();
    let hash =
        Collection::stored(Hash, SINCE, &key.element_counts, LegacyLayer::new(&key.element_counts, Hash, &maps))?;
    value_of(key, maps, ShownValue::Collection(hash))
}

/// Builds the value that the siblings `members` form. It expires when the last of them does.
fn value_of<'a>(key: &Siblings, members: Vec<&'a Sibling>, shown: ShownValue) -> Option<KeyValue<'a>> {
    let expiry = members.iter().map(|member| expiry_of(key, member)).reduce(Expiry::last_to_end)?;
    let written = members.iter().copied().filter_map(forms::life).map(|life| life.written).max()?;
    KeyValue::new(Some(shown), members, Life { since: SINCE, written, expiry })
}

/// Counts the values of a key in the same way as the totals that release 0.2.0 stored: all counter shards are one value, and so are
/// all legacy maps (hashes in one sibling).
pub(crate) fn value_count(key: &Siblings) -> Option<usize> {
    if key.has_new_forms() {
        return None;
    }
    let shards = key.shards().count();
    let maps = key.heads(Hash).count();
    Some(key.len() - shards - maps + shards.min(1) + maps.min(1))
}

/// Iterates over the siblings, each with the time from which it may be reaped. If the newest sibling is a string, it is not reaped
/// before any other sibling.
pub(crate) fn removable(key: &Siblings) -> Option<impl Iterator<Item = (&Sibling, WallMs)>> {
    if key.has_new_forms() {
        return None;
    }
    let own_time = |sibling| expiry_of(key, sibling).reapable_at();
    let last = key.iter().map(own_time).max().unwrap_or_default();
    let newest = key.newest().map(|newest| newest.dot);
    Some(key.iter().map(move |sibling| {
        let is_newest_string = Some(sibling.dot) == newest && sibling.value.is_string();
        (sibling, if is_newest_string { last } else { own_time(sibling) })
    }))
}
