//! Nodes with ordered databases, and their primary.

use crate::cluster::Cluster;
use crate::process::Process;
use crate::redis::client::{Client, encode};
use crate::redis::{cluster, with_all, with_port};
use crate::{free_ports, until};

pub const ALL: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "all");
pub const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "0,2");
pub const MAJORITY: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED_MAJORITY", "1");

/// Three nodes that agree on their primary. Database 0 must be ordered.
pub struct OrderedNodes {
    pub cluster: Cluster,
    pub ports: [u16; 3],
    pub primary: usize,
    pub followers: [usize; 2],
}

impl OrderedNodes {
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        let ports: [u16; 3] = free_ports();
        let cluster = Cluster::mesh_with(|id, launch| with_all(with_port(launch, ports[id as usize]), settings)).await;
        Self::of(cluster, ports).await
    }

    /// With links that can be cut.
    pub async fn linked(settings: &[(&str, &str)]) -> Self {
        let (cluster, ports) = cluster(settings).await;
        Self::of(cluster, ports).await
    }

    async fn of(cluster: Cluster, ports: [u16; 3]) -> Self {
        let mut nodes = Self { cluster, ports, primary: 0, followers: [1, 2] };
        nodes.find_primary().await;
        nodes
    }

    /// Waits until the writes of two nodes are forwarded.
    pub async fn find_primary(&mut self) {
        let followers = async || {
            let mut followers = Vec::new();
            for node in 0..3 {
                let before = self.batches(node, "forwarded").await;
                let mut client = self.client(node);
                client.send(b"DEL nothing\r\n");
                client.next_reply().filter(|reply| reply == 0)?;
                followers.extend((self.batches(node, "forwarded").await > before).then_some(node));
            }
            followers.try_into().ok()
        };
        self.followers = until(followers, async || "the nodes don't agree on a primary".into()).await;
        self.primary = 3 - self.followers.iter().sum::<usize>();
    }

    pub fn client(&self, node: usize) -> Client {
        Client::connect(self.ports[node])
    }

    pub fn follower(&self) -> Client {
        self.client(self.followers[0])
    }

    pub async fn batches(&self, node: usize, outcome: &str) -> u64 {
        let series = format!("causeway_redis_ordered_batches_total{{outcome=\"{outcome}\"}}");
        self.cluster.api(node).metric(&series).await.unwrap() as u64
    }

    /// Returns how many batches of a [follower's](Self::follower) commands run at the primary.
    pub async fn forwarded_by(&self, commands: &str) -> u64 {
        let before = self.batches(self.followers[0], "forwarded").await;
        self.follower().call(commands);
        self.batches(self.followers[0], "forwarded").await - before
    }
}

/// Waits until the last primary in a node's log is a wanted one, and returns it.
pub async fn until_named(node: &Process, is_wanted: impl Fn(usize) -> bool) -> usize {
    let last = || node.log_of_this_start().rsplit_once(" is the primary")?.0.rsplit(' ').next()?.parse().ok();
    until(async || last().filter(|primary| is_wanted(*primary)), async || node.log()).await
}

/// Returns the first reply that a command gets. It is sent again for as long as it is in doubt.
pub async fn first_reply(nodes: &OrderedNodes, node: usize, command: &str) -> serde_json::Value {
    let attempt = async || {
        let mut client = nodes.client(node);
        client.send(&encode(command));
        client.next_reply()
    };
    until(attempt, async || format!("node {node} does not answer {command}")).await
}

/// Waits until these nodes name the same one of them as the primary.
pub async fn until_primary_among(cluster: &Cluster, nodes: &[usize]) -> usize {
    let agreed = async || {
        let mut named = Vec::new();
        for node in nodes {
            named.push(cluster.api(*node).status().await["primary"].as_u64()? as usize);
        }
        nodes.iter().copied().find(|node| named.iter().all(|primary| primary == node))
    };
    until(agreed, async || format!("no primary among {nodes:?}")).await
}

/// Isolates node 2, and waits until each side has a primary. Returns the primary of the side without node 2.
pub async fn split(cluster: &Cluster) -> usize {
    cluster.isolate(2);
    until_primary_among(cluster, &[2]).await;
    until_primary_among(cluster, &[0, 1]).await
}
