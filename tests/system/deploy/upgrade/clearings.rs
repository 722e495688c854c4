//! The collections of release 0.3.0 meet this version. That release deletes a large one with a clearing, which goes by time.

use causeway_testkit::redis::{BusyClient, Client, expect_everywhere, names, strings, until_newer};
use causeway_testkit::{Cluster, Launch, backup_bytes, until_few_records};
use serde_json::json;

use super::{
    NEWEST_FORMAT, NODES, expect_refused_downgrade, format_of, old_cluster, previous, switch, switch_all,
    until_newest_format,
};
use crate::redis::removals::{MANY, READ_ALL_TYPES, WRITE_SURVIVORS, fill_all_types, increment_fields, survivors};

const OLD_FORMAT: u32 = 8;

async fn until_all_have_the_newest_format(cluster: &Cluster) {
    for (node, launch) in cluster.launches.iter().enumerate() {
        until_newest_format(launch, node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.3.0"]
async fn unfinished_clearing_reads_the_same_and_its_cleanup_ends() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    let mut client = Client::connect(ports[0]);
    fill_all_types(&mut client);
    cluster.until_equal(1).await;
    // The cleanup waits until a majority was heard after the delete.
    cluster.cut_off(0);
    until_newer(&mut client, &mut Client::connect(ports[1])).await;
    client.call("DEL h s z l");
    client.call(WRITE_SURVIVORS);
    client.expect(READ_ALL_TYPES, survivors());
    assert!(backup_bytes(cluster.launches[0].port) > MANY as u64, "the cleanup has ended before the upgrade");
    switch_all(&mut cluster).await;
    Client::connect(ports[0]).expect(READ_ALL_TYPES, survivors());
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
    for launch in &cluster.launches {
        until_few_records(launch.port).await;
    }
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.3.0"]
async fn stored_tombstones_and_increments_are_deleted_exactly() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    here.call_in_batches("HSET large", names(MANY).map(|name| format!("plain-{name} 1")));
    for key in ["large", "small"] {
        increment_fields(&mut there, key, names(200));
    }
    for key in ["large", "small"] {
        here.call_in_batches(&format!("HDEL {key}"), names(100));
        here.call(&format!("HSET {key} e00100 5"));
    }
    cluster.until_equal(1).await;
    switch_all(&mut cluster).await;
    until_all_have_the_newest_format(&cluster).await;
    expect_everywhere(&cluster, ports, "HLEN large; HLEN small", json!([MANY + 100, 100])).await;

    let [mut here, mut there, _] = ports.map(Client::connect);
    cluster.cut_off(0);
    for key in ["large", "small"] {
        // One field was deleted, one overwritten, and one only incremented.
        let increments = format!("HINCRBY {key} e00000 1; HINCRBY {key} e00100 2; HINCRBY {key} e00199 3");
        there.expect(&increments, json!([1, 7, 103]));
    }
    until_newer(&mut here, &mut there).await;
    here.call("DEL large small");
    let left = ["e00100", "2", "e00199", "3", "e00000", "1"];
    expect_everywhere(&cluster, ports, "HGETALL large; HGETALL small; HLEN large", json!([left, left, 3])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.3.0"]
async fn rolling_upgrade_keeps_all_writes_to_collections() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    let writes = "RPUSH l @; SADD s @; ZADD z # @; HSET h @ 1; HINCRBY sums n 1; ZINCRBY scores 1 n; HINCRBY gone @ 1";
    let mut written = Vec::new();
    for node in 0..NODES {
        let writers = [1, 2].map(|offset| {
            let prefix = format!("{node}-{offset}-");
            (BusyClient::start(ports[(node + offset) % NODES], &writes.replace('@', &format!("{prefix}#"))), prefix)
        });
        Client::connect(ports[node]).call_in_batches("RPUSH queue", names(MANY));
        switch(&mut cluster, node, None).await;
        let mut client = Client::connect(ports[node]);
        client.call("DEL queue gone; WAIT 2 0");
        client.call("RPUSH queue later; WAIT 2 0");
        for (writer, prefix) in writers {
            written.extend((0..writer.stop().rounds).map(|round| format!("{prefix}{round}")));
        }
        let sum = written.len().to_string();
        let reads = "HGET sums n; ZSCORE scores n; LRANGE queue 0 -1";
        expect_everywhere(&cluster, ports, reads, json!([sum, sum, ["later"]])).await;
    }
    written.sort();
    for mut client in ports.map(Client::connect) {
        for read in ["LRANGE l 0 -1", "SMEMBERS s", "ZRANGE z 0 -1", "HKEYS h"] {
            let mut shown = strings(&client.call(read));
            shown.sort();
            assert_eq!(shown, written, "{read}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.3.0"]
async fn downgrade_works_until_the_last_node_is_upgraded() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    increment_fields(&mut Client::connect(ports[2]), "h", names(2));
    switch(&mut cluster, 0, None).await;
    switch(&mut cluster, 1, None).await;
    let mut client = Client::connect(ports[0]);
    client.call_in_batches("SADD s", names(MANY));
    client.call_in_batches("RPUSH l", names(2_000));
    client.call("DEL s; LTRIM l 0 0; HDEL h e00000; INCRBYFLOAT n 0.5; HINCRBYFLOAT h e00001 0.5");
    let reads = "SCARD s; LRANGE l 0 -1; HGETALL h; GET n";
    let replies = json!([0, ["e00000"], ["e00001", "100.5"], "0.5"]);
    for program in [Some(&*previous()), None] {
        expect_everywhere(&cluster, ports, reads, replies.clone()).await;
        assert_eq!(format_of(&cluster.launches[0], 0), OLD_FORMAT);
        switch(&mut cluster, 0, program).await;
    }

    switch(&mut cluster, 2, None).await;
    until_all_have_the_newest_format(&cluster).await;
    expect_everywhere(&cluster, ports, reads, replies).await;
    cluster.nodes[0].crash();
    expect_refused_downgrade(&cluster.launches[0], NEWEST_FORMAT, OLD_FORMAT).await;
}

#[tokio::test]
#[ignore = "needs the binary of release 0.3.0"]
async fn node_without_peers_raises_its_format_at_once() {
    let launch = Launch::temporary();
    let older = launch.clone().of(Some(&previous())).start_ready().await;
    older.api.write(json!({"add": {"visits": 1}, "ttl": 3_600})).await;
    older.kill();
    assert_eq!(format_of(&launch, 0), OLD_FORMAT);
    let node = launch.start_ready().await;
    until_newest_format(&launch, 0).await;
    assert_eq!(node.api.read("visits").await.as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.3.0"]
async fn older_peer_that_was_never_heard_gets_a_bulk_removal_after_its_upgrade() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    cluster.cut_off(0);
    cluster.wipe(0);
    switch(&mut cluster, 0, None).await;
    Client::connect(ports[1]).call("SADD s unseen");
    let mut client = Client::connect(ports[0]);
    client.call_in_batches("SADD s", names(MANY));
    client.call("DEL s");
    cluster.heal();
    let advice = "node 1 runs an older release, which can't read this node's writes";
    cluster.nodes[0].until_logged(advice).await;
    for node in 1..NODES {
        switch(&mut cluster, node, None).await;
    }
    expect_everywhere(&cluster, ports, "SMEMBERS s", json!([["unseen"]])).await;
}
