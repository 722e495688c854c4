//! `/keys/{key}`: one key in the path, and its value as the body. Everything else is as in `GET /read` and `PATCH /set`.

use std::borrow::Cow;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use causeway_protocol::types::key_name::counted_bytes;
use causeway_protocol::types::{Change, ExpiryChange, Key, Value};

use super::read::{self, ReadQuery};
use super::session;
use super::write::{self, WriteRequest};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::params::{
    Acks, Base64Values, IdempotencyKey, IfNoneMatch, KeyInPath, ReplacesParam, SessionHeaders, TtlParam,
};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::Resolve;
use crate::common::{body, query, routes, ttl};

refusals!(GetRefusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter, Kind::CollectionTooLarge]);

/// Read the key in the path
///
/// The response is that of `GET /read`.
#[utoipa::path(
    get, path = "/keys/{key}", operation_id = "get_key", tag = "data",
    params(
        KeyInPath,
        ("resolve" = inline(Option<Resolve>), Query, description = "Which sibling to show; default `arrival`"),
        SessionHeaders,
        IfNoneMatch,
        Base64Values,
    ),
    responses(GetRefusals),
)]
pub(super) async fn get(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let [resolve, values] = query::params(request.uri().query(), ["resolve", "values"])?;
    let key = key_in(request.uri())?;
    KeyAccess::of(request.extensions()).to_key(&key)?;
    let query = ReadQuery::of(&state, resolve.as_deref(), values.as_deref())?;
    read::answer(&state, &key, query, request.headers()).await
}

refusals!(
    PutRefusals: query::REFUSALS, session::REFUSALS, body::OF_VALUE, write::REFUSALS, problem::OF_WRITE,
    &[Kind::KeyTooLong, Kind::NotSupportedYet]
);

/// Write the body to the key in the path
///
/// The node stores the bytes unchanged, and ignores `Content-Type`.
#[utoipa::path(
    put, path = "/keys/{key}", operation_id = "put_key", tag = "data",
    params(KeyInPath, TtlParam, ReplacesParam, IdempotencyKey, Acks, SessionHeaders),
    request_body(content = ref("#/components/schemas/RawValue"), content_type = "application/octet-stream"),
    responses(PutRefusals),
)]
pub(super) async fn put(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let mut write = WriteRequest::of(&state, request.headers())?;
    let [ttl, replaces, acks] = query::params(request.uri().query(), ["ttl", "replaces", "acks"])?;
    write.set_parameters(replaces.as_deref(), acks.as_deref())?;
    let ttl = ttl::of_parameter(ttl.as_deref())?;
    let key = writable_key(&state, &request)?;
    write::admit_body(&state, request.headers())?;
    let body = body::value(&state.options, request, &key).await?;
    let value = Value::from_bytes(body.as_bytes());
    let held = body.made_into(1)?;
    Ok(write.submit(vec![(key, Change::Set(value, ExpiryChange::Set(ttl)))], held).await?.answer())
}

refusals!(DeleteRefusals: query::REFUSALS, session::REFUSALS, write::REFUSALS, problem::OF_WRITE, &[Kind::KeyTooLong]);

/// Delete the key in the path
///
/// The key need not exist.
#[utoipa::path(
    delete,
    path = "/keys/{key}",
    operation_id = "delete_key",
    tag = "data",
    params(KeyInPath, ReplacesParam, IdempotencyKey, Acks, SessionHeaders),
    responses(DeleteRefusals)
)]
pub(super) async fn delete(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let mut write = WriteRequest::of(&state, request.headers())?;
    let [replaces, acks] = query::params(request.uri().query(), ["replaces", "acks"])?;
    write.set_parameters(replaces.as_deref(), acks.as_deref())?;
    let key = writable_key(&state, &request)?;
    let held = body::hold_entries(&state.options, 1, key.len())?;
    Ok(write.submit(vec![(key, Change::Delete)], held).await?.answer())
}

fn key_in(uri: &Uri) -> Result<Cow<'_, str>, Problem> {
    query::percent_decoded(&uri.path()[routes::BEFORE_KEY.len()..], "path")
}

fn writable_key(state: &DataState, request: &Request) -> Result<Key, Problem> {
    let key = key_in(request.uri())?;
    let limit = state.options.limits.key_bytes;
    if counted_bytes(&key) > limit {
        return Err(problem::key_too_long(&key, limit));
    }
    KeyAccess::of(request.extensions()).to_key(&key)?;
    Ok(key.into())
}
