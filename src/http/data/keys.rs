//! `GET /keys`: the keys there are, in byte order, a page at a time.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::KeyRange;
use super::{DataState, SharedDataState, session};
use crate::http::common::access::KeyAccess;
use crate::http::common::fetch_size::{FetchSize, MAX_STEP};
use crate::http::common::params::{PageOfKeys, SessionHeaders};
use crate::http::common::problem::{self, Kind, Problem};
use crate::http::common::refusals::refusals;
use crate::http::common::{query, view};
use crate::storage::StorageError;

/// A page of keys.
#[derive(Serialize, ToSchema)]
#[schema(as = KeysPage)]
struct KeysPage {
    keys: Vec<ListedKeyView>,
    context: String,
    /// The value of `after` for the next page; `null` on the last page.
    #[schema(required)]
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = KeyOfPage)]
struct ListedKeyView {
    key: String,
    siblings: usize,
}

refusals!(Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List keys
///
/// In byte order. Each page is as of one instant, but not all pages are as of the same.
#[utoipa::path(
    get, path = "/keys", operation_id = "keys", tag = "data",
    params(
        PageOfKeys,
        SessionHeaders,
    ),
    responses(
        (
            status = 200,
            description = "A page",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = KeysPage,
            links(("next" = (
                operation_id = "keys", parameters(("after" = "$response.body#/next")),
                description = "The next page, when there is one",
            ))),
        ),
        Refusals,
    ),
)]
pub(super) async fn keys(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let access = KeyAccess::of(request.extensions());
    let wanted = KeyRange::of(&state, request.uri(), request.headers(), access).await?;
    state
        .answers
        .clone()
        .make(0, move || {
            let transfer = view::IncomingTransfer::of(&state.node);
            let page = page(&state, wanted)?;
            Ok(view::json_of_state(transfer, &page, &page.context))
        })
        .await
}

fn page(state: &DataState, KeyRange { prefix, mut after, limit }: KeyRange) -> Result<KeysPage, StorageError> {
    let snapshot = state.node.snapshot()?;
    let mut keys: Vec<ListedKeyView> = Vec::new();
    let mut step = FetchSize(MAX_STEP);
    // Fetches one key more than the page shows, to know whether another page follows.
    while keys.len() <= limit {
        let wanted = step.0.min(limit + 1 - keys.len());
        let found = snapshot.keys(&prefix, after.as_deref(), wanted)?;
        step.adapt(&found);
        let last = found.len() < wanted;
        keys.extend(found.into_iter().map(|(key, siblings)| ListedKeyView { key, siblings: siblings.len() }));
        after = keys.last().map(|last| last.key.clone());
        if last {
            break;
        }
    }
    let next = (keys.len() > limit).then(|| {
        keys.truncate(limit);
        keys.last().map(|last| last.key.clone()).unwrap_or_default()
    });
    Ok(KeysPage { keys, context: state.tokens.of(snapshot.vector()).text.clone(), next })
}
