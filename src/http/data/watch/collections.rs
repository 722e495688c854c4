//! The collections in the events of a watch. An op has only the elements that it changed, so an event shows the
//! collection as the store has it when the event is made.

use std::collections::BTreeMap;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::types::{Collection, CollectionType, Key, ShownValue, Sibling, Value};
use causeway_storage::Snapshot;

use crate::common::encoding::EncodedValue;
use crate::common::options::HttpLimits;
use crate::common::problem::Problem;
use crate::common::query;
use crate::common::view::ValueBudget;

/// The minimum size that is assumed for an element. If a collection would exceed the size limit even with elements of this size,
/// the event marks it as too large without reading it.
const MIN_ELEMENT_BYTES: usize = 16;

/// What an event shows of a collection.
#[derive(Clone, Copy)]
pub(super) enum CollectionDetail {
    Whole,
    Count,
}

impl CollectionDetail {
    pub(super) fn parse(parameter: Option<&str>) -> Result<Self, Problem> {
        match parameter {
            None | Some("whole") => Ok(Self::Whole),
            Some("count") => Ok(Self::Count),
            Some(other) => Err(query::bad_value("collections", other, "whole or count")),
        }
    }
}

/// Reads collections from one snapshot, each only once.
pub(super) struct CollectionReader<'a> {
    snapshot: &'a dyn Snapshot,
    now: WallMs,
    pub(super) detail: CollectionDetail,
    /// The size limit of one collection in an event. It is as low as the size limit of a single value, because each write to a
    /// collection, however small, causes an event with the whole collection.
    max_bytes: usize,
    max_event_bytes: usize,
    /// How many more bytes of collections the current event may contain.
    budget: ValueBudget,
    encoded: BTreeMap<(Key, CollectionType), EncodedValue>,
}

/// The current state of a key's collection of one type.
pub(super) struct CurrentCollection {
    /// The dots of the siblings that represented the collection in its key's record before the op, in order of arrival. A watching
    /// client may have stored the collection under any of these dots.
    pub(super) earlier_heads: Vec<Dot>,
    /// The collection and its expiry; `None` if readers see none.
    pub(super) shown: Option<(Collection, Option<WallMs>)>,
}

impl<'a> CollectionReader<'a> {
    pub(super) fn new(snapshot: &'a dyn Snapshot, now: WallMs, limits: &HttpLimits, detail: CollectionDetail) -> Self {
        let max_bytes = limits.value_bytes;
        let max_event_bytes = limits.answer_bytes;
        let budget = ValueBudget::new(max_event_bytes);
        Self { snapshot, now, detail, max_bytes, max_event_bytes, budget, encoded: BTreeMap::new() }
    }

    pub(super) fn begin_event(&mut self) {
        self.budget = ValueBudget::new(self.max_event_bytes);
    }

    /// Returns the key's collection of type `kind` as the snapshot has it. `position` is the log position of the op that the event
    /// reports.
    pub(super) fn find(&self, key: &str, kind: CollectionType, position: u64) -> Result<CurrentCollection, Problem> {
        let stored = self.snapshot.records().siblings_in_line(key)?.blanked();
        let is_head =
            |it: &&Sibling| it.value.collection_type() == Some(kind) && !matches!(it.value, Value::Renewal(_));
        let earlier_heads = stored.iter().filter(is_head).filter(|it| it.arrival < position).map(|it| it.dot).collect();
        let shown = stored.show(self.now).iter().find_map(|sibling| match &sibling.value {
            ShownValue::Collection(it) if it.kind == kind => Some((it.clone(), sibling.expiry.end())),
            _ => None,
        });
        let is_empty = shown.as_ref().map_or(Ok(true), |(it, _)| it.is_empty(key, self.snapshot.records()))?;
        Ok(CurrentCollection { earlier_heads, shown: shown.filter(|_| !is_empty) })
    }

    /// Returns the key's visible values that were written by ops before `position` in the log.
    pub(super) fn earlier_values(&self, key: &str, position: u64) -> Result<Vec<Sibling<ShownValue>>, Problem> {
        let shown = self.snapshot.siblings(key)?.show(self.now);
        Ok(shown.iter().filter(|value| value.arrival < position).cloned().collect())
    }

    pub(super) fn count(&self, key: &str, collection: &Collection) -> Result<u64, Problem> {
        Ok(collection.len(key, self.snapshot.records())?)
    }

    /// Encodes a collection, or marks it as too large for the event.
    pub(super) fn encode(&mut self, key: &Key, collection: &Collection) -> Result<EncodedValue, Problem> {
        let too_large = EncodedValue::of_collection(None);
        let id = (key.clone(), collection.kind);
        if self.budget.is_spent() {
            return Ok(too_large);
        }
        if !self.encoded.contains_key(&id) {
            let records = self.snapshot.records();
            let is_short = collection.len(key, records)? <= (self.max_bytes / MIN_ELEMENT_BYTES) as u64;
            let packed = if is_short { collection.to_msgpack(key, records, self.max_bytes)? } else { None };
            self.encoded.insert(id.clone(), EncodedValue::of_collection(packed.as_deref()));
        }
        let value = &self.encoded[&id];
        // The budget also bounds the time that it takes to build an event. Finding that a collection is too large takes time as
        // well, so such a collection counts as `max_bytes`.
        let bytes = if value.too_large { self.max_bytes } else { value.base64.as_ref().map_or(0, String::len) };
        Ok(if self.budget.takes(bytes) { value.clone() } else { too_large })
    }
}
