//! `PATCH /set`: writes and deletes keys as one op, all or nothing.

use std::time::Instant;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedDataState;
use super::session::{self, RequestSession};
use crate::causality::CausalContext;
use crate::format::token;
use crate::http::common::access::KeyAccess;
use crate::http::common::params::{Acks, IdempotencyKey, SessionHeaders};
use crate::http::common::problem::{self, Kind, Problem};
use crate::http::common::refusals::refusals;
use crate::http::common::{body, headers, json, query, spans, view};
use crate::replica::{IdempotentRequest, Replaces, Write};

/// A write that is durable on this node.
#[derive(Serialize, ToSchema)]
#[schema(as = Written)]
struct SetAnswerView<'a> {
    /// The name of the write.
    dot: String,
    context: &'a str,
    /// The ids of the nodes that are known to have the write on disk, in ascending order.
    durable_on: Vec<u32>,
}

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, body::REFUSALS, json::REFUSALS, problem::OF_WRITE,
    &[
        Kind::NotSupported,
        Kind::BadHeader,
        Kind::BadParameter,
        Kind::ContextNeeded,
        Kind::TooManyAcks,
        Kind::KeyTooLong,
        Kind::ValueTooLong,
    ];
    "Accept-Patch" on Kind::UnsupportedContentType
);

/// Which values a write replaces.
#[derive(ToSchema)]
#[expect(dead_code, reason = "for the document")]
#[schema(rename_all = "lowercase")]
enum ReplacesName {
    Held,
    Seen,
}

/// Write and delete keys, all or nothing
///
/// All entries become visible together. `If-Match`, `If-None-Match` and `If-Unmodified-Since` are refused.
#[utoipa::path(
    patch, path = "/set", operation_id = "set", tag = "data",
    params(
        (
            "replaces" = inline(Option<ReplacesName>), Query,
            description = "`held`: all that this node holds for these keys; the default without `Causal-Context`. \
                `seen`: only what the client has seen; needs `Causal-Context`, and is then the default",
        ),
        IdempotencyKey,
        Acks,
        SessionHeaders,
    ),
    request_body(content = ref("#/components/schemas/SetRequest"), content_type = "application/json"),
    responses(
        (
            status = 200,
            description = "The write is on as many disks as requested, and will reach every node",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Idempotency-Replayed" = String, description = "`true`: an earlier request with this key made the write"),
            ),
            body = SetAnswerView,
        ),
        (
            status = 202,
            description = "The write is stored here and keeps replicating, but too few nodes had it in time",
            headers(
                ("Causal-Context" = String, description = "The causal context to send with the next request"),
                ("Idempotency-Replayed" = String, description = "`true`: an earlier request with this key made the write"),
            ),
            body = SetAnswerView,
        ),
        Refusals,
    ),
)]
pub(super) async fn set(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    headers::no_conditions(request.headers())?;
    let key = headers::idempotency_key(request.headers())?;
    let session = RequestSession::of(request.headers(), &state.options)?;
    let [replaces, acks] = query::params(request.uri().query(), ["replaces", "acks"])?;
    let replaces = replaces_of(replaces.as_deref(), session.context.as_ref())?;
    let acks = acks.map(|acks| acks_of(&acks, state.node.members().count)).transpose()?;
    let trace = spans::of_write(request.headers());

    let access = KeyAccess::of(request.extensions());

    // If the node would refuse the write, the client need not send a large body. The permit is dropped at once, so a
    // body that never arrives does not block other writes.
    if let Some(bytes) = body::large_length(request.headers(), &state.options.limits) {
        state.node.reserve(bytes).map_err(|error| Problem::from(error).closing())?;
    }
    let text = body::json(&state.bodies, request).await?;
    let entries = json::values(&text.as_str()?, &state.options.limits)?;
    entries.iter().try_for_each(|(key, _)| access.to_key(key))?;
    // The entries count against the memory limit for bodies until the write ends.
    let held = text.made_into(entries.len())?;

    session.reached(&state.node).await?;
    let once = key.map(|key| IdempotentRequest { key, context: session.context.clone().unwrap_or_default() });
    let entries = entries.into_iter().map(|(key, value)| (key, value.into())).collect();
    let began = Instant::now();
    let written = state.node.write(Write { entries, replaces, trace, once }).await?;
    if !written.replayed {
        state.options.metrics.written(began.elapsed());
    }
    spans::note_dot(written.dot);
    drop(held);

    // The write is on this node's disk. With `acks=1`, there is nothing else to wait for.
    let own = state.node.members().own;
    let mut durable_on = vec![own.0];
    let wanted = acks.unwrap_or(1);
    if wanted > 1 {
        let mut holders = state.node.durable_on(written.dot, wanted, session.left()).await;
        holders.insert(own);
        durable_on = holders.into_iter().map(|node| node.0).collect();
    }
    let enough = durable_on.len() >= wanted;
    let token = token::encode(&written.context);
    let answer = SetAnswerView { dot: written.dot.to_string(), context: &token, durable_on };
    let mut response = view::json_with_context(&answer, &token);
    *response.status_mut() = if enough { StatusCode::OK } else { StatusCode::ACCEPTED };
    if written.replayed {
        response.headers_mut().insert(headers::IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
    }
    Ok(response)
}

fn replaces_of(parameter: Option<&str>, context: Option<&CausalContext>) -> Result<Replaces, Problem> {
    match (parameter, context) {
        (None | Some("seen"), Some(context)) => Ok(Replaces::Seen(context.clone())),
        (None | Some("held"), _) => Ok(Replaces::Held),
        (Some("seen"), None) => {
            let detail = "replaces=seen needs the header Causal-Context, which says what the client has seen";
            Err(Problem::new(Kind::ContextNeeded, detail).with("parameter", "replaces"))
        }
        (Some(other), _) => Err(query::bad_value("replaces", other, "seen or held")),
    }
}

fn acks_of(value: &str, members: usize) -> Result<usize, Problem> {
    let wanted = match value {
        "all" => members,
        "majority" => members / 2 + 1,
        number => {
            let digits = number.bytes().all(|byte| byte.is_ascii_digit());
            let count = number.parse().ok().filter(|count| digits && *count > 0);
            count.ok_or_else(|| query::bad_value("acks", value, "a number from 1, 'majority' or 'all'"))?
        }
    };
    if wanted > members {
        let detail = format!("{wanted} nodes can't acknowledge: the cluster has {members}");
        return Err(Problem::new(Kind::TooManyAcks, detail).with("parameter", "acks").with("limit", members));
    }
    Ok(wanted)
}
