//! `POST /read`: many keys from one snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::types::Key;
use serde::Serialize;
use utoipa::ToSchema;

use super::read::ReadQuery;
use super::session::{self, ReadScope, RequestSession, SessionState};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::encoding::EncodedValue;
use crate::common::params::{Base64Values, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, KeySiblings, Resolve};
use crate::common::{body, json, query, spans};

/// One value for each key; with `resolve=all`, all siblings.
// One type serves both forms, because generated clients can't distinguish two types that differ only in their required fields.
#[derive(Default, Serialize, ToSchema)]
#[schema(as = ManyValues)]
struct ReadManyAnswer<'a> {
    /// The value of each key, `null` if there is none or `base64` has it; missing with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = BTreeMap<String, Option<String>>)]
    values: Option<BTreeMap<&'a str, Option<Arc<str>>>>,
    /// The values that are not text, or all with `values=base64`; missing if there are none, and with `resolve=all`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, String>)]
    base64: BTreeMap<&'a str, String>,
    /// How many siblings a key has, if more than one; missing with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = BTreeMap<String, usize>)]
    siblings: Option<BTreeMap<&'a str, usize>>,
    /// The siblings of each key; only with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<KeySiblings>)]
    keys: Option<Vec<KeySiblings<'a>>>,
    context: &'a str,
    /// Keys that did not fit into the response.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(value_type = Vec<String>)]
    left_out: &'a [Key],
}

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, body::REFUSALS, json::REFUSALS, problem::OF_STORE,
    &[Kind::BadParameter, Kind::CollectionTooLarge];
    "Accept-Post" on Kind::UnsupportedContentType
);

/// Read many keys
///
/// The response shows all of them as of one instant.
#[utoipa::path(
    post, path = "/read", operation_id = "read_many", tag = "data",
    params(
        ("resolve" = inline(Option<Resolve>), Query, description = "Which sibling to show; default `arrival`"),
        SessionHeaders,
        Base64Values,
    ),
    request_body(content = ref("#/components/schemas/ReadManyRequest"), content_type = "application/json"),
    responses(
        (
            status = 200,
            description = "One value per key, or with `resolve=all` all siblings of each",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = ReadManyAnswer, content_type = "application/json",
        ),
        Refusals,
    ),
)]
pub(super) async fn read_many(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let [resolve, values] = query::params(request.uri().query(), ["resolve", "values"])?;
    let query = ReadQuery::of(&state, resolve.as_deref(), values.as_deref())?;
    let session = RequestSession::of(request.headers(), &state.options)?;
    let access = KeyAccess::of(request.extensions());
    let text = body::json(&state.options, request).await?;
    let keys = json::keys(&text.as_str()?, &state.options.limits)?;
    keys.iter().try_for_each(|key| access.to_key(key))?;
    spans::record_key(&state.options, keys.first().map(|key| &**key));
    let _held = text.made_into(keys.len())?;
    session.reached(&state.node).await?;
    session::load_values(&state.node, &keys).await?;

    state.answers.clone().make(state.options.limits.answer_bytes, move || answer(&state, &session, &keys, query)).await
}

fn answer(state: &DataState, session: &RequestSession, keys: &[Key], query: ReadQuery) -> Result<Response, Problem> {
    let SessionState { catching_up, snapshot, context } = session.blocking_state(state, ReadScope::Keys(keys))?;
    let reader = ValueReader::new(&*snapshot, state.node.cluster_time(), state.options.limits.answer_bytes);
    let answer = match query.resolve {
        Resolve::All => all(keys, query, reader)?,
        Resolve::Arrival | Resolve::Newest => plain(keys, query, reader)?,
    };
    Ok(view::json_of_state(catching_up, &ReadManyAnswer { context: &context.text, ..answer }, &context.text))
}

fn plain<'k>(keys: &'k [Key], query: ReadQuery, mut reader: ValueReader) -> Result<ReadManyAnswer<'k>, Problem> {
    let mut values = BTreeMap::new();
    let mut base64 = BTreeMap::new();
    let mut several = BTreeMap::new();
    for key in keys {
        let siblings = reader.read(key)?;
        let encoded = match query.resolve.shown(&siblings) {
            Some(shown) => reader.encode(key, &shown.value, query.encoding)?,
            None => Some(EncodedValue::default()),
        };
        let Some(encoded) = encoded else { break };
        if encoded.too_large {
            return Err(reader.too_large(key));
        }
        if siblings.len() > 1 {
            several.insert(&**key, siblings.len());
        }
        values.insert(&**key, encoded.text);
        base64.extend(encoded.base64.map(|bytes| (&**key, bytes)));
    }
    let left_out = &keys[values.len()..];
    Ok(ReadManyAnswer { values: Some(values), base64, siblings: Some(several), left_out, ..Default::default() })
}

fn all<'k>(keys: &'k [Key], query: ReadQuery, mut reader: ValueReader) -> Result<ReadManyAnswer<'k>, Problem> {
    let mut shown = Vec::new();
    for key in keys {
        let siblings = reader.read(key)?;
        match reader.siblings(key[..].into(), &siblings, query.resolve, query.encoding)? {
            Some(view) => shown.push(view),
            None => break,
        }
    }
    let left_out = &keys[shown.len()..];
    Ok(ReadManyAnswer { keys: Some(shown), left_out, ..Default::default() })
}
