//! `GET /elements`: the elements of a collection, a page at a time.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use causeway_node::Glob;
use causeway_protocol::types::{
    Collection, CollectionType, Element, EntryContent, KeyStates, Name, NameRange, ShownValue, Sibling, StreamId, Value,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::keys::search;
use super::session::{self, ReadScope, RequestSession, SessionState};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::encoding::{EncodedValue, Encoding};
use crate::common::params::{PageOfElements, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, Resolve, ValueBudget};

/// A page of the elements of a collection.
#[derive(Default, Serialize, ToSchema)]
struct ElementsPage<'a> {
    /// `hash`, `set`, `zset` (a sorted set), `list` or `stream`; `null` if the key has no value.
    #[serde(rename = "type")]
    #[schema(required)]
    kind: Option<&'static str>,
    /// How many elements the whole collection has.
    count: u64,
    /// When the collection expires; missing if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, format = DateTime)]
    expires_at: Option<String>,
    elements: Vec<ElementView>,
    context: &'a str,
    /// The value of `after` for the next page; `null` on the last page.
    #[schema(required)]
    next: Option<String>,
}

/// A field of a hash has a name and a value, and a member of a set only a name. A member of a sorted set has a name and
/// a score, and an element of a list only a value. An entry of a stream has its id as the name, and fields.
#[derive(Serialize, ToSchema)]
#[schema(as = ElementOfPage)]
struct ElementView {
    /// The name, unless `name_base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    name: Option<Arc<str>>,
    /// The name in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    name_base64: Option<String>,
    /// The value, unless `base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    value: Option<Arc<str>>,
    /// The value in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    base64: Option<String>,
    /// The score, unless `infinite_score` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = f64)]
    score: Option<f64>,
    /// `Infinity` or `-Infinity`, for which JSON has no numbers.
    // Generated Java clients can't read a field that is either a number or a text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    infinite_score: Option<&'static str>,
    /// The fields of an entry, each followed by its value, unless `fields_base64` has them. A field may repeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>)]
    fields: Option<Vec<Arc<str>>>,
    /// All fields and values in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>)]
    fields_base64: Option<Vec<String>>,
    /// With `details=true`: the values that concurrent writes gave to this field, and that the newest one hides. Missing if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hidden: Vec<HiddenView>,
}

/// A value of a field that has lost against a concurrent one. The next write to the field removes it.
#[derive(Serialize, ToSchema)]
#[schema(as = HiddenValue)]
struct HiddenView {
    /// The value, unless `base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    value: Option<Arc<str>>,
    /// The value in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    base64: Option<String>,
    /// The id of the write.
    dot: String,
    /// The node that accepted the write.
    node: u32,
    #[schema(format = DateTime)]
    written_at: String,
}

impl HiddenView {
    fn new(sibling: &Sibling, encoding: Encoding) -> Option<Self> {
        let Value::String(string) = &sibling.value else { return None };
        let EncodedValue { text: value, base64, .. } = encoding.encode_bytes(string.as_bytes());
        let Sibling { dot, hlc, .. } = sibling;
        Some(Self { value, base64, dot: dot.to_string(), node: dot.origin.node.0, written_at: view::time(hlc.wall()) })
    }
}

/// The approximate memory overhead of each field and each value of a stream entry in a page.
const WORD_BYTES: usize = 32;

fn words_of(element: &Element) -> Option<impl Iterator<Item = &[u8]>> {
    (element.address.kind() == CollectionType::Stream).then(|| EntryContent(&element.value).words())
}

