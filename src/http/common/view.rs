//! The JSON form of siblings, and the choice of the sibling that a read shows.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use causeway_node::NodeHandle;
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::replica::TraceContext;
use causeway_protocol::types::{CollectionType, Registers, ShownValue, Sibling, Siblings};
use serde::Serialize;
use utoipa::ToSchema;

use super::encoding::{EncodedValue, Encoding};
use super::headers::{CAUSAL_CONTEXT, CAUSEWAY_CATCHING_UP, CAUSEWAY_EXPIRES, JSON, context_value};
use super::problem::Problem;
use super::query::bad_value;
use super::values::collection_type;

/// Which of several siblings a read shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ToSchema)]
#[schema(rename_all = "lowercase")]
pub enum Resolve {
    /// The sibling that reached this node last.
    Arrival,
    /// The sibling with the latest timestamp. It is the same on every node.
    Newest,
    /// All siblings.
    All,
}

impl Resolve {
    /// Parses the parameter `resolve`. Without it, returns `default`.
    pub(crate) fn of(parameter: Option<&str>, default: Self) -> Result<Self, Problem> {
        match parameter {
            None => Ok(default),
            Some("arrival") => Ok(Self::Arrival),
            Some("newest") => Ok(Self::Newest),
            Some("all") => Ok(Self::All),
            Some(other) => Err(bad_value("resolve", other, "arrival, newest or all")),
        }
    }

    /// Returns the sibling that a read of a single value shows.
    pub(crate) fn shown(self, siblings: &Siblings<ShownValue>) -> Option<&Sibling<ShownValue>> {
        match self {
            Self::Arrival | Self::All => siblings.latest(),
            Self::Newest => siblings.newest(),
        }
    }

    /// Returns all siblings. The one that [`shown`](Self::shown) returns comes first.
    pub(crate) fn sorted(self, siblings: &Siblings<ShownValue>) -> Vec<&Sibling<ShownValue>> {
        let mut ordered: Vec<&Sibling<ShownValue>> = siblings.iter().rev().collect();
        if self == Self::Newest {
            ordered.sort_by_key(|sibling| std::cmp::Reverse((sibling.hlc, sibling.dot)));
        }
        ordered
    }
}

/// The siblings of a key. The one that a plain read shows comes first.
#[derive(Serialize, ToSchema)]
pub(crate) struct KeySiblings<'a> {
    #[schema(value_type = String)]
    key: Cow<'a, str>,
    siblings: Vec<SiblingView>,
    /// How many siblings were left out: those over the size limit and, without `values=base64`, those that are not text.
    #[serde(skip_serializing_if = "is_zero")]
    left_out: usize,
    /// A sentence for people; only if a sibling was left out because it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    remedy: Option<&'static str>,
}

const ASK_FOR_BASE64: &str = "add values=base64 to get the values that are not text, such as collections";

fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl<'a> KeySiblings<'a> {
    /// Builds the JSON form of a key's siblings. `encode` returns `None` for a value that does not fit into the response. This
    /// function returns `None` if there are siblings to show, but none of them fits.
    pub(crate) fn new(
        key: Cow<'a, str>,
        siblings: &Siblings<ShownValue>,
        resolve: Resolve,
        encoding: Encoding,
        on_redis: &[Dot],
        mut encode: impl FnMut(&str, &ShownValue) -> Result<Option<EncodedValue>, Problem>,
    ) -> Result<Option<Self>, Problem> {
        let mut wanted = resolve.sorted(siblings);
        wanted.retain(|sibling| encoding.can_express(&sibling.value));
        let mut shown = Vec::with_capacity(wanted.len());
        for sibling in &wanted {
            let Some(value) = encode(&key, &sibling.value)? else { break };
            shown.push(SiblingView::new(sibling, value, on_redis.contains(&sibling.dot)));
        }
        let left_out = siblings.len() - shown.len();
        let remedy = (wanted.len() < siblings.len()).then_some(ASK_FOR_BASE64);
        Ok((wanted.is_empty() || !shown.is_empty()).then_some(Self { key, siblings: shown, left_out, remedy }))
    }

    pub(crate) fn key(&self) -> &str {
        &self.key
    }
}

