//! Nodes with a Redis port, their clients, a real Redis to compare them with, and data for tests of Redis commands.

mod bulk;
mod busy_client;
mod client;
pub mod copy;
mod costs;
pub mod events;
mod generator;
pub mod hyperloglogs;
mod info;
pub mod ordered;
mod readiness;
mod removals;
mod server;

pub use self::bulk::*;
pub use self::busy_client::*;
pub use self::client::*;
pub use self::costs::*;
pub use self::generator::*;
pub use self::info::*;
pub use self::readiness::*;
pub use self::removals::*;
pub use self::server::*;

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::command::restore;
use crate::free_ports;
use crate::process::{Launch, Process};

/// The smallest size that a log may be limited to, which [`heal_by_state_transfer`] exceeds.
pub const SHORT_LOG_BYTES: u64 = 4 << 20;

/// The only node of a cluster.
pub struct RedisNode {
    pub process: Process,
    pub launch: Launch,
    pub port: u16,
    pub directory: TempDir,
}

impl RedisNode {
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(|launch| with_all(launch, settings)).await
    }

    pub async fn start_with(change: impl FnOnce(Launch) -> Launch) -> Self {
        let (directory, [port]) = (TempDir::new().unwrap(), free_ports());
        let launch = change(with_port(Launch::alone(directory.path()), port));
        Self { process: launch.start_ready().await, launch, port, directory }
    }

    /// Starts a node with the data of a backup, which is restored beside the file.
    pub async fn restored_from(backup: &Path) -> Self {
        let data = backup.with_extension("data");
        restore(backup, &data, 0).printed();
        Self::start(&[("CAUSEWAY_DATA_DIR", data.to_str().unwrap())]).await
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }
}

/// Starts three nodes with links that can be cut, and returns their Redis ports, too.
pub async fn cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    cluster_with(|_, launch| with_all(launch, settings)).await
}

/// Does the same, with changes to how each node is started.
pub async fn cluster_with(change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    let ports = free_ports();
    let change =
        |id, launch| change(id, with_port(launch, ports[id as usize])).with("OTEL_SERVICE_NAME", &format!("node{id}"));
    let cluster = Cluster::linked_with(change).await;
    cluster.until_acknowledged().await;
    (cluster, ports)
}

/// Ends all partitions, and expects the same replies from each node.
pub async fn expect_everywhere(cluster: &Cluster, ports: [u16; 3], commands: &str, replies: Value) {
    cluster.heal();
    cluster.until_converged().await;
    for port in ports {
        Client::connect(port).expect(commands, replies.clone());
    }
}

/// Ends the partition of node 2 after the other nodes have dropped the ops that it lacks. Leaves the key `filler`.
pub async fn heal_by_state_transfer(cluster: &Cluster, ports: [u16; 3]) {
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
pub async fn until_newer(later: &mut Client, earlier: &mut Client) {
    /// Timestamps follow the wall clock, from which a node's cluster time can differ a little.
    const MARGIN_MS: u64 = 50;
    let now = later.time_ms().max(earlier.time_ms());
    later.until_after(now + MARGIN_MS).await;
}

pub fn with_port(launch: Launch, port: u16) -> Launch {
    launch.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}"))
}

pub fn with_all(launch: Launch, settings: &[(&str, &str)]) -> Launch {
    settings.iter().fold(launch, |launch, (name, value)| launch.with(name, value))
}
