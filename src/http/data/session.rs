//! Causal sessions. If a request carries a causal context, the node serves it from a state that includes that context. The
//! response carries the context of that state.
//!
//! A context names only durable ops. Otherwise a power failure could lose one of its ops, and no node could ever reach the
//! context. Writes to cache databases are synced late. So a read of a cache database waits for a sync, and any other read omits
//! these writes from its context. Ordered writes can be synced late, too, but they are durable in the Raft journals.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use causeway_node::{KeyPart, MAX_LOADED_RECORDS, NodeHandle, WantedRecord};
use causeway_protocol::causality::{CausalContext, NodeId, VersionVector};
use causeway_protocol::format::context;
use causeway_protocol::replica::DatabaseSet;
use causeway_protocol::types::{Key, ShownValue};
use causeway_storage::Snapshot;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::DataState;
use crate::common::headers::{causal_context, context_value};
use crate::common::options::HttpOptions;
use crate::common::problem::{Kind, Problem};
use crate::common::view::CatchingUp;

const PREFER: HeaderName = HeaderName::from_static("prefer");

/// How long a request without `Prefer: wait` waits for its causal context or for acknowledgements.
const DEFAULT_WAIT: Duration = Duration::from_secs(2);

/// Why a request can be rejected because of its causal session.
pub(super) const REFUSALS: &[Kind] = &[Kind::BadContext, Kind::ContextNotReached, Kind::CatchingUp];

/// What a request asks for to get causal consistency: the client's causal context, and how long the request may wait.
#[derive(Clone)]
pub(super) struct RequestSession {
    /// The ops that the client has seen; `None` without the header `Causal-Context`.
    pub(super) context: Option<CausalContext>,
    deadline: Instant,
}

impl RequestSession {
    /// Parses the headers `Causal-Context` and `Prefer`.
    pub(super) fn of(headers: &HeaderMap, options: &HttpOptions) -> Result<Self, Problem> {
        let context = causal_context(headers)?;
        Ok(Self { context, deadline: Instant::now() + wait(headers, options) })
    }

    /// Returns the time until the request's deadline.
    pub(super) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Waits until the node's state includes the ops that the client has seen. Call this before taking a snapshot.
    pub(super) async fn reached(&self, node: &NodeHandle) -> Result<(), Problem> {
        node.health().until_recovered().await;
        match &self.context {
            Some(context) => Ok(node.views().reached(&context.wait, self.left()).await?),
            None => Ok(()),
        }
    }

    /// Like [`state`](Self::state), for a caller on a blocking thread. A read of many keys takes its snapshot on that thread, so
    /// that it holds no snapshot while it waits for a permit.
    pub(super) fn blocking_state(&self, state: &DataState, scope: ReadScope<'_>) -> Result<SessionState, Problem> {
        Handle::current().block_on(self.state(state, scope))
    }

    /// Returns a snapshot and its causal context, for a read of keys in `scope`. First call [`reached`](Self::reached), which waits
    /// until the node has the ops that the client has seen.
    pub(super) async fn state(&self, state: &DataState, scope: ReadScope<'_>) -> Result<SessionState, Problem> {
        let DataState { node, contexts, .. } = state;
        scope.check_loaded(node).await?;
        let catching_up = CatchingUp::of(node);
        let snapshot = node.snapshot()?;
        let context = match snapshot.last_synced() {
            None => contexts.of(snapshot.vector()),
            // Without caches, only ops of the consensus group are unsynced. A power failure can't lose those.
            Some(_) if node.caches().configured().is_empty() => contexts.of(snapshot.vector()),
            Some(_) if scope.meets(node.caches().configured()) => {
                Box::pin(node.views().until_synced(snapshot.position())).await;
                contexts.of(snapshot.vector())
            }
            Some(synced) => {
                let (mut vector, ancestry) = (synced.clone(), node.view().ancestry.clone());
                ancestry.join(&mut vector, &snapshot.vector().entries_of(NodeId::GROUP).collect());
                self.context.iter().for_each(|seen| ancestry.join(&mut vector, &seen.wait));
                contexts.of(&vector)
            }
        };
        if !node.caches().configured().is_empty() {
            scope.record_use(node);
        }
        Ok(SessionState { catching_up, snapshot, context })
    }
}

/// If disk reads are currently slow, has the read pool load the values of these keys into the store's memory caches. Call this
/// before the request takes its snapshot.
pub(super) async fn load_values(node: &NodeHandle, keys: &[Key]) -> Result<(), Problem> {
    if !node.disk_reads().are_slow() {
        return Ok(());
    }
    let wanted = |key: &Key| WantedRecord { key: key.clone(), part: KeyPart::Value };
    Ok(node.disk_reads().load(keys.len(), || keys.iter().take(MAX_LOADED_RECORDS).map(wanted).collect()).await?)
}

