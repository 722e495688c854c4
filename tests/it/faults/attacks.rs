//! Attacks on a node; attacks/README.md has a table of all of them. In this file, the attacker reaches a node's peer
//! port, or controls the connection between two nodes, but does not know the cluster's secret. It also tests how
//! secrets are introduced and replaced.
//!
//! [`browsers`]: malicious web pages. [`tokens`]: clients without the right token. [`slow`], [`bombs`]: denial of
//! service. [`leaks`]: secrets in a node's output. [`tls`]: peers without a valid certificate.

mod browsers;
mod leaks;
mod slow;
mod tap;
mod tls;
mod tokens;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use causeway_net::security::auth::{Keyring, RequestSigner, Secrets, digest};
use causeway_replication::{CALL, GROUP_CALL, HELLO_CALL, REPORT_CALL, ROLE_CALL, TRANSFER_CALL};
use causeway_testkit::{Answer, Api, Cluster, Launch, Process, ask, free_ports, send_ok, until};
use serde_json::json;
use tap::{Caught, Does, Tap};
use tempfile::TempDir;

const SECRET: &str = "the secret of the cluster, which nobody else knows";
const OTHER: &str = "another secret, which is just as long as the first";

fn keyring(secret: &str, cluster: &str) -> Keyring {
    Keyring::new(&Secrets::parse(secret).unwrap(), cluster)
}

/// Writes these lines to a file.
fn file(directory: &Path, name: &str, lines: &[&str]) -> PathBuf {
    let path = directory.join(name);
    fs::write(&path, lines.join("\n")).unwrap();
    path
}

/// A node with the cluster's secret from this file.
fn with_secret(directory: &Path, secret: &Path, id: u32, port: u16, peers: &[(u32, u16)]) -> Launch {
    let own = directory.join(id.to_string());
    Launch::by_environment(&own, id, port, peers).with_path("CAUSEWAY_SECRET_FILE", secret)
}

/// An attacker controls the connection from node 1 to node 0. The bystander is another node of their cluster.
struct World {
    node0: Process,
    node1: Process,
    bystander: Process,
    launch0: Launch,
    way: Tap,
    _directory: TempDir,
}

impl World {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let secret = file(directory.path(), "secret", &[SECRET]);
        let [port0, port1, port2] = free_ports();
        let way = Tap::to(port0).await;
        let launch = |id, port, peers: &[(u32, u16)]| with_secret(directory.path(), &secret, id, port, peers);
        let launch0 = launch(0, port0, &[(0, port0), (1, port1)]);
        let node0 = launch0.start_ready().await;
        let node1 = launch(1, port1, &[(0, way.port), (1, port1)]).start_ready().await;
        let bystander = launch(2, port2, &[(2, port2)]).start_ready().await;
        let world = Self { node0, node1, bystander, launch0, way, _directory: directory };
        world.node1.api.set("before", "value").await;
        world.node0.api.until_reads("before", "value").await;
        world
    }

    /// Writes this key on node 1, and returns the blocked push to node 0.
    async fn catch(&self, key: &'static str) -> Caught {
        self.way.catch(key, &self.node1.api).await
    }
}

/// Checks that a request was refused as not authenticated, and returns the reason.
fn reason(answer: &Answer) -> String {
    answer.assert_problem(401, "peer-not-authenticated");
    assert_eq!(answer.header("causeway-peer-auth"), None);
    let problem = answer.json();
    assert_eq!(problem["status"], 401);
    let reason = problem["reason"].as_str().unwrap().to_owned();
    assert_eq!(answer.header("www-authenticate"), Some(&*format!("Causeway-Peer reason={reason}")));
    assert!(!answer.body.contains(SECRET));
    reason
}

