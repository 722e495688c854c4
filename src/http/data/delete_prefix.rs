//! `DELETE /keys`: deletes the keys with a prefix, as many as fit into one op.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::causality::Dot;
use causeway_protocol::format::context;
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::{Change, Key};
use causeway_storage::Snapshot;
use serde::Serialize;
use utoipa::ToSchema;

use super::session::{self, ReadScope, SessionState};
use super::write::{self, WriteRequest};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::params::{Acks, ReplacesParam, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, ValueBudget};
use crate::common::{body, query};

/// The outcome of one request to delete a prefix.
#[derive(Serialize, ToSchema)]
struct DeletedPrefix<'a> {
    /// The name of the write; `null` if there was nothing to delete.
    #[schema(required)]
    dot: Option<String>,
    context: &'a str,
    /// The ids of the nodes that are known to have the write on disk, in ascending order.
    durable_on: &'a [u32],
    /// From how many keys values were deleted. Expired keys are deleted, too, but do not count.
    deleted: usize,
    /// Whether keys are left for another request.
    more: bool,
}

refusals!(Refusals: query::REFUSALS, session::REFUSALS, write::REFUSALS, problem::OF_WRITE);

/// Delete the keys with a prefix
///
/// One request deletes as many keys as one write may have. Repeat it while `more` is true. `Idempotency-Key` is refused.
#[utoipa::path(
    delete, path = "/keys", operation_id = "delete_prefix", tag = "data",
    params(
        ("prefix" = String, Query, description = "The prefix of the keys", min_length = 1, example = "cart/7/"),
        ReplacesParam,
        Acks,
        SessionHeaders,
    ),
    responses(
        (
            status = 200,
            description = "The delete is on as many disks as requested, or there was nothing to delete",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = DeletedPrefix,
        ),
        (
            status = 202,
            description = "The delete is stored here and keeps replicating, but too few nodes had it in time",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = DeletedPrefix,
        ),
        Refusals,
    ),
)]
pub(super) async fn delete_prefix(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let mut write = WriteRequest::of(&state, request.headers())?;
    if write.idempotency_key.is_some() {
        let detail = "a delete of a prefix takes no Idempotency-Key, because each repeat deletes other keys; \
            pass a Causal-Context, so that a repeat spares later writes";
        return Err(Problem::new(Kind::NotSupported, detail).with("header", "Idempotency-Key"));
    }
    let [prefix, replaces, acks] = query::params(request.uri().query(), ["prefix", "replaces", "acks"])?;
    write.set_parameters(replaces.as_deref(), acks.as_deref())?;
    let missing = || query::missing("prefix", "the start of the keys to delete, at least one character");
    let prefix = prefix.filter(|prefix| !prefix.is_empty()).ok_or_else(missing)?.into_owned();
    KeyAccess::of(request.extensions()).to_prefix(&prefix)?;
    write.session.reached(&state.node).await?;

    let (scanned, session, replaces) = (state.clone(), write.session.clone(), write.replaces.clone());
    let select = move || {
        let SessionState { snapshot, context, .. } = session.blocking_state(&scanned, ReadScope::Prefix(&prefix))?;
        Ok((DeleteBatch::select(&scanned, &*snapshot, &prefix, replaces)?, context))
    };
    let (DeleteBatch { entries, deleted, more }, held) = state.answers.scan(0, select).await?;
    if entries.is_empty() {
        let context = &match &write.replaces {
            Replaces::Held => held.text.clone(),
            Replaces::Seen(context) => context::encode(context),
        };
        let answer = DeletedPrefix { dot: None, context, durable_on: &[], deleted, more };
        return Ok(view::json_with_context(&answer, context));
    }
    let held = body::hold_entries(&state.options, entries.len(), entries.iter().map(|(key, _)| key.len()).sum())?;
    let outcome = write.submit(entries, held).await?;
    let (dot, context) = (Some(outcome.dot.to_string()), &outcome.context);
    Ok(outcome.answer_with(&DeletedPrefix { dot, context, durable_on: &outcome.durable_on, deleted, more }))
}

/// The keys that one request deletes.
struct DeleteBatch {
    entries: Vec<(Key, Change)>,
    /// How many of the keys have a live value.
    deleted: usize,
    more: bool,
}

impl DeleteBatch {
    /// Selects only keys that will lose a sibling, so that repeated requests come to an end. Expired siblings are
    /// included, because a touch on another node could bring them back.
    fn select(state: &DataState, snapshot: &dyn Snapshot, prefix: &str, replaces: Replaces) -> Result<Self, Problem> {
        let limits = &state.options.limits;
        let (view, now) = (state.node.view(), state.node.cluster_time());
        let is_replaced = |dot| match &replaces {
            Replaces::Held => true,
            Replaces::Seen(context) => context.seen.covers(dot, &view.ancestry),
        };
        let (mut entries, mut deleted, mut more) = (Vec::new(), 0, false);
        let reader = ValueReader::new(snapshot, now, 0);
        let mut room = ValueBudget::new(limits.request_bytes);
        for found in snapshot.walk(prefix, None) {
            let (key, siblings) = found?;
            if !siblings.deletable().any(is_replaced) {
                continue;
            }
            if entries.len() == limits.entries || !room.takes(key.len() + siblings.len() * size_of::<Dot>()) {
                more = true;
                break;
            }
            deleted += usize::from(!reader.show(&key, &siblings.blanked())?.is_empty());
            entries.push((key, Change::Delete));
        }
        Ok(Self { entries, deleted, more })
    }
}
