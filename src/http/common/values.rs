//! Loads the values for a response. A string or a counter is stored in the record of its key. The elements of a collection are
//! separate records, which this module reads from the same snapshot.

use std::borrow::Cow;

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{Collection, CollectionType, ShownValue, Siblings};
use causeway_storage::Snapshot;

use super::encoding::{EncodedValue, Encoding};
use super::problem::{Kind, Problem};
use super::routes;
use super::view::{KeySiblings, Resolve, ValueBudget};

/// Reads the values for one response, within the response's size limit. Reading a collection can take long, so do that on a
/// blocking thread.
pub(crate) struct ValueReader<'a> {
    snapshot: &'a dyn Snapshot,
    /// The time that decides which values have expired. It follows the clocks of a majority of the members.
    now: WallMs,
    max_bytes: usize,
    budget: ValueBudget,
    /// Whether a collection was too large. To find that out, the reader may have to read as much as a whole response can hold. So
    /// it skips all further collections, to limit the work of one request.
    has_met_too_large: bool,
}

impl<'a> ValueReader<'a> {
    pub(crate) fn new(snapshot: &'a dyn Snapshot, now: WallMs, max_bytes: usize) -> Self {
        Self { snapshot, now, max_bytes, budget: ValueBudget::new(max_bytes), has_met_too_large: false }
    }

    /// Returns the values of a key as clients see them.
    pub(crate) fn read(&self, key: &str) -> Result<Siblings<ShownValue>, Problem> {
        self.show(key, &self.snapshot.siblings(key)?)
    }

    /// Like [`read`](Self::read), but does not load long strings. An [empty string](Siblings::blanked) may stand in for each of
    /// them.
    pub(crate) fn read_blanked(&self, key: &str) -> Result<Siblings<ShownValue>, Problem> {
        self.show(key, &self.snapshot.records().siblings_in_line(key)?.blanked())
    }

    /// Converts stored siblings to the values that clients see. Omits empty collections.
    pub(crate) fn show(&self, key: &str, stored: &Siblings) -> Result<Siblings<ShownValue>, Problem> {
        let shown = stored.show(self.now);
        if !has_collection(&shown) {
            return Ok(shown);
        }
        let mut values = Vec::with_capacity(shown.len());
        for sibling in shown.iter() {
            match &sibling.value {
                ShownValue::Collection(collection) if collection.is_empty(key, self.snapshot.records())? => {}
                _ => values.push(sibling.clone()),
            }
        }
        Ok(Siblings::new(values))
    }

    /// Encodes a value of the key. Returns `None` if the value does not fit into the response. The first value always fits.
    pub(crate) fn encode(
        &mut self,
        key: &str,
        value: &ShownValue,
        encoding: Encoding,
    ) -> Result<Option<EncodedValue>, Problem> {
        let ShownValue::Collection(collection) = value else {
            return Ok(self.budget.takes(value.size()).then(|| encoding.encode(value)));
        };
        if self.has_met_too_large {
            return Ok(None);
        }
        let packed = collection.to_msgpack(key, self.snapshot.records(), self.max_bytes)?;
        self.has_met_too_large = packed.is_none();
        let fits = self.budget.takes(packed.as_ref().map_or(0, Vec::len));
        Ok(fits.then(|| EncodedValue::of_collection(packed.as_deref())))
    }

    /// Encodes the siblings of a key. Returns `None` if none of them fits into the response.
    pub(crate) fn siblings<'k>(
        &mut self,
        key: Cow<'k, str>,
        siblings: &Siblings<ShownValue>,
        resolve: Resolve,
        encoding: Encoding,
    ) -> Result<Option<KeySiblings<'k>>, Problem> {
        let records = self.snapshot.records();
        let on_redis = if siblings.len() > 1 {
            records.siblings_in_line(&key)?.dots_on_redis(self.now, &key, records)?
        } else {
            Vec::new()
        };
        KeySiblings::new(key, siblings, resolve, encoding, &on_redis, |key, value| self.encode(key, value, encoding))
    }

    /// Returns a collection in MessagePack, or rejects it if it is too large.
    pub(crate) fn msgpack(&self, key: &str, collection: &Collection) -> Result<Vec<u8>, Problem> {
        collection.to_msgpack(key, self.snapshot.records(), self.max_bytes)?.ok_or_else(|| self.too_large(key))
    }

    /// Returns the error for a collection that is too large for any response.
    pub(crate) fn too_large(&self, key: &str) -> Problem {
        let limit = self.max_bytes;
        let route = routes::ELEMENTS;
        let detail =
            format!("the collection has more than {limit} bytes; read it page by page with GET {route}?key=KEY");
        Problem::new(Kind::CollectionTooLarge, detail).about(key).with("limit", limit)
    }
}

pub(crate) fn has_collection(siblings: &Siblings<ShownValue>) -> bool {
    siblings.iter().any(|sibling| collection_type(&sibling.value).is_some())
}

pub(crate) fn collection_type(value: &ShownValue) -> Option<CollectionType> {
    match value {
        ShownValue::Collection(collection) => Some(collection.kind),
        ShownValue::String(_) | ShownValue::Counter(_) | ShownValue::Float(_) => None,
    }
}
