//! A cluster of Causeway nodes, and how to wait until all nodes have everything.
//!
//! To find out whether a node has caught up, the driver sends a *session read*. It carries the context of the expected
//! state, and the node answers as soon as it includes that context. This needs one request instead of polling, and has
//! no polling delay.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::causeway::{Launch, Node};
use super::redis;
use crate::client;
use crate::delay::DelayedPort;
use crate::load::{Request, Workload};
use crate::waiting::{WAIT_TIMEOUT, until};

/// The size of a cluster, in scenarios that don't vary it.
pub const NODES: usize = 3;

pub struct Cluster {
    pub name: &'static str,
    /// The running nodes, ordered by id.
    pub nodes: Vec<Node>,
    /// The relays between the nodes, if they are distant.
    pub links: Vec<DelayedPort>,
}

impl Cluster {
    /// Starts the nodes, and writes nothing.
    pub fn start_empty(launches: &[Launch]) -> Result<Self> {
        let nodes = launches.iter().map(Launch::start).collect::<Result<_>>()?;
        Ok(Self { name: launches[0].name, nodes, links: Vec::new() })
    }

    /// Starts nodes with these settings. Writes one op on each node, so that every node has heard from every other.
    pub fn start(launch: Launch, nodes: usize) -> Result<Self> {
        let cluster = Self::start_empty(&launch.cluster(nodes))?;
        for node in &cluster.nodes {
            node.write(&format!("hello from {}", node.port), "", "")?;
        }
        cluster.settle()?;
        Ok(cluster)
    }

    /// Starts three nodes with Redis ports, and writes at each. `delay` applies each way between two nodes, but not to
    /// clients. If it is zero, no relay lies between the nodes.
    pub fn start_sites(launch: Launch, delay: Duration) -> Result<Self> {
        let mut launches = launch.with_redis().cluster(NODES);
        let delayed = launches[0].ports.iter().filter(|_| !delay.is_zero());
        let links = delayed.map(|port| DelayedPort::to(*port, delay)).collect::<Result<Vec<_>>>()?;
        for (peer, link) in links.iter().enumerate() {
            for launch in launches.iter_mut().filter(|launch| launch.id != peer) {
                launch.ports[peer] = link.port;
            }
        }
        let cluster = Self { links, ..Self::start_empty(&launches)? };
        for node in &cluster.nodes {
            redis::call(node.redis_port, "INCR hello")?;
        }
        cluster.settle()?;
        Ok(cluster)
    }

    /// The process ids of the running nodes.
    pub fn ids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.process.id()).collect()
    }

    /// An HTTP load whose clients are spread over the first nodes.
    pub fn http(&self, nodes: usize, request: Request) -> Workload {
        let ports = self.nodes[..nodes].iter().map(|node| node.port).collect();
        Workload { processes: self.ids(), ports, ..self.nodes[0].http([request]) }
    }

    /// Like `http`, for the Redis protocol.
    pub fn resp(&self, nodes: usize, request: Request) -> Workload {
        let ports = self.nodes[..nodes].iter().map(|node| node.redis_port).collect();
        Workload { processes: self.ids(), ports, ..self.nodes[0].resp([request]) }
    }

    /// How many ops all nodes together have received from each other, and in how many pushes.
    pub fn received(&self) -> Result<(u64, u64)> {
        let sum = |pointer| self.nodes.iter().map(|node| node.status(pointer)).sum::<Result<u64>>();
        Ok((sum("/received_ops/total")?, sum("/received_ops/pushes")?))
    }

    /// Waits until exactly one node is the primary, and returns its id.
    pub fn primary(&self) -> Result<usize> {
        until("one node is the primary", Duration::from_millis(20), || {
            let flags = self.nodes.iter().map(|node| node.metric("causeway_primary")).collect::<Result<Vec<_>>>()?;
            let primaries = Vec::from_iter((0..flags.len()).filter(|id| flags[*id] > 0.0));
            ensure!(primaries.len() == 1, "the primaries are {primaries:?}");
            Ok(primaries[0])
        })
    }

    /// Waits until every node has everything that any node has now.
    pub fn settle(&self) -> Result<()> {
        let (first, others) = self.nodes.split_first().context("a cluster has nodes")?;
        for node in others {
            until_included(first, &node.context()?).context("what another node has, on the first")?;
        }
        // The first node has everything now.
        let everything = first.context()?;
        for node in others {
            until_included(node, &everything).context("what the first node has, on another")?;
        }
        Ok(())
    }

    /// Checks that all version vectors are equal, and that they count `ops` ops more than `before`.
    pub fn check(&self, before: u64, ops: u64) -> Result<()> {
        let vectors = self.nodes.iter().map(Node::vector).collect::<Result<Vec<_>>>()?;
        let first: u64 = vectors[0].values().sum();
        ensure!(vectors.iter().all(|vector| *vector == vectors[0]), "the nodes differ: {vectors:?}");
        ensure!(first == before + ops, "{first} ops instead of {before} and {ops} more");
        Ok(())
    }
}

/// Returns the header lines of a read that waits for a context.
pub fn session_headers(context: &str) -> String {
    format!("Causal-Context: {context}\r\nPrefer: wait=30\r\n")
}

/// Waits until a node includes a context.
pub fn until_included(node: &Node, context: &str) -> Result<()> {
    let began = Instant::now();
    while client::send(node.port, "GET", "/read?key=nothing", &session_headers(context), "")?.status == 503 {
        ensure!(began.elapsed() < WAIT_TIMEOUT, "is not there in time");
    }
    Ok(())
}
