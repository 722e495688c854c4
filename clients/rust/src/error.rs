//! The errors of the client.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::Values;

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node refused the request. Nothing was changed.
    #[error(transparent)]
    Refused(Box<Problem>),
    /// No node answered in time. Nothing was changed.
    #[error("no node responds: {}", joined(reasons))]
    Unreachable {
        /// The last failure of each node that was tried, by URL.
        reasons: BTreeMap<String, String>,
    },
    /// A write was sent, but the client could not learn in time whether it was made.
    #[error(transparent)]
    OutcomeUnknown(Box<OutcomeUnknown>),
    /// The answer does not come from a Causeway node, or this crate does not understand it.
    #[error("invalid response: {0}")]
    BadAnswer(String),
    /// The node left out some siblings of a key: they are not text, or too large for one answer. Writing a merge of the other siblings
    /// would delete the omitted ones.
    #[error("{left_out} siblings of the key {key:?} are not text, or too large to be read with the others")]
    SiblingsLeftOut {
        /// The key.
        key: String,
        /// The number of siblings that were left out.
        left_out: u64,
    },
    /// A setting or an argument can't be used. Nothing was sent.
    #[error("{0}")]
    Unusable(String),
}

impl Error {
    /// Returns the refusal, if this is one.
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused(problem) => Some(problem),
            _ => None,
        }
    }

    /// Returns the kind of refusal, if this is one.
    pub fn kind(&self) -> Option<ProblemKind> {
        self.problem().map(Problem::kind)
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self::Refused(Box::new(problem))
    }
}

fn joined(reasons: &BTreeMap<String, String>) -> String {
    let told: Vec<_> = reasons.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
    told.join("; ")
}

/// A write that may have been made: its answer was lost, and its node did not come back in time.
///
/// The client did not send the write to another node, which could have made it twice. If you accept two equal siblings,
/// send `values` again with the same `idempotency_key`. This goes to any node, and a node that has received the first
/// write does not repeat it.
///
/// Another node could count an add twice. Repeat a write with adds only through a client that knows just `node`, within
/// ten minutes of the first attempt.
///
/// After [`delete_prefix`](crate::Session::delete_prefix), `values` and `idempotency_key` are empty: call it again.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the outcome of the write at {node} is unknown: {reason}")]
#[non_exhaustive]
pub struct OutcomeUnknown {
    /// The URL of the node to which the write was sent.
    pub node: String,
    /// The idempotency key of the write.
    pub idempotency_key: String,
    /// The values of the write.
    pub values: Values,
    /// Why the node did not tell the outcome.
    pub reason: String,
    /// The node's refusal to tell the outcome, if there was one.
    pub refusal: Option<Box<Problem>>,
}

/// A node's refusal, from its `application/problem+json`.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{title}{}{detail} ({problem_type}, {status} of {node})", if detail.is_empty() { "" } else { ": " })]
#[non_exhaustive]
pub struct Problem {
    /// The URL of the node that refused.
    pub node: String,
    /// The HTTP status.
    pub status: u16,
    /// The stable name of the problem, such as `/problems/value-too-long`; `about:blank` if it has none.
    pub problem_type: String,
    /// A summary for people.
    pub title: String,
    /// An explanation for people; may be empty.
    pub detail: String,
    /// All members of the JSON answer, such as `limit`.
    pub members: Map<String, Value>,
}

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The request is invalid, and no retry can help: an empty key, an unknown context, and the like.
    BadRequest,
    /// The node requires a token, or a different one.
    NotAllowed,
    /// A key, a value or the whole request is too large, or has too many keys; [`Problem::limit`] returns the limit.
    TooLarge,
    /// The key already has the maximum number of siblings. Read it, then write with the context of that read.
    TooManySiblings,
    /// Another write already has this idempotency key.
    IdempotencyKeyReused,
    /// The nodes that answer lack writes that the session has seen. After
    /// [`defer_context`](crate::Session::defer_context), the session continues with the state that they have.
    ContextNotReached,
    /// The nodes that answer can't do it now: they are overloaded, stopping, about to be removed, read-only, or out of
    /// disk space.
    Unavailable,
    /// Any other refusal.
    Other,
    /// An add found a value that is not a counter. Delete the key, or use another one.
    NotACounter,
    /// The write needs a newer release than a member of the cluster runs.
    /// [`Problem::members`] names it in `node` and `address`.
    NotSupportedYet,
    /// A read of elements found a value that is not a collection.
    NotACollection,
}

/// Writes of one origin that the session has seen and a node lacks.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Lack {
    /// The node that accepted them, with its incarnation.
    pub origin: String,
    /// How many of the origin's writes the session has seen.
    #[serde(default)]
    pub wanted: u64,
    /// How many of them the node has.
    #[serde(default)]
    pub have: u64,
    /// Whether another node may still supply them. If not, waiting can't help.
    #[serde(default = "yes")]
    pub obtainable: bool,
}

fn yes() -> bool {
    true
}

impl Problem {
    pub(crate) fn new(node: &str, status: u16, members: Map<String, Value>) -> Self {
        let text = |name: &str| members.get(name).and_then(Value::as_str).map(str::to_owned);
        Self {
            node: node.to_owned(),
            status,
            problem_type: text("type").unwrap_or_else(|| "about:blank".to_owned()),
            title: text("title").unwrap_or_else(|| format!("HTTP status {status}")),
            detail: text("detail").unwrap_or_default(),
            members,
        }
    }

    /// Returns the kind of the refusal.
    pub fn kind(&self) -> ProblemKind {
        match (self.problem_type.as_str(), self.status) {
            ("/problems/too-many-siblings", _) => ProblemKind::TooManySiblings,
            ("/problems/idempotency-key-reused", _) => ProblemKind::IdempotencyKeyReused,
            ("/problems/context-not-reached", _) => ProblemKind::ContextNotReached,
            ("/problems/not-a-counter", _) => ProblemKind::NotACounter,
            ("/problems/not-a-collection", _) => ProblemKind::NotACollection,
            ("/problems/not-supported-yet", _) => ProblemKind::NotSupportedYet,
            (_, 400 | 415 | 422) => ProblemKind::BadRequest,
            (_, 401 | 403) => ProblemKind::NotAllowed,
            (_, 413) => ProblemKind::TooLarge,
            (_, 429 | 503 | 507) => ProblemKind::Unavailable,
            _ => ProblemKind::Other,
        }
    }

    /// Returns the limit that the request exceeded, if there is one.
    pub fn limit(&self) -> Option<u64> {
        self.members.get("limit").and_then(Value::as_u64)
    }

    /// Returns the id of the trace of the failure, if there is one.
    pub fn trace_id(&self) -> Option<&str> {
        self.members.get("trace_id").and_then(Value::as_str)
    }

    /// Returns the writes that the node lacks, for [`ProblemKind::ContextNotReached`].
    pub fn lacking(&self) -> Vec<Lack> {
        let lacking = self.members.get("lacking").and_then(Value::as_array);
        lacking.into_iter().flatten().filter_map(|lack| Lack::deserialize(lack).ok()).collect()
    }
}
