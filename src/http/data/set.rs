//! `PATCH /set`: writes, deletes, touches and adds to keys as one op, all or nothing.

use axum::extract::{Request, State};
use axum::response::Response;

use super::write::{self, WriteAnswer, WriteRequest};
use super::{SharedDataState, session};
use crate::common::access::KeyAccess;
use crate::common::params::{Acks, IdempotencyKey, ReplacesParam, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::{body, json, query};

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, body::REFUSALS, json::REFUSALS, problem::OF_WRITE, write::REFUSALS,
    &[Kind::KeyTooLong, Kind::ValueTooLong, Kind::NotACounter, Kind::NotSupportedYet];
    "Accept-Patch" on Kind::UnsupportedContentType
);

/// Write, delete, touch and add to keys, atomically
///
/// All entries become visible together. `If-Match`, `If-None-Match` and `If-Unmodified-Since` are rejected.
#[utoipa::path(
    patch, path = "/set", operation_id = "set", tag = "data",
    params(ReplacesParam, IdempotencyKey, Acks, SessionHeaders),
    request_body(content = ref("#/components/schemas/SetRequest"), content_type = "application/json"),
    responses(
        (
            status = 200,
            description = "The write is on as many disks as requested, and will reach every node",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Causeway-Expires" = String, description = "When the first of the values expires (RFC 3339), if any does"),
                ("Idempotency-Replayed" = String, description = "`true`: an earlier request with this key made the write"),
            ),
            body = WriteAnswer,
        ),
        (
            status = 202,
            description = "The write is stored here and keeps replicating, but too few nodes had it in time",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Causeway-Expires" = String, description = "When the first of the values expires (RFC 3339), if any does"),
                ("Idempotency-Replayed" = String, description = "`true`: an earlier request with this key made the write"),
            ),
            body = WriteAnswer,
        ),
        Refusals,
    ),
)]
pub(super) async fn set(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let mut write = WriteRequest::of(&state, request.headers())?;
    let [replaces, acks] = query::params(request.uri().query(), ["replaces", "acks"])?;
    write.set_parameters(replaces.as_deref(), acks.as_deref())?;
    let access = KeyAccess::of(request.extensions());
    write::admit_body(&state, request.headers())?;
    let body = body::json(&state.options, request).await?;
    let entries = json::changes(&body.as_str()?, &state.options.limits)?;
    entries.iter().try_for_each(|(key, _)| access.to_key(key))?;
    let held = body.made_into(entries.len())?;
    Ok(write.submit(entries, held).await?.answer())
}
