//! The Redis protocol.

mod access;
pub(crate) mod client;
mod cluster;
mod differential;
mod faults;
mod floods;
mod generator;
mod http;
mod node;
mod telemetry;

use tempfile::TempDir;

use self::client::Client;
use crate::support::cluster::Cluster;
use crate::support::free_ports;
use crate::support::process::{Launch, Process};

/// The only node of a cluster.
struct RedisNode {
    process: Process,
    launch: Launch,
    port: u16,
    _directory: TempDir,
}

impl RedisNode {
    async fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(|launch| with_all(launch, settings)).await
    }

    async fn start_with(change: impl FnOnce(Launch) -> Launch) -> Self {
        let (directory, [http, port]) = (TempDir::new().unwrap(), free_ports());
        let launch = change(with_port(Launch::by_arguments(directory.path(), 0, http, &[http]), port));
        Self { process: launch.start_ready().await, launch, port, _directory: directory }
    }

    fn client(&self) -> Client {
        Client::connect(self.port)
    }
}

/// Starts three nodes with links that can be cut, and returns their Redis ports, too.
pub(crate) async fn cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    let ports = free_ports();
    let change = |id, launch| {
        with_all(with_port(launch, ports[id as usize]), settings).with("OTEL_SERVICE_NAME", &format!("node{id}"))
    };
    let cluster = Cluster::linked_with(change).await;
    cluster.until_acknowledged().await;
    (cluster, ports)
}

fn with_port(launch: Launch, port: u16) -> Launch {
    launch.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}"))
}

fn with_all(launch: Launch, settings: &[(&str, &str)]) -> Launch {
    settings.iter().fold(launch, |launch, (name, value)| launch.with(name, value))
}
