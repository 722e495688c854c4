//! A node in this process, with its API, replication endpoint, senders and telemetry.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode};
use causeway_http::HttpOptions;
use causeway_net::listen::{self, ListenOptions, ListenerEnd};
use causeway_net::security::guard::PeerGuard;
use causeway_node::{NodeHandle, NodeOptions, Observer, ObserverPair, PushAttempt, RunningNode};
use causeway_observability::telemetry::{LogFormat, Telemetry, TraceOptions, subscriber};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::replica::{COMMON_OP_BYTES, ClusterId, LinkView, OpRange, Recovered, ReplicaOptions};
use causeway_replication::SenderOptions;
use causeway_status::{Inspector, Recorder, StatusOptions};
use causeway_storage::{DiskOptions, DiskStorage, Storage, StoreIdentity};
use causeway_testkit::{Api, HANG_TIMEOUT, Link, until};
use prometheus::Registry;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tracing::{Dispatch, Span};

use crate::local::{node_options, runtime_with, stopped, until_opened};

/// How to start a node; can be used repeatedly with the same data.
#[derive(Clone)]
pub(super) struct Setup {
    pub(super) id: u32,
    pub(super) cluster: &'static str,
    /// Where this node reaches its peers; the id is `None` if only the port is configured.
    pub(super) peers: Vec<(Option<u32>, u16)>,
    pub(super) directory: PathBuf,
    pub(super) disk: DiskOptions,
    /// The address for spans.
    pub(super) collector: Option<String>,
    /// How long the node collects spans before it exports them.
    pub(super) spans_delay: Duration,
    pub(super) senders: SenderOptions,
    pub(super) min_free_bytes: u64,
    pub(super) digest_interval_ms: u64,
}

pub(super) struct Node {
    pub(super) port: u16,
    pub(super) api: Api,
    pub(super) handle: NodeHandle,
    pub(super) tries: Arc<Tries>,
    pub(super) storage: Arc<DiskStorage>,
    running: RunningNode,
    telemetry: Telemetry,
    serving: (watch::Sender<bool>, JoinHandle<ListenerEnd>),
    senders: JoinSet<()>,
    _runtime: Background,
}

/// A runtime that can be dropped anywhere, also in async code.
struct Background(Option<Runtime>);

