//! Lists keys in byte order, a page at a time. `GET /keys` lists all keys. `GET /conflicts` lists the keys with several siblings.
//!
//! With the parameter `needs_choice`, `GET /conflicts` omits the keys of cache databases, and keys whose siblings all have the same
//! value. One request then reads at most 1,000 keys. The number `conflicts` in `/status` also counts the omitted keys.

pub(super) mod search;
mod shape;

use std::borrow::Cow;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::response::Response;
use causeway_protocol::types::key_name::skip_database;
use causeway_status::ConflictWalk;
use serde::Serialize;
use utoipa::ToSchema;

use self::search::{KeySearch, SearchWalk};
use self::shape::{ValueShape, WalkedKey};
use super::session::{self, ReadScope, RequestSession, SessionState};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::encoding::Encoding;
use crate::common::params::{Base64Values, ListedValues, PageOfKeys, SearchOfKeys, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, KeySiblings, Resolve, ValueDetails};

/// The keys that a client asks for.
struct KeyRange {
    prefix: String,
    /// Only keys after this one.
    after: Option<String>,
    /// The most keys on the page.
    limit: usize,
    session: RequestSession,
    access: KeyAccess,
}

impl KeyRange {
    /// Parses the parameters, and waits until the node has reached the request's causal context.
    async fn of(
        state: &DataState,
        [prefix, after, limit]: [Option<Cow<'_, str>>; 3],
        headers: &HeaderMap,
        access: KeyAccess,
    ) -> Result<Self, Problem> {
        access.to_prefix(prefix.as_deref().unwrap_or_default())?;
        let limit = query::page_limit(limit.as_deref(), state.options.limits.page_keys)?;
        let prefix = prefix.unwrap_or_default().into_owned();
        let after = after.map(|after| after.into_owned());
        let session = RequestSession::of(headers, &state.options)?;
        session.reached(&state.node).await?;
        Ok(Self { prefix, after, limit, session, access })
    }

    /// Returns the page's cursor (the JSON field `next`) for a scan that has stopped at `key`. If the token may not read `key`,
    /// returns a cursor that skips the rest of the key's database instead, so that the response does not reveal the key.
    fn next_after(&self, key: &str) -> String {
        skip_database(key).filter(|_| !self.access.may_read(key)).unwrap_or_else(|| key.to_owned())
    }

    fn blocking_state(&self, state: &DataState) -> Result<SessionState, Problem> {
        self.session.blocking_state(state, ReadScope::Prefix(&self.prefix))
    }
}

/// A page of keys.
#[derive(Serialize, ToSchema)]
struct KeysPage {
    keys: Vec<ListedKeyView>,
    context: String,
    /// The value of `after` for the next page; `null` on the last page.
    #[schema(required)]
    next: Option<String>,
    /// With `database` or `match`: whether this node treats the database as `local`, `ordered`, a `cache`, or one for `sessions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    database_kind: Option<&'static str>,
}

/// A key and how many siblings it has; with `values` or `details`, also the sibling that a plain read shows.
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
    #[serde(flatten)]
    #[schema(inline)]
    shape: ValueShape,
}

/// What a page shows of each key.
#[derive(Clone, Copy)]
struct KeyColumns {
    resolve: Resolve,
    /// The encoding of values; `None` if the page shows no values.
    encoding: Option<Encoding>,
    has_details: bool,
}

