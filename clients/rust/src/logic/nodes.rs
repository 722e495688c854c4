//! Chooses the node to ask, by the health of the nodes and the earlier attempts of a call.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use reqwest::Url;

use super::io::Failure;
use crate::error::{Error, Problem, ProblemKind};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
const FIRST_OUTAGE: Duration = Duration::from_secs(1);
const LONGEST_OUTAGE: Duration = Duration::from_secs(30);
/// The upper limit for a node's `Retry-After`.
const LONGEST_WAIT: Duration = Duration::from_secs(24 * 60 * 60);

/// The index of a node in the client's list.
pub(crate) type Node = usize;

/// The nodes of a client, in the given order, and which of them are probably unavailable.
///
/// Health only decides which node a call tries first. The call tries all nodes before it fails.
#[derive(Debug)]
pub(crate) struct Nodes {
    urls: Vec<String>,
    away: Mutex<BTreeMap<(Node, bool), Outage>>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    until: Instant,
    times: u32,
}

impl Nodes {
    pub(crate) fn new<U: AsRef<str>>(given: impl IntoIterator<Item = U>) -> Result<Self, Error> {
        let mut urls = Vec::new();
        for url in given {
            let url = base(url.as_ref())?;
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        if urls.is_empty() {
            return Err(Error::Unusable("no nodes are configured".to_owned()));
        }
        Ok(Self { urls, away: Mutex::default() })
    }

    pub(crate) fn urls(&self) -> &[String] {
        &self.urls
    }

    pub(crate) fn url(&self, node: Node) -> &str {
        &self.urls[node]
    }

    pub(crate) fn find(&self, url: &str) -> Option<Node> {
        self.urls.iter().position(|known| known == url)
    }

    /// Returns all nodes: first the available ones, beginning with `home`, then those that are expected back soonest.
    fn order(&self, home: Option<Node>, now: Instant, write: bool) -> Vec<Node> {
        let away = self.away();
        let until = |node, kind| away.get(&(node, kind)).map(|away| away.until).filter(|until| *until > now);
        let rank = |node: &Node| (until(*node, false).max(until(*node, write)), Reverse(Some(*node) == home), *node);
        let mut order: Vec<_> = (0..self.urls.len()).collect();
        order.sort_by_key(rank);
        order
    }

    /// Marks a node as unavailable, for a period that doubles with each failure. With `writes_only`, the mark applies only to writes.
    pub(crate) fn failed(&self, node: Node, now: Instant, at_least: Duration, writes_only: bool) {
        let mut away = self.away();
        let times = away.get(&(node, writes_only)).map_or(0, |away| away.times);
        let pause = doubled(FIRST_OUTAGE, times, LONGEST_OUTAGE).max(at_least.min(LONGEST_WAIT));
        away.insert((node, writes_only), Outage { until: now + pause, times: times.saturating_add(1) });
    }

    pub(crate) fn works(&self, node: Node, write: bool) {
        let mut away = self.away();
        away.remove(&(node, false));
        if write {
            away.remove(&(node, true));
        }
    }

    fn away(&self) -> MutexGuard<'_, BTreeMap<(Node, bool), Outage>> {
        // The map is usable after a panic: it only holds guesses about health.
        self.away.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn base(url: &str) -> Result<String, Error> {
    let is_base = |parsed: &Url| {
        matches!(parsed.scheme(), "http" | "https")
            && parsed.has_host()
            && parsed.query().is_none()
            && parsed.fragment().is_none()
    };
    match Url::parse(url) {
        Ok(parsed) if is_base(&parsed) => Ok(url.trim_end_matches('/').to_owned()),
        _ => Err(Error::Unusable(format!("{url:?} is not the URL of a node, such as http://127.0.0.1:8000"))),
    }
}

fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    (first * 2_u32.pow(times.min(10))).min(longest)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Ask(Node),
    Pause(Duration),
}

/// The attempts of one call: chooses the next node, the pause before it, and the final error.
#[derive(Debug)]
pub(crate) struct Tries {
    home: Option<Node>,
    pub(crate) deadline: Instant,
    write: bool,
    /// If set, the only node that may be asked. That node may have applied the write, or it has issued the watch's cursor.
    pub(crate) pinned: Option<Node>,
    failed: BTreeMap<Node, NodeBackoff>,
    refused: Option<Problem>,
}

#[derive(Debug)]
struct NodeBackoff {
    times: u32,
    not_before: Instant,
    error: AttemptError,
}

impl NodeBackoff {
    fn lacks_context(&self) -> Option<&Problem> {
        match &self.error {
            AttemptError::Problem(problem) if problem.kind() == ProblemKind::ContextNotReached => Some(problem),
            _ => None,
        }
    }

