//! `POST /read`: many keys from one snapshot.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedDataState;
use super::session::{self, RequestSession};
use crate::http::common::access::KeyAccess;
use crate::http::common::params::SessionHeaders;
use crate::http::common::problem::{self, Kind, Problem};
use crate::http::common::refusals::refusals;
use crate::http::common::view::{self, IncomingTransfer, KeySiblings, Resolve, ValueBudget};
use crate::http::common::{body, json, query};
use crate::replica::Key;
use crate::storage::Snapshot;

/// One value for each key, in the form of a write, so that it can be written back; with `resolve=all`, all siblings.
// One type for both forms: generated clients can't distinguish two that differ only in what is required.
#[derive(Serialize, ToSchema)]
#[schema(as = ManyValues)]
struct ReadManyAnswer<'a> {
    /// The value of each key; missing with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = BTreeMap<String, Option<String>>)]
    values: Option<BTreeMap<&'a str, Option<String>>>,
    /// How many siblings a key has, if more than one; missing with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = BTreeMap<String, usize>)]
    siblings: Option<BTreeMap<&'a str, usize>>,
    /// The siblings of each key; only with `resolve=all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<KeySiblings>)]
    keys: Option<&'a [KeySiblings<'a>]>,
    context: &'a str,
    /// Keys that did not fit into the answer.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(value_type = Vec<String>)]
    left_out: &'a [Key],
}

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, body::REFUSALS, json::REFUSALS, problem::OF_STORE,
    &[Kind::BadParameter];
    "Accept-Post" on Kind::UnsupportedContentType
);

/// Read many keys
///
/// The answer shows all of them as of one instant.
#[utoipa::path(
    post, path = "/read", operation_id = "read_many", tag = "data",
    params(
        ("resolve" = inline(Option<Resolve>), Query, description = "Which sibling to show; default `arrival`"),
        SessionHeaders,
    ),
    request_body(content = ref("#/components/schemas/ReadManyRequest"), content_type = "application/json"),
    responses(
        (
            status = 200,
            description = "One value a key, or with `resolve=all` all siblings of each",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = ReadManyAnswer, content_type = "application/json",
        ),
        Refusals,
    ),
)]
pub(super) async fn read_many(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let [resolve] = query::params(request.uri().query(), ["resolve"])?;
    let resolve = Resolve::of(resolve.as_deref(), state.options.resolve)?;
    let session = RequestSession::of(request.headers(), &state.options)?;
    let access = KeyAccess::of(request.extensions());
    let text = body::json(&state.bodies, request).await?;
    let keys = json::keys(&text.as_str()?, &state.options.limits)?;
    keys.iter().try_for_each(|key| access.to_key(key))?;
    let _held = text.made_into(keys.len())?;
    session.reached(&state.node).await?;

    let most = state.options.limits.answer_bytes;
    let room = ValueBudget::new(most);
    let state = state.clone();
    state
        .answers
        .clone()
        .make(most, move || {
            let transfer = IncomingTransfer::of(&state.node);
            let snapshot = state.node.snapshot()?;
            let token = state.tokens.of(snapshot.vector());
            match resolve {
                Resolve::All => all(transfer, &*snapshot, &keys, room, &token.text),
                one => plain(transfer, &*snapshot, &keys, one, room, &token.text),
            }
        })
        .await
}

fn plain(
    transfer: IncomingTransfer,
    snapshot: &dyn Snapshot,
    keys: &[Key],
    resolve: Resolve,
    mut room: ValueBudget,
    context: &str,
) -> Result<Response, Problem> {
    let (mut values, mut several, mut left_out) = (BTreeMap::new(), BTreeMap::new(), &[][..]);
    for (index, key) in keys.iter().enumerate() {
        let siblings = snapshot.siblings(key)?;
        let value = resolve.shown(&siblings).and_then(|sibling| sibling.value.text()).map(String::from);
        if !room.takes(value.as_deref().map_or(0, str::len)) {
            left_out = &keys[index..];
            break;
        }
        if siblings.len() > 1 {
            several.insert(&**key, siblings.len());
        }
        values.insert(&**key, value);
    }
    let answer = ReadManyAnswer { values: Some(values), siblings: Some(several), keys: None, context, left_out };
    Ok(view::json_of_state(transfer, &answer, context))
}

fn all(
    transfer: IncomingTransfer,
    snapshot: &dyn Snapshot,
    keys: &[Key],
    mut room: ValueBudget,
    context: &str,
) -> Result<Response, Problem> {
    let mut shown = Vec::new();
    for key in keys {
        let view = KeySiblings::new(key, &snapshot.siblings(key)?, Resolve::All, &mut room);
        if view.shows_nothing_of_some() {
            break;
        }
        shown.push(view);
    }
    let left_out = &keys[shown.len()..];
    let answer = ReadManyAnswer { values: None, siblings: None, keys: Some(&shown), context, left_out };
    Ok(view::json_of_state(transfer, &answer, context))
}
