//! Three processes, one of which is partitioned for a while.

mod messages;
mod readiness;

use causeway_testkit::Api;
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, cluster, expect_everywhere, heal_by_state_transfer, until_newer,
};
use rustix::process::Signal;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_undoes_neither_a_delete_nor_a_change() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    let renewals = [
        "EXPIRE # 9000",
        "GETEX # EX 9000",
        "SET # ann EX 9000",
        "SETEX # 9000 ann; SETEX # 9000 ann",
        "MULTI; SET # ann; PEXPIREAT # 9000000000000; EXEC",
    ];
    let for_all = |client: &mut Client, commands: &dyn Fn(&str) -> String, prefixes: &[&str]| {
        let keys = prefixes.iter().flat_map(|prefix| (0..).map(move |at| format!("{prefix}{at}")).zip(renewals));
        keys.map(|(key, renewal)| client.call(&commands(renewal).replace('#', &key))).collect::<Vec<_>>()
    };
    for_all(&mut here, &|_| "SET # ann EX 1000".into(), &["deleted", "changed", "kept"]);
    here.call("SET rewritten ann EX 1000");
    cluster.until_converged().await;
    cluster.isolate(2);
    for_all(&mut here, &|_| "DEL # rewritten".into(), &["deleted"]);
    for_all(&mut here, &|_| "SET # bob".into(), &["changed"]);
    for_all(&mut there, &str::to_owned, &["deleted", "changed", "kept"]);
    there.call("SET rewritten eve EX 9000");
    expect_everywhere(&cluster, ports, "KEYS deleted*; GET rewritten", json!([[], "eve"])).await;
    for client in [&mut here, &mut there] {
        assert_eq!(for_all(client, &|_| "GET #".into(), &["changed"]), ["bob"; 5]);
        assert!(for_all(client, &|_| "TTL #".into(), &["kept"]).iter().all(|ttl| ttl.as_i64() > Some(1_000)));
    }
    assert_eq!(cluster.api(1).status().await["conflicts"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn counters_sum_and_hashes_merge() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("INCR visits; SET plain 10; HSET cart tea 1 milk 1; HSET emptied only 1; HSET both a 1 b 1");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call("INCRBY visits 10; INCR plain; HSET cart jam 2; HDEL cart milk; HDEL emptied only; HDEL both a");
    here.call("MULTI; INCR rate; EXPIREAT rate 9000000000; EXEC");
    there.call("INCRBY visits 101; DECR visits; INCR plain; INCR rate");
    there.call("HSET cart egg 6 tea 3; HSET emptied new 2; HDEL both b");
    let replies = json!([["111", "12", "2"], 9_000_000_000_u64]);
    expect_everywhere(&cluster, ports, "MGET visits plain rate; EXPIRETIME rate", replies).await;
    let replies = json!([["tea", "3", "egg", "6", "jam", "2"], ["new", "2"], -1, 0]);
    expect_everywhere(&cluster, ports, "HGETALL cart; HGETALL emptied; TTL emptied; EXISTS both", replies).await;
    there.call("HSET cart milk 4; HSET emptied more 3; HSET both c 1");
    let replies = json!([["3", "6", "2", "4"], -1, ["c"]]);
    expect_everywhere(&cluster, ports, "HVALS cart; TTL emptied; HKEYS both", replies).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_sibling_decides_and_a_write_replaces_all() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut earlier, mut other, mut later] = ports.map(Client::connect);
    cluster.isolate(2);
    earlier.call("MSET text old counter word hash word; INCR number; HSET string a 1; SADD members x");
    until_newer(&mut later, &mut earlier).await;
    later.call("MSET text new number 40 string word; INCRBY counter 7; HSET hash a 1; HSET members a 1");
    let replies = json!([["new", "7", "41", "word"], "+hash"]);
    expect_everywhere(&cluster, ports, "MGET text counter number string; TYPE hash", replies).await;
    assert_eq!(cluster.api(1).status().await["conflicts"], 6);
    other.call("RENAME text moved; INCR counter; INCR number; APPEND string s; HSET hash b 2; HSET members b 2");
    let replies = json!([[null, "new", "8", "42", "words"], 2]);
    expect_everywhere(&cluster, ports, "MGET text moved counter number string; HLEN hash", replies).await;
    assert_eq!(cluster.api(1).status().await["conflicts"], 0);
    other.call("HDEL members a b");
    expect_everywhere(&cluster, ports, "TYPE members", json!(["+none"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_counts_the_nodes_that_have_the_writes() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut near, mut there] = ports.map(Client::connect);
    assert_eq!(here.call("SET a 1; WAIT 2 0"), 2);
    assert_eq!(there.call("GET a"), "1");
    cluster.isolate(2);
    here.expect("SET a 2; WAIT 1 0; WAIT 2 20", json!(["+OK", 1, 1]));
    assert_eq!(near.call("GET a"), "2");
    assert_eq!(there.call("SET b 1; WAIT 1 20"), 0);
    assert_eq!(here.call("MULTI; SET a 3; WAIT 2 0; EXEC"), json!(["+OK", 0]));
    here.send(b"PING\nWAIT 2 0\n");
    assert_eq!(here.reply(), "+PONG");
    cluster.heal();
    assert_eq!(here.reply(), 2);
    assert_eq!(there.call("GET a"), "3");
}

/// Returns the numbers of keys, siblings and conflicts.
async fn totals(api: &Api) -> Value {
    let status = api.status().await;
    json!([status["keys"], status["siblings"], status["conflicts"]])
}

#[tokio::test(flavor = "multi_thread")]
async fn totals_count_a_collection_once_and_a_tombstone_never() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    there.call("HSET h a 1 b 2; SADD s x y; SADD emptied x; INCR n; INCR deleted");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call("HSET h a here; SADD s x z; INCR n; DEL deleted; SREM emptied x; SADD mixed x");
    there.call("HSET h a there; SADD s x; INCR n; HSET mixed a 1");
    expect_everywhere(&cluster, ports, "KEYS *; HLEN h; SCARD s", json!([["h", "mixed", "n", "s"], 2, 3])).await;
    for node in &cluster.nodes {
        assert_eq!(totals(&node.api).await, json!([4, 5, 1]));
    }
    here.call("FLUSHALL");
    expect_everywhere(&cluster, ports, "DBSIZE; SCAN 0", json!([0, ["0", []]])).await;
    for node in &cluster.nodes {
        assert_eq!(totals(&node.api).await, json!([0, 0, 0]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_types_survive_transfer_restart_and_backup() {
    let (mut cluster, ports) = cluster(&[SHORT_LOG]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    let (large, long) = ("v".repeat(700_000), "n".repeat(2_000));
    here.call("HSET small gone 1; HSET large gone 1; SET based 10; HSET deleted a 1 b 2");
    here.call_in_batches("SADD many", (0..3_000).map(|member| member.to_string()));
    there.call("INCRBY reset 100; HINCRBY fields n 100");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call(&format!("HDEL small gone; HDEL large gone; HSET large here {large}; SREM many 0 1; SADD many {long}"));
    here.call("INCR based; DEL reset deleted; HSET fields n 50");
    there.call(&format!("HSET small there 1; HSET large there {large}; EXPIREAT small 9000000000"));
    there.call("SREM many 2; SADD many 1; INCR based; INCR reset; HINCRBY fields n 1; HSET deleted c 3");
    heal_by_state_transfer(&cluster).await;

    let members = format!("SMISMEMBER many 0 1 2 2999 {long}");
    let cases = [
        ("HGETALL small", json!(["there", "1"])),
        ("EXPIRETIME small", json!(9_000_000_000_u64)),
        ("HMGET large gone here there", json!([null, large, large])),
        ("HLEN large", json!(2)),
        ("SCARD many", json!(2_999)),
        (&members, json!([0, 1, 0, 1, 1])),
        ("MGET based reset", json!(["12", "1"])),
        ("HGET fields n", json!("51")),
        ("HGETALL deleted", json!(["c", "3"])),
    ];
    let (reads, replies): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let (reads, replies) = (reads.join("; "), json!(replies));
    expect_everywhere(&cluster, ports, &reads, replies.clone()).await;
    cluster.nodes[0].signal(Signal::TERM);
    cluster.nodes[0].ended().await;
    // The other two nodes are killed.
    for node in 0..3 {
        cluster.restart(node).await;
    }
    expect_everywhere(&cluster, ports, &reads, replies.clone()).await;
    for node in &cluster.nodes {
        assert_eq!(totals(&node.api).await, json!([8, 8, 0]));
    }
    let report = cluster.verify(&[]);
    assert!(report.starts_with("equal: 3 nodes, 8 keys"), "{report}");

    let restored = RedisNode::restored_copy_of(&cluster.launches[2], &[]).await;
    restored.client().expect(&reads, replies);
    assert_eq!(totals(&restored.process.api).await, json!([8, 8, 0]));
    restored.client().expect("SADD many 0 1; SCARD many; INCR reset; HINCRBY fields n 1", json!([1, 3_000, 2, 52]));
}

/// The amounts are quarters, so their sums are exact.
#[tokio::test(flavor = "multi_thread")]
async fn float_increments_of_all_nodes_add_up() {
    let (mut cluster, ports) = cluster(&[]).await;
    Client::connect(ports[0]).call("SET set 10.5; INCRBY counted 10; HSET h set 10.5; HINCRBY h counted 10; WAIT 2 0");
    cluster.isolate(0);
    cluster.isolate(1);
    for (port, amount) in ports.into_iter().zip([0.25, -1.5, 4.0]) {
        let mut client = Client::connect(port);
        for name in ["new", "set", "counted"].repeat(2) {
            client.call(&format!("INCRBYFLOAT {name} {amount}; HINCRBYFLOAT h {name} {amount}"));
        }
    }
    let reads = "MGET new set counted; HMGET h new set counted";
    let sums = ["5.5", "16", "15.5"];
    expect_everywhere(&cluster, ports, reads, json!([sums, sums])).await;
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, reads, json!([sums, sums])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_takes_only_the_float_increments_that_it_saw() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    let increments = "INCRBYFLOAT deleted #; INCRBYFLOAT set #; HINCRBYFLOAT h deleted #; HINCRBYFLOAT h set #";
    there.call(&increments.replace('#', "100.5"));
    there.call("WAIT 2 0");
    cluster.isolate(0);
    here.call("DEL deleted; SET set 7.5; HDEL h deleted; HSET h set 7.5");
    there.call(&increments.replace('#', "0.25"));
    let sums = ["0.25", "7.75"];
    expect_everywhere(&cluster, ports, "MGET deleted set; HMGET h deleted set", json!([sums, sums])).await;
}
