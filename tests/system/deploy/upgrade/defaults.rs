//! A cluster without settings gets ordered databases by its upgrade alone.

use std::time::Duration;

use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::{BusyClient, Client, with_port};
use causeway_testkit::{Cluster, Random, free_ports, until_answers};
use serde_json::json;

use super::{NODES, previous};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn default_cluster_refuses_no_write_and_ends_linearizable() {
    let ports: [u16; NODES] = free_ports();
    let mut cluster =
        Cluster::mesh_with(|id, launch| with_port(launch.of(Some(&previous())).untuned(), ports[id as usize])).await;
    let histories = Histories::default();
    let think = Duration::from_millis(30);
    let clients = RandomClients::paced(&histories, &ports, Random::seed("default upgrade"), think);
    let mut rounds = 0;
    for node in 0..NODES {
        let others = [1, 2].map(|distance| {
            let commands = format!("INCR visits; SADD pages {node}-{distance}-#; WAIT 2 500");
            BusyClient::start(ports[(node + distance) % NODES], &commands)
        });
        histories.until_more(10, &ports).await;
        histories.disturb(ports[node]);
        assert!(cluster.nodes.remove(node).terminate().await.success());
        cluster.launches[node] = cluster.launches[node].clone().of(None);
        cluster.put_back(node).await;
        until_answers(200, async || cluster.api(node).get("/readyz/strict").await).await;
        histories.calm();
        rounds += others.map(|client| client.stop().rounds).iter().sum::<usize>();
    }
    clients.stop();
    histories.skip();
    let clients = RandomClients::start(&histories, &ports, Random::seed("after the upgrade"));
    histories.until_more(100, &ports).await;
    clients.stop();
    assert_eq!(histories.finish(&ports).await, []);
    let effects = histories.take_side_effects();
    assert!(effects.refusals.is_empty() && effects.closings.is_empty(), "{effects:?}");
    cluster.until_converged().await;
    for port in ports {
        Client::connect(port).expect("GET visits; SCARD pages", json!([rounds.to_string(), rounds]));
    }
}
