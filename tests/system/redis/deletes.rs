//! A delete takes what its node had seen, and nothing else, at any size.
//!
//! In these tests, node 0 deletes while it is partitioned. So it has not seen the writes of node 1, although they are older.

mod capped;
mod costs;
mod flush;
mod memory;
mod queues;
mod recovery;
mod streams;

use causeway_testkit::redis::{Client, cluster, expect_everywhere, names, until_newer, write_unseen};
use causeway_testkit::{Api, Cluster, send_ok};
use reqwest::Method;
use serde_json::{Value, json};

/// More elements than one op names.
const MANY: usize = 10_500;

/// The keys of [`fill_all_types`].
const KEYS: [&str; 4] = ["h", "s", "z", "l"];
const READ_ALL_TYPES: &str =
    "HGETALL h; HLEN h; SMEMBERS s; SCARD s; ZRANGE z 0 -1 WITHSCORES; ZCARD z; LRANGE l 0 -1; LLEN l";
/// Writes one element of each collection again, and adds one.
const WRITE_SURVIVORS: &str =
    "HSET h e00007 2 new 3; SADD s e00007 new; ZADD z 3 e00007 2 new; LPUSH l first; RPUSH l last";

/// Returns the replies to [`READ_ALL_TYPES`] if only the elements of [`WRITE_SURVIVORS`] are left.
fn survivors() -> Value {
    json!([["e00007", "2", "new", "3"], 2, ["e00007", "new"], 2, ["new", "2", "e00007", "3"], 2, ["first", "last"], 2])
}

/// Writes a large hash `h`, set `s`, sorted set `z` and list `l`.
fn fill_all_types(client: &mut Client) {
    client.call_in_batches("HSET h", names(MANY).map(|name| format!("{name} 1")));
    client.call_in_batches("SADD s", names(MANY));
    client.call_in_batches("ZADD z", names(MANY).map(|name| format!("1 {name}")));
    client.call_in_batches("RPUSH l", names(MANY));
}

/// Increments each of these fields by 100, and waits until all nodes have the increments.
fn increment_fields(client: &mut Client, key: &str, fields: impl Iterator<Item = String>) {
    let commands = Vec::from_iter(fields.map(|field| format!("HINCRBY {key} {field} 100")));
    for batch in commands.chunks(500) {
        client.call(&batch.join("; "));
    }
    client.call("WAIT 2 0");
}

async fn delete_with_context(api: &Api, key: &str, context: &str) {
    let request = api.request(Method::DELETE, &format!("/keys/{key}")).header("causal-context", context);
    send_ok(request).await;
}