impl ElementView {
    fn new(kind: CollectionType, element: &Element, encoding: Encoding) -> Self {
        let name = match kind {
            CollectionType::Hash | CollectionType::Set | CollectionType::SortedSet => {
                encoding.encode_bytes(&element.name)
            }
            // An element of a list is named by its position, which is internal.
            CollectionType::List => Default::default(),
            CollectionType::Stream => encoding.encode_bytes(StreamId::of_name(&element.name).to_string().as_bytes()),
        };
        let value = match kind {
            CollectionType::Hash | CollectionType::List => encoding.encode_bytes(&element.value),
            CollectionType::Set | CollectionType::SortedSet | CollectionType::Stream => Default::default(),
        };
        let (score, infinite_score) = match (kind == CollectionType::SortedSet).then(|| element.score().get()) {
            Some(f64::INFINITY) => (None, Some("Infinity")),
            Some(f64::NEG_INFINITY) => (None, Some("-Infinity")),
            finite => (finite, None),
        };
        let fields: Option<Vec<_>> =
            words_of(element).and_then(|words| words.map(|word| encoding.encode_bytes(word).text).collect());
        let binary = words_of(element).filter(|_| fields.is_none());
        Self {
            name: name.text,
            name_base64: name.base64,
            value: value.text,
            base64: value.base64,
            score,
            infinite_score,
            fields,
            fields_base64: binary.map(|words| words.map(|word| STANDARD.encode(word)).collect()),
            hidden: Vec::new(),
        }
    }
}

/// The page that a client asks for.
struct ElementQuery {
    key: String,
    /// The type of the collection to read. Concurrent writes can give one key collections of several types; `None` selects the
    /// newest.
    kind: Option<CollectionType>,
    after: Option<Name>,
    limit: usize,
    encoding: Encoding,
    is_reverse: bool,
    pattern: Option<Vec<u8>>,
    wants_hidden: bool,
}

impl ElementQuery {
    /// Returns the range of element addresses (the names under which elements are stored) to scan for the page, in the page's
    /// order.
    fn range(&self, kind: CollectionType) -> Result<NameRange, Problem> {
        let range = match (&self.pattern, kind) {
            (None, _) | (_, CollectionType::SortedSet) => NameRange::listed(kind),
            (Some(pattern), CollectionType::Hash | CollectionType::Set) => {
                NameRange::with_prefix(kind, &Glob::checked(pattern).prefix())
            }
            (Some(_), CollectionType::List | CollectionType::Stream) => {
                let detail = format!("the elements of a {} have no names, so leave out match", kind.name());
                return Err(Problem::new(Kind::NotACollection, detail).about(&self.key));
            }
        };
        let range = if self.is_reverse { range.reversed() } else { range };
        match &self.after {
            None => Ok(range),
            Some(after) if range.contains(after) => Ok(range.after(after.clone())),
            Some(_) => Err(query::bad_value("after", "…", "the value of 'next' in a page with the same match")),
        }
    }
}

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE,
    &[Kind::MissingKey, Kind::BadParameter, Kind::NotACollection]
);

/// Read the elements of a collection
///
/// A sorted set comes in the order of its scores, a stream by id, and a list in its own order. Each page is as of one instant, but not
/// all pages are as of the same. A page is also limited in bytes.
#[utoipa::path(
    get, path = "/elements", operation_id = "elements", tag = "data",
    params(PageOfElements, SessionHeaders),
    responses(
        (
            status = 200,
            description = "A page; it is empty if the key has no value",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = ElementsPage,
        ),
        Refusals,
    ),
)]
pub(super) async fn elements(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let names = ["key", "type", "after", "limit", "values", "reverse", "match", "details"];
    let [key, kind, after, limit, values, reverse, pattern, details] = query::params(request.uri().query(), names)?;
    let missing = || Problem::new(Kind::MissingKey, "a read of elements needs a key: /elements?key=KEY");
    let key = key.filter(|key| !key.is_empty()).ok_or_else(missing)?.into_owned();
    KeyAccess::of(request.extensions()).to_key(&key)?;
    let kind = kind.as_deref().map(type_of_parameter).transpose()?;
    let after = after.as_deref().map(|after| name_of_cursor(after, kind)).transpose()?;
    let query = ElementQuery {
        key,
        kind: kind.or(after.as_ref().map(Name::kind)),
        after,
        limit: query::page_limit(limit.as_deref(), state.options.limits.page_keys)?,
        encoding: Encoding::of(values.as_deref())?,
        is_reverse: query::flag("reverse", reverse.as_deref())?,
        pattern: pattern.as_deref().map(query::pattern).transpose()?,
        wants_hidden: query::flag("details", details.as_deref())?,
    };
    let session = RequestSession::of(request.headers(), &state.options)?;
    session.reached(&state.node).await?;
    state.answers.clone().make(state.options.limits.answer_bytes, move || page(&state, &session, query)).await
}

