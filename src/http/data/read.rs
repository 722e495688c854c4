//! `GET /read`: one key.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use causeway_node::POOL_READ_BYTES;
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{ByteString, ShownValue, Siblings, Value};
use causeway_storage::Snapshot;
use serde::Serialize;
use utoipa::ToSchema;

use super::session::{self, ReadScope, RequestSession, SessionState, StateContext};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::encoding::Encoding;
use crate::common::headers::{self, CAUSAL_CONTEXT, CAUSEWAY_SIBLINGS, JSON};
use crate::common::params::{Base64Values, IfNoneMatch, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::values::{ValueReader, has_collection};
use crate::common::view::{self, KeySiblings, NO_STORE, Resolve};
use crate::common::{query, spans};

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");
const MSGPACK: HeaderValue = HeaderValue::from_static("application/msgpack");

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE,
    &[Kind::MissingKey, Kind::BadParameter, Kind::CollectionTooLarge]
);

/// Read one key
///
/// The response is the value's bytes and nothing else, or all siblings as JSON.
#[utoipa::path(
    get, path = "/read", operation_id = "read", tag = "data",
    params(
        ("key" = String, Query, description = "The key", min_length = 1, example = "greeting"),
        ("resolve" = inline(Option<Resolve>), Query, description = "Which sibling to show; default `arrival`"),
        SessionHeaders,
        IfNoneMatch,
        Base64Values,
    ),
    responses(
        (
            status = 200,
            description = "The value; as JSON with `resolve=all` or `values=base64`, or when `Accept` rates that higher \
                than `text/plain`",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Causeway-Siblings" = usize, description = "How many values the key has"),
                ("Causeway-Expires" = String, description = "When the shown value expires (RFC 3339), if it does"),
                ("ETag" = String, description = "A hash of the body"),
            ),
            content(
                (String = "text/plain; charset=utf-8"),
                (AllSiblings = "application/json"),
                (ref("#/components/schemas/RawValue") = "application/octet-stream"),
                (ref("#/components/schemas/RawValue") = "application/msgpack"),
            ),
        ),
        (
            status = 304,
            description = "The `ETag` matches `If-None-Match`",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Causeway-Siblings" = usize, description = "How many values the key has"),
                ("Causeway-Expires" = String, description = "When the shown value expires (RFC 3339), if it does"),
                ("ETag" = String, description = "A hash of the body that is not sent"),
            ),
        ),
        (
            status = 404,
            description = "The key has no value: `key not found`",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Causeway-Siblings" = usize, description = "0"),
            ),
            body = String, content_type = "text/plain; charset=utf-8",
        ),
        Refusals,
    ),
)]
pub(super) async fn read(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let headers = request.headers();
    let [key, resolve, values] = query::params(request.uri().query(), ["key", "resolve", "values"])?;
    let missing = || Problem::new(Kind::MissingKey, "a read needs a key: /read?key=KEY");
    let key = key.filter(|key| !key.is_empty()).ok_or_else(missing)?;
    KeyAccess::of(request.extensions()).to_key(&key)?;
    let query = ReadQuery::of(&state, resolve.as_deref(), values.as_deref())?;
    answer(&state, &key, query, headers).await
}

/// How a client wants to see siblings.
#[derive(Clone, Copy)]
pub(super) struct ReadQuery {
    pub(super) resolve: Resolve,
    pub(super) encoding: Encoding,
}

impl ReadQuery {
    pub(super) fn of(state: &DataState, resolve: Option<&str>, values: Option<&str>) -> Result<Self, Problem> {
        Ok(Self { resolve: Resolve::of(resolve, state.options.resolve)?, encoding: Encoding::of(values)? })
    }
}

/// Reads a key and builds the response. First waits until the node has reached the request's causal context.
pub(super) async fn answer(
    state: &DataState,
    key: &str,
    query: ReadQuery,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    spans::record_key(&state.options, Some(key));
    let session = RequestSession::of(headers, &state.options)?;
    session.reached(&state.node).await?;
    let are_reads_slow = state.node.disk_reads().are_slow();
    if are_reads_slow {
        Box::pin(session::load_values(&state.node, &[key.into()])).await?;
    }
    let SessionState { catching_up, snapshot, context } = session.state(state, ReadScope::Key(key)).await?;
    let stored = match are_reads_slow {
        true => Box::pin(loaded_siblings(state, &snapshot, key)).await?,
        false => snapshot.siblings(key)?,
    };
    // Reads the clock only if a sibling can expire. Most keys have no expiry.
    let can_expire = stored.iter().any(|sibling| sibling.expiry.is_set());
    let now = if can_expire { state.node.cluster_time() } else { WallMs(0) };
    let siblings = stored.show(now);
    let is_json = query.resolve == Resolve::All || query.encoding == Encoding::Base64 || headers::wants_json(headers);
    let max_bytes = state.options.limits.answer_bytes;
    let body = if has_collection(&siblings) {
        let key = key.to_owned();
        let context = context.clone();
        let read = move || {
            let reader = ValueReader::new(&*snapshot, now, max_bytes);
            let siblings = reader.show(&key, &stored)?;
            KeyRead { key: &key, query, is_json, context: &context.text }.body(&siblings, reader)
        };
        // Boxed, so that the future of every other read stays small.
        Box::pin(state.answers.scan(max_bytes, read)).await?
    } else {
        let reader = ValueReader::new(&*snapshot, now, max_bytes);
        KeyRead { key, query, is_json, context: &context.text }.body(&siblings, reader)?
    };
    let Some(ReadBody { bytes, kind, siblings, expires }) = body else {
        let mut response = response_of(StatusCode::NOT_FOUND, "key not found".into(), TEXT, &context, 0);
        catching_up.set_header(response.headers_mut());
        return Ok(response);
    };
    let etag = headers::etag(&bytes);
    let (status, bytes) = headers::revalidate(headers, &etag, bytes);
    let mut response = response_of(status, state.answers.hold(bytes)?, kind, &context, siblings);
    response.headers_mut().insert(ETAG, etag);
    catching_up.set_header(response.headers_mut());
    view::set_expiry_header(response.headers_mut(), expires);
    Ok(response)
}

