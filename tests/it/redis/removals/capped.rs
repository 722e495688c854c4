//! Three nodes with 1 GiB of memory each remove 2 GB of elements. They run in containers of the image `CAUSEWAY_IMAGE`.

use std::process::Command;

use serde_json::json;

use super::memory::{hdel_all_but_ten, hset_all, write_large_elements};
use super::{context, delete_with_context, scaled};
use crate::redis::client::Client;
use crate::support::api::Api;
use crate::support::{free_ports, setting, until};

const ELEMENTS: usize = 20_000;
const VALUE_BYTES: usize = 100_000;

fn docker(arguments: &str) -> String {
    let output = Command::new("docker").args(arguments.split(' ')).output().expect("this test needs Docker");
    assert!(output.status.success(), "docker {arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// A node that the kernel kills if it needs more than 1 GiB. Its container and volume are removed on drop.
struct CappedNode {
    container: String,
    api: Api,
    redis_port: u16,
}

impl CappedNode {
    fn start(id: usize, peer_ports: [u16; 3]) -> Self {
        let [http_port, redis_port] = free_ports();
        let peers = [0, 1, 2].map(|peer| format!("{peer}=http://127.0.0.1:{}", peer_ports[peer])).join(",");
        let container = docker(&format!(
            "run --detach --memory 1g --memory-swap 1g --network host --volume /data --no-healthcheck \
            --env CAUSEWAY_NODE_ID={id} --env CAUSEWAY_PEERS={peers} --env CAUSEWAY_LISTEN=127.0.0.1:{http_port} \
            --env CAUSEWAY_REDIS_LISTEN=127.0.0.1:{redis_port} --env CAUSEWAY_PEER_LISTEN=127.0.0.1:{} {}",
            peer_ports[id],
            setting("CAUSEWAY_IMAGE")
        ));
        let node = Self { container, api: Api::new(http_port), redis_port };
        assert_eq!(node.inspect("{{.HostConfig.Memory}}"), (1 << 30).to_string(), "Docker can't limit memory here");
        node
    }

    fn inspect(&self, template: &str) -> String {
        docker(&format!("inspect --format {template} {}", self.container))
    }

    fn client(&self) -> Client {
        Client::connect(self.redis_port)
    }

    async fn until_ready(&self) {
        until(async || self.api.is_ready().await.then_some(()), async || "a node is not ready".into()).await;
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

async fn filled_cluster(write: &str) -> [CappedNode; 3] {
    let peer_ports = free_ports();
    let nodes = [0, 1, 2].map(|id| CappedNode::start(id, peer_ports));
    for node in &nodes {
        node.until_ready().await;
    }
    write_large_elements(&mut nodes[0].client(), write, scaled(ELEMENTS), VALUE_BYTES, 2);
    nodes
}

/// Checks that all nodes apply the ops of node 0, and that one can replay them. Then `read` must return `expected`.
async fn check_nodes_survive(nodes: &[CappedNode; 3], read: &str, expected: usize) {
    nodes[0].client().call("SET mark 1; WAIT 2 0");
    for action in ["kill", "wait", "start"] {
        docker(&format!("{action} {}", nodes[1].container));
    }
    nodes[1].until_ready().await;
    for node in nodes {
        node.client().expect(read, json!([expected]));
    }
}

async fn check_removal(write: &str, removal: &str, read: &str, expected: usize) {
    let nodes = filled_cluster(write).await;
    nodes[0].client().call(removal);
    check_nodes_survive(&nodes, read, expected).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_del_fits_the_memory() {
    check_removal("RPUSH k", "DEL k", "LLEN k", 0).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_overwrite_fits_the_memory() {
    check_removal("HSET k", "SET k v", "STRLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_rename_fits_the_memory() {
    check_removal("RPUSH k", "RPUSH small v; RENAME small k", "LLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_flushdb_fits_the_memory() {
    check_removal("HSET k", "FLUSHDB", "HLEN k", 0).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_trim_fits_the_memory() {
    check_removal("RPUSH k", "LTRIM k -10 -1", "LLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_trim_in_a_transaction_fits_the_memory() {
    check_removal("RPUSH k", "MULTI; LTRIM k 0 9; EXEC", "LLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_hdel_fits_the_memory() {
    check_removal("HSET k", &hdel_all_but_ten(scaled(ELEMENTS)), "HLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_hset_fits_the_memory() {
    check_removal("HSET k", &hset_all(scaled(ELEMENTS)), "HSTRLEN k e00007", "short".len()).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_expiry_fits_the_memory() {
    let nodes = filled_cluster("RPUSH k").await;
    let mut client = nodes[0].client();
    client.call("PEXPIRE k 100");
    let end = client.time_ms() + 100;
    client.until_after(end).await;
    client.call("RPUSH k anew");
    check_nodes_survive(&nodes, "LLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn long_http_delete_fits_the_memory() {
    let nodes = filled_cluster("HSET k").await;
    let old_context = context(&nodes[0].api).await;
    nodes[0].client().call("HSET k later 1");
    delete_with_context(&nodes[0].api, "k", &old_context).await;
    check_nodes_survive(&nodes, "HLEN k", 1).await;
}
