//! The observer that the node and its senders call. Its methods return at once, and leave the work on spans to another thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant, SystemTime};

use causeway_node::{Observer, PushAttempt};
use causeway_protocol::causality::{Dot, NodeId};
use causeway_protocol::replica::{LinkId, OpRange, PeerChange, View, Visible};
use parking_lot::Mutex;
use prometheus::IntCounter;
use tracing::Span;

use super::recorded::{RecordedOps, SampledOp};
use super::spans::{name, push};
use super::worker::SpanEvent;
use crate::START_TIMEOUT;

/// The queue of the thread that makes spans.
pub(super) struct SpanQueue {
    pub(super) recorded: Arc<RecordedOps>,
    pub(super) events: SyncSender<SpanEvent>,
    /// Counts the events that were dropped because the queue was full.
    pub(super) lost: IntCounter,
}

impl SpanQueue {
    fn send(&self, event: SpanEvent) {
        if self.events.try_send(event).is_err() {
            self.lost.inc();
        }
    }
}

/// The `error.type` of a push that the peer rejected because it lists this node as removed.
const REMOVED: &str = "removed";

const UNREACHABLE: [&str; 3] = ["lookup", "connect", "connect-timeout"];

/// Logs events, and passes them to the thread that makes spans if there is one.
pub(super) struct TelemetryObserver {
    /// The id of this node.
    own: NodeId,
    pub(super) spans: Option<SpanQueue>,
    /// The last failure of each link. It is logged as the reason when the peer becomes unreachable.
    failures: Mutex<BTreeMap<LinkId, AttemptFailure>>,
    /// Links whose peer lists this node as removed, and for which that was logged.
    removed: Mutex<BTreeSet<LinkId>>,
    started: Instant,
    /// The links that need no warning about a missing first response: the peer has responded, or the warning was already logged.
    known: Mutex<BTreeSet<LinkId>>,
    /// Since when the delivery buffer, where received ops wait for their dependencies, has been full.
    full_since: Mutex<Option<Instant>>,
}

struct AttemptFailure {
    address: String,
    error_type: &'static str,
    message: String,
}

impl TelemetryObserver {
    pub(super) fn new(own: NodeId, spans: Option<SpanQueue>) -> Self {
        Self {
            own,
            spans,
            failures: Mutex::default(),
            removed: Mutex::default(),
            started: Instant::now(),
            known: Mutex::default(),
            full_since: Mutex::default(),
        }
    }

    /// Warns once about a peer that has not responded within [`START_TIMEOUT`] after this node's start.
    fn record_first_answer(&self, attempt: &PushAttempt) {
        let is_decided = attempt.error.is_none() || self.started.elapsed() >= START_TIMEOUT;
        if is_decided
            && self.known.lock().insert(attempt.link)
            && let Some((error_type, error)) = &attempt.error
        {
            let address = &*attempt.address;
            tracing::warn!(address, error.type = error_type, error, "the peer at {address} has been unreachable since this node's start");
        }
    }

    fn record_failure(&self, attempt: &PushAttempt) {
        let Some((error_type, message)) = &attempt.error else { return };
        tracing::debug!(address = &*attempt.address, error.type = error_type, error = message, "an attempt to reach a peer failed");
        let failure = AttemptFailure { address: attempt.address.to_string(), error_type, message: message.clone() };
        self.failures.lock().insert(attempt.link, failure);
    }

    /// Warns when a peer rejects a push because it lists this node as removed. Does not warn again until that peer has accepted a
    /// push.
    fn record_removed(&self, attempt: &PushAttempt) {
        let mut removed = self.removed.lock();
        match &attempt.error {
            None => drop(removed.remove(&attempt.link)),
            Some((error_type, message)) if *error_type == REMOVED && removed.insert(attempt.link) => tracing::warn!(
                address = &*attempt.address,
                "{message}: it rejects this node's writes. If that is intended, stop this node. Otherwise remove this \
                 node's id from the peer's CAUSEWAY_REMOVED"
            ),
            Some(_) => {}
        }
    }
}

