//! Nodes with a Redis port, their clients, a real Redis to compare them with, and data for tests of Redis commands.

mod bulk;
mod busy_client;
pub mod caches;
mod client;
mod contents;
pub mod copy;
mod costs;
pub mod events;
mod generator;
pub mod histories;
pub mod hyperloglogs;
mod info;
pub mod ordered;
mod readiness;
pub mod rejoin;
mod server;
pub mod shards;

pub use self::bulk::*;
pub use self::busy_client::*;
pub use self::client::*;
pub use self::contents::*;
pub use self::costs::*;
pub use self::generator::*;
pub use self::info::*;
pub use self::readiness::*;
pub use self::server::*;

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::command::{back_up, restore};
use crate::process::{Launch, Process};
use crate::tokens::{self, Issued};
use crate::{Api, free_port, free_ports, send_ok, until};

/// The smallest size that a log may be limited to, which [`heal_by_state_transfer`] exceeds.
pub const SHORT_LOG_BYTES: u64 = 4 << 20;
pub const SHORT_LOG: (&str, &str) = ("CAUSEWAY_LOG_MAX_BYTES", "4194304");
/// No database is ordered, so each node runs the writes of its clients.
pub const ACTIVE_ACTIVE: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "none");
/// Makes database 0 a session database.
pub const SESSIONS: (&str, &str) = ("CAUSEWAY_REDIS_SESSIONS", "0");
/// The first three databases that the manual advises: 0 is local, 1 is a cache, and 2 is ordered with the majority setting.
pub const LAYOUT: [(&str, &str); 3] = [caches::CACHE, ("CAUSEWAY_REDIS_ORDERED", "2"), ordered::MAJORITY];

/// The only node of a cluster.
pub struct RedisNode {
    pub process: Process,
    pub launch: Launch,
    pub port: u16,
}

impl RedisNode {
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(|launch| with_all(launch, settings)).await
    }

    pub async fn start_with(change: impl FnOnce(Launch) -> Launch) -> Self {
        Self::launched(change(Launch::temporary())).await
    }

    /// Gives a node a Redis port, and starts it.
    pub async fn launched(launch: Launch) -> Self {
        let port = free_port();
        let launch = with_port(launch, port);
        Self { process: launch.start_ready().await, launch, port }
    }

    /// Starts a node that accepts only these tokens. Each is given as the arguments of `causeway token`.
    pub async fn with_tokens<const N: usize>(arguments: [&str; N]) -> (Self, [Issued; N]) {
        let issued = arguments.map(|arguments| tokens::issue(&Vec::from_iter(arguments.split(' '))));
        let launch = Launch::temporary();
        let file = launch.directory.join("tokens");
        tokens::write(&file, &issued.each_ref());
        (Self::launched(launch.with_path("CAUSEWAY_TOKENS_FILE", &file)).await, issued)
    }

    /// Leaves only the `kept` tokens in the node's file, and waits until the node refuses the `revoked` one.
    pub async fn revoke(&self, revoked: &Issued, kept: &[&Issued]) {
        tokens::write(&self.launch.directory.join("tokens"), kept);
        let refusal = async || self.client().pipeline(&format!("AUTH {}", revoked.token)).pop().filter(is_error);
        until(refusal, async || "the token still works".into()).await;
    }

    /// Starts a node with the data of a new backup of another node.
    pub async fn restored_copy_of(source: &Launch, settings: &[(&str, &str)]) -> Self {
        let launch = with_all(Launch::temporary(), settings);
        let [backup, data] = ["backup", "data"].map(|name| launch.directory.join(name));
        back_up(source.port, &backup);
        restore(&backup, &data, 0).printed();
        Self::launched(launch.with_path("CAUSEWAY_DATA_DIR", &data)).await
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

    pub fn client_with(&self, issued: &Issued) -> Client {
        let mut client = self.client();
        client.call(&format!("AUTH {}", issued.token));
        client
    }
}

/// Starts a node that finds its disk full. It never becomes ready, so this waits only until it is live.
pub async fn start_with_full_disk(launch: &Launch) -> Process {
    let process = launch.clone().with("CAUSEWAY_MIN_FREE_BYTES", &(1_u64 << 44).to_string()).start();
    let live = async || process.api.probe("/livez").await;
    until(live, async || process.log()).await;
    process
}

/// Starts three nodes with links that can be cut, and returns their Redis ports, too. Their databases are [`ACTIVE_ACTIVE`], unless
/// `settings` name ordered ones.
pub async fn cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    cluster_with(|_, launch| with_all(launch, settings)).await
}

/// Like [`cluster()`], but `change` adjusts how each node is started.
pub async fn cluster_with(change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    distant_cluster(Duration::ZERO, change).await
}

/// Like [`cluster_with`], with links that delay all bytes each way.
pub async fn distant_cluster(delay: Duration, change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    start_linked(delay, |id, launch| change(id, with_all(launch, &[ACTIVE_ACTIVE]))).await
}

/// Like [`cluster()`], but the databases are of the default kind.
pub async fn default_cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    start_linked(Duration::ZERO, |_, launch| with_all(launch, settings)).await
}

async fn start_linked(delay: Duration, change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    let ports = free_ports();
    let change =
        |id, launch| change(id, with_port(launch, ports[id as usize])).with("OTEL_SERVICE_NAME", &format!("node{id}"));
    let cluster = Cluster::distant_with(delay, change).await;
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

/// Waits until each node has heard all members name its session databases.
pub async fn until_sessions_are_protected(cluster: &Cluster) {
    for node in &cluster.nodes {
        node.api.until_status(|status| status["sessions"]["differing"] == Value::Array(Vec::new())).await;
    }
}

/// Ends the partition of node 2 after the other nodes have dropped the ops that it lacks. Leaves the key `filler`.
pub async fn heal_by_state_transfer(cluster: &Cluster) {
    overfill_log(cluster.api(0)).await;
    for node in &cluster.nodes[..2] {
        node.api.until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.heal();
    cluster.api(2).until_state_received().await;
}

/// Writes more than [`SHORT_LOG_BYTES`] to one key, and waits until a second node has each write.
pub async fn overfill_log(node: &Api) {
    let filler = "f".repeat(256 << 10);
    for _ in 0..28 {
        // Over HTTP, because Raft's log would keep an ordered write for a node that is cut off.
        send_ok(node.patch("?acks=2", &json!({"filler": filler}))).await;
    }
}

/// Waits until a write of `later` is newer than all writes of `earlier` so far.
pub async fn until_newer(later: &mut Client, earlier: &mut Client) {
    /// Timestamps follow the wall clock, from which a node's cluster time can differ a little.
    const MARGIN_MS: u64 = 50;
    let now = later.time_ms().max(earlier.time_ms());
    later.until_after(now + MARGIN_MS).await;
}

/// Isolates node 0 once it has all ops, and runs `commands` at node 1. Then waits until a write at node 0 would get a later timestamp.
pub async fn write_unseen(cluster: &Cluster, ports: [u16; 3], commands: &str) {
    let [mut here, mut there, _] = ports.map(Client::connect);
    cluster.until_equal(1).await;
    cluster.isolate(0);
    there.call(commands);
    until_newer(&mut here, &mut there).await;
}

pub fn with_port(launch: Launch, port: u16) -> Launch {
    launch.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}"))
}

pub fn with_all(launch: Launch, settings: &[(&str, &str)]) -> Launch {
    settings.iter().fold(launch, |launch, (name, value)| launch.with(name, value))
}
