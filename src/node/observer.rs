//! The interface through which telemetry, metrics and the status pages watch a node. The node's threads and the sender tasks call
//! it, so its methods must return at once and never fail.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{LinkId, OpRange, PeerChange, View, Visible};
use causeway_protocol::types::Key;
use tracing::Span;

/// Receives the events of a node. By default, each method ignores its event. When you add a method, forward it in [`ObserverPair`],
/// too.
pub trait Observer: Send + Sync + 'static {
    /// An op became visible on this node.
    fn visible(&self, _visible: &Visible) {}

    /// The ops after the log position `after`, up to and including `through`, are about to become visible.
    fn advancing(&self, _after: u64, _through: u64) {}

    /// A peer state shows that the peer now has these ops of this node. `by_state` is set if the peer got them in a state transfer.
    /// Each pair in `latencies` has a number of ops, and the time since this node accepted them. The pairs leave out ops whose
    /// acceptance time this process does not know.
    fn acknowledged(&self, _peer: NodeId, _ops: &[OpRange], _by_state: bool, _latencies: &[(u64, Duration)]) {}

    /// A peer became unreachable, or is back.
    fn peer(&self, _link: LinkId, _node: Option<NodeId>, _change: PeerChange) {}

    /// Two running processes have the id `node`, which may be this node's own. `seen` is `false` when the duplicate is gone.
    fn duplicate_id(&self, _node: NodeId, _seen: bool) {}

    /// An attempt to push to a peer begins; `ops` are as in [`PushAttempt::ops`]. Returns the attempt's tracing span, which is
    /// disabled if no observer traces it. Threads that serve requests must not call this, because it may read the log.
    fn trying(&self, _peer: Option<NodeId>, _address: &str, _ops: &[OpRange]) -> Span {
        Span::none()
    }

    fn tried(&self, _attempt: &PushAttempt) {}

    /// A commit of `ops` ops has succeeded. `took` is its duration.
    fn committed(&self, _ops: usize, _took: Duration) {}

    /// The delivery buffer, where received ops wait for their dependencies, is full ([`View::buffer_full`]) or has capacity again.
    fn delivery_buffer(&self, _view: &View) {}

    /// A node that is not a configured peer has sent a push, for the first time since the start.
    fn unknown_member(&self, _node: NodeId) {}

    /// The peers of these links are catching up through a state transfer. The owner calls this about once a second.
    fn catching_up(&self, _links: &[LinkId]) {}

    fn incident(&self, _incident: NodeIncident<'_>) {}
}

/// A fault that is a single event, not a lasting state. Operators should learn of it.
#[derive(Clone, Copy, Debug)]
pub enum NodeIncident<'a> {
    /// Consumers at two nodes have popped or received the same element of this key.
    DuplicateDelivery(&'a Key),
    LostUpdate(&'a Key),
    /// Two nodes have changed a key of an ordered database concurrently. `cause` says how that happened. It continues a sentence
    /// that begins like "At node 1, ".
    ConcurrentOrderedWrite {
        key: &'a Key,
        cause: &'static str,
    },
    /// The node can't tell whether both sides of a partition have written the same keys.
    UnknownOverlap,
    /// The disk was low, so the node reaped this many expired keys without waiting for all members.
    ForcedExpiry {
        keys: u64,
    },
    /// The caches are far over their limit.
    CacheExcess,
}

#[derive(Clone, Debug)]
pub struct PushAttempt {
    pub link: LinkId,
    /// The peer's id, if known.
    pub node: Option<NodeId>,
    pub address: Arc<str>,
    pub ended: SystemTime,
    /// The ops that the push carried. If the peer did not respond, the ops that wait to be sent to it.
    pub ops: Vec<OpRange>,
    /// `None` if the peer responded. Otherwise the `error.type` of the span (a short stable word such as `connect`, `timeout`,
    /// `misdirected`) and a sentence.
    pub error: Option<(&'static str, String)>,
    /// The span that [`Observer::trying`] returned.
    pub span: Span,
}

/// An observer that ignores everything.
pub struct NoObserver;

impl Observer for NoObserver {}

/// Calls the first observer, then the second.
pub struct ObserverPair(pub Arc<dyn Observer>, pub Arc<dyn Observer>);

impl Observer for ObserverPair {
    fn visible(&self, visible: &Visible) {
        self.0.visible(visible);
        self.1.visible(visible);
    }

    fn advancing(&self, after: u64, through: u64) {
        self.0.advancing(after, through);
        self.1.advancing(after, through);
    }

    fn acknowledged(&self, peer: NodeId, ops: &[OpRange], by_state: bool, latencies: &[(u64, Duration)]) {
        self.0.acknowledged(peer, ops, by_state, latencies);
        self.1.acknowledged(peer, ops, by_state, latencies);
    }

    fn peer(&self, link: LinkId, node: Option<NodeId>, change: PeerChange) {
        self.0.peer(link, node, change);
        self.1.peer(link, node, change);
    }

    fn duplicate_id(&self, node: NodeId, seen: bool) {
        self.0.duplicate_id(node, seen);
        self.1.duplicate_id(node, seen);
    }

    fn trying(&self, peer: Option<NodeId>, address: &str, ops: &[OpRange]) -> Span {
        let span = self.0.trying(peer, address, ops);
        if span.is_disabled() { self.1.trying(peer, address, ops) } else { span }
    }

    fn tried(&self, attempt: &PushAttempt) {
        self.0.tried(attempt);
        self.1.tried(attempt);
    }

    fn committed(&self, ops: usize, took: Duration) {
        self.0.committed(ops, took);
        self.1.committed(ops, took);
    }

    fn delivery_buffer(&self, view: &View) {
        self.0.delivery_buffer(view);
        self.1.delivery_buffer(view);
    }

    fn unknown_member(&self, node: NodeId) {
        self.0.unknown_member(node);
        self.1.unknown_member(node);
    }

    fn catching_up(&self, links: &[LinkId]) {
        self.0.catching_up(links);
        self.1.catching_up(links);
    }

    fn incident(&self, incident: NodeIncident<'_>) {
        self.0.incident(incident);
        self.1.incident(incident);
    }
}
