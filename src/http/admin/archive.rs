//! `GET /backup/ops` and `POST /backup/keys`: the calls of `causeway backup --follow` and `causeway undo`.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use causeway_net::security::auth::Scope;
use causeway_node::UndoOutcome;
use causeway_protocol::format::fetched_ops::{self, OpSupply};
use causeway_protocol::format::undo::UndoRequest;
use causeway_protocol::replica::Unreadable;
use causeway_protocol::types::{Key, KeyspaceError, SavedKey};
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedAdminState;
use crate::common::access::KeyAccess;
use crate::common::params::ArchiveHeaders;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, NO_STORE};
use crate::common::{body, headers, query};

refusals!(FetchRefusals: query::NONE_KNOWN, problem::OF_STORE, &[Kind::BadContext, Kind::BadHeader, Kind::Overloaded]);

/// Get the next writes for a continuous backup
///
/// This is the call of `causeway backup --follow`. The response has the next synced writes that the context lacks, or says why
/// this node can't continue it. Without a context, it has only this node's version vector.
#[utoipa::path(
    get, path = "/backup/ops", operation_id = "backup_ops", tag = "data",
    params(ArchiveHeaders),
    responses(
        (
            status = 200, description = "A batch, in the format of docs/internals/formats.md",
            body = ref("#/components/schemas/Backup"), content_type = "application/vnd.causeway.ops",
        ),
        FetchRefusals,
    ),
)]
pub(super) async fn fetch_ops(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    query::params(request.uri().query(), [])?;
    let after = headers::causal_context(request.headers())?.map(|context| context.seen.vector);
    let horizon = headers::backup_horizon(request.headers())?;
    let inspector = state.inspector.clone();
    let fetch = move || {
        let fetched = inspector.node().fetch_ops(after)?;
        // The backup agent reports its horizon: the time up to which its archive has the writes. Ignores that time if the archive
        // has ops that this node lacks. Such an archive may belong to another cluster, or to this cluster as it was before a
        // restore.
        if let Some(horizon) = horizon.filter(|_| fetched.supply != OpSupply::Behind) {
            inspector.record_backup_horizon(horizon);
        }
        Ok(fetched.encode())
    };
    let batch = state.answers.scan(0, fetch).await?;
    let kind = HeaderValue::from_static(fetched_ops::CONTENT_TYPE);
    Ok(([(CONTENT_TYPE, kind), (CACHE_CONTROL, NO_STORE)], state.answers.hold(batch.into())?).into_response())
}

/// How long the response waits for all nodes to have the restored keys.
const PEER_WAIT: Duration = Duration::from_secs(30);

/// The keys that it does not name are restored, or have expired.
#[derive(Serialize, ToSchema)]
struct ReturnedKeys {
    /// The keys that have another value.
    #[schema(value_type = Vec<String>)]
    present: Vec<Key>,
    /// The keys that writes may have changed which the client has not checked.
    #[schema(value_type = Vec<String>)]
    unchecked: Vec<Key>,
    /// Whether all nodes have the write on disk.
    everywhere: bool,
}

refusals!(ReturnRefusals: query::NONE_KNOWN, problem::OF_WRITE, body::OF_BYTES, &[Kind::CollectionTooLarge, Kind::CatchingUp]);

/// Restore deleted keys
///
/// This is the call of `causeway undo`. It writes those of the keys that have no value, and have not changed since the client's check.
#[utoipa::path(
    post, path = "/backup/keys", operation_id = "return_keys", tag = "data",
    request_body(
        content = ref("#/components/schemas/Backup"), content_type = "application/octet-stream",
        description = "Keys, in the format of docs/internals/formats.md",
    ),
    responses((status = 200, description = "The write is on this node's disk", body = ReturnedKeys), ReturnRefusals),
)]
pub(super) async fn return_keys(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    KeyAccess::of(request.extensions()).require(Scope::Write)?;
    query::params(request.uri().query(), [])?;
    state.node.health().until_loaded().await?;
    // This body may exceed the usual limit. `causeway undo` sends a large collection in several requests, and adds elements to each
    // until it has `FULL_WEIGHT` bytes. The last element that it adds can by itself be as large as the usual limit.
    let limit = state.options.limits.request_bytes + 2 * SavedKey::FULL_WEIGHT;
    let body = body::bytes(&state.options, request, body::BodyLimit::Request(limit)).await?;
    let keys = UndoRequest::decode(body.as_bytes()).map_err(|error| Problem::new(Kind::BadBody, error.to_string()))?;
    let held = body.made_into(keys.keys.len())?;
    let UndoOutcome { dot, present, unchecked } = state.node.put_back::<Problem>(keys).await?;
    drop(held);
    let members = state.node.members().count;
    let everywhere = match dot {
        Some(dot) => state.node.views().durable_on(dot, members, PEER_WAIT).await.len() >= members,
        None => true,
    };
    Ok(view::json(&ReturnedKeys { present, unchecked, everywhere }))
}

impl From<KeyspaceError> for Problem {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::Unreadable(why) => Unreadable(why).into(),
            // The restore of the keys (`put_back`) has no size limits and can't be interrupted, so those errors don't occur here.
            // The only remaining error is a collision: two elements of one collection map to the same storage key (*address*).
            _ => Problem::new(Kind::BadBody, "two elements of a key have the same address"),
        }
    }
}
