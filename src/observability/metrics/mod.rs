//! Metrics of one node, for Prometheus. A metric's help text is its documentation for users.
//!
//! [`NodeMetrics`] is an [`Observer`] of the node and counts its events. `collector` reads the node's current state at
//! each scrape. [`process`] adds memory, threads and open files. `main` creates the registry for all of them.
//! [`watches`] logs when an overload or a lack of disk space begins and ends.
//!
//! Counting never waits and takes bounded memory, because each label has a fixed set of values. For example, `peer` is
//! a configured id or address. A label must never contain a key or any other text from a client.

pub mod clock;
mod collector;
pub mod process;
mod scrape;
pub mod watches;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use causeway_node::{NodeOptions, Observer, PushAttempt, wall_now};
use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{OpRange, Visible};
use causeway_status::Inspector;
use collector::NodeCollector;
use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter, IntCounterVec, Opts, Registry};

use crate::register::{counter, counter_by, histogram};

/// Histogram buckets for commits. They cover fast disks and disks that hang.
const COMMIT_SECONDS: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0];
const COMMIT_OPS: [f64; 13] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 2048.0, 4096.0];
/// Histogram buckets for replication. They range from the clock's resolution to a partition that lasts a day.
const REPLICATION_SECONDS: [f64; 18] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0, 300.0, 1800.0, 7200.0, 86400.0,
];

/// The value of the label `outcome` for a successful push.
const OK: &str = "ok";

/// Counts what a node does.
pub struct NodeMetrics {
    commit_seconds: Histogram,
    commit_ops: Histogram,
    apply_seconds: Histogram,
    peers: Vec<PeerMetrics>,
    options: NodeOptions,
    /// The revision of the source that this program was built from, if it is known.
    revision: Option<&'static str>,
    /// The timestamp of the newest visible op, in milliseconds.
    newest_timestamp: AtomicU64,
    /// The timestamp of the newest op that this node has written, in milliseconds.
    newest_own_timestamp: AtomicU64,
    started: WallMs,
}

struct PeerMetrics {
    /// The peer's name in labels, which stays the same while this process runs.
    label: String,
    /// The peer's id, if it is known.
    node: Mutex<Option<NodeId>>,
    acknowledged_seconds: Histogram,
    /// The attempts to push, by outcome.
    pushes: IntCounterVec,
    pushed_ops: IntCounter,
}

impl PeerMetrics {
    /// `node` is `None` if only the peer's address is configured, without its id.
    fn register(registry: &Registry, node: Option<NodeId>, address: &str) -> Self {
        let label = node.map_or_else(|| address.to_owned(), |node| format!("node{node}"));
        let opts = |name, help| Opts::new(name, help).const_label("peer", label.clone());
        let latency = opts("causeway_acknowledgement_latency_seconds", "Time until the peer acknowledged a write.");
        let pushed_ops = opts("causeway_pushed_ops_total", "Ops in pushes that the peer responded to.");
        let pushes = opts("causeway_pushes_total", "Attempts to push to the peer, by outcome: ok or an error.type.");

        Self {
            label,
            node: Mutex::new(node),
            acknowledged_seconds: histogram(registry, latency, &REPLICATION_SECONDS),
            pushes: counter_by(registry, pushes, "outcome", &[OK]),
            pushed_ops: counter(registry, pushed_ops),
        }
    }
}

impl NodeMetrics {
    /// Registers the metrics. Each node needs a registry of its own.
    pub fn register(registry: &Registry, options: NodeOptions, revision: Option<&'static str>) -> Self {
        let commit_seconds = Opts::new("causeway_commit_duration_seconds", "Time to make a group of ops durable.");
        let commit_ops = Opts::new("causeway_commit_ops", "Ops made durable by one commit.");
        let apply_seconds = Opts::new(
            "causeway_apply_latency_seconds",
            "Time until another node's write was visible here. Compares the clocks of both nodes.",
        );
        let peers = options.replica.peers.iter().zip(&options.addresses);
        Self {
            commit_seconds: histogram(registry, commit_seconds, &COMMIT_SECONDS),
            commit_ops: histogram(registry, commit_ops, &COMMIT_OPS),
            apply_seconds: histogram(registry, apply_seconds, &REPLICATION_SECONDS),
            peers: peers.map(|(node, address)| PeerMetrics::register(registry, *node, address)).collect(),
            options,
            revision,
            newest_timestamp: AtomicU64::default(),
            newest_own_timestamp: AtomicU64::default(),
            started: wall_now(),
        }
    }

    /// Returns the timestamp of the newest op that became visible since the start.
    fn newest_timestamp(&self) -> WallMs {
        WallMs(self.newest_timestamp.load(Ordering::Relaxed))
    }

    /// Registers the metrics that are read from the node at each scrape.
    pub fn attach(self: &Arc<Self>, registry: &Registry, inspector: Inspector) {
        let node = inspector.node().clone();
        let collector = NodeCollector { node, inspector, metrics: self.clone(), attached: Instant::now() };
        scrape::register(registry, move |scrape| collector.collect(scrape));
    }
}

impl Observer for NodeMetrics {
    fn visible(&self, visible: &Visible) {
        let timestamp = visible.op.hlc.wall();
        // Compares first, because an atomic load is cheaper than `fetch_max`. An op from another node rarely has the newest
        // timestamp, so it usually needs only the load.
        if self.newest_timestamp.load(Ordering::Relaxed) < timestamp.0 {
            self.newest_timestamp.fetch_max(timestamp.0, Ordering::Relaxed);
        }
        if visible.from.is_none() {
            self.newest_own_timestamp.store(timestamp.0, Ordering::Relaxed);
        }
        // Measures the latency only for ops from other nodes. Checking that `from` is set would not do: for an ordered op that this
        // node has computed as the primary, `from` names this node.
        if visible.from.is_some_and(|from| from != self.options.replica.node) {
            self.apply_seconds.observe(seconds_since(timestamp, wall_now()));
        }
    }

    fn acknowledged(&self, peer: NodeId, _: &[OpRange], _: bool, latencies: &[(u64, Duration)]) {
        let Some(peer) = self.peers.iter().find(|known| *known.node.lock() == Some(peer)) else { return };
        let observed = peer.acknowledged_seconds.local();
        for (count, latency) in latencies {
            (0..*count).for_each(|_| observed.observe(latency.as_secs_f64()));
        }
        observed.flush();
    }

    fn tried(&self, attempt: &PushAttempt) {
        let Some(peer) = self.peers.get(attempt.link.0) else { return };
        let outcome = attempt.error.as_ref().map_or(OK, |(error_type, _)| *error_type);
        peer.pushes.with_label_values(&[outcome]).inc();
        if attempt.error.is_none() {
            peer.pushed_ops.inc_by(attempt.ops.iter().map(OpRange::count).sum());
            *peer.node.lock() = attempt.node;
        }
    }

    fn committed(&self, ops: usize, took: Duration) {
        self.commit_seconds.observe(took.as_secs_f64());
        self.commit_ops.observe(ops as f64);
    }
}

/// Returns 0 if `at` is in the future, since clocks may differ.
fn seconds_since(at: WallMs, now: WallMs) -> f64 {
    now.0.saturating_sub(at.0) as f64 / 1e3
}
