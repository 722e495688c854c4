//! Requests to nodes, and their outcomes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The size limit of an answer or an event: the largest write with every byte escaped, and a reserve.
pub(crate) const MAX_ANSWER_BYTES: usize = 256 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: &'static str,
    pub(crate) url: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// The time limit until the answer begins.
    pub(crate) answer_within: Duration,
    /// The time at which the answer must be complete.
    pub(crate) deadline: Instant,
}

/// An answer. Header names are in lower case.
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
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// Whether the node may have received the request.
    pub sent: bool,
    /// Whether a time limit has passed.
    pub(crate) silent: bool,
    pub(crate) reason: String,
}

impl Failure {
    pub(crate) fn timeout(limit: Duration) -> Self {
        Self { sent: true, silent: true, reason: format!("no answer within {} s", limit.as_secs_f32()) }
    }

    pub(crate) fn bad_answer(reason: impl ToString) -> Self {
        Self { sent: true, silent: false, reason: reason.to_string() }
    }
}

pub(crate) type Outcome = Result<Answer, Failure>;
