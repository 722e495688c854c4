//! Partitions and kills.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use causeway_testkit::{docker, send_ok, until};
use serde_json::json;

use super::cluster::{ALL, Cluster, NODES, address, iptables, median};
use super::unique;

/// Isolates node0 ten times. Every node keeps answering, and the other two get each other's writes. After the heal, all
/// nodes have everything, also if node0 comes back with another address.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn partitioned_node_serves_and_catches_up() {
    let cluster = Cluster::up();
    let run = unique("cut");
    let (mut answers, mut heals) = (Vec::new(), Vec::new());
    for round in 0..10 {
        let key = |name: &str| format!("{run}-{round}-{name}");
        let before = address("node0");
        cluster.disconnect(0);
        for node in ALL {
            let began = Instant::now();
            cluster.apis[node].set(&key(NODES[node]), "value").await;
            answers.push(began.elapsed());
            let began = Instant::now();
            assert_eq!(cluster.read(node, &key(NODES[node])).await, (Some("value".to_owned()), 1));
            answers.push(began.elapsed());
        }
        cluster.apis[2].until_reads(&key("node1"), "value").await;
        cluster.apis[1].until_reads(&key("node2"), "value").await;
        assert_eq!(cluster.read(0, &key("node1")).await.0, None, "node0 is cut off");
        assert_eq!(cluster.read(1, &key("node0")).await.0, None, "node0 is cut off");
        let squatter = (round % 2 == 1).then(Squatter::settle);
        let healed = Instant::now();
        cluster.connect(0);
        assert!(squatter.is_none() || address("node0") != before, "node0 came back with its old address");
        for node in ALL {
            for writer in NODES {
                cluster.apis[node].until_reads(&key(writer), "value").await;
            }
        }
        heals.push(healed.elapsed());
        drop(squatter);
    }
    let slowest = answers.iter().max().unwrap();
    let median = median(heals.clone());
    println!(
        "requests while cut: slowest {slowest:?}; heal to everything everywhere: median {median:?}, all {heals:?}"
    );
}

/// Takes the lowest free address, which node0 had before the cut, so that node0 comes back with another.
struct Squatter(String);

impl Squatter {
    fn settle() -> Self {
        let image = docker(&["inspect", "-f", "{{.Image}}", "node0"]);
        let name = "causeway-test-squatter".to_owned();
        // A node without a secret starts only on loopback.
        let loopback = ["-e", "CAUSEWAY_LISTEN=127.0.0.1:8000", "-e", "CAUSEWAY_PEER_LISTEN=127.0.0.1:7000"];
        let run = ["run", "-d", "--name", &name, "--network", "replication"];
        docker(&[&run[..], &loopback, &[&image, "0", "8000", "7000"]].concat());
        Self(name)
    }
}

impl Drop for Squatter {
    fn drop(&mut self) {
        docker(&["rm", "-f", "-v", &self.0]);
    }
}

/// The reference's scenario of equal keys. Then a client settles the conflict.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn equal_keys_become_siblings_that_a_context_settles() {
    let cluster = Cluster::up();
    let key = unique("equal");
    cluster.disconnect(0);
    cluster.apis[1].set(&key, "value0").await;
    cluster.apis[0].set(&key, "value1").await;
    cluster.connect(0);
    cluster.apis[0].until_reads(&key, "value0").await;
    cluster.apis[1].until_reads(&key, "value1").await;
    cluster.until_equal().await;
    assert_eq!(cluster.read(0, &key).await, (Some("value0".to_owned()), 2), "each shows what reached it last");
    assert_eq!(cluster.read(1, &key).await, (Some("value1".to_owned()), 2));
    let siblings = cluster.apis[0].siblings(&key).await;
    let context = cluster.apis[0].get(&format!("/read?key={key}&resolve=all")).await.context();
    assert_eq!(siblings.iter().map(|(value, _)| value.as_str()).collect::<Vec<_>>(), ["value0", "value1"]);
    for node in [1, 2] {
        assert_eq!(cluster.apis[node].siblings(&key).await, siblings);
    }
    send_ok(cluster.apis[2].patch("", &json!({ &key: "settled" })).header("causal-context", context)).await;
    for node in ALL {
        cluster.apis[node].until_reads(&key, "settled").await;
        assert_eq!(cluster.read(node, &key).await.1, 1);
    }
}