/// Reads a key without blocking this thread on the disk. The caller has already asked the read pool to load the key into the
/// store's memory caches. If the key was evicted from there, the read pool reads it again. If the key is too large for the pool, a
/// blocking thread reads it, under the same concurrency limit as requests that read many keys.
async fn loaded_siblings(state: &DataState, snapshot: &Arc<dyn Snapshot>, key: &str) -> Result<Siblings, Problem> {
    if let Ok(siblings) = snapshot.limited(0).siblings(key) {
        return Ok(siblings);
    }
    let read = {
        let snapshot = snapshot.limited(POOL_READ_BYTES);
        let key = key.to_owned();
        move || snapshot.siblings(&key)
    };
    if let Some(Ok(siblings)) = state.node.disk_reads().run(read).await? {
        return Ok(siblings);
    }
    let snapshot = snapshot.clone();
    let key = key.to_owned();
    state.answers.scan(0, move || Ok(snapshot.siblings(&key)?)).await
}

struct KeyRead<'a> {
    key: &'a str,
    query: ReadQuery,
    /// Whether the client wants all siblings as JSON.
    is_json: bool,
    context: &'a str,
}

/// All siblings of a key, and the causal context of the response.
#[derive(Serialize, ToSchema)]
#[schema(as = OneKey)]
struct AllSiblings<'a> {
    #[serde(flatten)]
    key: KeySiblings<'a>,
    context: &'a str,
}

/// The body of the response for a key that has a value.
struct ReadBody {
    bytes: Bytes,
    kind: HeaderValue,
    siblings: usize,
    expires: Option<WallMs>,
}

impl KeyRead<'_> {
    fn body(self, siblings: &Siblings<ShownValue>, mut reader: ValueReader) -> Result<Option<ReadBody>, Problem> {
        let Self { key, query, is_json, context } = self;
        let Some(shown) = query.resolve.shown(siblings) else { return Ok(None) };
        let (bytes, kind) = match &shown.value {
            _ if is_json => {
                let key = reader.siblings(key.into(), siblings, query.resolve, query.encoding)?;
                let all = AllSiblings { key: key.expect("the first value always fits"), context };
                (view::json_line(&all).into(), JSON)
            }
            ShownValue::String(ByteString::Text(_)) | ShownValue::Counter(_) | ShownValue::Float(_) => {
                (body_of(&shown.value), TEXT)
            }
            ShownValue::String(ByteString::Binary(_)) => (body_of(&shown.value), BINARY),
            ShownValue::Collection(collection) => (reader.msgpack(key, collection)?.into(), MSGPACK),
        };
        Ok(Some(ReadBody { bytes, kind, siblings: siblings.len(), expires: shown.expiry.end() }))
    }
}

/// Returns a value's bytes as a body. Shares the buffer of a large string, and copies a short value, for which a copy is cheaper.
fn body_of(value: &ShownValue) -> Bytes {
    match value {
        ShownValue::String(string) if value.size() >= Value::LARGE_BYTES => {
            Bytes::from_owner(string.clone().into_bytes())
        }
        _ => Bytes::copy_from_slice(&value.bytes()),
    }
}

fn response_of(
    status: StatusCode,
    body: Bytes,
    kind: HeaderValue,
    context: &StateContext,
    siblings: usize,
) -> Response {
    let mut response = (status, Body::from(body)).into_response();
    let headers = response.headers_mut();
    // Reserves capacity for the headers that the caller and later layers add.
    headers.reserve(10);
    headers.insert(CONTENT_TYPE, kind);
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(CAUSAL_CONTEXT, context.header.clone());
    headers.insert(CAUSEWAY_SIBLINGS, HeaderValue::from(siblings));
    response
}