impl KeyColumns {
    fn of(state: &DataState, [values, resolve, details]: [Option<Cow<'_, str>>; 3]) -> Result<Self, Problem> {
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
        let has_details = query::flag("details", details.as_deref())?;
        Ok(Self { resolve, encoding, has_details })
    }
}

refusals!(Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List keys
///
/// In byte order. Each page is as of one instant, but not all pages are as of the same. With `values`, a page
/// is also limited in bytes. With `database` or `match`, a request reads at most 10,000 keys, so a page may be short
/// or empty although `next` is not `null`.
#[utoipa::path(
    get, path = "/keys", operation_id = "keys", tag = "data",
    params(
        PageOfKeys,
        SessionHeaders,
        ListedValues,
        SearchOfKeys,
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
    let known = ["prefix", "after", "limit", "values", "resolve", "database", "match", "details"];
    let [mut prefix, after, limit, values, resolve, database, pattern, details] =
        query::params(request.uri().query(), known)?;
    let columns = KeyColumns::of(&state, [values, resolve, details])?;
    let search = KeySearch::of(database.as_deref(), pattern.as_deref())?;
    if let Some(search) = &search {
        // `KeyRange::of` checks the client's token against this prefix. The token must allow all keys that the search scans, not
        // only those that match, because the cursor in the response (`next`) can reveal any scanned key.
        prefix = Some(search.narrow(prefix.as_deref().unwrap_or_default()).into());
    }
    let wanted = KeyRange::of(&state, [prefix, after, limit], request.headers(), access).await?;
    let bytes = columns.encoding.map_or(0, |_| state.options.limits.answer_bytes);
    state.answers.clone().make(bytes, move || page(&state, &wanted, search.as_ref(), columns)).await
}

fn page(
    state: &DataState,
    range: &KeyRange,
    search: Option<&KeySearch>,
    columns: KeyColumns,
) -> Result<Response, Problem> {
    let SessionState { catching_up, snapshot, context } = range.blocking_state(state)?;
    let KeyColumns { resolve, encoding, has_details } = columns;
    let mut reader = ValueReader::new(&*snapshot, state.node.cluster_time(), state.options.limits.answer_bytes);
    let mut walk = SearchWalk::new(&*snapshot, &range.prefix, range.after.as_deref(), search);
    let mut keys = Vec::<ListedKeyView>::new();
    let next = loop {
        let Some((key, stored)) = walk.next_match()? else { break walk.stopped_at().map(|key| range.next_after(&key)) };
        if !range.access.may_read(&key) {
            continue;
        }
        let mut siblings = reader.show(&key, &stored.clone().blanked())?;
        if encoding.is_some() && !stored.is_loaded() && !siblings.is_empty() && keys.len() < range.limit {
            siblings = reader.show(&key, &snapshot.load(&key, stored.clone())?)?;
        }
        let Some(shown) = resolve.shown(&siblings) else { continue };
        let listed = match encoding {
            _ if keys.len() == range.limit => None,
            None => Some(Default::default()),
            Some(encoding) => reader.encode(&key, &shown.value, encoding)?.map(|value| ValueDetails::of(shown, value)),
        };
        let Some((value, mut details)): Option<(_, ValueDetails)> = listed else {
            break keys.last().map(|last| last.key.clone());
        };
        let mut shape = ValueShape::default();
        if has_details {
            shape = WalkedKey { snapshot: &*snapshot, key: &key, stored: &stored }.shape(shown, &reader)?;
            details.expires_at = shown.expiry.end().map(view::time);
        }
        keys.push(ListedKeyView { key: key.to_string(), siblings: siblings.len(), value, details, shape });
    };
    let database_kind = search.map(|search| search.database_kind(&state.node));
    let page = KeysPage { keys, context: context.text.clone(), next, database_kind };
    Ok(view::json_of_state(catching_up, &page, &page.context))
}

/// A page of keys.
#[derive(Serialize, ToSchema)]
struct ConflictsPage<'a> {
    keys: &'a [KeySiblings<'a>],
    context: &'a str,
    /// The value of `after` for the next page; `null` on the last page.
    #[schema(required)]
    next: Option<&'a str>,
}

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
        (
            "needs_choice" = Option<bool>, Query, nullable = false,
            description = "`true`: leave out caches and equal values. A page may then be short or empty although `next` is not `null`",
        ),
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
    let [prefix, after, limit, values, needs_choice] =
        query::params(request.uri().query(), ["prefix", "after", "limit", "values", "needs_choice"])?;
    let needs_choice = query::flag("needs_choice", needs_choice.as_deref())?;
    let encoding = Encoding::of(values.as_deref())?;
    let wanted = KeyRange::of(&state, [prefix, after, limit], request.headers(), access).await?;
    state
        .answers
        .clone()
        .make(state.options.limits.answer_bytes, move || conflicts_page(&state, wanted, encoding, needs_choice))
        .await
}

fn conflicts_page(
    state: &DataState,
    range: KeyRange,
    encoding: Encoding,
    needs_choice: bool,
) -> Result<Response, Problem> {
    let SessionState { catching_up, snapshot, context } = range.blocking_state(state)?;
    let mut reader = ValueReader::new(&*snapshot, state.node.cluster_time(), state.options.limits.answer_bytes);
    let mut shown = Vec::new();
    let mut more = false;
    let mut all = snapshot.walk_conflicts(&range.prefix, range.after.as_deref());
    let mut to_choose = ConflictWalk::new(&state.node, &*snapshot, &range.prefix, range.after.as_deref());
    while let Some((key, stored)) = if needs_choice { to_choose.next_conflict()? } else { all.next().transpose()? } {
        if !range.access.may_read(&key) || !reader.show(&key, &stored.clone().blanked())?.is_conflict() {
            continue;
        }
        if shown.len() < range.limit
            && let siblings = reader.show(&key, &snapshot.load(&key, stored)?)?
            && let Some(view) = reader.siblings(key.to_string().into(), &siblings, Resolve::All, encoding)?
        {
            shown.push(view);
        } else {
            more = true;
            break;
        }
    }
    let stopped_at = to_choose.stopped_at().map(|key| range.next_after(&key));
    let next = if more { shown.last().map(KeySiblings::key) } else { stopped_at.as_deref() };
    Ok(view::json_of_state(catching_up, &ConflictsPage { keys: &shown, context: &context.text, next }, &context.text))
}
