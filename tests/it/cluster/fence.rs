//! `causeway fence`.

use causeway_testkit::redis::{Client, RedisNode, default_cluster, expect_role, start_with_full_disk};
use causeway_testkit::{Cluster, Run, ask, send, until, until_answers};
use serde_json::json;

fn fence(cluster: &Cluster, others: &[usize], options: &[&str]) -> Run {
    let others = Vec::from_iter(others.iter().map(|node| format!("--node={}", cluster.launches[*node].port)));
    let arguments = ["fence"].into_iter().chain(others.iter().map(String::as_str)).chain(options.iter().copied());
    ask(cluster.launches[0].port, &Vec::from_iter(arguments))
}

#[tokio::test(flavor = "multi_thread")]
async fn fence_survives_a_restart_and_a_wipe_until_it_is_undone() {
    let (mut cluster, ports) = default_cluster(&[]).await;
    assert_eq!(Client::connect(ports[0]).call("SET session ann; WAIT 2 0"), 2);
    assert!(fence(&cluster, &[0, 1], &[]).failed(1).contains("only 2 nodes fenced"));
    assert_eq!(fence(&cluster, &[0, 1, 2], &[]).printed(), "3 nodes fenced\n");
    cluster.restart(1).await;
    cluster.wipe(2);
    cluster.restart(2).await;
    cluster.api(0).until_finding_at("fenced", &[0, 1, 2]).await;
    for (node, port) in ports.into_iter().enumerate() {
        until_answers(200, async || cluster.api(node).get("/readyz/redis").await).await;
        expect_role(Client::connect(port), "serving", None);
        let mut client = Client::connect(port);
        for write in ["SET session bob", "DEL session", "FLUSHALL", "EVAL redis.call('DEL','session') 0"] {
            client.expect_error(write, "READONLY this node is fenced");
        }
        let refusal = send(cluster.api(node).patch("", &json!({"session": "bob"}))).await.unwrap();
        refusal.assert_problem(503, "read-only");
        assert_eq!(client.call("GET session"), "ann");
    }

    assert_eq!(fence(&cluster, &[0, 1, 2], &["--undo"]).printed(), "3 nodes not fenced\n");
    cluster.restart(1).await;
    for port in ports {
        assert_eq!(Client::connect(port).call("SET session bob"), "+OK");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_node_can_be_fenced() {
    let mut node = RedisNode::start(&[]).await;
    node.process.crash();
    node.process = start_with_full_disk(&node.launch).await;
    assert_eq!(ask(node.launch.port, &["fence"]).printed(), "1 node fenced\n");
    node.process.crash();
    node.process = node.launch.start();
    until(async || node.process.api.probe("/livez").await, async || node.process.log()).await;
    node.client().expect_error("SET key value", "fenced");
}
