//! One call of the API: its request, the meaning of its response, and its retries.
//!
//! A read is tried at any node until one responds. A write has an idempotency key. The client sends a write to another node only if no
//! earlier node can have applied it. Otherwise it retries at the same node, which recognizes the idempotency key.

use std::time::{Duration, Instant};

use reqwest::Url;
use serde_json::{Map, Value};

use super::io::{Answer, Io, Request};
use super::nodes::{AttemptError, Choice, Node, Nodes, Tries};
use crate::Values;
use crate::error::{Error, OutcomeUnknown, Problem, ProblemKind};

pub(crate) const CONTEXT: &str = "causal-context";
/// The longest timeout of a call. Nodes forget idempotency keys after ten minutes, so a later retry would be a second write.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(300);
/// If a request lets the node wait, this much of the timeout is reserved for the response to travel back.
const RETURN_TRIP: Duration = Duration::from_secs(1);
const SHORTEST: Duration = Duration::from_millis(1);
const USER_AGENT: &str = concat!(env!("CARGO_PKG_NAME"), "/", env!("CARGO_PKG_VERSION"));

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) nodes: Nodes,
    pub(crate) token: Option<String>,
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) wait: Duration,
    /// Returns a number between 0 and 1.
    pub(crate) jitter: fn() -> f64,
}

pub(crate) fn checked_timeout(timeout: Duration) -> Result<Duration, Error> {
    if timeout.is_zero() || timeout > LONGEST_TIMEOUT {
        let longest = LONGEST_TIMEOUT.as_secs();
        return Err(Error::Unusable(format!("a timeout must be more than 0 and at most {longest} seconds")));
    }
    Ok(timeout)
}

pub(crate) fn checked_header(name: &str, text: &str) -> Result<(), Error> {
    match text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        true => Ok(()),
        false => Err(Error::Unusable(format!("the {name} has invalid characters"))),
    }
}

/// Appends parameters to a path, which may already have some.
pub(crate) fn with_query(path: &str, pairs: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let mut url = Url::parse("http://node").expect("a constant URL is one");
    url.query_pairs_mut().extend_pairs(pairs);
    let separator = if path.contains('?') { '&' } else { '?' };
    match url.query() {
        Some(query) if !query.is_empty() => format!("{path}{separator}{query}"),
        _ => path.to_owned(),
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Write {
    pub(crate) values: Values,
    pub(crate) idempotency_key: String,
}

/// A call that can go to any node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// How long the node may wait for the causal context or for `acks`; `None` if the call needs no wait.
    pub(crate) wait: Option<Duration>,
    pub(crate) write: Option<Write>,
}

impl Call {
    pub(crate) fn get(path: String) -> Self {
        Self { method: "GET", path, headers: Vec::new(), body: Vec::new(), wait: None, write: None }
    }

    /// Sets the causal context, and how long the node may wait for it.
    pub(crate) fn set_context(&mut self, context: &str, wait: Duration) {
        self.headers.retain(|(name, _)| *name != CONTEXT);
        self.headers.push((CONTEXT, context.to_owned()));
        self.wait = Some(wait);
    }

    /// Tries the nodes, `home` first, until one responds with success. Returns that node and its response.
    pub(crate) async fn perform(
        &self,
        settings: &Settings,
        io: &impl Io,
        home: Option<Node>,
        deadline: Instant,
    ) -> Result<(Node, Answer), Error> {
        for (name, text) in &self.headers {
            checked_header(name, text)?;
        }
        let nodes = &settings.nodes;
        let write = self.write.is_some();
        let mut tries = Tries::new(home, deadline, write);
        while let Some(choice) = tries.next(nodes, io.now()) {
            let node = match choice {
                Choice::Ask(node) => node,
                Choice::Pause(pause) => {
                    io.sleep(pause).await;
                    continue;
                }
            };
            let outcome = io.send(self.request(settings, node, io.now(), deadline)).await;
            let now = io.now();
            let answer = match outcome {
                Ok(answer) => answer,
                Err(failure) => {
                    if write && failure.sent {
                        tries.pinned = Some(node);
                    }
                    nodes.failed(node, now, Duration::ZERO, false);
                    tries.failed(node, AttemptError::Failure(failure), now, Duration::ZERO, (settings.jitter)());
                    continue;
                }
            };
            let problem = problem_of(nodes.url(node), &answer);
            match judge(&answer, &problem, write) {
                Verdict::Done => {
                    nodes.works(node, write);
                    return Ok((node, answer));
                }
                // `TooManySiblings` proves that no earlier attempt was applied: the node would have recognized the idempotency key
                // instead of rejecting the write. After any other rejection, the outcome of an earlier attempt stays unknown.
                Verdict::Refused if problem.kind() == ProblemKind::TooManySiblings => return Err(problem.into()),
                Verdict::Refused => return Err(self.unknown(nodes, &tries, Some(&problem)).unwrap_or(problem.into())),
                Verdict::Unknown => tries.pinned = Some(node),
                Verdict::TryAgain => {}
            }
            let later = retry_after(&answer);
            // A node that only lacks this session's context is still healthy, so don't mark it as unavailable.
            if problem.kind() != ProblemKind::ContextNotReached {
                nodes.failed(node, now, later, takes_no_writes(&problem));
            }
            tries.failed(node, AttemptError::Problem(problem), now, later, (settings.jitter)());
        }
        Err(self.unknown(nodes, &tries, None).unwrap_or_else(|| tries.error(nodes)))
    }

    /// Returns `OutcomeUnknown` if this is a write that a node may have made.
    fn unknown(&self, nodes: &Nodes, tries: &Tries, refusal: Option<&Problem>) -> Option<Error> {
        let (node, write) = (tries.pinned?, self.write.as_ref()?);
        Some(Error::OutcomeUnknown(Box::new(OutcomeUnknown {
            node: nodes.url(node).to_owned(),
            idempotency_key: write.idempotency_key.clone(),
            values: write.values.clone(),
            reason: refusal.map_or_else(|| tries.reason(node), Problem::to_string),
            refusal: refusal.cloned().map(Box::new),
        })))
    }

    pub(crate) fn request(&self, settings: &Settings, node: Node, now: Instant, deadline: Instant) -> Request {
        let left = deadline.saturating_duration_since(now);
        let wait = self.wait.unwrap_or_default().min(left - RETURN_TRIP.min(left / 4));
        let answer_within = settings.attempt_timeout.max(wait + RETURN_TRIP).min(left).max(SHORTEST);
        let url = format!("{}{}", settings.nodes.url(node), self.path);
        let mut request = self.request_to(settings, url, answer_within, deadline);
        request.headers.extend(self.wait.map(|_| ("prefer", format!("wait={:.3}", wait.as_secs_f64()))));
        request
    }

    /// Returns the request for a complete URL. Ignores `path` and `wait`.
    pub(crate) fn request_to(&self, settings: &Settings, url: String, within: Duration, deadline: Instant) -> Request {
        let mut headers = vec![("user-agent", USER_AGENT.to_owned()), ("accept-encoding", "identity".to_owned())];
        if let Some(token) = &settings.token {
            headers.push(("authorization", format!("Bearer {token}")));
        }
        headers.extend(self.headers.iter().cloned());
        if !self.body.is_empty() && headers.iter().all(|(name, _)| *name != "content-type") {
            headers.push(("content-type", "application/json".to_owned()));
        }
        Request { method: self.method, url, headers, body: self.body.clone(), answer_within: within, deadline }
    }
}

/// The meaning of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Done,
    /// Every node would reject the request, at any time.
    Refused,
    /// The node did nothing. A retry may succeed: later at this node, or now at another one.
    TryAgain,
    /// The node may have made the write.
    Unknown,
}

