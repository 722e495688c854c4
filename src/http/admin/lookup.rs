//! `POST /backup/lookup`: the call with which `causeway undo` checks its result.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::NodeHandle;
use causeway_protocol::types::{Key, KeyPresence, Keyspace, KeyspaceLimits, MAX_KEY_BYTES};
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedAdminState;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::{body, query, view};

const MAX_BODY_BYTES: usize = 1 << 20;

/// A key that is in neither field has a value, and that value is not a whole number.
#[derive(Serialize, ToSchema)]
struct KeyLookup {
    /// The cluster time of the read, in Unix milliseconds.
    time: u64,
    /// The keys without a value.
    #[schema(value_type = Vec<String>)]
    missing: Vec<Key>,
    /// The value of each counter, and of each string that is a whole number.
    #[schema(value_type = BTreeMap<String, String>)]
    counters: BTreeMap<Key, String>,
}

refusals!(Refusals: query::NONE_KNOWN, problem::OF_STORE, body::OF_BYTES, &[Kind::BadUtf8]);

/// Check which keys have a value
///
/// This is the last call of `causeway undo`.
#[utoipa::path(
    post, path = "/backup/lookup", operation_id = "look_up_keys", tag = "data",
    request_body(content = Vec<String>, content_type = "application/json", description = "The keys, in at most 1 MiB"),
    responses((status = 200, description = "The keys as of one instant", body = KeyLookup), Refusals),
)]
pub(super) async fn look_up(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    query::params(request.uri().query(), [])?;
    let body = body::bytes(&state.options, request, body::BodyLimit::Fixed(MAX_BODY_BYTES)).await?;
    let keys: Vec<Key> = serde_json::from_str(&body.as_str()?)
        .map_err(|error| Problem::new(Kind::BadBody, format!("the body must be a JSON array of keys: {error}")))?;
    let _held = body.made_into(keys.len())?;
    let node = state.node.clone();
    node.health().until_recovered().await;
    Ok(view::json(&state.answers.scan(0, move || read(&node, keys)).await?))
}

fn read(node: &NodeHandle, keys: Vec<Key>) -> Result<KeyLookup, Problem> {
    let snapshot = node.snapshot()?;
    let now = node.cluster_time();
    let keyspace = Keyspace::new(snapshot.records(), KeyspaceLimits::NONE, now);
    let mut lookup = KeyLookup { time: now.0, missing: Vec::new(), counters: BTreeMap::new() };
    for key in keys {
        let is_possible = (1..=MAX_KEY_BYTES).contains(&key.len());
        match if is_possible { keyspace.presence(&key)? } else { KeyPresence::Missing } {
            KeyPresence::Missing => lookup.missing.push(key),
            KeyPresence::Counter(sum) => _ = lookup.counters.insert(key, sum.to_string()),
            KeyPresence::Other => {}
        }
    }
    Ok(lookup)
}