/// Lets the keys that node 0 writes expire while it is partitioned, and begins them anew at node 1.
/// Afterwards node 2 is partitioned, so no node may reap the hidden elements.
async fn hide_elements(
    cluster: &Cluster,
    ports: [u16; 3],
    keys: &[&str],
    expired: impl FnOnce(&mut Client),
    anew: impl FnOnce(&mut Client),
) {
    let [mut here, mut there, _] = ports.map(Client::connect);
    cluster.isolate(0);
    expired(&mut here);
    keys.iter().for_each(|key| drop(here.call(&format!("PEXPIRE {key} 1"))));
    there.until_after(here.time_ms() + 1).await;
    anew(&mut there);
    cluster.heal();
    cluster.until_converged().await;
    cluster.isolate(2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn deletes_of_whole_keys_keep_unseen_elements() {
    for delete in [
        "DEL h s z l",
        // The strings are newer, so they hide the collections until they are deleted.
        "SET h text; SET s text; MSET z text l text; DEL h s z l",
        "HSET small f v; RENAME small h; RENAME h s; RENAME s z; RENAME z l; DEL l",
        "FLUSHDB",
    ] {
        println!("{delete}");
        let (cluster, ports) = cluster(&[]).await;
        let mut here = Client::connect(ports[0]);
        fill_all_types(&mut here);
        write_unseen(&cluster, ports, WRITE_SURVIVORS).await;
        for command in delete.split("; ") {
            here.call(command);
        }
        assert_eq!(here.call("DBSIZE"), 0);
        expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn http_delete_takes_exactly_its_context() {
    let (cluster, ports) = cluster(&[]).await;
    let mut here = Client::connect(ports[0]);
    fill_all_types(&mut here);
    let old_context = cluster.api(0).get("/keys").await.context();
    here.call("HSET h e00007 2; SADD s e00007; ZADD z 3 e00007; LPUSH l first");
    write_unseen(&cluster, ports, "HSET h new 3; SADD s new; ZADD z 2 new; RPUSH l last").await;
    for key in KEYS {
        delete_with_context(cluster.api(0), key, &old_context).await;
    }
    here.expect("HLEN h; SCARD s; ZCARD z; LLEN l", json!([1, 1, 1, 1]));
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn writes_of_two_nodes_after_an_expiry_both_stay() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    fill_all_types(&mut here);
    here.call(&KEYS.map(|key| format!("PEXPIRE {key} 100")).join("; "));
    there.until_after(here.time_ms() + 100).await;
    write_unseen(&cluster, ports, "HSET h e00007 2; SADD s e00007; ZADD z 3 e00007; RPUSH l first").await;
    here.call("HSET h new 3; SADD s new; ZADD z 2 new; RPUSH l last");
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn harvest_of_a_hash_with_many_tombstones_counts_each_increment_once() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    there.call("HINCRBY h n 100");
    increment_fields(&mut there, "h", names(MANY));
    here.call_in_batches("HDEL h", names(MANY));
    cluster.until_equal(1).await;
    cluster.isolate(0);
    assert_eq!(here.call("MULTI; HGETALL h; DEL h; EXEC"), json!([["n", "100"], 1]));
    until_newer(&mut there, &mut here).await;
    assert_eq!(there.call("HINCRBY h n 1"), 101);
    expect_everywhere(&cluster, ports, "HGETALL h", json!([["n", "1"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn last_pop_after_a_large_delete_keeps_unseen_jobs() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    here.call_in_batches("RPUSH q", names(2 * MANY));
    cluster.until_equal(1).await;
    here.call("DEL q; WAIT 2 0");
    there.call("RPUSH q first");
    write_unseen(&cluster, ports, "RPUSH q second").await;
    assert_eq!(here.call("LPOP q"), "first");
    expect_everywhere(&cluster, ports, "LRANGE q 0 -1", json!([["second"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn survivors_of_a_sorted_set_are_ordered_by_their_new_scores() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    here.call_in_batches("ZADD z", names(MANY).map(|name| format!("50 {name}")));
    here.call("WAIT 2 0");
    there.call("ZINCRBY z 100 e00003");
    write_unseen(&cluster, ports, "ZINCRBY z 1 e00003; ZINCRBY z 2 e00002; ZADD z 5 e00001 3 new").await;
    here.call("DEL z");
    here.call("ZINCRBY z 2 e00002");
    let reads = "ZRANGE z 0 -1 WITHSCORES; ZRANGE z 4 2 BYSCORE REV; ZRANK z e00001; ZCOUNT z 6 +inf; ZCARD z";
    let ordered = ["e00003", "1", "new", "3", "e00002", "4", "e00001", "5"];
    expect_everywhere(&cluster, ports, reads, json!([ordered, ["e00002", "new"], 3, 0, 4])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn trim_is_one_write_beside_a_hidden_element() {
    // A write has capacity for fewer elements than the trims remove.
    let (cluster, ports) = cluster(&[("CAUSEWAY_MAX_RESULT_BYTES", "1MiB")]).await;
    let expired = |client: &mut Client| drop(client.call("XADD s * f old; RPUSH l old"));
    let anew = |client: &mut Client| {
        client.call_in_batches("RPUSH l", names(MANY));
        (0..MANY / 500).for_each(|_| drop(client.call(&["XADD s * f new"; 500].join("; "))));
    };
    hide_elements(&cluster, ports, &["s", "l"], expired, anew).await;
    let id = Client::connect(ports[0]).call("XADD s MAXLEN 1000 * f last");
    assert_eq!(Client::connect(ports[1]).call("MULTI; LTRIM l -1 -1; EXEC"), json!(["+OK"]));
    let replies = json!([1_000, [[id, ["f", "last"]]], [names(MANY).last()]]);
    expect_everywhere(&cluster, ports, "XLEN s; XREVRANGE s + - COUNT 1; LRANGE l 0 -1", replies).await;
}
