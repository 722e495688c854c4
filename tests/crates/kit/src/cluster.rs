//! A cluster of processes on this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use tempfile::TempDir;

use crate::api::{Api, until_equal};
use crate::command::run;
use crate::link::Link;
use crate::process::{Launch, Process};
use crate::{WORK_TIMEOUT, free_ports, until_done, until_within};

pub struct Cluster {
    pub nodes: Vec<Process>,
    pub launches: Vec<Launch>,
    /// (from, to) → link; empty unless the cluster was started by [`Cluster::linked`].
    pub links: BTreeMap<(usize, usize), Link>,
    pub directory: TempDir,
}

impl Cluster {
    /// Starts three nodes that all reach each other, configured by command-line arguments.
    pub async fn mesh() -> Self {
        Self::mesh_with(|_, launch| launch).await
    }

    /// Does the same, with changes to how each node is started.
    pub async fn mesh_with(change: impl Fn(u32, Launch) -> Launch) -> Self {
        let directory = TempDir::new().unwrap();
        let ports = free_ports::<3>();
        let launch = |(port, id): (&u16, u32)| {
            change(id, Launch::by_arguments(&directory.path().join(id.to_string()), id, *port, &ports))
        };
        let launches = ports.iter().zip(0..).map(launch).collect();
        Self::start(directory, launches, BTreeMap::new()).await
    }

    /// Starts three nodes: node1 knows both others, which don't know each other.
    pub async fn chain() -> Self {
        let directory = TempDir::new().unwrap();
        let ports = free_ports::<3>();
        let known: [&[u32]; 3] = [&[0, 1], &[0, 1, 2], &[1, 2]];
        let launches = known.iter().zip(0..).map(|(known, id)| {
            let peers: Vec<_> = known.iter().map(|peer| (*peer, ports[*peer as usize])).collect();
            Launch::by_environment(&directory.path().join(id.to_string()), id, ports[id as usize], &peers)
        });
        let launches = launches.collect();
        Self::start(directory, launches, BTreeMap::new()).await
    }

    /// Starts three nodes whose connections go over links that can be cut.
    pub async fn linked() -> Self {
        Self::linked_with(|_, launch| launch).await
    }

    /// Does the same, with changes to how each node is started.
    pub async fn linked_with(change: impl Fn(u32, Launch) -> Launch) -> Self {
        Self::distant_with(Duration::ZERO, change).await
    }

    /// Does the same, with links that delay all bytes each way.
    pub async fn distant_with(delay: Duration, change: impl Fn(u32, Launch) -> Launch) -> Self {
        let directory = TempDir::new().unwrap();
        let ports = free_ports::<3>();
        let mut links = BTreeMap::new();
        let mut launches = Vec::new();
        for (from, own_port) in ports.into_iter().enumerate() {
            let mut peers = Vec::new();
            for (to, port) in ports.into_iter().enumerate() {
                if from == to {
                    peers.push((to as u32, port));
                } else {
                    let link = Link::distant(port, delay).await;
                    peers.push((to as u32, link.port));
                    links.insert((from, to), link);
                }
            }
            let own = directory.path().join(from.to_string());
            launches.push(change(from as u32, Launch::by_environment(&own, from as u32, own_port, &peers)));
        }
        Self::start(directory, launches, links).await
    }

    /// Starts the nodes and waits until all are ready, and none is loading.
    pub async fn start(directory: TempDir, launches: Vec<Launch>, links: BTreeMap<(usize, usize), Link>) -> Self {
        let mut nodes: Vec<Process> = launches.iter().map(Launch::start).collect();
        for node in &mut nodes {
            node.until_ready().await;
        }
        for node in &nodes {
            node.api.until_loaded().await;
        }
        Self { nodes, launches, links, directory }
    }

    pub fn isolate(&self, node: usize) {
        let of_node = self.links.iter().filter(|((from, to), _)| [*from, *to].contains(&node));
        of_node.for_each(|(_, link)| link.cut());
    }

    pub fn cut_all(&self) {
        self.links.values().for_each(Link::cut);
    }

    pub fn heal(&self) {
        self.links.values().for_each(Link::heal);
    }

    /// Kills a node if it runs, and starts it again.
    pub async fn restart(&mut self, node: usize) {
        self.nodes.remove(node).kill();
        self.put_back(node).await;
    }

    /// Starts a node that was taken out of `nodes`.
    pub async fn put_back(&mut self, node: usize) {
        self.nodes.insert(node, self.launches[node].start_ready().await);
    }

    /// Kills a node and deletes its data.
    pub fn wipe(&mut self, node: usize) {
        self.nodes[node].crash();
        std::fs::remove_dir_all(self.launches[node].data_dir(node as u32)).unwrap();
    }

    /// Runs `causeway verify`, which must find the nodes equal, and returns its verdict.
    #[track_caller]
    pub fn verify(&self, options: &[&str]) -> String {
        let ports = Vec::from_iter(self.launches.iter().map(|launch| launch.port.to_string())).join(",");
        let verdict = run(&[&["verify", "--node", &ports], options].concat()).printed();
        assert!(verdict.starts_with("equal: 3 nodes"), "{verdict}");
        verdict
    }

    /// Waits until all nodes have the same ops, and checks that they store the same data.
    pub async fn until_converged(&self) {
        // The nodes may still write ops of their own, such as those that end a large delete. That takes as long as the machine needs.
        let fingerprints = async || {
            // A fingerprint reads all data, and would slow that work down.
            self.until_equal(0).await;
            let mut all = Vec::new();
            for node in &self.nodes {
                all.push(node.api.get("/fingerprint").await.json());
            }
            all.iter().all(|one| one["vector"] == all[0]["vector"]).then_some(all)
        };
        let all = until_within(WORK_TIMEOUT, fingerprints, async || "the nodes keep getting ops".to_owned()).await;
        assert!(
            all.iter().all(|one| one["fingerprint"].is_string() && one["fingerprint"] == all[0]["fingerprint"]),
            "{all:?}"
        );
    }

    /// Returns how often a node has found a peer unreachable.
    pub fn times_unreachable(&self) -> usize {
        self.nodes.iter().map(|node| node.times_logged(" is unreachable")).sum()
    }

    pub fn api(&self, node: usize) -> &Api {
        &self.nodes[node].api
    }

    /// Waits until all nodes have the same version vector, with at least `ops` ops in it.
    pub async fn until_equal(&self, ops: u64) {
        until_equal(&Vec::from_iter(self.nodes.iter().map(|node| &node.api)), ops).await;
    }

    /// Waits until every node knows that all its peers are up to date.
    pub async fn until_acknowledged(&self) {
        for node in &self.nodes {
            let backlogs = async || {
                let status = node.api.until_status(|_| true).await;
                let behind = status["peers"].as_array().unwrap().iter().filter(|peer| peer["up_to_date"] != true);
                Vec::from_iter(behind.map(|peer| format!("node {} lacks {} ops", peer["node"], peer["ops_to_ship"])))
            };
            until_done(backlogs, Vec::is_empty).await;
        }
    }
}