fn page(state: &DataState, session: &RequestSession, query: ElementQuery) -> Result<Response, Problem> {
    let ElementQuery { ref key, kind, .. } = query;
    let SessionState { catching_up, snapshot, context } = session.blocking_state(state, ReadScope::Key(key))?;
    let max_bytes = state.options.limits.answer_bytes;
    let mut page = ElementsPage { context: &context.text, ..ElementsPage::default() };
    let siblings = ValueReader::new(&*snapshot, state.node.cluster_time(), max_bytes).read_blanked(key)?;
    if siblings.is_empty() {
        return Ok(view::json_of_state(catching_up, &page, page.context));
    }
    let wanted = Resolve::Newest.sorted(&siblings).into_iter().find_map(|sibling| match &sibling.value {
        ShownValue::Collection(it) if kind.is_none_or(|kind| kind == it.kind) => Some((it, sibling.expiry)),
        _ => None,
    });
    let (collection, expiry) = wanted.ok_or_else(|| {
        let detail = format!("the key has a value, but no {}", kind.map_or("collection", CollectionType::name));
        Problem::new(Kind::NotACollection, detail).about(key)
    })?;
    page.kind = Some(collection.kind.name());
    page.count = collection.len(key, snapshot.records())?;
    page.expires_at = expiry.end().map(view::time);

    (page.elements, page.next) = read_elements(collection, snapshot.records(), &query, max_bytes)?;
    Ok(view::json_of_state(catching_up, &page, page.context))
}

/// Returns the elements of a page, and the cursor of the next page.
fn read_elements(
    collection: &Collection,
    records: &dyn KeyStates,
    query: &ElementQuery,
    max_bytes: usize,
) -> Result<(Vec<ElementView>, Option<String>), Problem> {
    let ElementQuery { ref key, limit, encoding, wants_hidden, .. } = *query;
    let glob = query.pattern.as_deref().map_or(Glob::ALL, Glob::checked);
    let pattern_bytes = query.pattern.as_ref().map_or(0, Vec::len);
    let mut views = Vec::new();
    let mut budget = ValueBudget::new(max_bytes);
    let mut work = 0;
    let mut last = None;
    for element in collection.elements(key, records, &query.range(collection.kind)?) {
        let element = element?;
        if views.len() == limit || work >= search::MAX_WORK {
            return Ok((views, last.as_ref().map(cursor)));
        }
        if glob.matches(&element.name) {
            let losers = if wants_hidden { collection.losing_values(key, records, &element)? } else { Vec::new() };
            let words = words_of(&element).map_or(0, Iterator::count);
            let hidden_bytes: usize = losers.iter().map(|sibling| sibling.value.size()).sum();
            if !budget.takes(element.name.len() + element.value.len() + words * WORD_BYTES + hidden_bytes) {
                return Ok((views, last.as_ref().map(cursor)));
            }
            let hidden = losers.iter().filter_map(|sibling| HiddenView::new(sibling, encoding)).collect();
            views.push(ElementView { hidden, ..ElementView::new(collection.kind, &element, encoding) });
        }
        work += search::work(element.value.len(), element.name.len(), pattern_bytes);
        last = Some(element);
    }
    Ok((views, None))
}

fn type_of_parameter(text: &str) -> Result<CollectionType, Problem> {
    let kind = CollectionType::ALL.into_iter().find(|kind| kind.name() == text);
    kind.ok_or_else(|| query::bad_value("type", text, "hash, set, zset, list or stream"))
}

/// Returns the cursor for the page after this element. The cursor is the element's *address* in base64: the name under which the
/// store keeps the element, or for a sorted set its entry in the score index. An address is short even if the element's own name is
/// long, and includes the type of the collection.
fn cursor(element: &Element) -> String {
    URL_SAFE_NO_PAD.encode(element.ranked_address().as_bytes())
}

fn name_of_cursor(text: &str, kind: Option<CollectionType>) -> Result<Name, Problem> {
    let name = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| Name::from_bytes(&bytes));
    let name = name.filter(|name| NameRange::listed(kind.unwrap_or(name.kind())).contains(name));
    name.ok_or_else(|| query::bad_value("after", text, "the value of 'next' in a page of the same type"))
}
