//! Three nodes with Redis ports, and a delay between each two of them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::causeway::Launch;
use super::cluster::Cluster;
use super::redis;
use crate::delay::DelayedPort;
use crate::network::SITES;
use crate::process::PATIENCE;

pub struct DistantSites {
    pub cluster: Cluster,
    /// Clients reach these ports without a delay.
    pub redis_ports: Vec<u16>,
    links: Vec<DelayedPort>,
}

impl DistantSites {
    /// `delay` applies each way. If it is zero, no relay lies between the nodes.
    pub fn start(directory: &Path, binary: &Path, delay: Duration, settings: &[(&str, &str)]) -> Result<Self> {
        let launches = Launch::cluster(directory, SITES)?;
        let delayed = launches[0].ports.iter().filter(|_| !delay.is_zero());
        let links = delayed.map(|port| DelayedPort::to(*port, delay)).collect::<Result<Vec<_>>>()?;
        let mut cluster = Cluster { launches: Vec::new(), nodes: Vec::new() };
        let mut redis_ports = Vec::new();
        for (id, launch) in launches.into_iter().enumerate() {
            let (mut launch, redis_port) = launch.with_all(settings).with_redis_port()?;
            for (peer, link) in links.iter().enumerate().filter(|(peer, _)| *peer != id) {
                launch.ports[peer] = link.port;
            }
            cluster.nodes.push(launch.start(binary)?);
            cluster.launches.push(launch);
            redis_ports.push(redis_port);
        }
        for port in &redis_ports {
            redis::call(*port, "INCR hello")?;
        }
        cluster.settle()?;
        Ok(Self { cluster, redis_ports, links })
    }

    /// Returns the bytes that all relays have carried.
    pub fn carried_bytes(&self) -> u64 {
        self.links.iter().map(DelayedPort::carried_bytes).sum()
    }

    /// Waits until exactly one node is the primary, and returns its id.
    pub fn primary(&self) -> Result<usize> {
        let began = Instant::now();
        loop {
            let mut primaries = Vec::new();
            for (id, node) in self.cluster.nodes.iter().enumerate() {
                if node.metric("causeway_primary")? > 0.0 {
                    primaries.push(id);
                }
            }
            if let [primary] = primaries[..] {
                return Ok(primary);
            }
            ensure!(began.elapsed() < PATIENCE, "the primaries are {primaries:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
