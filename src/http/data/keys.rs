//! `GET /keys`: the keys there are, in byte order, a page at a time.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::KeyRange;
use super::{DataState, SharedDataState, session};
use crate::common::access::KeyAccess;
use crate::common::encoding::Encoding;
use crate::common::params::{ListedValues, PageOfKeys, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, Resolve, ValueDetails};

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

/// A key and how many siblings it has; with `values`, also the sibling that a plain read shows.
#[derive(Serialize, ToSchema)]
#[schema(as = KeyOfPage)]
struct ListedKeyView {
    key: String,
    siblings: usize,
    /// The value, unless `base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    value: Option<Arc<str>>,
    #[serde(flatten)]
    #[schema(inline)]
    details: ValueDetails,
}

refusals!(Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List keys
///
/// In byte order. Each page is as of one instant, but not all pages are as of the same. With `values`, a page
/// is also limited in bytes.
#[utoipa::path(
    get, path = "/keys", operation_id = "keys", tag = "data",
    params(
        PageOfKeys,
        SessionHeaders,
        ListedValues,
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
    let [prefix, after, limit, values, resolve] =
        query::params(request.uri().query(), ["prefix", "after", "limit", "values", "resolve"])?;
    let encoding = match values.as_deref() {
        None | Some("false") => None,
        Some("true") => Some(Encoding::Text),
        Some("base64") => Some(Encoding::Base64),
        Some(other) => return Err(query::bad_value("values", other, "true, false or base64")),
    };
    let resolve = match resolve.as_deref() {
        one @ (None | Some("arrival" | "newest")) => Resolve::of(one, state.options.resolve)?,
        Some(other) => return Err(query::bad_value("resolve", other, "arrival or newest")),
    };
    let wanted = KeyRange::of(&state, [prefix, after, limit], request.headers(), access).await?;
    let bytes = encoding.map_or(0, |_| state.options.limits.answer_bytes);
    state.answers.clone().make(bytes, move || page(&state, wanted, resolve, encoding)).await
}

/// Without an `encoding`, the page has no values.
fn page(state: &DataState, range: KeyRange, resolve: Resolve, encoding: Option<Encoding>) -> Result<Response, Problem> {
    let catching_up = view::CatchingUp::of(&state.node);
    let (snapshot, now, limit) = (state.node.snapshot()?, state.node.cluster_time(), range.limit);
    let mut reader = ValueReader::new(&*snapshot, now, state.options.limits.answer_bytes);
    let (mut keys, mut next) = (Vec::<ListedKeyView>::new(), None);
    for found in snapshot.walk(&range.prefix, range.after.as_deref()) {
        let (key, stored) = found?;
        let mut siblings = reader.show(&key, &stored.clone().blanked())?;
        if encoding.is_some() && !stored.is_loaded() && !siblings.is_empty() && keys.len() < limit {
            siblings = reader.show(&key, &snapshot.load(&key, stored)?)?;
        }
        let Some(shown) = resolve.shown(&siblings) else { continue };
        let listed = match encoding {
            _ if keys.len() == limit => None,
            None => Some(Default::default()),
            Some(encoding) => reader.encode(&key, &shown.value, encoding)?.map(|value| ValueDetails::of(shown, value)),
        };
        let Some((value, details)) = listed else {
            next = keys.last().map(|last| last.key.clone());
            break;
        };
        keys.push(ListedKeyView { key: key.to_string(), siblings: siblings.len(), value, details });
    }
    let page = KeysPage { keys, context: state.contexts.of(snapshot.vector()).text.clone(), next };
    Ok(view::json_of_state(catching_up, &page, &page.context))
}
