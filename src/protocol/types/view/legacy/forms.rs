//! Old parts and maps in the record of a key that also has new forms.

use std::sync::Arc;

use super::clearing::is_cleared;
use crate::causality::WallMs;
use crate::types::record::CollectionType::Hash;
use crate::types::record::{LegacyValue, Map, Sibling, Siblings, Value};
use crate::types::view::life::Life;

/// The beginning of the life to which all old forms belong.
pub(crate) const SINCE: WallMs = WallMs(0);

pub(crate) fn old_part(value: &Value) -> Option<i128> {
    if let Value::Legacy(LegacyValue::Part(total)) = value { Some(*total) } else { None }
}

pub(crate) fn old_map(value: &Value) -> Option<&Arc<Map>> {
    if let Value::Legacy(LegacyValue::Map(map)) = value { Some(map) } else { None }
}

pub(super) fn has_fields(value: &Value) -> bool {
    old_map(value).is_some_and(|map| !map.is_empty())
}

/// Returns what an old part or map says as a head. The expiry of a map without fields is only that of its marks.
pub(crate) fn life(sibling: &Sibling) -> Option<Life> {
    let is_head = old_part(&sibling.value).is_some() || has_fields(&sibling.value);
    is_head.then(|| Life { since: SINCE, ..Life::of_plain(sibling) })
}

/// Like [`life`], but only for a part.
pub(crate) fn life_of_part(sibling: &Sibling) -> Option<Life> {
    old_part(&sibling.value)?;
    life(sibling)
}

/// Returns the merge of the maps among some siblings.
pub(crate) fn merged_map<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Option<Arc<Map>> {
    let mut maps = siblings.filter_map(|sibling| old_map(&sibling.value));
    let mut merged = maps.next()?.clone();
    for map in maps {
        Arc::make_mut(&mut merged).merge(map);
    }
    Some(merged)
}

/// Whether the tombstones of a key's elements must stay, because they hide fields of an old map.
pub(crate) fn needs_tombstones(key: &Siblings) -> bool {
    key.iter().any(|sibling| old_map(&sibling.value).is_some())
}

/// Whether an old map goes with the lives that began `before`. It goes ahead of their elements if a newer head keeps its end,
/// or the removal of an element would uncover its field.
pub(crate) fn is_garbage(key: &Siblings, map: &Sibling, before: WallMs, has_elements: bool) -> bool {
    let keeps_end = |head: &Sibling| {
        old_map(&head.value).is_none() && !is_cleared(&key.tally, Hash, head) && head.expiry >= map.expiry
    };
    before > SINCE && (!has_elements || key.heads(Hash).any(keeps_end))
}
