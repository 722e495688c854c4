//! Nodes in this process, each with its API on a real listener, and links between them that can be cut.

pub(crate) mod faults;

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use causeway_http::{HttpOptions, router};
use causeway_net::listen::{ListenOptions, ListenerEnd, serve};
use causeway_node::{AdmissionLimit, NodeHandle, NodeOptions, RunningNode, start};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format;
use causeway_protocol::replica::{Recovered, ReplicaOptions, Seed, SendOrder};
use causeway_status::{Inspector, Recorder, StatusOptions};
use causeway_storage::{BatchLimit, DiskStorage, OpenError, Storage, StoreIdentity};
use causeway_testkit::{Answer, Api, Document, send, until};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::Receiver;
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinHandle;
use tracing::Dispatch;
use tracing::dispatcher::set_default;

pub(crate) use faults::Faulty;

const CLUSTER: &str = "test";

/// How long a test waits for anything before it fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// The header that lets a node wait as long as [`DEADLINE`].
pub(crate) const LONG_WAIT: (&str, &str) = ("Prefer", "wait=20");

pub(crate) struct Node {
    pub(crate) port: u16,
    pub(crate) handle: NodeHandle,
    pub(crate) inspector: Inspector,
    pub(crate) api: Api,
    running: RunningNode,
    stop: watch::Sender<bool>,
    serving: JoinHandle<ListenerEnd>,
    directory: Option<TempDir>,
}

/// The settings that tests change.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) http: HttpOptions,
    pub(crate) listen: ListenOptions,
    pub(crate) max_siblings: usize,
    pub(crate) max_waiting: usize,
}

impl Default for Setup {
    fn default() -> Self {
        Self { http: HttpOptions::default(), listen: ListenOptions::default(), max_siblings: 64, max_waiting: 1024 }
    }
}

