//! The faults of a quarter.

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_testkit::{WORK_TIMEOUT, docker, until_within};
use reqwest::Method;
use tokio::time::{sleep, sleep_until};

use super::super::cluster::{ALL, Cluster, NODES, assert_never_crashed};
use super::CACHE;
use super::site::Site;

#[derive(Debug)]
enum SiteFault {
    Cut,
    Kill,
    /// A client empties the cache.
    Purge,
    /// The node gets an empty volume.
    Wipe,
}

/// Each fault with its node. The first cut gives node 1 the role of the primary, so that a kill hits a primary.
const FAULTS: [(SiteFault, usize); 8] = [
    (SiteFault::Cut, 0),
    (SiteFault::Kill, 1),
    (SiteFault::Purge, 0),
    (SiteFault::Wipe, 2),
    (SiteFault::Cut, 1),
    (SiteFault::Kill, 2),
    (SiteFault::Purge, 1),
    (SiteFault::Cut, 2),
];

pub(super) async fn inject_all(cluster: &Cluster, sites: &[Arc<Site>], start: Instant, quarter: Duration) {
    let interval = quarter / FAULTS.len() as u32;
    for (index, (fault, node)) in (0..).zip(FAULTS) {
        sleep_until((start + index * interval + interval / 4).into()).await;
        // A restart by the test makes Docker forget earlier ones.
        assert_never_crashed(node);
        let began = Instant::now();
        match fault {
            SiteFault::Cut => {
                cluster.disconnect(node);
                sleep(interval / 2).await;
                cluster.connect(node);
            }
            SiteFault::Kill => {
                docker(&["kill", NODES[node]]);
                sleep(interval / 8).await;
                start_node(cluster, node).await;
            }
            SiteFault::Purge => sites[node].connect(CACHE).unwrap().call("FLUSHDB").unwrap(),
            SiteFault::Wipe => {
                // A write that only this disk has can't outlast it.
                let _paused = sites[node].gate.write().await;
                until_peers_have_all(cluster, node).await;
                cluster.remove(node, true);
                cluster.create(node);
                start_node(cluster, node).await;
            }
        }
        // The next fault could end a stall, and so hide it.
        for node in ALL {
            until_peers_have_all(cluster, node).await;
        }
        for site in sites {
            site.until_steps_end().await;
        }
        eprintln!("{fault:?} at node {node}: the fault and the recovery took {:.1?}", began.elapsed());
    }
}

async fn start_node(cluster: &Cluster, node: usize) {
    docker(&["start", NODES[node]]);
    let is_ready = async || cluster.apis[node].probe("/readyz/strict").await.filter(|answer| answer.status == 200);
    until_within(WORK_TIMEOUT, is_ready, async || format!("node{node} is not ready")).await;
}

/// Waits until all nodes have what this one has at the call.
pub(super) async fn until_peers_have_all(cluster: &Cluster, node: usize) {
    let read = |node: usize| cluster.apis[node].request(Method::GET, "/read?key=nothing");
    let context = read(node).send().await.unwrap().headers()["causal-context"].clone();
    for peer in ALL {
        let status = async || read(peer).header("causal-context", &context).send().await.unwrap().status();
        let has_all = async || (status().await == 404).then_some(());
        until_within(WORK_TIMEOUT, has_all, async || format!("node{peer} lacks ops of node{node}")).await;
    }
}
