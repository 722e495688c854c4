//! Three nodes as services of a Docker Swarm on the real engine, deployed and changed by `deploy/swarm`, and used
//! through the host's published ports.
//!
//! The tests run with `CAUSEWAY_TEST_SWARM` set to the stack's name, one at a time, because there is one stack.
//! `tests/run swarm` sets this name, the ports and other names, and cleans up.

use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_testkit::redis::Client;
use causeway_testkit::{Api, client, docker, send, setting, until, until_equal};
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::{AUTHORIZATION, HeaderMap};
use serde_json::json;
use tokio::task::JoinHandle;

use crate::deploy::compose::unique;
use crate::deploy::upgrade::ledger::read_back;

const NODES: usize = 3;
const CLIENTS: usize = 6;

static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

fn port_of(node: usize) -> u16 {
    setting(&format!("CAUSEWAY_PORT_{node}")).parse().unwrap()
}

/// The running stack. Every node is healthy and connected when a test starts.
struct Stack {
    name: String,
    nodes: Vec<Api>,
    _alone: MutexGuard<'static, ()>,
}

impl Stack {
    /// Deploys the stack, or finds it running.
    fn up() -> Self {
        let name = setting("CAUSEWAY_TEST_SWARM");
        let alone = ONE_AT_A_TIME.lock();
        let token = format!("Bearer {}", setting("CAUSEWAY_TEST_TOKEN")).parse().unwrap();
        let headers = HeaderMap::from_iter([(AUTHORIZATION, token)]);
        let with_token =
            |port| Api::at(format!("http://127.0.0.1:{port}"), client(&[]).default_headers(headers.clone()));
        let nodes = (0..NODES).map(port_of).map(with_token);
        let stack = Self { name, nodes: nodes.collect(), _alone: alone };
        stack.deploy_well(&[]);
        stack
    }

    /// Deploys `deploy/swarm.yml` with these variables.
    fn deploy(&self, variables: &[(&str, &str)]) -> Output {
        let mut deploy = Command::new("deploy/swarm");
        deploy.args([&*self.name, "--resolve-image", "never"]).envs(variables.iter().copied());
        tokio::task::block_in_place(|| deploy.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap())
    }

    fn deploy_well(&self, variables: &[(&str, &str)]) {
        let output = self.deploy(variables);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn service(&self, node: usize) -> String {
        format!("{}_node{node}", self.name)
    }

    fn container(&self, node: usize) -> String {
        let filter = format!("label=com.docker.swarm.service.name={}", self.service(node));
        let containers = docker(&["ps", "--quiet", "--filter", &filter]);
        assert_eq!(containers.lines().count(), 1, "node{node} runs in {containers:?}");
        containers
    }

    fn containers(&self) -> Vec<String> {
        (0..NODES).map(|node| self.container(node)).collect()
    }

    /// Replaces a node's task. The new one has the same volume and all networks.
    fn restart(&self, node: usize) {
        let service = self.service(node);
        tokio::task::block_in_place(|| {
            docker(&["service", "update", "--force", "--detach=false", "--quiet", &service])
        });
    }

    /// Waits until all version vectors are equal, and checks that every node shows all of this.
    async fn until_shows(&self, expected: &BTreeMap<String, String>) {
        until_equal(&Vec::from_iter(&self.nodes), 0).await;
        for (number, node) in self.nodes.iter().enumerate() {
            assert_eq!(read_back(node, expected).await, *expected, "node{number}");
        }
    }
}

/// Clients that write. Each uses one node until a write fails, and then the next node.
struct Clients {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<BTreeMap<String, String>>>,
}

impl Clients {
    fn start(nodes: &[Api], run: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let clients = (0..CLIENTS).map(|number| {
            let (nodes, stop, name) = (nodes.to_vec(), stop.clone(), format!("{run}-{number}"));
            tokio::spawn(async move { keep_writing(&nodes, number, &name, &stop).await })
        });
        Self { clients: clients.collect(), stop }
    }

