//! Nodes that are drained, removed or unknown. A node refuses the pushes of removed ones, and accepts those of unknown ones.
//! tests/system changes the members of a cluster under load.

use std::collections::BTreeSet;
use std::fs;

use causeway_protocol::format::report::{self, ReportRequest};
use causeway_protocol::format::{identity, message};
use causeway_replication::REPORT_CALL;
use causeway_testkit::{Answer, Api, Cluster, Config, Group, Process, ask, backup_bytes, redis, send, until};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn drained_node_refuses_only_writes() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(0).set("own", "value").await;
    assert_eq!(group.api(0).get("/draining").await.json(), json!({"node": 0, "draining": false, "drain": null}));
    let printed = ask(group.port(0), &["drain"]).printed();
    assert!(printed.starts_with("node 0 is drained: ") && printed.lines().count() == 1, "{printed}");

    let node0 = group.api(0).clone();
    send(node0.patch("", &json!({"key": "value"}))).await.unwrap().assert_unavailable("draining");
    node0.get("/readyz").await.assert_problem(503, "draining");
    assert_eq!(node0.get("/livez").await.status, 200);
    assert_eq!(node0.read("own").await.as_deref(), Some("value"));
    group.api(1).set("of-another", "value").await;
    node0.until_reads("of-another", "value").await;
    let status = node0.status().await;
    assert_eq!((&status["draining"]["done"], &status["draining"]["behind"]), (&json!(true), &json!([])), "{status}");
    // node1 may show an older node report for a moment.
    let port = group.port(1);
    let shown = async || {
        let shown = ask(port, &["status"]).printed();
        shown.lines().any(|line| line.starts_with("0     draining")).then_some(())
    };
    until(shown, async || ask(port, &["status"]).out).await;

    group.run(0, &Config::of(&[0, 1, 2])).await;
    group.api(0).set("again", "value").await;
    assert_eq!(group.api(0).status().await["draining"], Value::Null, "a restart ends it");
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_lists_peers_with_missing_ops() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(0).set("before", "value").await;
    group.until_equal(&BTreeSet::from(["before".to_owned()])).await;
    group.cut(&[2]);
    group.api(0).set("while", "it is cut").await;
    let port = group.port(0);
    let unreachable = async || {
        let told = ask(port, &["drain", "--wait", "0.1"]).failed(1);
        (told.contains("node 2 (") && told.contains("lacks 1 op and has not responded since")).then_some(told)
    };
    let told = until(unreachable, async || ask(port, &["drain", "--wait", "0"]).err).await;
    assert!(told.contains("It still rejects writes") && !told.contains("node 1 ("), "{told}");
    let json: Value = serde_json::from_str(&ask(port, &["drain", "--wait", "0", "--json"]).out).unwrap();
    assert_eq!((&json["drain"]["behind"][0]["node"], &json["drain"]["done"]), (&json!(2), &json!(false)), "{json}");
    group.heal();
    ask(port, &["drain", "--wait", "30"]).printed();
    assert_eq!(ask(port, &["drain", "--undo"]).printed(), "node 0 accepts writes\n");
    group.api(0).set("after", "value").await;

    // A drain also waits for a peer that had all writes and then became unreachable, because that peer may have lost its disk.
    group.until_equal(&BTreeSet::from(["after".to_owned()])).await;
    group.stop(1).await;
    let unreachable = async || {
        let told = ask(port, &["drain", "--wait", "0"]).err;
        told.contains("node 1 (").then_some(told)
    };
    let told = until(unreachable, async || group.api(0).status().await.to_string()).await;
    assert!(told.contains("had all of it and has not responded since"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_alone_is_never_drained() {
    let mut group = Group::start(&[0]).await;
    group.api(0).set("only", "here").await;
    let told = ask(group.port(0), &["drain"]).failed(1);
    assert!(told.contains("no other node has its data"), "{told}");
    let answer = group.api(0).set_draining(false).await;
    assert_eq!(answer.json(), json!({"node": 0, "draining": false, "drain": null}));
    let several = ask(group.port(0), &["drain", "--node", "1"]).failed(2);
    assert!(several.contains("name one"), "{several}");
}

/// Asks a node for its node report, in the name of node `from`.
async fn asked_by(api: &Api, from: u32) -> Answer {
    let question = ReportRequest { cluster: "causeway".to_owned(), to: None, about: None, from, cluster_id: None };
    let request = api.request(Method::POST, REPORT_CALL).header("content-type", message::CONTENT_TYPE);
    send(request.body(report::encode_request(&question))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_is_refused_and_its_earlier_writes_survive() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(2).set("drained", "value").await;
    assert!(ask(group.port(2), &["drain", "--wait", "30"]).printed().contains("node 2 is drained"));
    group.run(0, &Config::without(&[0, 1], &[2])).await;
    assert_eq!(group.api(0).read("drained").await.as_deref(), Some("value"));
    let answer = asked_by(group.api(0), 2).await;
    assert_eq!((answer.status, &*answer.body), (403, "node 0 lists this node as removed"));
    assert_eq!(asked_by(group.api(0), 1).await.status, 200);
    // node2 still runs, and takes writes again.
    assert_eq!(ask(group.port(2), &["drain", "--undo"]).printed(), "node 2 accepts writes\n");
    group.api(2).set("late", "value").await;
    group.api(0).until_reads("late", "value").await;

    let node2 = group.api(2).clone();
    let refusals = "causeway_pushes_total{outcome=\"removed\",peer=\"node0\"}";
    node2.until_metric(refusals, |count| count >= 5.0).await;
    node2.until_peer(0, |peer| peer["why"] == "node 0 lists this node as removed").await;
    let log = group.log(2);
    assert_eq!(log.matches("it rejects this node's writes").count(), 1, "{log}");
    let status = ask(group.port(2), &["status"]).printed();
    assert!(status.contains("node 0 lists this node as removed"), "{status}");

    // If both other nodes name node2 as removed, its writes reach nobody. Behind a cut, it does not know that.
    group.cut(&[2]);
    group.run(1, &Config::without(&[0, 1], &[2])).await;
    node2.set("alone", "value").await;
    group.heal();
    node2.until_peer(1, |peer| peer["why"] == "node 1 lists this node as removed").await;
    node2.until_peer(0, |peer| peer["why"] == "node 0 lists this node as removed").await;
    let run = ask(group.port(2), &["drain", "--wait", "1"]).failed(1);
    assert!(run.contains("node 0 (") && run.contains("lacks 1 op ") && run.contains("lists this node"), "{run}");
    let kept = ["drained", "late"].map(str::to_owned).into();
    group.stop(2).await;
    group.until_equal(&kept).await;
    assert_eq!(group.api(0).read("alone").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn agreed_removal_is_stored_after_a_failed_write() {
    let mut cluster = Cluster::linked().await;
    let data = cluster.launches[2].data_dir(2);
    let obstacle = data.join("identity.new");
    until(async || fs::create_dir(&obstacle).ok(), async || "the node writes its identity file".into()).await;
    let [first, second] = [0, 1].map(|node| cluster.launches[node].port);
    let two = format!("0=http://127.0.0.1:{first},1=http://127.0.0.1:{second}");
    for node in [0, 1] {
        let listing = cluster.launches[node].clone();
        cluster.launches[node] = listing.with("CAUSEWAY_PEERS", &two).with("CAUSEWAY_REMOVED", "2");
        cluster.restart(node).await;
    }
    cluster.nodes[2].until_logged("this node is REMOVED").await;
    cluster.nodes[2].until_logged("can't store what the peers have reported").await;
    cluster.nodes[..2].iter_mut().for_each(Process::crash);

    fs::remove_dir(&obstacle).unwrap();
    let stored = || identity::decode(&fs::read(data.join("identity")).unwrap()).unwrap().removals;
    until(async || (!stored().refusing_peers.is_empty()).then_some(()), async || cluster.nodes[2].log()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_leaves_the_service_until_its_peers_list_it_again() {
    let (mut cluster, ports) = redis::cluster(&[]).await;
    let listing = cluster.launches.clone();
    cluster.isolate(2);
    cluster.api(2).set("unsent", "value").await;
    cluster.nodes[2].crash();
    let two = format!("0=http://127.0.0.1:{},1=http://127.0.0.1:{}", listing[0].port, listing[1].port);
    for node in [0, 1] {
        cluster.launches[node] = listing[node].clone().with("CAUSEWAY_PEERS", &two).with("CAUSEWAY_REMOVED", "2");
        cluster.restart(node).await;
    }
    cluster.heal();
    // Node 2 starts twice. At its second start it reaches no peer, so it must remember its removal.
    for _ in 0..2 {
        let node = listing[2].start();
        node.until_logged("this node is REMOVED").await;
        until(async || node.log_of_this_start().contains("causeway runs").then_some(()), async || node.log()).await;
        for path in ["/readyz", "/readyz/strict"] {
            node.api.get(path).await.assert_problem(503, "read-only");
        }
        send(node.api.patch("", &json!({"key": "value"}))).await.unwrap().assert_problem(503, "read-only");
        let mut client = redis::Client::connect(ports[2]);
        for command in ["SET key value", "DEL unsent", "PUBLISH channel message", "FLUSHALL"] {
            client.expect_error(command, "READONLY this node is REMOVED");
        }
        assert_eq!((client.call("GET unsent"), client.call("ROLE")[0].take()), (json!("value"), json!("slave")));
        node.api.until_finding_at("removed", &[2]).await;
        assert!(backup_bytes(node.port) > 0);
        let status = ask(node.port, &["status"]).printed();
        assert!(status.lines().any(|line| line.starts_with('2') && line.contains(" removed ")), "{status}");
        node.terminate().await;
        cluster.isolate(2);
    }
    cluster.heal();
    cluster.launches = listing;
    for node in 0..3 {
        cluster.restart(node).await;
    }
    cluster.api(2).set("again", "value").await;
    cluster.api(0).until_reads("unsent", "value").await;
    cluster.api(2).until_no_finding("removed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_names_the_peer_that_has_not_undone_its_removal() {
    let mut group = Group::start(&[0, 1, 2]).await;
    for id in [0, 1] {
        group.run(id, &Config::without(&[0, 1], &[2])).await;
    }
    group.api(2).until_finding_says("removed", "waits for node 0 and node 1 to").await;
    group.api(0).until_finding_at("removed-sender", &[0, 1]).await;
    group.stop(0).await;
    group.run(1, &Config::of(&[0, 1, 2])).await;
    for id in [1, 2] {
        group.api(id).until_finding_says("removed", "waits for node 0 to").await;
        assert_eq!(group.api(id).findings().await.iter().filter(|finding| finding["kind"] == "removed").count(), 1);
    }

    // Applies the finding's remedy for a node that is gone for good: the others remove node 0.
    for id in [1, 2] {
        group.run(id, &Config::without(&[1, 2], &[0])).await;
    }
    group.api(2).set("again", "value").await;
    group.api(1).until_reads("again", "value").await;
    group.api(2).until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn last_node_reports_a_removed_one_while_that_runs() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.stop(1).await;
    group.stop(2).await;
    group.run(0, &Config::without(&[0], &[1, 2])).await;
    group.api(0).until_healthy().await;

    group.run(2, &Config::of(&[0, 1, 2])).await;
    group.api(2).set("refused", "value").await;
    assert_eq!(group.api(0).until_finding_says("removed-sender", "from node 2").await["severity"], "critical");
    assert_eq!(ask(group.port(0), &["status", "--check"]).code, Some(1));
    until(async || group.log(0).contains("removed-sender").then_some(()), async || group.log(0)).await;
    group.stop(2).await;
    group.api(0).until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unlisted_node_is_accepted_and_reported() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(0).set("old", "value").await;
    group.run(3, &Config::of(&[0, 1, 2, 3])).await;
    group.api(3).set("new", "value").await;
    for id in 0..3 {
        group.api(id).until_reads("new", "value").await;
    }
    let status = group.api(0).status().await;
    assert_eq!((&status["unknown_members"][0]["node"], &status["members"]), (&json!(3), &json!(3)), "{status}");
    assert_eq!(group.api(0).metric("causeway_unknown_members").await, Some(1.0));
    let run = ask(group.port(0), &["members"]);
    assert_eq!(run.code, Some(1), "{run:?}");
    assert!(run.out.contains("3, and nobody lists it") && run.err.contains("the nodes disagree"), "{run:?}");
    // node3 pushes repeatedly, but node0 logs that only once.
    group.api(3).until_metric("causeway_pushes_total{outcome=\"ok\",peer=\"node0\"}", |count| count >= 5.0).await;
    assert_eq!(group.log(0).matches("node 3 pushes to this node and is not in its CAUSEWAY_PEERS").count(), 1);
    // No node sends it anything yet.
    group.api(3).get("/read?key=old").await.assert_unavailable("catching-up");

    // If one node lists node3, node3 receives everything.
    group.run(1, &Config::of(&[0, 1, 2, 3])).await;
    group.until_equal(&BTreeSet::from(["old".to_owned(), "new".to_owned()])).await;
    let port = group.port(1);
    let told =
        async || ask(port, &["members"]).out.contains("nodes 0 and 2 do not list 3, nodes 1 and 3 do").then_some(());
    until(told, async || ask(port, &["members"]).out).await;
    group.api(1).until_finding_says("members-differ", "0 and 2 do not list 3").await;
    for id in [0, 2] {
        group.run(id, &Config::of(&[0, 1, 2, 3])).await;
    }
    let agreed = async || (ask(port, &["members"]).code == Some(0)).then_some(());
    until(agreed, async || ask(port, &["members"]).out).await;
    assert_eq!(group.api(0).status().await["unknown_members"], json!([]));
    group.api(1).until_no_finding("members-differ").await;
}
