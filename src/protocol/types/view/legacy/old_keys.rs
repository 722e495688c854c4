//! Keys without new forms: strings, old parts and old maps. Each sibling expires by itself.
//!
//! The functions that stand in for a current rule return `None` for any other key.

use super::elements::LegacyLayer;
use super::forms::{self, SINCE, has_fields, old_map, old_shard};
use crate::causality::WallMs;
use crate::types::record::CollectionType::Hash;
use crate::types::record::{Expiry, LegacyValue, Sibling, Siblings, Value};
use crate::types::view::collection::Collection;
use crate::types::view::life::Life;
use crate::types::view::shown::{KeyValue, ShownValue};

/// Returns the expiry that holds for a sibling.
pub(crate) fn expiry_of(key: &Siblings, sibling: &Sibling) -> Expiry {
    let inherited = match &sibling.value {
        // One node may count while another sets the expiry.
        Value::Legacy(LegacyValue::CounterShard(_)) if !sibling.expiry.is_set() => {
            key.shards().map(|shard| shard.expiry).max()
        }
        // Marks last as long as the other maps, or deleted fields would come back.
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

/// The value has the latest end of its members.
fn value_of<'a>(key: &Siblings, members: Vec<&'a Sibling>, shown: ShownValue) -> Option<KeyValue<'a>> {
    let expiry = members.iter().map(|member| expiry_of(key, member)).reduce(Expiry::last_to_end)?;
    let written = members.iter().copied().filter_map(forms::life).map(|life| life.written).max()?;
    KeyValue::new(Some(shown), members, Life { since: SINCE, written, expiry })
}

/// Counts as the stored totals of release 0.2.0 do: all parts are one value, and so are all maps.
pub(crate) fn value_count(key: &Siblings) -> Option<usize> {
    if key.has_new_forms() {
        return None;
    }
    let shards = key.shards().count();
    let maps = key.heads(Hash).count();
    Some(key.len() - shards - maps + shards.min(1) + maps.min(1))
}

/// Iterates over the siblings, each with the time from which it may be removed. The newest string stays for as long as the
/// others.
pub(crate) fn removable(key: &Siblings) -> Option<impl Iterator<Item = (&Sibling, WallMs)>> {
    if key.has_new_forms() {
        return None;
    }
    let own_time = |sibling| expiry_of(key, sibling).removable_at();
    let last = key.iter().map(own_time).max().unwrap_or_default();
    let newest = key.newest().map(|newest| newest.dot);
    Some(key.iter().map(move |sibling| {
        let is_newest_string = Some(sibling.dot) == newest && sibling.value.is_string();
        (sibling, if is_newest_string { last } else { own_time(sibling) })
    }))
}