impl Node {
    /// Starts node `id` of a cluster of `members` nodes on this storage.
    async fn start(id: u32, members: u32, storage: Arc<dyn Storage>, recovered: Recovered, setup: Setup) -> Self {
        let peers = (0..members).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer))).collect();
        let mut replica = ReplicaOptions::new(CLUSTER, NodeId(id), peers);
        replica.max_siblings = setup.max_siblings;
        replica.forward_after_ms = 100;
        replica.digest_interval_ms = 100;
        let mut options = node_options(replica);
        options.admission.requests = setup.max_waiting;
        let recorder = Recorder::new(StatusOptions::default());
        let running = start(options, storage, recovered, recorder.clone()).unwrap();
        let handle = running.handle.clone();
        let inspector = Inspector::new(handle.clone(), recorder);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (stop, stopping) = watch::channel(false);
        let http = HttpOptions { stopping: Some(stopping.clone()), ..setup.http };
        let router = router(handle.clone(), inspector.clone(), http);
        let serving = tokio::spawn(serve(listener, router, setup.listen, stopped(stopping)));
        Self { port, handle, inspector, api: Api::new(port), running, stop, serving, directory: None }
    }

    /// Starts node `id` of a cluster of `members` nodes in a new directory.
    pub(crate) async fn on_disk(id: u32, members: u32, setup: Setup) -> Self {
        Self::on(tempfile::tempdir().unwrap(), id, members, setup).await
    }

    /// Does the same in an existing directory, which may contain data.
    pub(crate) async fn on(directory: TempDir, id: u32, members: u32, setup: Setup) -> Self {
        let identity = StoreIdentity { cluster: CLUSTER.to_owned(), node: NodeId(id) };
        let (storage, recovered) = until_opened(|| DiskStorage::open(directory.path(), &identity)).await;
        storage.record_loaded().unwrap();
        let node = Self::start(id, members, Arc::new(storage), recovered, setup).await;
        Self { directory: Some(directory), ..node }
    }

    pub(crate) async fn alone(setup: Setup) -> Self {
        Self::on_disk(0, 1, setup).await
    }

    /// Starts a cluster of one node, with changes to the default settings.
    pub(crate) async fn alone_with(change: impl FnOnce(&mut Setup)) -> Self {
        let mut setup = Setup::default();
        change(&mut setup);
        Self::alone(setup).await
    }

    /// Starts a cluster of one node, whose store can be told to fail.
    pub(crate) async fn with_faults(setup: Setup) -> (Self, Arc<Faulty>) {
        let directory = tempfile::tempdir().unwrap();
        let identity = StoreIdentity { cluster: CLUSTER.to_owned(), node: NodeId(0) };
        let (storage, recovered) = DiskStorage::open(directory.path(), &identity).unwrap();
        let storage = Arc::new(Faulty::new(storage));
        let node = Self::start(0, 1, storage.clone(), recovered, setup).await;
        (Self { directory: Some(directory), ..node }, storage)
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.api.request(method, path)
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        checked(self.request(Method::GET, path)).await
    }

    pub(crate) async fn get_with(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        checked(with(self.request(Method::GET, path), headers)).await
    }

    pub(crate) async fn set(&self, query: &str, values: Value, headers: &[(&str, &str)]) -> Answer {
        checked(with(self.api.patch(query, &values), headers)).await
    }

    /// Writes these values, and expects success.
    pub(crate) async fn write(&self, values: Value) -> Answer {
        succeed(self.api.patch("", &values), &[]).await
    }

    /// Writes one key, expects success, and returns the context.
    pub(crate) async fn put(&self, key: &str, value: &str) -> String {
        self.write(serde_json::json!({ key: value })).await.context()
    }

    pub(crate) async fn read_many(&self, query: &str, keys: Value) -> Answer {
        checked(self.api.read_many(query, keys)).await
    }

    /// Returns the values of a key; the last one to arrive comes first.
    pub(crate) async fn siblings(&self, key: &str) -> Vec<String> {
        let reply = self.get(&format!("/read?resolve=all&key={key}")).await;
        if reply.status == StatusCode::NOT_FOUND {
            return Vec::new();
        }
        let siblings = reply.json()["siblings"].as_array().unwrap().clone();
        siblings.iter().map(|sibling| sibling["value"].as_str().unwrap().to_owned()).collect()
    }

    /// Waits until so many writes wait. Held commits keep them waiting.
    pub(crate) async fn until_waiting(&self, writes: usize) {
        self.api.until_status(|status| status["waiting_requests"] == writes).await;
    }

    /// Stops the node and returns its directory. Panics if connections had to be cut.
    pub(crate) async fn stop(self) -> TempDir {
        self.stop.send_replace(true);
        assert_eq!(self.serving.await.unwrap(), ListenerEnd { cut: 0 });
        tokio::task::spawn_blocking(move || self.running.stop()).await.unwrap();
        self.directory.unwrap()
    }
}

/// Returns the options of a node without a disk reserve, whose log no test fills.
pub(crate) fn node_options(replica: ReplicaOptions) -> NodeOptions {
    let seed = Seed { boot: getrandom::u64().unwrap(), random: getrandom::u64().unwrap() };
    let admission = AdmissionLimit { requests: 1_000, bytes: 64 << 20, wait: Duration::from_secs(20) };
    NodeOptions::new(replica, seed, admission)
}

/// Waits for the signal to stop. If a node is dropped without a stop, it serves requests until its runtime ends.
pub(crate) async fn stopped(mut stopping: watch::Receiver<bool>) {
    if stopping.wait_for(|stop| *stop).await.is_err() {
        pending().await
    }
}

fn with(mut request: RequestBuilder, headers: &[(&str, &str)]) -> RequestBuilder {
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request
}

/// Sends a request, and checks that the OpenAPI document allows its answer.
pub(crate) async fn checked(request: RequestBuilder) -> Answer {
    let (client, request) = request.build_split();
    let request = request.unwrap();
    let (method, path) = (request.method().clone(), request.url().path().to_owned());
    let answer = send(RequestBuilder::from_parts(client, request)).await.unwrap();
    document().await.check_answer(method.as_str(), &path, &answer);
    answer
}

/// Does the same with these headers, and expects `200`.
pub(crate) async fn succeed(request: RequestBuilder, headers: &[(&str, &str)]) -> Answer {
    let answer = checked(with(request, headers)).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer
}

