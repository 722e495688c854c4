//! The Redis protocol.

mod access;
mod blocking;
pub(crate) mod busy_client;
mod capped_node;
pub(crate) mod client;
mod cliffs;
mod cluster;
pub(crate) mod collections;
mod collisions;
mod concurrent;
mod copy;
mod costs;
mod differential;
mod events;
mod examples;
mod faults;
mod floats;
mod floods;
mod forwarding;
mod generator;
mod http;
pub(crate) mod hyperloglogs;
mod info;
mod inspection;
mod key_names;
mod limit_refusals;
mod limiters;
mod lost_updates;
mod node;
mod pubsub;
mod ranked;
mod ranks;
pub(crate) mod removals;
mod repeats;
mod scripts;
mod sentinel;
mod server;
mod sizes;
mod small_collections;
mod stalls;
mod streams;
mod telemetry;
pub(crate) mod two_primaries;

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use self::client::Client;
use crate::operations::commands::Run;
use crate::support::cluster::Cluster;
use crate::support::free_ports;
use crate::support::process::{Launch, Process, causeway};

/// A size of the log that [`heal_by_state_transfer`] exceeds.
pub(crate) const SHORT_LOG_BYTES: u64 = 4 << 20;

/// The only node of a cluster.
pub(crate) struct RedisNode {
    pub(crate) process: Process,
    launch: Launch,
    port: u16,
    _directory: TempDir,
}

impl RedisNode {
    pub(crate) async fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(|launch| with_all(launch, settings)).await
    }

    async fn start_with(change: impl FnOnce(Launch) -> Launch) -> Self {
        let (directory, [http, port]) = (TempDir::new().unwrap(), free_ports());
        let launch = change(with_port(Launch::by_arguments(directory.path(), 0, http, &[http]), port));
        Self { process: launch.start_ready().await, launch, port, _directory: directory }
    }

    /// Starts a node with the data of a backup, which is restored beside the file.
    pub(crate) async fn restored_from(backup: &Path) -> Self {
        let data = backup.with_extension("data");
        let mut restore = causeway();
        restore.arg("restore").arg(backup).args(["--node-id", "0", "--data-dir"]).arg(&data);
        Run::of(restore, b"").printed();
        Self::start(&[("CAUSEWAY_DATA_DIR", data.to_str().unwrap())]).await
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port)
    }
}

/// Starts three nodes with links that can be cut, and returns their Redis ports, too.
pub(crate) async fn cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    cluster_with(|_, launch| with_all(launch, settings)).await
}

/// Does the same, with changes to how each node is started.
pub(crate) async fn cluster_with(change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    let ports = free_ports();
    let change =
        |id, launch| change(id, with_port(launch, ports[id as usize])).with("OTEL_SERVICE_NAME", &format!("node{id}"));
    let cluster = Cluster::linked_with(change).await;
    cluster.until_acknowledged().await;
    (cluster, ports)
}

/// Ends all partitions, and expects the same replies from each node.
pub(crate) async fn expect_everywhere(cluster: &Cluster, ports: [u16; 3], commands: &str, replies: Value) {
    cluster.heal();
    cluster.until_converged().await;
    for port in ports {
        Client::connect(port).expect(commands, replies.clone());
    }
}

/// Ends the partition of node 2 after the other nodes have dropped the ops that it lacks. Leaves the key `filler`.
pub(crate) async fn heal_by_state_transfer(cluster: &Cluster, ports: [u16; 3]) {
    let (mut client, filler) = (Client::connect(ports[0]), "f".repeat(256 << 10));
    for _ in 0..28 {
        client.call(&format!("SET filler {filler}; WAIT 1 0"));
    }
    for node in &cluster.nodes[..2] {
        node.api.until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.heal();
    cluster.api(2).until_metric("causeway_state_transfer_adoptions_total", |transfers| transfers > 0.0).await;
}

/// Waits until a write of `later` is newer than all writes of `earlier` so far.
pub(crate) async fn until_newer(later: &mut Client, earlier: &mut Client) {
    /// Timestamps follow the wall clock, from which a node's cluster time can differ a little.
    const MARGIN_MS: u64 = 50;
    let now = later.time_ms().max(earlier.time_ms());
    later.until_after(now + MARGIN_MS).await;
}

fn with_port(launch: Launch, port: u16) -> Launch {
    launch.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}"))
}

fn with_all(launch: Launch, settings: &[(&str, &str)]) -> Launch {
    settings.iter().fold(launch, |launch, (name, value)| launch.with(name, value))
}
