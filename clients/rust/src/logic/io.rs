//! Requests to nodes, their outcomes, and the trait that sends them.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

/// The size limit of a response or an event: the largest write with every byte escaped, plus a margin.
pub(crate) const MAX_ANSWER_BYTES: usize = 256 << 20;

/// The network and the clock.
pub(crate) trait Io {
    /// The unread body of a response.
    type Body;

    fn now(&self) -> Instant;

    async fn sleep(&self, pause: Duration);

    /// Sends a request and reads the whole response.
    async fn send(&self, request: Request) -> Outcome;

    /// Sends a request. For a successful response, reads only the headers and returns the unread body. Reads any other response whole.
    async fn open(&self, request: Request) -> Result<(Answer, Option<Self::Body>), Failure>;

    /// Returns the next bytes of a body. Returns `None` if the body has ended, the connection broke, or nothing arrived
    /// `within` the timeout.
    async fn receive(&self, body: &mut Self::Body, within: Duration) -> Option<Bytes>;
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: &'static str,
    pub(crate) url: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// The timeout for the start of the response.
    pub(crate) answer_within: Duration,
    /// The time at which the response must be complete.
    pub(crate) deadline: Instant,
}

/// A response. Header names are in lower case.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }
}

/// The answer to one request is missing or incomplete.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Whether the node may have received the request.
    pub sent: bool,
    /// Whether the request timed out.
    pub(crate) silent: bool,
    pub(crate) reason: String,
    /// The underlying error. It is immutable, so `AssertUnwindSafe` is correct: a panic can't leave it in a bad state.
    pub(crate) cause: Option<Arc<AssertUnwindSafe<reqwest::Error>>>,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Failure {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.cause.as_ref()?.0)
    }
}

impl Failure {
    pub(crate) fn timeout(limit: Duration) -> Self {
        Self { sent: true, silent: true, reason: format!("no response within {} s", limit.as_secs_f32()), cause: None }
    }

    pub(crate) fn bad_answer(reason: impl ToString) -> Self {
        Self { sent: true, silent: false, reason: reason.to_string(), cause: None }
    }
}

pub(crate) type Outcome = Result<Answer, Failure>;