#[derive(Serialize, ToSchema)]
#[schema(as = Sibling)]
struct SiblingView {
    /// The value, unless `base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    value: Option<Arc<str>>,
    #[serde(flatten)]
    #[schema(inline)]
    details: ValueDetails,
    /// Whether the value is a HyperLogLog, which the Redis port merges with concurrent ones; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    hyperloglog: bool,
    /// The count of a HyperLogLog.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = i64)]
    estimate: Option<i64>,
    /// If the key has several siblings: whether Redis clients see this one, alone or merged with others; missing if they don't.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    redis: bool,
    /// The id of the write.
    dot: String,
    /// The node that accepted the write, or 4294967295 for a write that the Raft group has ordered.
    node: u32,
    #[schema(format = DateTime)]
    written_at: String,
    /// The position of the write in this node's log. All other fields are the same on every node.
    arrival: u64,
}

impl SiblingView {
    fn new(sibling: &Sibling<ShownValue>, encoded: EncodedValue, redis: bool) -> Self {
        let (value, details) = ValueDetails::of(sibling, encoded);
        Self {
            value,
            details,
            hyperloglog: sibling.is_hyperloglog(),
            estimate: sibling.is_hyperloglog().then(|| estimate([sibling])).flatten(),
            redis,
            dot: sibling.dot.to_string(),
            node: sibling.dot.origin.node.0,
            written_at: time(sibling.hlc.wall()),
            arrival: sibling.arrival,
        }
    }
}

/// Returns the estimated cardinality of the union of these HyperLogLogs; `None` if one of them is malformed.
pub(crate) fn estimate<'a>(hyperloglogs: impl IntoIterator<Item = &'a Sibling<ShownValue>>) -> Option<i64> {
    let mut registers = Registers::default();
    for sibling in hyperloglogs {
        registers.merge(&sibling.value.bytes()).ok()?;
    }
    Some(registers.count())
}

// The fields that follow `value` wherever a response or an event shows a value.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct ValueDetails {
    /// The value in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    base64: Option<String>,
    /// When the value expires; missing if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, format = DateTime)]
    pub(crate) expires_at: Option<String>,
    /// Whether the value is the sum of a counter; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    counter: bool,
    /// Whether the value is a map in MessagePack; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    map: bool,
    /// Whether the value is a set, as an array in MessagePack; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    set: bool,
    /// Whether the value is a sorted set, as a map of members to scores in MessagePack; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    zset: bool,
    /// Whether the value is a list, as an array in MessagePack; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    list: bool,
    /// Whether the value is a stream, as a map of ids to arrays of fields and values in MessagePack; missing if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stream: bool,
    /// Whether the collection is too large for a response; missing if it is not. `base64` is then empty: use `/elements`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    too_large: bool,
}

impl ValueDetails {
    /// Splits an encoded sibling into its text (the field `value`) and its other fields.
    pub(crate) fn of(sibling: &Sibling<ShownValue>, encoded: EncodedValue) -> (Option<Arc<str>>, Self) {
        let is_counter = matches!(sibling.value, ShownValue::Counter(_));
        let (text, details) = Self::split(encoded, is_counter, collection_type(&sibling.value));
        (text, Self { expires_at: sibling.expiry.end().map(time), ..details })
    }

    /// Like [`Self::of`], but leaves `expires_at` unset.
    pub(crate) fn split(
        encoded: EncodedValue,
        counter: bool,
        collection: Option<CollectionType>,
    ) -> (Option<Arc<str>>, Self) {
        let details = Self {
            base64: encoded.base64,
            expires_at: None,
            counter,
            map: collection == Some(CollectionType::Hash),
            set: collection == Some(CollectionType::Set),
            zset: collection == Some(CollectionType::SortedSet),
            list: collection == Some(CollectionType::List),
            stream: collection == Some(CollectionType::Stream),
            too_large: encoded.too_large,
        };
        (encoded.text, details)
    }
}

