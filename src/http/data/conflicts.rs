//! `GET /conflicts`: the keys with several siblings, and these, in byte order, a page at a time.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::KeyRange;
use super::{DataState, SharedDataState, session};
use crate::http::common::access::KeyAccess;
use crate::http::common::fetch_size::value_bytes;
use crate::http::common::params::{PageOfKeys, SessionHeaders};
use crate::http::common::problem::{self, Kind, Problem};
use crate::http::common::query;
use crate::http::common::refusals::refusals;
use crate::http::common::view::{self, IncomingTransfer, KeySiblings, Resolve, ValueBudget};

/// A page of keys.
#[derive(Serialize, ToSchema)]
#[schema(as = ConflictsPage)]
struct ConflictsPage<'a> {
    keys: &'a [KeySiblings<'a>],
    context: &'a str,
    /// The value of `after` for the next page; `null` on the last page.
    #[schema(required)]
    next: Option<&'a str>,
}

/// The most keys that are fetched at once. A step never fetches more than were found already, because a key with many
/// siblings of a megabyte can fill an answer alone.
const MAX_STEP: usize = 16;

refusals!(Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List the keys that have several siblings
///
/// In byte order, with the siblings. A write with the context of a page resolves the conflicts on it.
#[utoipa::path(
    get, path = "/conflicts", operation_id = "conflicts", tag = "data",
    params(
        PageOfKeys,
        SessionHeaders,
    ),
    responses(
        (
            status = 200,
            description = "A page",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = ConflictsPage,
        ),
        Refusals,
    ),
)]
pub(super) async fn conflicts(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let access = KeyAccess::of(request.extensions());
    let wanted = KeyRange::of(&state, request.uri(), request.headers(), access).await?;
    state.answers.clone().make(state.options.limits.answer_bytes, move || page(&state, wanted)).await
}

fn page(state: &DataState, KeyRange { prefix, mut after, limit }: KeyRange) -> Result<Response, Problem> {
    let transfer = IncomingTransfer::of(&state.node);
    let snapshot = state.node.snapshot()?;
    let mut found = Vec::new();
    let mut bytes = 0;
    // Fetches one key more than the page shows, to know whether another page follows, but not more than there is room
    // for.
    while found.len() <= limit && bytes <= state.options.limits.answer_bytes {
        let count = found.len().clamp(1, MAX_STEP).min(limit + 1 - found.len());
        let step = snapshot.conflicts(&prefix, after.as_deref(), count)?;
        let Some((last, _)) = step.last() else { break };
        after = Some(last.clone());
        bytes += value_bytes(&step);
        found.extend(step);
    }
    let mut room = ValueBudget::new(state.options.limits.answer_bytes);
    let views =
        found.iter().take(limit).map(|(key, siblings)| KeySiblings::new(key, siblings, Resolve::All, &mut room));
    let shown: Vec<KeySiblings> = views.take_while(|view| !view.shows_nothing_of_some()).collect();
    let more = shown.len() < found.len() || !snapshot.conflicts(&prefix, after.as_deref(), 1)?.is_empty();
    let next = shown.last().filter(|_| more).map(KeySiblings::key);
    let token = state.tokens.of(snapshot.vector());
    Ok(view::json_of_state(transfer, &ConflictsPage { keys: &shown, context: &token.text, next }, &token.text))
}