impl Background {
    fn inside<T>(&self, call: impl FnOnce() -> T) -> T {
        let _inside = self.0.as_ref().unwrap().enter();
        call()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

impl Setup {
    pub(super) async fn start(&self) -> Node {
        let traces = self.collector.as_ref().map(|endpoint| {
            let mut traces = TraceOptions::new(endpoint);
            traces.resource.push(("service.name".to_owned(), format!("node{}", self.id)));
            traces.delay = self.spans_delay;
            traces
        });
        let telemetry = Telemetry::start(NodeId(self.id), self.cluster, traces).unwrap();
        // Each node needs its own subscriber, so that its spans stay separate.
        let (subscriber, _) = subscriber("off", LogFormat::Json, std::io::sink, telemetry.tracer());
        let runtime = Background(Some(runtime_with(Dispatch::new(subscriber))));
        let tries = Arc::new(Tries::default());
        let observer = Arc::new(ObserverPair(tries.clone(), telemetry.observer()));
        let recorder = Recorder::new(StatusOptions::default());
        let observer = Arc::new(ObserverPair(recorder.clone(), observer));
        let identity = StoreIdentity { cluster: self.cluster.to_owned(), node: NodeId(self.id) };
        let (storage, recovered) = until_opened(|| DiskStorage::open_with(&self.directory, &identity, self.disk)).await;
        // Some nodes list no peers, and would found clusters of their own.
        storage.store_cluster_id(ClusterId(1)).unwrap();
        storage.record_loaded().unwrap();
        let storage = Arc::new(storage);
        let mut running = self.start_on(storage.clone(), recovered, observer.clone());
        let handle = running.handle.clone();
        let inspector = Inspector::new(handle.clone(), recorder);
        telemetry.attach(handle.clone());
        let urls: Vec<_> = self.peers.iter().map(|(_, port)| format!("http://127.0.0.1:{port}")).collect();
        let senders = runtime
            .inside(|| causeway_replication::spawn(&urls, &mut running, &inspector, observer, self.senders.clone()));
        let options = HttpOptions { sampler: telemetry.sampler(), ..HttpOptions::default() };
        let guard = PeerGuard::new(self.senders.keys.clone(), getrandom::u64().unwrap(), &Registry::new());
        let for_peers = causeway_replication::router(handle.clone(), inspector.clone(), guard, COMMON_OP_BYTES);
        let router = causeway_http::router(handle.clone(), inspector, options).merge(for_peers);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let listen = ListenOptions { stop_grace: Duration::from_millis(100), ..ListenOptions::default() };
        let (stop, stopping) = watch::channel(false);
        let server = listen::serve(listener, router, listen, stopped(stopping));
        let serving = (stop, runtime.inside(|| tokio::spawn(server)));
        let api = Api::new(port);
        Node { port, api, handle, tries, storage, running, telemetry, serving, senders, _runtime: runtime }
    }

    fn start_on(&self, storage: Arc<dyn Storage>, recovered: Recovered, observer: Arc<dyn Observer>) -> RunningNode {
        let peers = self.peers.iter().map(|(id, _)| id.map(NodeId)).collect();
        let mut replica = ReplicaOptions::new(self.cluster, NodeId(self.id), peers);
        replica.digest_interval_ms = self.digest_interval_ms;
        let options = NodeOptions { min_free_bytes: self.min_free_bytes, ..node_options(replica) };
        causeway_node::start(options, storage, recovered, observer).unwrap()
    }
}

impl Node {
    pub(super) fn vector(&self) -> VersionVector {
        self.handle.view().vector.clone()
    }

    /// Returns what the node knows about a peer, by the peer's index in the setup.
    pub(super) fn link(&self, index: usize) -> LinkView {
        self.handle.view().links[index].clone()
    }

    /// Waits until the node reports that this peer does not answer.
    pub(super) async fn until_unreachable(&self, index: usize) {
        until(async || self.link(index).unreachable_since, async || format!("{:?}", self.link(index))).await;
    }

    /// Waits until a push has failed with this error type.
    pub(super) async fn until_failed(&self, error_type: &str) {
        let failed = async || self.tries.failed().contains(&error_type).then_some(());
        until(failed, async || format!("no {error_type} among {:?}", self.tries.failed())).await;
    }

    /// Stops the node; returns whether it exported all its spans.
    pub(super) async fn stop(self) -> bool {
        self.stop_within(HANG_TIMEOUT).await
    }

    /// Does the same, but gives the export of spans only this much time.
    pub(super) async fn stop_within(mut self, timeout: Duration) -> bool {
        let (stop, serving) = self.serving;
        stop.send_replace(true);
        serving.await.unwrap();
        let running = self.running;
        tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
        self.senders.shutdown().await;
        self.telemetry.shutdown(timeout).await
    }
}

/// Records the error types of failed pushes.
#[derive(Default)]
pub(super) struct Tries {
    failed: Mutex<Vec<&'static str>>,
    panics_before_push: AtomicBool,
    panics_after_push: AtomicBool,
}

impl Tries {
    pub(super) fn panic_at_next_push(&self) {
        self.panics_before_push.store(true, Ordering::SeqCst);
    }

    /// The sender does not catch this panic.
    pub(super) fn panic_after_next_push(&self) {
        self.panics_after_push.store(true, Ordering::SeqCst);
    }

    pub(super) fn failed(&self) -> Vec<&'static str> {
        self.failed.lock().unwrap().clone()
    }
}

impl Observer for Tries {
    fn trying(&self, _: Option<NodeId>, _: &str, _: &[OpRange]) -> Span {
        assert!(!self.panics_before_push.swap(false, Ordering::SeqCst), "the test asked for this panic");
        Span::none()
    }

