//! The code that all write routes share: parsing headers and parameters, waiting, and building the response.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Instant;

use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use causeway_net::shards::{Shard, Sharding, slot_of};
use causeway_node::NodeHandle;
use causeway_protocol::causality::{CausalContext, Dot};
use causeway_protocol::format::context;
use causeway_protocol::replica::{AcceptedWrite, IdempotentRequest, Replaces, TraceContext, Write, WriteResults};
use causeway_protocol::types::key_name::{database_of, name_of};
use causeway_protocol::types::{Change, Key};
use causeway_status::FindingKind;
use causeway_util::budget::Reservation;
use serde::Serialize;
use tracing::Span;
use utoipa::ToSchema;

use super::DataState;
use super::session::RequestSession;
use crate::common::body;
use crate::common::options::HttpOptions;
use crate::common::problem::{self, Kind, Problem};
use crate::common::{headers, query, spans, view};

/// Why the headers and parameters of a write can be rejected.
pub(super) const REFUSALS: &[Kind] = &[
    Kind::NotSupported,
    Kind::BadHeader,
    Kind::BadParameter,
    Kind::ContextNeeded,
    Kind::TooManyAcks,
    Kind::CollectionTooLarge,
    Kind::WrongShard,
];

const MAX_DOT_CHARS: usize = 48;

const UNORDERED_WARNING: &str = "this write has bypassed the order of an ordered database, so it can take a held lock or repeat an id: use the Redis protocol";

/// The options of a write, from its headers and parameters. The keys and values are passed separately.
pub(super) struct WriteRequest<'a> {
    state: &'a DataState,
    pub(super) idempotency_key: Option<Arc<str>>,
    pub(super) session: RequestSession,
    pub(super) replaces: Replaces,
    acks: usize,
    trace: Option<TraceContext>,
}

impl<'a> WriteRequest<'a> {
    /// Parses the headers. The caller must then call [`set_parameters`](Self::set_parameters).
    pub(super) fn of(state: &'a DataState, headers: &HeaderMap) -> Result<Self, Problem> {
        headers::no_conditions(headers)?;
        Ok(Self {
            state,
            idempotency_key: headers::idempotency_key(headers)?,
            session: RequestSession::of(headers, &state.options)?,
            replaces: Replaces::Held,
            acks: 1,
            trace: spans::of_write(headers),
        })
    }

    pub(super) fn set_parameters(&mut self, replaces: Option<&str>, acks: Option<&str>) -> Result<(), Problem> {
        self.replaces = replaces_of(replaces, self.session.context.as_ref())?;
        if let Some(acks) = acks {
            self.acks = acks_of(acks, self.state.node.members().count)?;
        }
        Ok(())
    }

    /// Waits for the client's causal context, writes the entries, and waits for acknowledgements. `held` is the reservation for
    /// the memory of the entries.
    pub(super) async fn submit(self, entries: Vec<(Key, Change)>, held: Reservation) -> Result<WriteOutcome, Problem> {
        if let Some(sharding) = &self.state.options.sharding {
            entries.iter().try_for_each(|(key, _)| check_shard(sharding, key))?;
        }
        self.submit_stored(entries, held).await
    }

    /// Like [`submit`](Self::submit), but does not check that the keys belong to this shard. Use it for keys that the node has
    /// found in its own store. After a restore, such keys may belong to other shards.
    pub(super) async fn submit_stored(
        self,
        entries: Vec<(Key, Change)>,
        held: Reservation,
    ) -> Result<WriteOutcome, Problem> {
        let DataState { node, options, .. } = self.state;
        spans::record_key(options, entries.first().map(|(key, _)| &**key));
        let needs_data = |(key, change): &(Key, Change)| {
            !matches!(change, Change::Set(..)) && !node.caches().configured().has_key(key)
        };
        if node.health().is_loading() && entries.iter().any(needs_data) {
            node.health().until_loaded().await?;
        }
        self.session.reached(node).await?;
        let has_touches = entries.iter().any(|(_, change)| matches!(change, Change::Touch(_)));
        let context = &self.session.context;
        let once =
            self.idempotency_key.map(|key| IdempotentRequest { key, context: context.clone().unwrap_or_default() });
        let ordered_keys = ordered_keys(node, &entries);
        let began = Instant::now();
        let AcceptedWrite { dot, context, replayed, results } =
            node.write(Write { replaces: self.replaces, trace: self.trace, once, ..Write::new(entries) }).await?;
        if !replayed {
            options.metrics.shared().writes.observe(began.elapsed().as_secs_f64());
            for key in ordered_keys.values() {
                let text = "clients have written over HTTP, although the database is ordered";
                self.state.inspector.incidents().record(FindingKind::HttpWriteToOrdered, text, Some(key), 1);
            }
        }
        spans::record_dot(dot);
        drop(held);

        // The write is on this node's disk. With `acks=1`, there is nothing else to wait for.
        let own = node.members().own;
        let mut durable_on = vec![own.0];
        if self.acks > 1 {
            let mut holders = node.views().durable_on(dot, self.acks, self.session.left()).await;
            holders.insert(own);
            durable_on = holders.into_iter().map(|node| node.0).collect();
        }
        let status = if durable_on.len() >= self.acks { StatusCode::OK } else { StatusCode::ACCEPTED };
        let warning = (!ordered_keys.is_empty()).then_some(UNORDERED_WARNING);
        Ok(WriteOutcome {
            dot,
            context: context::encode(&context),
            durable_on,
            status,
            replayed,
            results,
            has_touches,
            warning,
            trace_url: trace_url(options, self.trace.filter(|_| !replayed)),
        })
    }
}