/// Returns the problem in a response. If the body is not a problem document, the problem has no type.
pub(crate) fn problem_of(url: &str, answer: &Answer) -> Problem {
    let media_type = answer.header("content-type").and_then(|text| text.split(';').next()).map(str::trim);
    let members = match media_type {
        Some("application/problem+json") => serde_json::from_slice::<Map<String, Value>>(&answer.body).ok(),
        _ => None,
    };
    Problem::new(url, answer.status, members.unwrap_or_default())
}

/// Classifies a response by its status and its problem document.
pub(crate) fn judge(answer: &Answer, problem: &Problem, write: bool) -> Verdict {
    let is_transient = matches!(answer.status, 408 | 429);
    match answer.status {
        200 | 202 => return Verdict::Done,
        status if status < 500 && !is_transient => return Verdict::Refused,
        _ => {}
    }
    let is_lost = |problem: &Problem| problem.lacking().iter().any(|lack| !lack.obtainable);
    if problem.kind() == ProblemKind::ContextNotReached && is_lost(problem) {
        return Verdict::Refused;
    }
    let kind = problem.problem_type.as_str();
    // A problem without a type comes from a proxy in front of the node, so it proves nothing. A node's own 503 or 507 means that it
    // did not apply the write, unless the node is stopping.
    let is_not_made =
        kind.starts_with("/problems/") && matches!(answer.status, 503 | 507) && kind != "/problems/stopping";
    match is_not_made || is_transient || kind == "/problems/storage-unreadable" || !write {
        true => Verdict::TryAgain,
        false => Verdict::Unknown,
    }
}

/// Returns the delay in the `Retry-After` header. Returns zero if the header is missing or has a date.
pub(crate) fn retry_after(answer: &Answer) -> Duration {
    let text = answer.header("retry-after").unwrap_or_default();
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let seconds = text.parse().unwrap_or(if is_number { u64::MAX } else { 0 });
    Duration::from_secs(seconds)
}

fn takes_no_writes(problem: &Problem) -> bool {
    matches!(
        problem.problem_type.as_str(),
        "/problems/draining" | "/problems/read-only" | "/problems/too-many-incarnations"
    )
}
