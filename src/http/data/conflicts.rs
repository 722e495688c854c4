//! `GET /conflicts`: the keys with several siblings, and these, in byte order, a page at a time.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::KeyRange;
use super::{DataState, SharedDataState, session};
use crate::common::access::KeyAccess;
use crate::common::encoding::Encoding;
use crate::common::params::{Base64Values, PageOfKeys, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, CatchingUp, KeySiblings, Resolve};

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

refusals!(Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List the keys that have several siblings
///
/// In byte order, with the siblings. A write with the context of a page resolves the conflicts on it. A key that has only
/// HyperLogLogs is not listed, because they merge.
#[utoipa::path(
    get, path = "/conflicts", operation_id = "conflicts", tag = "data",
    params(
        PageOfKeys,
        SessionHeaders,
        Base64Values,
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
    let [prefix, after, limit, values] = query::params(request.uri().query(), ["prefix", "after", "limit", "values"])?;
    let encoding = Encoding::of(values.as_deref())?;
    let wanted = KeyRange::of(&state, [prefix, after, limit], request.headers(), access).await?;
    state.answers.clone().make(state.options.limits.answer_bytes, move || page(&state, wanted, encoding)).await
}

fn page(state: &DataState, range: KeyRange, encoding: Encoding) -> Result<Response, Problem> {
    let catching_up = CatchingUp::of(&state.node);
    let (snapshot, now, limit) = (state.node.snapshot()?, state.node.cluster_time(), range.limit);
    let mut reader = ValueReader::new(&*snapshot, now, state.options.limits.answer_bytes);
    let (mut shown, mut more) = (Vec::new(), false);
    for found in snapshot.walk_conflicts(&range.prefix, range.after.as_deref()) {
        let (key, stored) = found?;
        if !reader.show(&key, &stored.clone().blanked())?.is_conflict() {
            continue;
        }
        if shown.len() < limit
            && let siblings = reader.show(&key, &snapshot.load(&key, stored)?)?
            && let Some(view) = reader.siblings(key.to_string().into(), &siblings, Resolve::All, encoding)?
        {
            shown.push(view);
        } else {
            more = true;
            break;
        }
    }
    let next = shown.last().filter(|_| more).map(KeySiblings::key);
    let context = state.contexts.of(snapshot.vector());
    Ok(view::json_of_state(catching_up, &ConflictsPage { keys: &shown, context: &context.text, next }, &context.text))
}
