//! A node with a new data directory does not answer as if it had the cluster's data.

use causeway_replication::CALL;
use causeway_testkit::redis::caches::{self, CACHE};
use causeway_testkit::redis::{Client, cluster, default_cluster, expect_role, with_port};
use causeway_testkit::{Api, Cluster, Launch, ask, free_ports, send, until_answers};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

async fn until_strictly_ready(api: &Api) {
    until_answers(200, async || api.get("/readyz/strict").await).await;
}

async fn expect_loading(api: &Api, port: u16, awaited: &str) {
    let answer = api.get("/read?key=id").await;
    answer.assert_unavailable("catching-up");
    assert!(answer.body.contains(awaited) && answer.body.contains("causeway bootstrap"), "{}", answer.body);
    assert_eq!([api.get("/readyz").await.status, api.get("/readyz/strict").await.status], [200, 503]);
    assert!(Client::connect(port).call("INFO").as_str().unwrap().contains("\nloading:1\r"));
    for command in ["GET id", "INCR id", "SET lock mine NX", "DBSIZE", "MULTI; DEL id; EXEC", "BLPOP jobs 0"] {
        Client::connect(port).expect_error(command, "-LOADING");
    }
}

async fn wipe_apart(cluster: &mut Cluster, ports: [u16; 3], wiped: &[usize]) {
    Client::connect(ports[2]).call("INCRBY id 5000; SET lock held; WAIT 2 0");
    cluster.isolate(2);
    wiped.iter().for_each(|node| cluster.wipe(*node));
    for node in wiped {
        cluster.restart(*node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_refuses_requests_while_its_data_is_on_the_way() {
    let (mut cluster, ports) = cluster(&[]).await;
    Client::connect(ports[1]).call("INCRBY id 5000; SET lock held; WAIT 2 0");
    cluster.wipe(0);
    for peer in [1, 2] {
        cluster.links[&(peer, 0)].hold(CALL);
    }
    cluster.restart(0).await;
    cluster.api(0).until_peer(1, |peer| peer["version"].is_string()).await;
    expect_loading(cluster.api(0), ports[0], "node 1 or node 2").await;
    cluster.heal();
    until_strictly_ready(cluster.api(0)).await;
    Client::connect(ports[0]).expect("INCR id; SET lock mine NX", json!([5001, null]));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_wiped_nodes_wait_for_the_third_across_restarts() {
    let (mut cluster, ports) = default_cluster(&[]).await;
    wipe_apart(&mut cluster, ports, &[0, 1]).await;
    cluster.restart(0).await;
    cluster.api(0).until_finding_says("loading", "node 2").await;
    for node in [0, 1] {
        expect_loading(cluster.api(node), ports[node], "node 2").await;
        expect_role(Client::connect(ports[node]), "catching-up", Some("sync"));
    }
    cluster.heal();
    until_strictly_ready(cluster.api(0)).await;
    assert_eq!(Client::connect(ports[0]).call("GET id"), "5000");

    cluster.cut_all();
    cluster.restart(0).await;
    assert_eq!(cluster.api(0).read("missing").await, None, "a node that has its data starts in a partition");
}

#[tokio::test(flavor = "multi_thread")]
async fn loading_node_sets_values_and_serves_its_strings_and_caches() {
    let (mut cluster, ports) = default_cluster(&[CACHE]).await;
    wipe_apart(&mut cluster, ports, &[0, 1]).await;
    let api = cluster.api(0);
    api.set("name", "ann").await;
    cluster.api(1).until_shows("/status", |status| status["keys"] == 1 && status["loading"] == true).await;
    assert_eq!(cluster.api(1).read("name").await.as_deref(), Some("ann"));
    Client::connect(ports[1]).expect("GET name; EXISTS name; PUBLISH news 1", json!(["ann", 1, 0]));
    Client::connect(ports[1]).expect_error("MGET name id", "-LOADING");

    let mut cache = caches::connect(ports[0]);
    cache.expect("GET page; SET page 1; INCR page", json!([null, "+OK", 2]));
    for command in ["FLUSHALL", "MOVE page 0", "COPY page copy DB 0"] {
        cache.expect_error(command, "-LOADING");
    }
    assert!(cache.script("redis.call('SELECT', 0) return redis.call('GET', 'id')").to_string().contains("LOADING"));
    for body in [json!({"add": {"id": 1}}), json!({"values": {"lock": null}})] {
        send(api.patch_body("", &body)).await.unwrap().assert_unavailable("catching-up");
    }
    for path in ["/keys", "/conflicts", "/watch", "/backup"] {
        api.get(path).await.assert_unavailable("catching-up");
    }
    send(api.request(Method::DELETE, "/keys?prefix=n")).await.unwrap().assert_unavailable("catching-up");
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_starts_a_cluster_without_one_of_its_hosts() {
    let directory = TempDir::new().unwrap();
    let (ports, redis_ports): ([u16; 3], [u16; 2]) = (free_ports(), free_ports());
    let launches = [0, 1].map(|id| {
        let launch = Launch::by_arguments(&directory.path().join(id.to_string()), id as u32, ports[id], &ports);
        with_port(launch, redis_ports[id])
    });
    let nodes = [launches[0].start_ready().await, launches[1].start_ready().await];
    expect_loading(&nodes[1].api, redis_ports[1], &format!("the peer at http://127.0.0.1:{}", ports[2])).await;

    assert!(ask(ports[0], &["bootstrap"]).printed().contains("node 0 has stopped loading"));
    assert_eq!(ask(ports[0], &["bootstrap"]).printed(), "node 0 was not loading\n");
    nodes[1].api.until_loaded().await;
    assert_eq!(nodes[1].api.read("id").await, None);
    drop(nodes);
    assert_eq!(launches[0].start_ready().await.api.status().await["loading"], false);
}
