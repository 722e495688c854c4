//! The type and the size of a listed value. The store knows the sizes of long strings and of collections without reading them.

use causeway_protocol::types::{ShownValue, Sibling, Siblings};
use causeway_storage::Snapshot;
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::problem::Problem;
use crate::common::values::ValueReader;
use crate::common::view;

// The fields that `details=true` adds to a listed key, besides its expiry.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct ValueShape {
    /// With `details`: `string`, `counter`, `hyperloglog`, `hash`, `set`, `zset` (a sorted set), `list` or `stream`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    kind: Option<&'static str>,
    /// With `details`: the length of the value, unless it is a collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64)]
    bytes: Option<u64>,
    /// With `details`: the number of elements, if the value is a collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64)]
    count: Option<u64>,
    /// With `details`: the count of a HyperLogLog, as `PFCOUNT` gives it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = i64)]
    estimate: Option<i64>,
}

/// A key as a scan returns it, with its long strings not loaded.
pub(super) struct WalkedKey<'a> {
    pub(super) snapshot: &'a dyn Snapshot,
    pub(super) key: &'a str,
    pub(super) stored: &'a Siblings,
}

impl WalkedKey<'_> {
    /// Returns the type and the size of one of the key's values. `shown` may have an [empty placeholder](Siblings::blanked) in
    /// place of a long string.
    pub(super) fn shape(&self, shown: &Sibling<ShownValue>, reader: &ValueReader) -> Result<ValueShape, Problem> {
        let (kind, bytes) = match &shown.value {
            ShownValue::Collection(collection) => {
                let count = collection.len(self.key, self.snapshot.records())?;
                return Ok(ValueShape {
                    kind: Some(collection.kind.name()),
                    count: Some(count),
                    ..ValueShape::default()
                });
            }
            ShownValue::Counter(_) | ShownValue::Float(_) => ("counter", length(shown)),
            ShownValue::String(_) if shown.is_hyperloglog() => ("hyperloglog", self.string_length(shown, reader)?),
            ShownValue::String(_) => ("string", self.string_length(shown, reader)?),
        };
        let mut estimate = None;
        if shown.is_hyperloglog() {
            estimate = view::estimate(reader.read(self.key)?.iter().filter(|sibling| sibling.is_hyperloglog()));
        }
        Ok(ValueShape { kind: Some(kind), bytes: Some(bytes), count: None, estimate })
    }

    fn string_length(&self, shown: &Sibling<ShownValue>, reader: &ValueReader) -> Result<u64, Problem> {
        if self.stored.is_loaded() || length(shown) > 0 {
            return Ok(length(shown));
        }
        let is_left_out = self.stored.iter().any(|sibling| sibling.dot == shown.dot && !sibling.value.is_loaded());
        if is_left_out && let Some(digest) = self.snapshot.records().digest(self.key, shown.dot)? {
            return Ok(digest.length.into());
        }
        Ok(reader.read(self.key)?.iter().find(|loaded| loaded.dot == shown.dot).map_or(0, length))
    }
}

fn length(shown: &Sibling<ShownValue>) -> u64 {
    shown.value.bytes().len() as u64
}