fn check_shard(sharding: &Sharding, key: &str) -> Result<(), Problem> {
    let slot = slot_of(&name_of(key));
    let Some(Shard { name, .. }) = sharding.foreign_owner(slot) else { return Ok(()) };
    let key = problem::shown(key);
    let detail = format!("'{key}' has the slot {slot}: write it at a node of the cluster '{name}'");
    Err(Problem::new(Kind::WrongShard, detail).with("key", key).with("slot", slot).with("shard", name.as_str()))
}

/// Returns the URL at which a user can view the trace, if this node records the trace.
fn trace_url(options: &HttpOptions, trace: Option<TraceContext>) -> Option<String> {
    let url = options.traces_url.as_ref().filter(|_| !Span::current().is_disabled())?;
    Some(url.replace("{trace_id}", &view::trace_id(trace)?))
}

/// Returns the first key that the entries write in each ordered database that requires a quorum. An HTTP write bypasses Raft, so a
/// write to such a database causes a warning. Ordered databases that require no quorum accept concurrent writes anyway, so they
/// cause no warning.
fn ordered_keys(node: &NodeHandle, entries: &[(Key, Change)]) -> BTreeMap<usize, Key> {
    let mut keys = BTreeMap::new();
    if let Some(ordered) = node.ordering().settings().filter(|ordered| ordered.needs_majority) {
        for (key, _) in entries.iter().filter(|(key, _)| ordered.has(database_of(key))) {
            keys.entry(database_of(key)).or_insert_with(|| key.clone());
        }
    }
    keys
}

/// Rejects a large body before the client sends it, if admission would reject the write. The permit is dropped at once, so a body
/// that never arrives does not block other writes.
pub(super) fn admit_body(state: &DataState, headers: &HeaderMap) -> Result<(), Problem> {
    if let Some(bytes) = body::large_length(headers, &state.options.limits) {
        state.node.reserve(bytes).map_err(|error| Problem::from(error).closing())?;
    }
    Ok(())
}

pub(super) struct WriteOutcome {
    pub(super) dot: Dot,
    /// The client's next causal context.
    pub(super) context: String,
    pub(super) durable_on: Vec<u32>,
    status: StatusCode,
    replayed: bool,
    results: Option<Arc<WriteResults>>,
    has_touches: bool,
    pub(super) warning: Option<&'static str>,
    trace_url: Option<String>,
}

/// A write that is durable on this node.
#[derive(Serialize, ToSchema)]
#[schema(as = Written)]
pub(super) struct WriteAnswer<'a> {
    /// The id of the write.
    dot: String,
    context: &'a str,
    /// The ids of the nodes that are known to have the write on disk, in ascending order.
    durable_on: &'a [u32],
    /// The sum of each counter after the write, in decimal digits; only if the write adds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = BTreeMap<String, String>)]
    values: Option<BTreeMap<&'a str, String>>,
    /// The touched keys that had no value; only if the write touches keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>)]
    missing: Option<&'a [Key]>,
    /// A sentence for people; only if the write has a key of a database that requires a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    warning: Option<&'static str>,
    /// The page that shows the write's trace; only with `CAUSEWAY_TRACES_URL`, and if the trace is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    trace_url: Option<&'a str>,
}

impl WriteOutcome {
    pub(super) fn answer(&self) -> Response {
        let results = self.results.as_deref();
        let sums = results.map(|results| &results.sums).filter(|sums| !sums.is_empty());
        // Allocates the string once. `to_string` would reallocate it twice.
        let mut dot = String::with_capacity(MAX_DOT_CHARS);
        write!(dot, "{}", self.dot).expect("writing to memory can't fail");
        self.answer_with(&WriteAnswer {
            dot,
            context: &self.context,
            durable_on: &self.durable_on,
            values: sums.map(|sums| sums.iter().map(|(key, sum)| (&**key, sum.to_string())).collect()),
            missing: results.filter(|_| self.has_touches).map(|results| &*results.missing),
            warning: self.warning,
            trace_url: self.trace_url.as_deref(),
        })
    }

    /// Returns a response with the status and headers of this write.
    pub(super) fn answer_with(&self, body: &impl Serialize) -> Response {
        let mut response = view::json_with_context(body, &self.context);
        *response.status_mut() = self.status;
        if self.replayed {
            response.headers_mut().insert(headers::IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
        }
        view::set_expiry_header(response.headers_mut(), self.results.as_ref().and_then(|results| results.expires));
        response
    }
}

fn replaces_of(parameter: Option<&str>, context: Option<&CausalContext>) -> Result<Replaces, Problem> {
    match (parameter, context) {
        (None | Some("seen"), Some(context)) => Ok(Replaces::Seen(context.clone())),
        (None | Some("held"), _) => Ok(Replaces::Held),
        (Some("seen"), None) => {
            let detail = "replaces=seen needs the header Causal-Context, which says what the client has seen";
            Err(Problem::new(Kind::ContextNeeded, detail).with("parameter", "replaces"))
        }
        (Some(other), _) => Err(query::bad_value("replaces", other, "seen or held")),
    }
}

fn acks_of(value: &str, members: usize) -> Result<usize, Problem> {
    let wanted = match value {
        "all" => members,
        "majority" => causeway_protocol::replica::majority(members),
        number => {
            let digits = number.bytes().all(|byte| byte.is_ascii_digit());
            let count = number.parse().ok().filter(|count| digits && *count > 0);
            count.ok_or_else(|| query::bad_value("acks", value, "a number from 1, 'majority' or 'all'"))?
        }
    };
    if wanted > members {
        let detail = format!("{wanted} nodes can't acknowledge: the cluster has {members}");
        return Err(Problem::new(Kind::TooManyAcks, detail).with("parameter", "acks").with("limit", members));
    }
    Ok(wanted)
}