/// Returns the OpenAPI document of a node.
pub(crate) async fn document() -> &'static Document {
    static DOCUMENT: OnceCell<Document> = OnceCell::const_new();
    let fetch = async || {
        let (node, _) = Node::with_faults(Setup::default()).await;
        Document::parse(&node.api.get("/openapi.json").await.body)
    };
    DOCUMENT.get_or_init(fetch).await
}

/// Nodes that all know each other, with links that can be cut.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    links: Vec<((usize, usize), Arc<AtomicBool>)>,
}

impl Cluster {
    pub(crate) async fn of(members: u32) -> Self {
        let mut nodes = Vec::new();
        for id in 0..members {
            nodes.push(Node::on_disk(id, members, Setup::default()).await);
        }
        let mut links = Vec::new();
        for from in 0..nodes.len() {
            let orders = std::mem::take(&mut nodes[from].running.orders);
            let peers = (0..nodes.len()).filter(|to| *to != from);
            for (to, orders) in peers.zip(orders) {
                let up = Arc::new(AtomicBool::new(true));
                links.push(((from, to), up.clone()));
                tokio::spawn(carry(orders, nodes[from].handle.clone(), nodes[to].handle.clone(), up));
            }
        }
        Self { nodes, links }
    }

    /// Connects two nodes or cuts the links between them.
    pub(crate) fn link(&self, one: usize, other: usize, up: bool) {
        for ((from, to), link) in &self.links {
            if (*from, *to) == (one, other) || (*from, *to) == (other, one) {
                link.store(up, Ordering::SeqCst);
            }
        }
    }

    pub(crate) fn link_all(&self, up: bool) {
        self.links.iter().for_each(|(_, link)| link.store(up, Ordering::SeqCst));
    }

    /// Connects all nodes, and waits until each has everything that these contexts include.
    pub(crate) async fn heal(&self, contexts: &[String]) {
        self.link_all(true);
        for context in contexts {
            self.all_reach(context).await;
        }
    }

    /// Waits until every node has everything that a context includes.
    pub(crate) async fn all_reach(&self, context: &str) {
        let context = format::context::decode(context).unwrap();
        for node in &self.nodes {
            node.handle.views().reached(&context.wait, DEADLINE).await.unwrap();
        }
    }
}

/// Does the work of the senders in `replication`, without a network.
async fn carry(mut orders: Receiver<SendOrder>, from: NodeHandle, to: NodeHandle, up: Arc<AtomicBool>) {
    while let Some(SendOrder { link, mut push, ops, probe, state }) = orders.recv().await {
        assert!(!state, "no state transfer is needed: these nodes have whole logs, no damage and no disk reserve");
        if !up.load(Ordering::SeqCst) {
            from.send_failed(link, None);
            continue;
        }
        if !probe {
            let stored = from.disk().ops(&ops, BatchLimit { ops: 100, bytes: 1 << 20 }).unwrap();
            push.ops = stored.iter().map(|op| Arc::new(format::op::decode(&op.bytes).unwrap())).collect();
        }
        // Report the last op of each origin.
        let carried = push.ops.iter().map(|op| op.dot).collect::<VersionVector>().entries().collect();
        match to.push(push).await {
            Ok(answer) => from.answered(link, carried, answer),
            Err(_) => from.send_failed(link, None),
        }
    }
}

/// Serves a router as long as the runtime lives, and returns its port.
pub(crate) async fn spawn_server(router: Router) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(axum::serve(listener, router).into_future());
    port
}

/// Builds a runtime whose threads use this subscriber instead of the process's default.
pub(crate) fn runtime_with(subscriber: Dispatch) -> Runtime {
    // The guard must live as long as the thread.
    let begin = move || std::mem::forget(set_default(&subscriber));
    Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(begin).build().unwrap()
}

/// Opens a data directory in this process. Tasks of a stopped node may still use it for a moment.
pub(crate) async fn until_opened<T>(open: impl Fn() -> Result<T, OpenError>) -> T {
    let attempt = async || match open() {
        Err(OpenError::InUse { .. }) => None,
        opened => Some(opened.unwrap()),
    };
    until(attempt, async || "the directory is in use".to_owned()).await
}
