//! Sessions: a request that carries a causal context is answered from a state that includes it. The answer carries
//! the context of that state.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::http::header::ToStrError;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use causeway_node::NodeHandle;
use causeway_protocol::causality::{CausalContext, VersionVector};
use causeway_protocol::format::context;
use tokio::time::Instant;

use crate::common::headers::{CAUSAL_CONTEXT, context_value, single};
use crate::common::options::HttpOptions;
use crate::common::problem::{Kind, Problem};

const PREFER: HeaderName = HeaderName::from_static("prefer");

/// How long a request waits for a context or for acknowledgements if it does not say.
const DEFAULT_WAIT: Duration = Duration::from_secs(2);

/// Why the session of a request can be refused.
pub(super) const REFUSALS: &[Kind] = &[Kind::BadContext, Kind::ContextNotReached];

/// The session of a request: its causal context, and how long it may wait.
pub(super) struct RequestSession {
    /// What the client has seen; `None` without the header.
    pub(super) context: Option<CausalContext>,
    deadline: Instant,
}

impl RequestSession {
    /// Parses the headers `Causal-Context` and `Prefer`.
    pub(super) fn of(headers: &HeaderMap, options: &HttpOptions) -> Result<Self, Problem> {
        let context = context(headers)?;
        Ok(Self { context, deadline: Instant::now() + wait(headers, options) })
    }

    /// How long the client is still willing to wait.
    pub(super) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Waits until the node's state includes what the client has seen. Snapshots must be taken after this.
    pub(super) async fn reached(&self, node: &NodeHandle) -> Result<(), Problem> {
        match &self.context {
            Some(context) => Ok(node.views().reached(&context.wait, self.left()).await?),
            None => Ok(()),
        }
    }
}

/// Parses the header `Causal-Context`.
fn context(headers: &HeaderMap) -> Result<Option<CausalContext>, Problem> {
    let bad = |why: &str| Problem::new(Kind::BadContext, format!("the header Causal-Context {why}"));
    let Some(value) = single(headers, CAUSAL_CONTEXT, || bad("is given more than once"))? else { return Ok(None) };
    let text = value.to_str().map_err(|_: ToStrError| bad("is not ASCII"))?;
    match context::decode(text) {
        Ok(context) => Ok(Some(context)),
        Err(error) => Err(bad(&format!("is not a context of this service: {error}"))),
    }
}

/// Returns how long the client is willing to wait: `Prefer: wait=SECONDS`, also with a fraction. An invalid preference
/// is ignored (RFC 7240, section 2).
pub(crate) fn wait(headers: &HeaderMap, options: &HttpOptions) -> Duration {
    let preferences = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    let wishes = preferences.flat_map(|value| value.split(',')).filter_map(|preference| {
        // A preference can have parameters after a semicolon. `wait` has none that are known.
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

/// A context, as text and as a header.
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

/// Caches the context of the current state. All reads until the next commit return the same one, so it is encoded once.
pub(super) struct StateContexts(ArcSwap<StateContext>);

impl StateContexts {
    pub(super) fn new() -> Self {
        Self(ArcSwap::from_pointee(StateContext::of(&VersionVector::new())))
    }

    /// Returns the context of the state at `vector`.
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
