//! Nodes with a limit of memory, which no setting tells them. They run in containers of the image `CAUSEWAY_IMAGE`.

use std::process::Command;
use std::time::Duration;

use causeway_testkit::redis::{Client, info};
use causeway_testkit::{Api, free_ports, setting};
use serde_json::json;

/// A large command may have to wait for many others.
const REPLY_TIMEOUT: Duration = Duration::from_secs(300);
/// The largest setting. With the default, a large script would test the speed of the machine.
const MAX_SCRIPT_MS: u32 = 60_000;

/// Runs `docker` with arguments that blanks separate.
fn docker(arguments: &str) -> String {
    causeway_testkit::docker(&Vec::from_iter(arguments.split(' ')))
}

/// A node that the kernel kills if it needs more than its limit. Its container and volume are removed on drop.
pub(super) struct CappedNode {
    container: String,
    pub(super) api: Api,
    pub(super) redis_port: u16,
}

impl CappedNode {
    /// Starts nodes with 1 GiB each.
    pub(super) async fn cluster() -> [Self; 3] {
        Self::cluster_with(1 << 30).await
    }

    pub(super) async fn cluster_with(memory_bytes: usize) -> [Self; 3] {
        let peer_ports = free_ports();
        let nodes = [0, 1, 2].map(|id| Self::start(id, peer_ports, memory_bytes));
        for node in &nodes {
            node.api.until_ready().await;
        }
        nodes
    }

    fn start(id: usize, peer_ports: [u16; 3], memory_bytes: usize) -> Self {
        let [http_port, redis_port] = free_ports();
        let peers = [0, 1, 2].map(|peer| format!("{peer}=http://127.0.0.1:{}", peer_ports[peer])).join(",");
        let container = docker(&format!(
            "run --detach --memory {memory_bytes} --memory-swap {memory_bytes} --network host --volume /data \
            --no-healthcheck --env CAUSEWAY_MAX_SCRIPT_MS={MAX_SCRIPT_MS} --env CAUSEWAY_NODE_ID={id} \
            --env CAUSEWAY_PEERS={peers} --env CAUSEWAY_LISTEN=127.0.0.1:{http_port} \
            --env CAUSEWAY_REDIS_LISTEN=127.0.0.1:{redis_port} --env CAUSEWAY_PEER_LISTEN=127.0.0.1:{} {}",
            peer_ports[id],
            setting("CAUSEWAY_IMAGE")
        ));
        let node = Self { container, api: Api::new(http_port), redis_port };
        assert_eq!(node.inspect("{{.HostConfig.Memory}}"), memory_bytes.to_string(), "Docker can't limit memory here");
        node
    }

    fn inspect(&self, template: &str) -> String {
        docker(&format!("inspect --format {template} {}", self.container))
    }

    pub(super) fn peak_bytes(&self) -> usize {
        info(&mut self.client(), "INFO memory")["used_memory_peak"].parse().unwrap()
    }

    pub(super) fn client(&self) -> Client {
        let client = Client::connect(self.redis_port);
        client.stream.set_read_timeout(Some(REPLY_TIMEOUT)).unwrap();
        client
    }
}

impl Drop for CappedNode {
    fn drop(&mut self) {
        // A second panic would end all tests, so errors are ignored.
        let run = |arguments: &[&str]| Command::new("docker").args(arguments).arg(&self.container).output();
        if std::thread::panicking() {
            eprintln!("{:?}", run(&["inspect", "--format", "out of memory: {{.State.OOMKilled}}"]));
            eprintln!("{:?}", run(&["logs", "--tail", "10"]));
        }
        let _ = run(&["rm", "--force", "--volumes"]);
    }
}

/// Checks that all nodes apply the ops of node 0, and that one can replay them. Then `read` must return `expected`.
pub(super) async fn check_nodes_survive(nodes: &[CappedNode; 3], read: &str, expected: usize) {
    nodes[0].client().call("SET mark 1; WAIT 2 0");
    for action in ["kill", "wait", "start"] {
        docker(&format!("{action} {}", nodes[1].container));
    }
    nodes[1].api.until_ready().await;
    for node in nodes {
        node.client().expect(read, json!([expected]));
    }
}