/// Requests that an attacker without the secret can make from a captured one, and why each is refused.
fn forgeries(caught: &Caught) -> Vec<(&'static str, Caught, &'static str)> {
    let signed_by = |keys: Keyring, path: &str| {
        let call = RequestSigner::new(1, 99).sign(&keys, "POST", path, None, digest(&caught.body)).unwrap();
        Caught { proof: Some(call.header().to_owned()), ..caught.clone() }
    };
    let with_proof = |change: &dyn Fn(&mut Vec<String>)| {
        let mut parts: Vec<String> = caught.proof.as_ref().unwrap().split(' ').map(str::to_owned).collect();
        change(&mut parts);
        Caught { proof: Some(parts.join(" ")), ..caught.clone() }
    };
    let at = |path: &str| Caught { path: path.to_owned(), ..caught.clone() };
    let mut altered = caught.clone();
    let middle = altered.body.len() / 2;
    altered.body[middle] ^= 1;
    let cut_short = Caught { body: caught.body[..middle].to_vec(), ..caught.clone() };
    vec![
        ("no proof", Caught { proof: None, ..caught.clone() }, "secret-missing"),
        ("as by a node without a secret", Caught { proof: Some("none 1".into()), ..caught.clone() }, "secret-missing"),
        ("garbage", Caught { proof: Some("v1 let me in".into()), ..caught.clone() }, "malformed"),
        ("another secret", signed_by(keyring(OTHER, "causeway"), CALL), "unknown-key"),
        ("another cluster's name", signed_by(keyring(SECRET, "other"), CALL), "unknown-key"),
        ("another path", at(TRANSFER_CALL), "wrong-mac"),
        ("as a hello", at(HELLO_CALL), "wrong-mac"),
        ("as a question", at(REPORT_CALL), "wrong-mac"),
        ("with a query", at(&format!("{CALL}?x=1")), "wrong-mac"),
        ("as by another node", with_proof(&|parts| parts[1] = "2".into()), "wrong-mac"),
        ("with another number", with_proof(&|parts| parts[5] = "7777".into()), "wrong-mac"),
        ("of another run", with_proof(&|parts| parts[4] = "0000000000000001".into()), "wrong-mac"),
        ("without a challenge", with_proof(&|parts| parts[3] = "-".into()), "wrong-mac"),
        ("another MAC", with_proof(&|parts| parts[7] = "A".repeat(43)), "wrong-mac"),
        ("another body", altered, "body-altered"),
        ("and what it was made of, after that", caught.clone(), "replayed"),
        ("half of the body", cut_short, "replayed"),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_and_replayed_requests_are_refused() {
    let mut world = World::start().await;
    let caught = world.catch("stolen").await;
    let elsewhere = caught.send(&world.bystander.api).await;
    assert_eq!(reason(&elsewhere), "other-challenge", "to another node");
    for (attack, forgery, expected) in forgeries(&caught) {
        assert_eq!(reason(&forgery.send(&world.node0.api).await), expected, "{attack}");
    }
    for node in [&world.node0, &world.bystander] {
        assert_eq!(node.api.read("stolen").await, None);
    }
    for refusal in ["secret-missing", "unknown-key", "wrong-mac", "body-altered", "malformed", "replayed"] {
        let series = format!("causeway_peer_refusals_total{{reason=\"{refusal}\"}}");
        assert!(world.node0.api.metric(&series).await.unwrap() >= 1.0, "{refusal}");
    }
    let log = world.node0.log();
    assert_eq!(log.matches(": the request does not match its signature").count(), 2, "node 1 and 2: {log}");
    assert!(!log.contains(SECRET));

    // The node accepts the unchanged request once.
    let caught = world.catch("delivered").await;
    let answer = caught.send(&world.node0.api).await;
    assert!(answer.status == 200 && answer.header("causeway-peer-auth").is_some(), "{answer:?}");
    assert_eq!(world.node0.api.read("delivered").await.as_deref(), Some("value"));
    assert_eq!(reason(&caught.send(&world.node0.api).await), "replayed");

    // A new process refuses requests that were signed for the previous one.
    let caught = world.catch("late").await;
    assert_eq!(world.node0.terminate().await.code(), Some(0));
    world.node0 = world.launch0.start_ready().await;
    assert_eq!(reason(&caught.send(&world.node0.api).await), "other-challenge");
    assert_eq!(world.node0.api.read("late").await, None);

    // The nodes still replicate after these attacks.
    world.way.does(Does::Nothing);
    for key in ["stolen", "late"] {
        world.node0.api.until_reads(key, "value").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_answers_are_refused() {
    let world = World::start().await;
    let lies = [
        (Does::Acknowledges, "its response is not signed"),
        (Does::AcknowledgesWithAnOldProof, "its response does not match its signature"),
    ];
    for (index, (lie, why)) in lies.into_iter().enumerate() {
        let key = format!("unseen{index}");
        world.way.does(lie);
        world.node1.api.set(&key, "value").await;
        let peer = world.node1.api.until_peer(0, |peer| peer["why"].as_str().is_some_and(|it| it.contains(why))).await;
        assert_eq!((&peer["up_to_date"], &peer["ops_to_ship"]), (&json!(false), &json!(1)), "{peer}");
        assert_eq!(world.node0.api.read(&key).await, None);
        world.way.does(Does::Nothing);
        world.node0.api.until_reads(&key, "value").await;
    }
}

/// A node with a separate peer port refuses the requests of peers at its client port, even if their signature is valid.
#[tokio::test(flavor = "multi_thread")]
async fn client_port_refuses_signed_peer_requests() {
    let directory = TempDir::new().unwrap();
    let secret = file(directory.path(), "secret", &[SECRET]);
    let [clients, peers, other] = free_ports();
    let way = Tap::to(peers).await;
    let launch = |id, port, nodes: &[(u32, u16)]| with_secret(directory.path(), &secret, id, port, nodes);
    let node0 =
        launch(0, clients, &[(0, peers), (1, other)]).with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{peers}"));
    let node0 = node0.start_ready().await;
    let node1 = launch(1, other, &[(0, way.port), (1, other)]).start_ready().await;
    node1.api.set("before", "value").await;
    node0.api.until_reads("before", "value").await;

    let push = way.catch("held", &node1.api).await;
    let hello =
        RequestSigner::new(1, 99).sign(&keyring(SECRET, "causeway"), "POST", HELLO_CALL, None, digest(b"")).unwrap();
    let hello = Caught { path: HELLO_CALL.to_owned(), proof: Some(hello.header().to_owned()), body: Vec::new() };
    let before = node0.api.status().await["vector"].clone();
    let elsewhere = [TRANSFER_CALL, REPORT_CALL, ROLE_CALL, GROUP_CALL]
        .map(|path| Caught { path: path.to_owned(), ..push.clone() });
    for request in [&push, &hello].into_iter().chain(&elsewhere) {
        let answer = request.send(&node0.api).await;
        assert_eq!((answer.status, &answer.json()["type"]), (404, &"/problems/not-found".into()), "{}", request.path);
        assert_eq!(answer.header("causeway-peer-auth"), None);
    }
    assert_eq!(node0.api.status().await["vector"], before);
    assert_eq!(node0.api.read("held").await, None);

    // Both requests are valid, so the peer port accepts them.
    let port = Api::new(peers);
    assert_eq!(hello.send(&port).await.status, 200);
    assert_eq!(push.send(&port).await.status, 200, "{}", push.path);
    assert_eq!(node0.api.read("held").await.as_deref(), Some("value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_mismatch_is_reported_on_both_nodes() {
    let directory = TempDir::new().unwrap();
    let secret = file(directory.path(), "secret", &[SECRET]);
    let ports = free_ports::<2>();
    let launch = |id: u32| Launch::by_arguments(&directory.path().join(id.to_string()), id, ports[id as usize], &ports);
    let with = launch(0).with_path("CAUSEWAY_SECRET_FILE", &secret).start_ready().await;
    let without = launch(1).start_ready().await;
    let views = [
        (
            &with,
            "this node has a secret and it has none: give it the cluster's secret (CAUSEWAY_SECRET_FILE)",
            "rejecting a request from a sender that claims to be node 1: this node has a secret, and the request is not signed",
        ),
        (
            &without,
            "it has a secret and this node sent none: give this node the cluster's secret (CAUSEWAY_SECRET_FILE)",
            "rejecting a request from a sender that claims to be node 0: this node has no secret, and the request is signed",
        ),
    ];
    for (node, why, logged) in views {
        node.api.set("key", "value").await;
        node.api.until_status(|status| status["peers"][0]["why"] == *why).await;
        node.until_logged(logged).await;
        assert_eq!(node.times_logged(logged), 1);
        assert!(!node.log().contains(SECRET));
    }
    for port in ports {
        let shown = ask(port, &["status"]);
        assert!(shown.out.contains("a secret and"), "{shown:?}");
    }
}

/// One task for each client writes keys below `cart/` all the time. No write may fail.
struct Writers {
    stop: Arc<AtomicBool>,
    written: Vec<Arc<AtomicUsize>>,
    tasks: tokio::task::JoinSet<()>,
}

impl Writers {
    fn start(apis: &[Api]) -> Self {
        let (stop, mut tasks) = (Arc::new(AtomicBool::new(false)), tokio::task::JoinSet::new());
        let mut written = Vec::new();
        for (id, api) in apis.iter().enumerate() {
            let count = Arc::new(AtomicUsize::new(0));
            written.push(count.clone());
            let (api, stop) = (api.clone(), stop.clone());
            tasks.spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    let number = count.load(Ordering::SeqCst);
                    api.set(&format!("cart/{id}-{}", number % 50), &number.to_string()).await;
                    count.store(number + 1, Ordering::SeqCst);
                }
            });
        }
        Self { stop, written, tasks }
    }

    /// Waits until every task has written some more.
    async fn go_on(&self) {
        let counts = || self.written.iter().map(|count| count.load(Ordering::SeqCst)).collect::<Vec<_>>();
        let before = counts();
        let grown = async || counts().iter().zip(&before).all(|(now, before)| now - before >= 20).then_some(());
        until(grown, async || format!("{:?} after {before:?}", counts())).await;
    }

    async fn stop(self) -> u64 {
        self.stop.store(true, Ordering::SeqCst);
        self.tasks.join_all().await;
        self.written.iter().map(|count| count.load(Ordering::SeqCst) as u64).sum()
    }
}

/// Checks that a write on each node reaches all nodes.
async fn spread(cluster: &Cluster, step: usize) {
    for from in 0..3 {
        let key = format!("mark-{step}-{from}");
        cluster.api(from).set(&key, "value").await;
        for to in 0..3 {
            cluster.api(to).until_reads(&key, "value").await;
        }
    }
}

/// A secret is introduced, replaced and removed, node by node, without a restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn secret_rotation_fails_no_write() {
    let directory = TempDir::new().unwrap();
    let steps: [&[&str]; 8] = [
        &["none", SECRET],
        &[SECRET, "none"],
        &[SECRET],
        &[SECRET, OTHER],
        &[OTHER, SECRET],
        &[OTHER],
        &[OTHER, "none"],
        &["none", OTHER],
    ];
    let path = |node: u32| file(directory.path(), &node.to_string(), steps[0]);
    let paths = [0, 1, 2].map(path);
    let cluster = Cluster::mesh_with(|id, launch| launch.with_path("CAUSEWAY_SECRET_FILE", &paths[id as usize])).await;
    spread(&cluster, 0).await;
    let writers = Writers::start(&[0, 1, 2].map(|node| cluster.api(node).clone()));
    for (step, lines) in steps.into_iter().enumerate().skip(1) {
        for (node, path) in cluster.nodes.iter().zip(&paths) {
            fs::write(path, lines.join("\n")).unwrap();
            let taken = async || (node.times_logged("secrets were reloaded") == step).then_some(());
            until(taken, async || format!("step {step}: {}", node.log())).await;
            writers.go_on().await;
        }
        spread(&cluster, step).await;
    }
    // An invalid secret is ignored and logged once.
    fs::write(&paths[0], "short").unwrap();
    let said = "the file with the cluster's secrets has a secret of 5 characters in line 1";
    cluster.nodes[0].until_logged(said).await;
    assert_eq!(cluster.api(0).metric("causeway_secret_file_bad").await, Some(1.0));
    spread(&cluster, steps.len()).await;
    assert_eq!(cluster.nodes[0].times_logged(said), 1);

    let written = writers.stop().await;
    cluster.until_equal(written).await;
    for node in &cluster.nodes {
        let log = node.log();
        assert!(!log.contains("rejecting"), "{log}");
        assert!(!log.contains(SECRET) && !log.contains(OTHER));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_a_secret_replicate_and_exchange_reports() {
    let directory = TempDir::new().unwrap();
    let secret = file(directory.path(), "secret", &["# the cluster's", SECRET]);
    let with_secret = |_, launch: Launch| launch.with_path("CAUSEWAY_SECRET_FILE", &secret);
    let cluster = Cluster::mesh_with(with_secret).await;
    let large = "v".repeat(1 << 20);
    for node in 0..3 {
        cluster.api(node).set(&format!("key{node}"), &large).await;
    }
    cluster.until_equal(3).await;
    cluster.until_acknowledged().await;
    send_ok(cluster.api(0).patch("?acks=all", &json!({"acks": "all"})).header("prefer", "wait=10")).await;
    cluster.api(0).until_shows("/cluster", |seen| (0..3).all(|id| seen["nodes"][id]["facts"]["keys"] == 4)).await;
    for node in &cluster.nodes {
        assert!(node.log().contains("this cluster has secrets: this node signs with "), "{}", node.log());
        assert!(!node.log().contains(SECRET));
    }
    for page in ["/status", "/metrics", "/cluster"] {
        assert!(!cluster.api(0).get(page).await.body.contains(SECRET), "{page}");
    }
}