impl Observer for TelemetryObserver {
    fn visible(&self, visible: &Visible) {
        let Some(span_queue) = &self.spans else { return };
        match (visible.from, SampledOp::of(&visible.op)) {
            (None, _) => span_queue.recorded.record(&visible.op),
            (Some(from), Some(op)) => {
                let Visible { received, is_late, .. } = *visible;
                span_queue.send(SpanEvent::Applied { op, from, received, is_late, at: SystemTime::now() });
            }
            (Some(_), None) => {}
        }
    }

    fn acknowledged(&self, peer: NodeId, ops: &[OpRange], by_state: bool, _: &[(u64, Duration)]) {
        let Some(span_queue) = &self.spans else { return };
        span_queue.send(SpanEvent::Acknowledged { peer, ops: ops.to_vec(), by_state, at: SystemTime::now() });
    }

    fn peer(&self, link: LinkId, node: Option<NodeId>, change: PeerChange) {
        let failures = self.failures.lock();
        let failure = failures.get(&link);
        let address = failure.map_or("", |failure| &failure.address);
        let peer = node.map_or_else(|| address.to_owned(), name);
        match change {
            PeerChange::Unreachable => {
                let (error_type, error) =
                    failure.map_or(("", ""), |failure| (failure.error_type, failure.message.as_str()));
                let mut known = self.known.lock();
                if UNREACHABLE.contains(&error_type) && !known.contains(&link) {
                    tracing::info!(peer, address, error.type = error_type, error, "peer {peer} is unreachable; it may still be starting");
                } else {
                    known.insert(link);
                    tracing::warn!(peer, address, error.type = error_type, error, "peer {peer} is unreachable");
                }
            }
            PeerChange::Back { unreachable_ms, lacks } => {
                let seconds = unreachable_ms as f64 / 1e3;
                tracing::info!(
                    peer,
                    address,
                    away_ms = unreachable_ms,
                    lacks,
                    "peer {peer} is reachable again after {seconds:.1} s, lacks {lacks} ops"
                );
            }
        }
    }

    fn duplicate_id(&self, node: NodeId, seen: bool) {
        let own = self.own == node;
        match (seen, own) {
            (true, true) => tracing::warn!(
                twin = node.0,
                "duplicate node id: another running process has the id of this node, {node}. A copy of its data was \
                 started, or a second node was given that id. The writes of both are kept. Stop one of them; to run it \
                 again, give it a new id and an empty data directory"
            ),
            (true, false) => tracing::warn!(
                twin = node.0,
                "duplicate node id: two running processes have the id {node}. Stop one of them. The writes of both are kept"
            ),
            (false, _) => tracing::info!(twin = node.0, "the node id {node} is no longer duplicated"),
        }
    }

    fn trying(&self, peer: Option<NodeId>, address: &str, ops: &[OpRange]) -> Span {
        let recorded = self.spans.as_ref().map(|span_queue| span_queue.recorded.first_of(ops)).unwrap_or_default();
        push(self.own, &peer.map_or_else(|| address.to_owned(), name), address, &recorded)
    }

    fn tried(&self, attempt: &PushAttempt) {
        let _entered = attempt.span.enter();
        self.record_failure(attempt);
        self.record_first_answer(attempt);
        self.record_removed(attempt);
        if let Some(span_queue) = &self.spans {
            span_queue.send(SpanEvent::Tried(Box::new(attempt.clone())));
        }
    }

    fn unknown_member(&self, node: NodeId) {
        tracing::warn!(
            node = node.0,
            "node {node} pushes to this node and is not in its CAUSEWAY_PEERS: this node accepts its writes and sends \
             it none. `causeway members` shows which nodes list it"
        );
    }

    fn delivery_buffer(&self, view: &View) {
        let mut since = self.full_since.lock();
        let ops = view.waiting_ops;
        if view.buffer_full {
            *since = Some(Instant::now());
            let waits_for = view.waiting_for.iter().map(Dot::to_string).collect::<Vec<_>>().join(",");
            tracing::warn!(
                ops,
                bytes = view.waiting_bytes,
                waits_for,
                "the delivery buffer is full: {ops} ops wait for dependencies; the node rejects more until some arrive"
            );
        } else {
            let seconds = since.take().map_or(0.0, |since| since.elapsed().as_secs_f64());
            tracing::info!(ops, "the delivery buffer is no longer full after {seconds:.1} s");
        }
    }
}