/// Isolates all three nodes, writes a thousand times on each, half of it to shared keys, and heals the network.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn three_islands_with_a_thousand_writes_each_come_together() {
    let cluster = Cluster::up();
    let run = unique("islands");
    ALL.into_iter().for_each(|node| cluster.disconnect(node));
    let mut expected: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in ALL {
        for index in 0..1_000 {
            let shared = index % 2 == 0;
            let key = if shared { format!("{run}-{index}") } else { format!("{run}-{index}-{}", NODES[node]) };
            let value = format!("{}-{index}", NODES[node]);
            cluster.apis[node].set(&key, &value).await;
            expected.entry(key).or_default().insert(value);
        }
    }
    let healed = Instant::now();
    ALL.into_iter().for_each(|node| cluster.connect(node));
    cluster.until_equal().await;
    println!("3 × 1,000 writes apart: equal {:?} after the heal", healed.elapsed());
    for node in ALL {
        for (key, values) in &expected {
            let shown = BTreeSet::from_iter(cluster.apis[node].values(key).await);
            assert_eq!(&shown, values, "{key} on node{node}");
        }
    }
}

/// Kills a node while clients write. Restarted while still partitioned, it has every write that it acknowledged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn killed_node_recovers_acknowledged_writes_alone() {
    let cluster = Cluster::up();
    let run = unique("kill");
    cluster.disconnect(0);
    let before = cluster.apis[0].status().await["keys"].as_u64().unwrap();
    let writers: Vec<_> = (0..8)
        .map(|writer| {
            let (api, run) = (cluster.apis[0].clone(), run.clone());
            tokio::spawn(async move {
                let mut acknowledged = Vec::new();
                for index in 0..100_000 {
                    let key = format!("{run}-{writer}-{index}");
                    match api.patch("", &json!({ &key: "v" })).send().await {
                        Ok(response) if response.status() == 200 => acknowledged.push(key),
                        _ => break,
                    }
                }
                acknowledged
            })
        })
        .collect();
    // Waits for some hundred writes; the exact number does not matter.
    cluster.apis[0].until_status(|status| status["keys"].as_u64().unwrap() >= before + 500).await;
    docker(&["kill", "-s", "KILL", "node0"]);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    docker(&["start", "node0"]);
    let answers = async || cluster.apis[0].probe("/readyz").await;
    until(answers, async || "node0 doesn't answer".into()).await;
    assert!(!acknowledged.is_empty());
    for key in &acknowledged {
        assert_eq!(cluster.read(0, key).await.0.as_deref(), Some("v"), "{key} was acknowledged");
    }
    println!("killed under load: {} acknowledged writes, all there", acknowledged.len());
    cluster.connect(0);
    cluster.until_equal().await;
    assert_eq!(cluster.read(2, &acknowledged[0]).await.0.as_deref(), Some("v"));
}

/// Node0 and node2 reach only node1, not each other. The rules are inside the containers' network namespaces.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn writes_are_forwarded_through_a_third_node() {
    let cluster = Cluster::up();
    let run = unique("chain");
    cluster.until_equal().await;
    let cut = Rules::between("node0", "node2");
    let mut times = Vec::new();
    for round in 0..10 {
        let key = format!("{run}-{round}");
        cluster.apis[0].set(&key, "value").await;
        let began = Instant::now();
        cluster.apis[2].until_reads(&key, "value").await;
        times.push(began.elapsed());
    }
    println!("through a third node: median {:?}, slowest {:?}", median(times.clone()), times.iter().max().unwrap());
    drop(cut);
    cluster.until_equal().await;
}

/// Blocks all packets between two containers until it is dropped.
struct Rules(Vec<(&'static str, String)>);

impl Rules {
    fn between(left: &'static str, right: &'static str) -> Self {
        let rules = Self(vec![(left, address(right)), (right, address(left))]);
        rules.apply("-A");
        rules
    }

    fn apply(&self, action: &str) {
        for (container, other) in &self.0 {
            iptables(container, &[action, "INPUT", "-s", other, "-j", "DROP"]);
        }
    }
}

impl Drop for Rules {
    fn drop(&mut self) {
        self.apply("-D");
    }
}

/// In a healthy cluster, each node gets ops directly from their origin, and once. Nodes rightly forward ops to a peer
/// that answers late, so a busy machine may need several rounds.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_healthy_mesh_sends_each_op_about_once() {
    let cluster = Cluster::up();
    let run = unique("mesh");
    cluster.until_equal().await;
    let redundant = async || {
        let mut counts = Vec::new();
        for node in ALL {
            counts.push(cluster.apis[node].status().await["received_ops"]["redundant"].as_u64().unwrap());
        }
        counts
    };
    let round = async || {
        let before = redundant().await;
        for index in 0..300 {
            cluster.apis[index % 3].set(&format!("{run}-{index}"), "v").await;
        }
        cluster.until_equal().await;
        (redundant().await == before).then_some(())
    };
    until(round, async || format!("ops arrived twice in every round: {:?}", redundant().await)).await;
}
