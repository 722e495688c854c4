//! Removed nodes that return, wrong settings, nodes that are far behind, and wrong clocks.

use std::time::{Duration, UNIX_EPOCH};

use causeway_replication::CALL;
use causeway_testkit::redis::ordered::{OrderedNodes, first_reply, until_primary_among};
use causeway_testkit::redis::{Client, cluster_with, with_all, with_port};
use causeway_testkit::{Clocks, Cluster, ask, free_ports, until, until_answers};
use serde_json::json;

use super::network::http_port;
use super::testbed::Testbed;
use super::{EXACT, FIVE, ORDERED, THREE, WROTE_WITHOUT_QUORUM};

const NEW_LIST: [u32; 3] = [0, 3, 4];

/// Waits until the log of node 0, `status` and `members` have a text.
async fn until_told(bed: &Testbed, text: &str) {
    bed.node(0).until_logged(text).await;
    for command in ["status", "members"] {
        let printed = || ask(http_port(0), &[command]).out;
        until(async || printed().contains(text).then_some(()), async || printed()).await;
    }
    assert_eq!(ask(http_port(0), &["members"]).code, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn removed_majority_that_returns_forms_no_second_group() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    assert_eq!(bed.client(0).call("INCRBY id 5"), 5);
    bed.kill(&THREE);
    bed.list = NEW_LIST.to_vec();
    bed.removed = vec![1, 2];
    bed.run(&NEW_LIST).await;
    bed.settle().await;
    bed.client(3).expect("INCR id; SET lock new NX", json!([6, "+OK"]));

    // Only the disk of node 0 knows that the removal is agreed.
    bed.kill(&[3, 4]);
    bed.restart(0).await;
    bed.list = THREE.to_vec();
    bed.removed.clear();
    bed.run_unready(&[1, 2]).await;
    for id in [1, 2] {
        bed.client(id).expect_error("INCR id", "REMOVED");
        bed.client(id).expect_error("SET lock old NX", "REMOVED");
        bed.api(id).until_status(|status| status["ordered"]["group"]["voters"] == json!([])).await;
    }

    // When all list them again, they join the new group.
    bed.kill(&THREE);
    bed.list = FIVE.to_vec();
    bed.run(&FIVE).await;
    bed.until_all_vote().await;
    bed.settle().await;
    bed.client(1).expect("INCR id; SET lock old NX", json!([7, null]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn voter_that_has_left_is_dropped_before_the_last_restart() {
    let Some(mut bed) = Testbed::start(&[0, 1, 2, 3], &EXACT).await else { return };
    bed.remove(3);
    bed.roll(&[0, 1]).await;
    bed.until_all_vote().await;
    bed.stop(2).await;
    assert_eq!(bed.client(0).call("INCR id"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn primary_that_is_being_removed_transfers_its_role() {
    let Some(mut bed) = Testbed::start(&[0, 1, 2, 3], &EXACT).await else { return };
    for id in THREE {
        bed.api(id).set_draining(true).await;
    }
    bed.primary_among(&[3]).await;
    for id in THREE {
        bed.api(id).set_draining(false).await;
    }
    bed.remove(3);
    bed.roll(&[0]).await;
    assert_eq!(bed.client(0).call("INCR id"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn one_wrong_list_of_removed_nodes_stops_no_write_of_the_peers() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    bed.list = vec![0, 1, 3];
    bed.removed = vec![2];
    bed.restart(0).await;
    bed.node(2).until_logged("node 0 lists this node as removed").await;
    // The role moves to node 1, and then to the only node that does not drain.
    bed.api(2).set_draining(true).await;
    bed.primary_among(&[0, 1]).await;
    bed.api(1).set_draining(true).await;
    bed.primary_among(&[0]).await;
    bed.api(2).set_draining(false).await;
    bed.api(1).set_draining(false).await;

    bed.primary_among(&[1, 2]).await;
    for id in [1, 2] {
        bed.client(id).expect(&format!("INCR id; SELECT 1; INCR local{id}"), json!([id, "+OK", 1]));
        bed.api(id).set("by-http", "value").await;
    }
    bed.list = THREE.to_vec();
    bed.removed.clear();
    bed.restart(0).await;
    bed.settle().await;
    assert_eq!(bed.client(0).call("INCR id"), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn forgotten_voters_are_named_with_their_setting() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    bed.kill(&THREE);
    bed.list = NEW_LIST.to_vec();
    bed.run(&NEW_LIST).await;
    until_told(
        &bed,
        "voters 1,2, which are not in CAUSEWAY_PEERS. If they are permanently lost, add them to CAUSEWAY_REMOVED",
    )
    .await;
    bed.node(3).until_logged("the Raft group of node 0 has no quorum").await;
    bed.api(0).until_finding_says("group-blocked", "CAUSEWAY_REMOVED").await;

    bed.removed = vec![1, 2];
    bed.roll(&NEW_LIST).await;
    bed.settle().await;
    bed.api(0).until_no_finding("group-blocked").await;
    let members = || ask(http_port(0), &["members"]);
    until(async || (members().code == Some(0)).then_some(()), async || members().out).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn lists_that_differ_at_the_first_start_are_named() {
    let Some(mut bed) = Testbed::start(&[], &[]).await else { return };
    bed.settings = EXACT.to_vec();
    bed.list = THREE.to_vec();
    bed.run(&[0, 1]).await;
    bed.list.push(3);
    bed.run(&[2]).await;
    until_told(&bed, "CAUSEWAY_PEERS has 0,1,2 here, and 0,1,2,3 at node 2").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits until nodes are cut off"]
async fn node_whose_backlog_never_arrives_writes_by_itself() {
    let mut nodes = OrderedNodes::linked(&[ORDERED]).await;
    nodes.cluster.nodes[0].crash();
    nodes.cluster.api(1).set_draining(true).await;
    until_primary_among(&nodes.cluster, &[2]).await;
    nodes.cluster.api(1).set_draining(false).await;
    // The next entry depends on this write, which only a push brings.
    nodes.cluster.api(1).set("backlog", "value").await;
    assert_eq!(nodes.client(1).call("INCRBY id 100"), 100);
    nodes.cluster.nodes[2].crash();
    nodes.cluster.links[&(1, 0)].hold(CALL);
    nodes.cluster.restart(0).await;
    for node in [0, 1] {
        nodes.cluster.api(node).until_status(|status| status["ordered"]["group"]["standing"] == "apart").await;
    }
    assert_eq!(nodes.client(1).call("INCR id"), 101);
    assert_eq!(nodes.client(0).call("INCR id"), 1);

    nodes.cluster.heal();
    nodes.cluster.api(0).until_status(|status| status["ordered"]["group"]["standing"] == "led").await;
    assert_eq!(first_reply(&nodes, 0, "INCR id").await, 103);
    assert_eq!(nodes.cluster.nodes[0].times_logged(WROTE_WITHOUT_QUORUM), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn primary_with_a_wrong_clock_ends_no_lock_early() {
    let clocks = Clocks::install();
    let (mut cluster, ports) = cluster_with(|id, launch| clocks.attach(id, with_all(launch, &EXACT))).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    assert_eq!(Client::connect(ports[0]).call("SET lock first NX EX 600"), "+OK");
    cluster.nodes[2].crash();
    cluster.api(0).set_draining(true).await;
    for error in [3_600, -3_600, -50, 50] {
        cluster.nodes[1].crash();
        clocks.set(1, error);
        cluster.restart(1).await;
        until_primary_among(&cluster, &[1]).await;
        let mut client = Client::connect(ports[1]);
        let before = UNIX_EPOCH.elapsed().unwrap().as_secs();
        client.expect("SET lock second NX EX 600; SET other v EX 600", json!([null, "+OK"]));
        let end = client.call("EXPIRETIME other").as_u64().unwrap();
        assert!(end >= before + 598, "with an error of {error} s, a lock lasts from {before} to {end}");
    }
    const UNSURE: &str = "expiries in ordered databases may be wrong";
    assert_eq!(cluster.nodes[1].times_logged(UNSURE), 0);

    // Of two clocks, nobody can tell the right one.
    cluster.nodes[1].crash();
    cluster.restart(0).await;
    cluster.restart(1).await;
    until_primary_among(&cluster, &[0, 1]).await;
    assert_eq!(Client::connect(ports[0]).call("INCR id"), 1);
    cluster.nodes[0].until_logged(UNSURE).await;
    assert!(ask(cluster.nodes[0].port, &["status"]).out.contains(UNSURE));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "restarts nodes 30 times"]
async fn rolling_restarts_move_the_role_only_from_nodes_that_stop() {
    let mut nodes = OrderedNodes::start(&EXACT).await;
    let cluster = &mut nodes.cluster;
    for node in [0, 1, 2].repeat(10) {
        cluster.nodes.remove(node).terminate().await;
        cluster.put_back(node).await;
        until_answers(200, async || cluster.api(node).get("/readyz/strict").await).await;
    }
    let times = |text| cluster.nodes.iter().map(|node| node.times_logged(text)).sum::<usize>();
    assert!(times("because it is stopping") >= 10);
    assert_eq!(times("don't reach it"), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for ten slow answers"]
async fn round_trip_above_the_limit_is_named() {
    const TOO_FAR: &str = "a round trip to node 1 takes more than 350 ms";
    let ordered = |_, launch| with_all(with_port(launch, free_ports::<1>()[0]), &EXACT);
    let cluster = Cluster::distant_with(Duration::from_millis(300), ordered).await;
    cluster.nodes[0].until_logged(TOO_FAR).await;
    assert!(ask(cluster.nodes[0].port, &["status"]).out.contains(TOO_FAR));
}