/// The keys that a request may read.
#[derive(Clone, Copy)]
pub(super) enum ReadScope<'a> {
    Key(&'a str),
    Keys(&'a [Key]),
    Prefix(&'a str),
}

impl ReadScope<'_> {
    /// Rejects a read at a node that is still loading the cluster's data. The read is allowed if each of its keys is in a cache
    /// database, or already holds a string on this node.
    pub(super) async fn check_loaded(self, node: &NodeHandle) -> Result<(), Problem> {
        if node.health().is_loading() && !self.is_held(node)? {
            node.health().until_loaded().await?;
        }
        Ok(())
    }

    fn is_held(self, node: &NodeHandle) -> Result<bool, Problem> {
        let caches = node.caches().configured();
        let snapshot = node.snapshot()?;
        let is_held = |key: &str| -> Result<bool, Problem> {
            let shown = snapshot.records().siblings_in_line(key)?.blanked().show(node.cluster_time());
            let is_string = !shown.is_empty() && shown.iter().all(|it| matches!(it.value, ShownValue::String(_)));
            Ok(caches.has_key(key) || is_string)
        };
        match self {
            Self::Key(key) => is_held(key),
            Self::Keys(keys) => keys.iter().try_fold(true, |all, key| Ok(all && is_held(key)?)),
            Self::Prefix(prefix) => Ok(!DatabaseSet(!caches.0).may_have_prefix(prefix)),
        }
    }

    fn meets(self, caches: DatabaseSet) -> bool {
        match self {
            Self::Key(key) => caches.has_key(key),
            Self::Keys(keys) => keys.iter().any(|key| caches.has_key(key)),
            Self::Prefix(prefix) => caches.may_have_prefix(prefix),
        }
    }

    /// Marks the keys as recently read, which delays their eviction from a cache. A listing by prefix marks none.
    fn record_use(self, node: &NodeHandle) {
        let record = |key: &str| node.caches().record_use(key);
        match self {
            Self::Key(key) => record(key),
            Self::Keys(keys) => keys.iter().for_each(|key| record(key)),
            Self::Prefix(_) => {}
        }
    }
}

/// A snapshot of the keys, and the causal context that a read of this snapshot returns.
pub(super) struct SessionState {
    pub(super) catching_up: CatchingUp,
    pub(super) snapshot: Arc<dyn Snapshot>,
    pub(super) context: Arc<StateContext>,
}

/// Returns how long the client is willing to wait: `Prefer: wait=SECONDS`, also with a fraction. An invalid preference
/// is ignored (RFC 7240, section 2).
pub(crate) fn wait(headers: &HeaderMap, options: &HttpOptions) -> Duration {
    let preferences = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    let wishes = preferences.flat_map(|value| value.split(',')).filter_map(|preference| {
        // A preference can have parameters after a semicolon. `wait` defines none, so they are ignored.
        let (name, wish) = preference.split(';').next()?.split_once('=')?;
        seconds(wish.trim().trim_matches('"')).filter(|_| name.trim().eq_ignore_ascii_case("wait"))
    });
    wishes.into_iter().next().map_or(DEFAULT_WAIT, |wish| wish.min(options.max_wait))
}

fn seconds(text: &str) -> Option<Duration> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    // Only digits and dots: no sign, exponent or infinity. Numbers too large for a `Duration` become the longest one.
    let seconds: f64 = text.parse().ok().filter(|_| plain)?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

/// The causal context that stands for a version vector, encoded as text and as a header value.
pub(super) struct StateContext {
    vector: VersionVector,
    pub(super) text: String,
    pub(super) header: HeaderValue,
}

impl StateContext {
    fn of(vector: &VersionVector) -> Self {
        let text = context::encode(&CausalContext::of_state(vector.clone()));
        let header = context_value(&text);
        Self { vector: vector.clone(), text, header }
    }
}

/// Caches the encoded causal context of the node's current version vector. All reads until the next commit return the same context,
/// so it is encoded once.
pub(super) struct StateContexts(ArcSwap<StateContext>);

impl StateContexts {
    pub(super) fn new() -> Self {
        Self(ArcSwap::from_pointee(StateContext::of(&VersionVector::new())))
    }

    /// Returns the encoded causal context for `vector`. Encodes it only if `vector` differs from that of the last call.
    pub(super) fn of(&self, vector: &VersionVector) -> Arc<StateContext> {
        let last = self.0.load();
        if last.vector == *vector {
            return Arc::clone(&last);
        }
        let context = Arc::new(StateContext::of(vector));
        self.0.store(context.clone());
        context
    }
}
