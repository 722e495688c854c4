//! Heads: the siblings that represent a collection in the record of its key. Every write to the collection replaces them.

use super::collection::Collection;
use super::legacy::{self, LegacyLayer};
use super::life::Life;
use super::shown::{KeyValue, ShownValue};
use crate::causality::WallMs;
use crate::types::record::{CollectionType, Sibling, Siblings, Value};

/// Returns the collection's [`Life`] (its start, last write and expiry) according to one head. Returns `None` if the head does not
/// count: a clearing (a delete by release 0.3.0) hides it, or it is a legacy map without fields.
pub(super) fn life(key: &Siblings, head: &Sibling) -> Option<Life> {
    legacy::corrected_life(key, head, Life::of_head(head))
}

fn last_life(key: &Siblings, kind: CollectionType) -> Option<Life> {
    Life::last(key.heads(kind).filter_map(|head| life(key, head)))
}

/// Returns when a collection of this type was last written or deleted, according to the key's record.
pub(super) fn last_write(key: &Siblings, kind: CollectionType) -> WallMs {
    last_life(key, kind)
        .map(|life| life.written)
        .max(legacy::cleared_through(&key.element_counts, kind))
        .unwrap_or_default()
}

fn belongs_to(key: &Siblings, head: &Sibling, last: Life) -> bool {
    life(key, head).is_some_and(|own| own.since >= last.since) || legacy::has_marks_of(head, last)
}

/// Returns the key's collection of this type. Returns `None` if the key has no [head](self) of that type, or no elements in its last
/// [life](super::life).
pub(super) fn collection(key: &Siblings, kind: CollectionType) -> Option<KeyValue<'_>> {
    let life = last_life(key, kind)?;
    let heads: Vec<_> = key.heads(kind).filter(|head| belongs_to(key, head, life)).collect();
    let mut collection =
        Collection::stored(kind, life.since, &key.element_counts, LegacyLayer::new(&key.element_counts, kind, &heads))?;
    // If the key expired and was written again, the record of a shown element may also hold hidden values from before (from an
    // earlier life). The element counts don't reveal those. So also set `has_earlier_life` if the key still has a head of an earlier
    // life.
    collection.has_earlier_life |= key.heads(kind).count() > heads.len();
    KeyValue::new(Some(ShownValue::Collection(collection.numbered_by(&heads))), heads, life)
}

/// Returns the head of a key that holds one collection and nothing else, as most such keys do.
#[inline]
pub(crate) fn only_head(key: &Siblings) -> Option<&Sibling> {
    let head = key.sole()?;
    let Value::Head(kind) = head.value else { return None };
    let since = Some(head.meta().since);
    let is_whole = key.element_counts.groups().iter().all(|group| group.kind == kind && group.class.since() == since);
    (is_whole && !key.element_counts.is_empty()).then_some(head)
}

/// Returns the [only head](only_head) of a key, and its collection.
pub(crate) fn only_collection(key: &Siblings) -> Option<(&Sibling, Collection)> {
    let head = only_head(key)?;
    let collection = Collection::whole(head.value.collection_type()?, head.meta().since, &key.element_counts);
    Some((head, collection.numbered_by(&[head])))
}