    /// Returns the acknowledged writes. No write was refused by all nodes.
    async fn stop(self) -> BTreeMap<String, String> {
        self.stop.store(true, Ordering::SeqCst);
        let mut acknowledged = BTreeMap::new();
        for client in self.clients {
            acknowledged.extend(client.await.unwrap());
        }
        acknowledged
    }
}

async fn keep_writing(nodes: &[Api], mut at: usize, name: &str, stop: &AtomicBool) -> BTreeMap<String, String> {
    let mut acknowledged = BTreeMap::new();
    while !stop.load(Ordering::SeqCst) {
        let (key, value) = (format!("{name}-{}", acknowledged.len()), "v".to_owned());
        let mut tries = Vec::new();
        loop {
            match send(nodes[at % NODES].patch("", &json!({ &key: value }))).await {
                Ok(answer) if answer.status == 200 => break,
                Ok(answer) => tries.push(format!("{}: {}", answer.status, answer.body)),
                Err(error) => tries.push(format!("{error:?}")),
            }
            assert!(tries.len() < NODES, "no node takes {key}: {tries:?}");
            at += 1;
        }
        acknowledged.insert(key, value);
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn rolling_update_refuses_no_failover_client() {
    let stack = Stack::up();
    let before = stack.containers();
    let clients = Clients::start(&stack.nodes, &unique("update"));
    stack.deploy_well(&[("CAUSEWAY_MEMORY", "900m")]);
    let after = stack.containers();
    let acknowledged = clients.stop().await;
    assert!(before.iter().all(|old| !after.contains(old)), "{before:?} became {after:?}");
    println!("{} acknowledged writes while all nodes were replaced", acknowledged.len());
    stack.until_shows(&acknowledged).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn failed_update_rolls_back_at_the_first_node() {
    let stack = Stack::up();
    let before = stack.containers();
    let clients = Clients::start(&stack.nodes, &unique("broken"));
    let output = stack.deploy(&[("CAUSEWAY_IMAGE", "causeway:that-there-is-not")]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("node0 can't be updated, and is as it was before"), "{said}");
    // The container of node0 may be starting again.
    let others: Vec<_> = (1..NODES).map(|node| stack.container(node)).collect();
    assert_eq!(others, before[1..], "no other node was touched");
    stack.nodes[0].until_ready().await;
    let acknowledged = clients.stop().await;
    stack.until_shows(&acknowledged).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn partitioned_node_accepts_writes_and_catches_up() {
    let stack = Stack::up();
    let key = |node: usize| format!("{}-{node}", stack.name);
    let value = unique("cut");
    docker(&["network", "disconnect", &setting("CAUSEWAY_REPLICATION_NETWORK"), &stack.container(0)]);
    for (number, node) in stack.nodes.iter().enumerate() {
        node.set(&key(number), &value).await;
    }
    stack.nodes[1].until_reads(&key(2), &value).await;
    assert_ne!(stack.nodes[0].read(&key(1)).await.as_ref(), Some(&value), "node0 is cut off");
    assert_ne!(stack.nodes[1].read(&key(0)).await.as_ref(), Some(&value), "node0 is cut off");
    // `docker network connect` would not restore the service's name.
    stack.restart(0);
    stack.until_shows(&(0..NODES).map(|number| (key(number), value.clone())).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn new_service_starts_after_the_running_ones_are_updated() {
    let stack = Stack::up();
    let container = stack.container(0);
    docker(&["service", "rm", &stack.service(0)]);
    let is_gone =
        async || docker(&["ps", "--all", "--quiet", "--filter", &format!("id={container}")]).is_empty().then_some(());
    until(is_gone, async || "node0 still runs".to_owned()).await;
    let output = stack.deploy(&[]);
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8_lossy(&output.stdout);
    let awaited = said.lines().filter_map(|line| line.strip_prefix("-- waiting until ")?.strip_suffix(" is healthy"));
    assert_eq!(awaited.collect::<Vec<_>>(), [1, 2, 0].map(|node| stack.service(node)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn data_survives_stack_redeployment() {
    let stack = Stack::up();
    let kept = BTreeMap::from([(format!("{}-kept", stack.name), unique("kept"))]);
    for (key, value) in &kept {
        stack.nodes[2].set(key, value).await;
    }
    docker(&["stack", "rm", &stack.name]);
    // Docker removes the networks last, and until then a stack with the same name can't be deployed.
    let network = setting("CAUSEWAY_REPLICATION_NETWORK");
    let gone =
        async || docker(&["network", "ls", "--quiet", "--filter", &format!("name={network}")]).is_empty().then_some(());
    until(gone, async || format!("{network} is still there")).await;
    stack.deploy_well(&[]);
    stack.until_shows(&kept).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn redis_ports_are_published_and_name_one_primary() {
    let (stack, value) = (Stack::up(), unique("redis"));
    let client = |node: usize| {
        let mut client = Client::connect(setting(&format!("CAUSEWAY_REDIS_PORT_{node}")).parse().unwrap());
        client.expect_error("FLUSHALL", "NOAUTH");
        client.call(&format!("AUTH {}", setting("CAUSEWAY_TEST_TOKEN")));
        client
    };
    client(0).call(&format!("SET redis {value}"));
    stack.nodes[2].until_reads("redis", &value).await;
    assert_eq!(client(1).call("SENTINEL get-master-addr-by-name nearest"), json!(["node1", "6379"]));
    let named = || [0, 1, 2].map(|node| client(node).pipeline("SENTINEL get-master-addr-by-name primary").remove(0));
    let agreed = async || Some(named()).filter(|all| all[0].is_array() && all.iter().all(|one| *one == all[0]));
    until(agreed, async || format!("the nodes name {:?}", named())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker Swarm"]
async fn new_cluster_needs_tokens_and_reads_the_newest_value() {
    let stack = Stack::up();
    assert_eq!(Api::new(port_of(0)).get("/backup").await.status, 401);
    assert!(docker(&["service", "inspect", &stack.service(0)]).contains("CAUSEWAY_RESOLVE=newest"));
    let before = stack.containers();
    let output = stack.deploy(&[("CAUSEWAY_TOKENS_NAME", "that-there-is-not")]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("CAUSEWAY_ALLOW_ANONYMOUS=1"), "{said}");
    assert_eq!(stack.containers(), before);
}