    fn is_away(&self) -> bool {
        matches!(&self.error, AttemptError::Failure(failure) if failure.silent || !failure.sent)
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AttemptError {
    #[error(transparent)]
    Failure(Failure),
    #[error(transparent)]
    Problem(Problem),
}

impl Tries {
    pub(crate) fn new(home: Option<Node>, deadline: Instant, write: bool) -> Self {
        Self { home, deadline, write, pinned: None, failed: BTreeMap::new(), refused: None }
    }

    /// Returns the node to ask now, or a pause to wait first. Returns `None` if no node is left, or the deadline leaves no time.
    pub(crate) fn next(&self, nodes: &Nodes, now: Instant) -> Option<Choice> {
        let order = match self.pinned {
            Some(node) => vec![node],
            None => self.left(nodes, now),
        };
        let wait = |node: Node| self.failed.get(&node).map_or(Duration::ZERO, |failed| failed.not_before - now);
        // If several nodes are ready, `min_by_key` returns the first in `order`.
        let node = order.into_iter().min_by_key(|node| wait(*node))?;
        let pause = wait(node);
        if !self.failed.is_empty() && now + pause >= self.deadline {
            return None;
        }
        Some(if pause.is_zero() { Choice::Ask(node) } else { Choice::Pause(pause) })
    }

    /// Returns the nodes that are still worth asking: all except those that lack the causal context. Once a node has lacked the
    /// context, the nodes that were not asked yet come first. If all remaining nodes are unreachable then, the list is empty.
    fn left(&self, nodes: &Nodes, now: Instant) -> Vec<Node> {
        let failed = |node: &Node| self.failed.get(node);
        let mut left = nodes.order(self.home, now, self.write);
        left.retain(|node| failed(node).and_then(NodeBackoff::lacks_context).is_none());
        if left.len() == nodes.urls().len() {
            return left;
        }
        if left.iter().all(|node| failed(node).is_some_and(NodeBackoff::is_away)) {
            return Vec::new();
        }
        left.sort_by_key(|node| failed(node).is_some());
        left
    }

    /// Records a failed attempt. The backoff before the next attempt at this node grows each time, and is at least `at_least`.
    pub(crate) fn failed(&mut self, node: Node, error: AttemptError, now: Instant, at_least: Duration, jitter: f64) {
        let times = self.failed.get(&node).map_or(0, |failed| failed.times);
        let pause = doubled(FIRST_PAUSE, times, LONGEST_PAUSE).mul_f64(0.5 + jitter / 2.0);
        let not_before = now + pause.max(at_least.min(LONGEST_WAIT));
        if let AttemptError::Problem(problem) = &error {
            self.refused = Some(problem.clone());
        }
        self.failed.insert(node, NodeBackoff { times: times.saturating_add(1), not_before, error });
    }

    /// Returns the most useful error: `ContextNotReached` if a node lacks the context, else the last rejection, else
    /// each node's failure.
    pub(crate) fn error(&self, nodes: &Nodes) -> Error {
        if let Some(problem) = self.failed.values().find_map(NodeBackoff::lacks_context).or(self.refused.as_ref()) {
            return problem.clone().into();
        }
        let reasons = self.failed.iter().map(|(node, failed)| (nodes.url(*node).to_owned(), failed.error.to_string()));
        Error::Unreachable { reasons: reasons.collect() }
    }

    pub(crate) fn reason(&self, node: Node) -> String {
        self.failed.get(&node).map_or_else(|| "no response in time".to_owned(), |failed| failed.error.to_string())
    }
}
