//! The JSON answer with all siblings of one key. Formatting many siblings takes longer than the rest of a read, so their JSON
//! is cached, and used again for as long as the key shows the same siblings.

use std::sync::Arc;

use axum::body::Bytes;
use causeway_protocol::types::{Key, ShownValue, Siblings, Value};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use serde::Serialize;
use utoipa::ToSchema;

use super::read::ReadQuery;
use crate::common::encoding::EncodedValue;
use crate::common::problem::Problem;
use crate::common::values::has_collection;
use crate::common::view::KeySiblings;

const MIN_SIBLINGS: usize = 8;
const CACHE_BYTES: u64 = 4 << 20;
const ESTIMATED_KEYS: usize = 512;
/// What follows the context, which differs from read to read.
const END: &[u8] = br#""}"#;

/// All siblings of a key, and the causal context of the answer.
#[derive(Serialize, ToSchema)]
#[schema(as = OneKey)]
pub(super) struct AllSiblings<'a> {
    #[serde(flatten)]
    key: KeySiblings<'a>,
    context: &'a str,
}

pub(super) struct SiblingJson {
    cache: Cache<Key, Arc<CachedJson>, JsonWeighter>,
}

struct CachedJson {
    query: ReadQuery,
    siblings: Siblings<ShownValue>,
    before_context: Box<[u8]>,
}

#[derive(Clone)]
struct JsonWeighter;

impl Weighter<Key, Arc<CachedJson>> for JsonWeighter {
    fn weight(&self, key: &Key, cached: &Arc<CachedJson>) -> u64 {
        let siblings = cached.siblings.iter().map(|sibling| size_of_val(sibling) + sibling.value.size());
        (key.len() + cached.before_context.len() + siblings.sum::<usize>()) as u64
    }
}

impl SiblingJson {
    pub(super) fn new() -> Self {
        Self { cache: Cache::with_weighter(ESTIMATED_KEYS, CACHE_BYTES, JsonWeighter) }
    }

    /// `context` is base64url, which JSON never escapes. `encode` is that of [`KeySiblings::new`].
    pub(super) fn of(
        &self,
        key: &str,
        query: ReadQuery,
        siblings: &Siblings<ShownValue>,
        context: &str,
        encode: impl FnMut(&str, &ShownValue) -> Result<Option<EncodedValue>, Problem>,
    ) -> Result<Bytes, Problem> {
        let is_worth_caching = siblings.len() >= MIN_SIBLINGS
            && !has_collection(siblings)
            && siblings.iter().all(|it| it.value.size() < Value::LARGE_BYTES);
        if is_worth_caching
            && let Some(cached) =
                self.cache.get(key).filter(|cached| cached.query == query && cached.siblings == *siblings)
        {
            return Ok([&cached.before_context, context.as_bytes(), END].concat().into());
        }
        let shown = KeySiblings::new(key.into(), siblings, query.resolve, query.encoding, encode)?;
        let all = AllSiblings { key: shown.expect("the first value always fits"), context };
        let json = serde_json::to_vec(&all).expect("text, numbers and lists become JSON");
        if is_worth_caching {
            let before_context = json[..json.len() - context.len() - END.len()].into();
            self.cache.insert(key.into(), Arc::new(CachedJson { query, siblings: siblings.clone(), before_context }));
        }
        Ok(json.into())
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin, WallMs};
    use causeway_protocol::types::Sibling;

    use super::*;
    use crate::common::encoding::Encoding;
    use crate::common::view::Resolve;

    #[test]
    fn a_cached_answer_equals_a_new_one() {
        let (used, mut random) = (SiblingJson::new(), fastrand::Rng::with_seed(1));
        let sibling = |at| Sibling::new(Origin::new(NodeId(0), Incarnation(1)).dot(at), Hlc(99 - at), at, "\"".into());
        for context in (0..200).map(|number| number.to_string()) {
            let siblings =
                Siblings::new((random.u64(1..3)..).take(MIN_SIBLINGS).map(sibling).collect()).show(WallMs(0));
            let resolve = if random.bool() { Resolve::All } else { Resolve::Newest };
            let query = ReadQuery { resolve, encoding: if random.bool() { Encoding::Text } else { Encoding::Base64 } };
            let encode = |_: &str, value: &ShownValue| Ok(Some(query.encoding.encode(value)));
            let json =
                |of: &SiblingJson| of.of("k", query, &siblings, &context, encode).expect("strings need no store");
            assert_eq!(json(&used), json(&SiblingJson::new()));
        }
        assert_eq!(used.cache.len(), 1);
    }
}
