//! The release before this one opens directories that only this version has written.

use std::fs;

use causeway_protocol::format::identity;
use causeway_testkit::redis::copy::add_entries;
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{
    Client, LAYOUT, assert_same_contents, cluster_with, contents_of, expect_everywhere, fill, with_all,
};
use causeway_testkit::{Api, Cluster, tree, until};
use serde_json::json;

use super::{NODES, previous, reversibly};

/// A local database, a cache and an ordered database.
const DATABASES: [usize; 3] = [0, 1, 2];
/// A delete of a collection of this size does not name the elements, but leaves a mask.
const ELEMENTS: usize = 1_500;

/// `@` stands for the prefix of the keys.
const WRITES: &str = "SET @text tea EX 9000; APPEND @text pot; INCRBY @counter 7; INCRBYFLOAT @float 0.25; SETBIT @bits 70 1; \
    PFADD @visitors a b c; GEOADD @places 13.4 52.5 berlin; HINCRBY @hash visits 2; HDEL @hash f000000000001; EXPIRE @hash 9000; SPOP @set 3; \
    ZINCRBY @scores 0.5 m000000000002; ZREMRANGEBYRANK @scores 5 9; LSET @list 3 other; LTRIM @list 2 -3; SUNIONSTORE @union @set; \
    ZUNIONSTORE @sum 2 @scores @set; COPY @hash @copy; RENAME @copy @renamed; COPY @set @again; DEL @again; SADD @again new; \
    XGROUP CREATE @stream workers 0; XREADGROUP GROUP workers one COUNT 5 STREAMS @stream >; XACK @stream workers 2-1; XDEL @stream 7-1";
const KEYS_PER_PREFIX: usize = 16;

fn write_all_types(port: u16, prefix: &str) {
    let mut client = Client::connect(port);
    for database in DATABASES {
        client.call(&format!("SELECT {database}; SET {prefix}large {}", "v".repeat(300_000)));
        for (command, item) in
            [("HSET @hash", "f# #"), ("SADD @set", "m#"), ("ZADD @scores", "# m#"), ("RPUSH @list", "#")]
        {
            fill(&mut client, &command.replace('@', prefix), item, ELEMENTS);
        }
        add_entries(&mut client, &format!("{prefix}stream"), 20);
        client.call(&WRITES.replace('@', prefix));
    }
}

async fn write_concurrently(cluster: &Cluster) {
    cluster.cut_all();
    for node in 0..NODES {
        cluster.api(node).write(json!({"values": {"conflict": node.to_string()}, "add": {"visits": 1}})).await;
    }
    cluster.heal();
    cluster.until_converged().await;
}

/// The fingerprint also covers what no Redis command shows, such as siblings and tombstones.
async fn fingerprint(api: &Api) -> String {
    api.get("/fingerprint").await.json()["fingerprint"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn previous_release_shows_all_types_in_all_kinds_of_database() {
    let (mut cluster, ports) = cluster_with(|_, launch| reversibly(&with_all(launch, &LAYOUT), None)).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    write_all_types(ports[0], "a:");
    write_all_types(ports[1], "b:");
    write_concurrently(&cluster).await;
    // From here on, no peer can give a node what its directory lacks.
    cluster.cut_all();

    for (node, port) in ports.into_iter().enumerate() {
        let contents = DATABASES.map(|database| contents_of(port, database));
        assert_eq!(contents.each_ref().map(|keys| keys.len() - 2 * KEYS_PER_PREFIX), [2, 0, 0]);
        let written = fingerprint(cluster.api(node)).await;
        cluster.launches[node] = reversibly(&cluster.launches[node], Some(&previous()));
        // After a kill, the release replays this version's log. After a stop, it reads this version's tables.
        if node == 0 {
            cluster.restart(node).await;
        } else {
            assert!(cluster.nodes.remove(node).terminate().await.success());
            cluster.put_back(node).await;
        }
        assert_ne!(cluster.api(node).status().await["version"].as_str().unwrap(), env!("CARGO_PKG_VERSION"));
        for database in DATABASES {
            assert_same_contents(&contents_of(port, database), &contents[database]);
        }
        assert_eq!(fingerprint(cluster.api(node)).await, written);
    }

    cluster.heal();
    until_primary_among(&cluster, &[0, 1, 2]).await;
    assert_eq!(Client::connect(ports[0]).call("SELECT 2; INCR a:counter"), 8);
    expect_everywhere(&cluster, ports, "SELECT 2; GET a:counter", json!(["+OK", "8"])).await;
}

/// Makes a node flush its write buffer, by filling it.
async fn write_table(cluster: &Cluster, port: u16) {
    let tables = cluster.launches[0].data_dir(0).join("store/keys/tables");
    let before = tree(&tables);
    let has_table = async || {
        fill(&mut Client::connect(port), "MSET", &format!("filler# {}", "v".repeat(10_000)), 200);
        tree(&tables).iter().any(|table| !before.contains(table)).then_some(())
    };
    until(has_table, async || "the node writes no table".into()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn node_compresses_only_after_the_last_member_is_upgraded() {
    let previous = previous();
    let (mut cluster, ports) = cluster_with(|id, launch| launch.of((id == 2).then_some(&previous))).await;
    for _ in 0..3 {
        write_table(&cluster, ports[0]).await;
    }
    let identity_file = cluster.launches[0].data_dir(0).join("identity");
    let stored_format = || identity::decode(&fs::read(&identity_file).unwrap()).unwrap().format;
    assert_eq!(stored_format(), 12);

    cluster.launches[2] = cluster.launches[2].clone().of(None);
    cluster.restart(2).await;
    let is_raised = async || {
        write_table(&cluster, ports[0]).await;
        (stored_format() == 13).then_some(())
    };
    until(is_raised, async || cluster.nodes[0].log()).await;
    assert!(cluster.nodes.remove(0).terminate().await.success());
    let refusal = cluster.launches[0].clone().of(Some(&previous)).failed_start().await;
    assert!(refusal.contains("format 13"), "{refusal}");
}