/// Tracks how many more bytes of values fit into a response.
pub(crate) struct ValueBudget {
    left: usize,
    empty: bool,
}

impl ValueBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self { left: bytes, empty: true }
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0 && !self.empty
    }

    /// Subtracts the size of a value from the budget, and returns whether the value fits. The first value always fits. After a
    /// value has not fitted, only empty values fit.
    pub(crate) fn takes(&mut self, bytes: usize) -> bool {
        let fits = self.empty || bytes <= self.left;
        self.left = if fits { self.left.saturating_sub(bytes) } else { 0 };
        self.empty = false;
        fits
    }
}

/// The last millisecond that RFC 3339 can express. Another node's clock may show a later one.
const LAST_MS: u64 = 253_402_300_799_999;

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub(crate) fn time(at: WallMs) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(at.0.min(LAST_MS))).to_string()
}

/// Adds the header `Causeway-Expires`, if there is an expiry.
pub(crate) fn set_expiry_header(headers: &mut HeaderMap, expires: Option<WallMs>) {
    if let Some(at) = expires {
        headers.insert(CAUSEWAY_EXPIRES, HeaderValue::try_from(time(at)).expect("a time is ASCII"));
    }
}

/// Returns a version vector for JSON: for each origin, the last of its ops.
pub(crate) fn vector(entries: impl IntoIterator<Item = Dot>) -> BTreeMap<String, u64> {
    entries.into_iter().map(|last| (last.origin.to_string(), last.counter)).collect()
}

/// Returns the id of an op's trace in hex; `None` if the trace was not recorded.
pub(crate) fn trace_id(trace: Option<TraceContext>) -> Option<String> {
    let trace = trace.filter(TraceContext::is_sampled)?;
    Some(format!("{:032x}", u128::from_be_bytes(trace.trace_id)))
}

/// Returns JSON with a final newline, so that responses don't run together in a terminal.
pub(crate) fn json_line(body: &impl Serialize) -> Vec<u8> {
    let mut bytes = serde_json::to_vec(body).expect("text, numbers, lists and maps by text become JSON");
    bytes.reserve_exact(1);
    bytes.push(b'\n');
    bytes
}

/// Returns a response with a JSON body that must not be cached.
pub(crate) fn json(body: &impl Serialize) -> Response {
    let mut response = Response::new(json_line(body).into());
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response
}

/// Returns a JSON response with a causal context.
pub(crate) fn json_with_context(body: &impl Serialize, context: &str) -> Response {
    let mut response = json(body);
    response.headers_mut().insert(CAUSAL_CONTEXT, context_value(context));
    response
}

/// Returns a JSON response to a read, with its causal context, and a header that warns if the node is still catching up.
pub(crate) fn json_of_state(catching_up: CatchingUp, body: &impl Serialize, context: &str) -> Response {
    let mut response = json_with_context(body, context);
    catching_up.set_header(response.headers_mut());
    response
}

/// Whether this node is catching up, after its start or through a state transfer. Reads may then lack older writes.
#[derive(Clone, Copy)]
pub(crate) struct CatchingUp(bool);

impl CatchingUp {
    /// Call this before taking the snapshot. Otherwise the node could catch up in between, and a stale snapshot would be reported
    /// as caught up.
    pub(crate) fn of(node: &NodeHandle) -> Self {
        Self(node.health().expects_older_writes())
    }

    /// Adds the header `Causeway-Catching-Up`.
    pub(crate) fn set_header(self, headers: &mut HeaderMap) {
        if self.0 {
            headers.insert(CAUSEWAY_CATCHING_UP, HeaderValue::from_static("1"));
        }
    }
}

pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
