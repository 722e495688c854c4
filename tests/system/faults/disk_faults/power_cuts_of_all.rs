//! All three nodes lose power while clients write to an ordered database with default settings. The [`FragileDisk`]s then lack ops
//! that the nodes had shown, and only the Raft journals have them.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::{fs, thread};

use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, with_all, with_port};
use causeway_testkit::{Cluster, FragileDisk, Process, Random, free_ports, until};
use rustix::process::Signal;

/// A power cut does not always hit between a commit and its sync. So each test repeats it until a node has recovered ops, at most
/// this often.
const MAX_POWER_CUTS: usize = 20;
const WRITES: u64 = 30;
const RECOVERS: &str = "recovering the last ordered writes";

struct FragileCluster {
    cluster: Cluster,
    disks: [FragileDisk; 3],
    ports: [u16; 3],
    random: Random,
    /// For each node, the last value of the counter `n` that it has returned.
    acknowledged: [u64; 3],
}

impl FragileCluster {
    async fn start() -> Self {
        let (disks, ports) = ([(); 3].map(|()| FragileDisk::install()), free_ports::<3>());
        let attach = |id: u32, launch| disks[id as usize].attach(with_port(launch, ports[id as usize]));
        let cluster = Cluster::mesh_with(attach).await;
        Self { cluster, disks, ports, random: Random::new(Random::seed("power cuts of all")), acknowledged: [0; 3] }
    }

    /// Increments `n` at all nodes, and cuts the power of all in the middle of that.
    async fn cut_power_under_load(&mut self) {
        until_primary_among(&self.cluster, &[0, 1, 2]).await;
        let (replies, nodes) = (&AtomicU64::new(0), &self.cluster.nodes);
        let increment = |port| {
            let (mut client, mut last) = (Client::connect(port), 0);
            for _ in 0..100 * WRITES {
                let Some(sum) = client.try_call("INCR n").ok().and_then(|reply| reply.as_u64()) else { break };
                last = sum;
                if replies.fetch_add(1, SeqCst) == WRITES {
                    nodes.iter().for_each(|node| node.signal(Signal::KILL));
                }
            }
            last
        };
        self.acknowledged = thread::scope(|scope| {
            self.ports.map(|port| scope.spawn(move || increment(port))).map(|client| client.join().unwrap())
        });
        assert!(replies.load(SeqCst) > WRITES);
        self.cluster.nodes.iter_mut().for_each(Process::crash);
        self.disks.iter().for_each(|disk| disk.cut_power(&mut self.random));
    }

    /// Starts a node, and checks that its first reads have the writes that it had acknowledged.
    async fn restart(&mut self, node: usize, settings: &[(&str, &str)]) {
        self.cluster.nodes[node] = with_all(self.cluster.launches[node].clone(), settings).start();
        self.check(node).await;
    }

    async fn check(&self, node: usize) {
        let log = || self.cluster.nodes[node].log_of_this_start();
        let mut client = until(async || Client::try_connect(self.ports[node]).ok(), async || log()).await;
        client.send(b"GET n\r\n");
        let over_http = self.cluster.api(node).get("/read?key=n").await.body.parse().unwrap_or(0);
        let over_redis = client.reply().as_str().map_or(0, |sum| sum.parse().unwrap());
        let expected = self.acknowledged[node];
        assert!(over_http.min(over_redis) >= expected, "{over_http} and {over_redis} lack {expected}:\n{}", log());
    }

    fn has_recovered_alone(&self) -> bool {
        self.cluster.nodes.iter().any(|node| node.log_of_this_start().contains(RECOVERS))
    }

    /// Stops all nodes cleanly, and starts them with their usual settings.
    async fn restart_all(&mut self) {
        for node in std::mem::take(&mut self.cluster.nodes) {
            node.terminate().await;
        }
        self.cluster.nodes = self.cluster.launches.iter().map(|launch| launch.start()).collect();
        for node in &mut self.cluster.nodes {
            node.until_ready().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn nodes_that_return_together_show_their_acknowledged_writes_at_once() {
    let mut nodes = FragileCluster::start().await;
    for _ in 0..5 {
        nodes.cut_power_under_load().await;
        nodes.cluster.nodes = nodes.cluster.launches.iter().map(|launch| launch.start()).collect();
        for node in 0..3 {
            nodes.check(node).await;
        }
        until_primary_among(&nodes.cluster, &[0, 1, 2]).await;
        let next = Client::connect(nodes.ports[0]).call("INCR n").as_u64();
        assert!(next > nodes.acknowledged.into_iter().max(), "{next:?} after {:?}", nodes.acknowledged);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn node_that_returns_alone_shows_its_acknowledged_writes() {
    let mut nodes = FragileCluster::start().await;
    for _ in 0..MAX_POWER_CUTS {
        let follower = (until_primary_among(&nodes.cluster, &[0, 1, 2]).await + 1) % 3;
        nodes.cut_power_under_load().await;
        nodes.restart(follower, &[]).await;
        if nodes.has_recovered_alone() {
            return;
        }
        for node in (0..3).filter(|node| *node != follower) {
            nodes.cluster.nodes[node] = nodes.cluster.launches[node].start_ready().await;
        }
    }
    panic!("no power cut has lost an op");
}

/// Cuts the power, retires the journals in the way that `retire` does, and starts each node with `settings`.
async fn recover_from_retired_journals(retire: impl Fn(&FragileCluster), settings: &[(&str, &str)]) {
    let mut nodes = FragileCluster::start().await;
    for _ in 0..MAX_POWER_CUTS {
        nodes.cut_power_under_load().await;
        retire(&nodes);
        for node in 0..3 {
            nodes.restart(node, settings).await;
        }
        if nodes.has_recovered_alone() {
            return;
        }
        nodes.restart_all().await;
    }
    panic!("no power cut has lost an op");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn start_without_ordered_databases_loses_no_acknowledged_write() {
    recover_from_retired_journals(|_| {}, &[ACTIVE_ACTIVE]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn journal_that_the_operator_retires_loses_no_acknowledged_write() {
    let rename = |nodes: &FragileCluster| {
        for directory in nodes.disks.iter().map(FragileDisk::data_dir) {
            fs::rename(directory.join("group"), directory.join("group.removed")).unwrap();
        }
    };
    recover_from_retired_journals(rename, &[]).await;
}
