//! A rolling upgrade: this version replaces the previous one on three nodes, node by node and on the same directories,
//! while clients write to all of them.
//!
//! `CAUSEWAY_TEST_PREVIOUS` names the program of the previous version; `tests/run upgrade` builds it from the last commit that
//! `tests/releases/commits` names. `tests/it/releases.rs` opens the data of all releases.

mod commands;
mod databases;
mod defaults;
mod going_back;
mod init;
mod kinds;
pub(super) mod ledger;
mod sessions;
mod streams;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use causeway_checker::history::{NodeId, Volume, What};
use causeway_testkit::history::Recorder;
use causeway_testkit::load::{Load, Plan, read_all};
use causeway_testkit::redis::{cluster_with, with_all};
use causeway_testkit::{Cluster, Launch, Random, setting};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use self::ledger::{Ledger, read_back};

const NODES: usize = 3;

/// The session number of the marks in the history. The load and the ledger use smaller ones.
const MARKERS: u32 = 200;

fn previous() -> PathBuf {
    setting("CAUSEWAY_TEST_PREVIOUS").into()
}

/// Makes a launch run a program; `None` is this version, with the setting that keeps the way back open.
fn reversibly(launch: &Launch, program: Option<&Path>) -> Launch {
    const COMPRESSION: &str = "CAUSEWAY_TABLE_COMPRESSION";
    let launch = launch.clone().of(program).without(COMPRESSION);
    if program.is_none() { launch.with(COMPRESSION, "0") } else { launch }
}

/// Starts three nodes of the previous version, with Redis ports and with links that can be cut.
async fn old_cluster(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    cluster_with(|_, launch| with_all(launch.of(Some(&previous())), settings)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn nodes_are_replaced_one_by_one_while_clients_write() {
    let mut upgrade = Upgrade::start().await;
    upgrade.check("all old").await;
    for node in 0..NODES {
        upgrade.replace(node).await;
        upgrade.check(&format!("{} new", node + 1)).await;
        if node + 1 < NODES {
            upgrade.cluster.api(node).until_finding("versions-differ").await;
        }
    }
    upgrade.cluster.api(0).until_no_finding("versions-differ").await;
    upgrade.go_back(NODES - 1).await;
    upgrade.finish().await;
}

struct Upgrade {
    cluster: Cluster,
    /// The protocol versions that each node reports.
    protocols: Vec<Value>,
    recorder: Arc<Recorder>,
    plan: Plan,
    load: Load,
    ledger: Arc<Ledger>,
    writers: Vec<JoinHandle<()>>,
}

impl Upgrade {
    async fn start() -> Self {
        let cluster = Cluster::mesh_with(|_, launch| launch.of(Some(&previous()))).await;
        let recorder = Recorder::new();
        (0..NODES).for_each(|node| recorder.node(node as NodeId, What::Up(Volume::Empty)));
        let nodes = (0..).zip(&cluster.nodes).map(|(id, node)| (id, node.api.clone())).collect();
        let seed = Random::seed("upgrade");
        let think = Duration::from_millis(15);
        let plan = Plan { seed, sessions: 6, keys: 24, value_digits: 1, think, requests: usize::MAX, nodes };
        let load = Load::start(&plan, &recorder);
        let ledger = Ledger::new(recorder.clone());
        let writers = ledger.start_writers(plan.nodes.iter().map(|(_, api)| api));
        let mut upgrade = Self { cluster, protocols: Vec::new(), recorder, plan, load, ledger, writers };
        for node in 0..NODES {
            let protocol = upgrade.protocol_of(node).await;
            upgrade.protocols.push(protocol);
        }
        upgrade
    }

    async fn protocol_of(&self, node: usize) -> Value {
        self.cluster.api(node).status().await["protocol"].clone()
    }

    /// Stops a node as an operator does. From now on, its writers may fail.
    async fn stop(&mut self, node: usize) {
        self.ledger.set_down(node, true);
        self.recorder.node(node as NodeId, What::Down);
        let status = self.cluster.nodes.remove(node).terminate().await;
        assert!(status.success(), "node {node} ended with {status}");
    }

    /// Starts a stopped node with a program; `None` is this version. Once it is ready, its writers must succeed.
    async fn start_again(&mut self, node: usize, program: Option<&Path>) {
        let started = reversibly(&self.cluster.launches[node], program).start_ready().await;
        self.cluster.nodes.insert(node, started);
        self.recorder.node(node as NodeId, What::Up(Volume::Kept));
        self.ledger.set_down(node, false);
        self.protocols[node] = self.protocol_of(node).await;
    }

    async fn replace(&mut self, node: usize) {
        self.stop(node).await;
        self.start_again(node, None).await;
    }

    /// Checks that ops reach all nodes, that every acknowledged write is readable everywhere, and that the nodes
    /// know the protocol versions of their peers.
    async fn check(&self, step: &str) {
        self.ledger.go_on().await;
        let acknowledged = self.ledger.acknowledged();
        let mut marks = Vec::new();
        for node in 0..NODES {
            let mark = format!("mark-of-{node}-{}", step.replace(' ', "-"));
            let written = self.ledger.write(MARKERS, node, self.cluster.api(node), &mark).await;
            marks.push((mark, written.unwrap_or_else(|| panic!("node {node} does not take a write, {step}"))));
        }
        for node in 0..NODES {
            for (mark, value) in &marks {
                self.cluster.api(node).until_reads(mark, value).await;
            }
            // By causality, a node that shows the marks has all writes acknowledged before them.
            assert_eq!(read_back(self.cluster.api(node), &acknowledged).await, acknowledged, "node {node}, {step}");
            let (id, api) = &self.plan.nodes[node];
            assert!(read_all(&self.plan, &self.recorder, *id, api).await, "node {node} does not answer, {step}");
            self.check_protocols(node).await;
        }
        eprintln!("upgrade: {step}: {} acknowledged writes are everywhere", acknowledged.len());
    }

    async fn check_protocols(&self, node: usize) {
        let api = self.cluster.api(node);
        let is_known = |peer: &Value| {
            let protocol = peer["node"].as_u64().map(|id| &self.protocols[id as usize]);
            peer["version"].is_string() && protocol == Some(&peer["protocol"])
        };
        api.until_status(|status| status["peers"].as_array().is_some_and(|peers| peers.iter().all(is_known))).await;
    }

    /// Starts the previous version on a directory of this one, and then this version again.
    async fn go_back(&mut self, node: usize) {
        self.stop(node).await;
        self.start_again(node, Some(&previous())).await;
        self.check("one went back").await;
        self.replace(node).await;
        self.check("all new again").await;
    }

    async fn finish(self) {
        self.ledger.stop_writers(self.writers).await;
        self.load.stop().await;
        self.recorder.finals(&self.plan.nodes).await;
        for node in 0..NODES {
            let acknowledged = self.ledger.acknowledged();
            assert_eq!(read_back(self.cluster.api(node), &acknowledged).await, acknowledged, "node {node}, at the end");
        }
        self.recorder.judge("upgrade");
        for node in &self.cluster.nodes {
            node.api.write(json!({"add": {"upgraded": 1}})).await;
        }
        self.cluster.api(0).until_reads("upgraded", "3").await;
    }
}

/// Kills a node, and starts it with another program; `None` is this version.
async fn switch(cluster: &mut Cluster, node: usize, program: Option<&Path>) {
    cluster.launches[node] = reversibly(&cluster.launches[node], program);
    cluster.restart(node).await;
}