    fn tried(&self, attempt: &PushAttempt) {
        assert!(!self.panics_after_push.swap(false, Ordering::SeqCst), "the test asked for this panic");
        self.failed.lock().unwrap().extend(attempt.error.as_ref().map(|(error_type, _)| error_type));
    }
}

/// The setups of nodes that know each other, and the links between them.
pub(super) struct Plan {
    pub(super) setups: Vec<Setup>,
    pub(super) ways: Vec<((usize, usize), Link)>,
    _directory: TempDir,
}

impl Plan {
    /// Prepares `count` nodes that know each other by id, or only by port.
    pub(super) async fn of(count: usize, by_id: bool) -> Self {
        let directory = TempDir::new().unwrap();
        let mut ways = Vec::new();
        let mut setups = Vec::new();
        for from in 0..count {
            let mut peers = Vec::new();
            for to in (0..count).filter(|to| *to != from) {
                let link = Link::to(0).await;
                peers.push((by_id.then_some(to as u32), link.port));
                ways.push(((from, to), link));
            }
            setups.push(Setup {
                id: from as u32,
                cluster: "test",
                peers,
                directory: directory.path().join(from.to_string()),
                disk: DiskOptions::default(),
                collector: None,
                spans_delay: Duration::from_millis(50),
                senders: SenderOptions::default(),
                min_free_bytes: 0,
                digest_interval_ms: 500,
            });
        }
        Self { setups, ways, _directory: directory }
    }

    pub(super) async fn start(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for index in 0..self.setups.len() {
            nodes.push(self.start_one(index).await);
        }
        nodes
    }

    /// Starts one node and directs all links to it.
    pub(super) async fn start_one(&self, index: usize) -> Node {
        let node = self.setups[index].start().await;
        self.ways.iter().filter(|((_, to), _)| *to == index).for_each(|(_, link)| link.lead_to(node.port));
        node
    }

    pub(super) fn way(&self, from: usize, to: usize) -> &Link {
        &self.ways.iter().find(|(ends, _)| *ends == (from, to)).unwrap().1
    }

    pub(super) fn isolate(&self, node: usize) {
        self.ways.iter().filter(|((from, to), _)| *from == node || *to == node).for_each(|(_, link)| link.cut());
    }

    /// Starts all nodes, writes the key `first`, and waits until all links work. The first node finds the others unreachable at
    /// its start, which a test must not take for a partition.
    pub(super) async fn start_linked(&self) -> Vec<Node> {
        let nodes = self.start().await;
        nodes[0].api.set("first", "1").await;
        until_equal(&nodes, 1).await;
        let links = || nodes.iter().flat_map(|node| node.handle.view().links.clone()).collect::<Vec<_>>();
        let all_work =
            async || links().iter().all(|link| link.heard.is_some() && link.unreachable_since.is_none()).then_some(());
        until(all_work, async || format!("{:?}", links())).await;
        nodes
    }

    pub(super) fn heal(&self) {
        self.ways.iter().for_each(|(_, link)| link.heal());
    }
}

/// Waits until all nodes have the same ops, and at least `ops` of them.
pub(super) async fn until_equal(nodes: &[Node], ops: u64) {
    let count = |vector: &VersionVector| vector.entries().map(|dot| dot.counter).sum::<u64>();
    let equal = async || {
        let vectors: Vec<VersionVector> = nodes.iter().map(Node::vector).collect();
        vectors.iter().all(|vector| count(vector) >= ops && *vector == vectors[0]).then_some(())
    };
    until(equal, async || {
        let states =
            nodes.iter().map(|node| format!("{}, tries that failed: {:?}", node.vector(), node.tries.failed()));
        states.collect::<Vec<_>>().join("\n")
    })
    .await;
}

/// Passes a request of a peer on to the node at this port, and returns the answer.
pub(super) async fn pass_on(port: u16, path: &str, headers: HeaderMap, body: Bytes) -> (StatusCode, HeaderMap, Bytes) {
    let answer = Api::new(port).request(Method::POST, path).headers(headers).body(body).send().await.unwrap();
    (answer.status(), answer.headers().clone(), answer.bytes().await.unwrap())
}
