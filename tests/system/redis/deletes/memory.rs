//! An op needs memory for itself, not for the values that it replaces: at its node, at a peer, and in a replay.

use causeway_testkit::Api;
use causeway_testkit::redis::{Client, SMALL_CACHE, cluster, names, until_newer};
use serde_json::json;

use super::delete_with_context;

const REPLACED_MIB: usize = 128;

/// How the elements are written, how they are deleted, a read, and its reply after that.
const DELETES: [(&str, &str, &str, usize); 5] = [
    ("RPUSH k", "DEL k", "LLEN k", 0),
    ("HSET k", "SET k v", "STRLEN k", 1),
    ("RPUSH k", "RPUSH small v; RENAME small k", "LLEN k", 1),
    ("HSET k", "FLUSHDB", "HLEN k", 0),
    ("RPUSH k", "LTRIM k -10 -1", "LLEN k", 10),
];

/// Writes large elements with `RPUSH k` or `HSET k`.
/// Waits for `peers` now and then, so that they need no state transfer.
pub(super) fn write_large_elements(client: &mut Client, write: &str, count: usize, value_bytes: usize, peers: usize) {
    let value = vec![b'v'; value_bytes];
    let has_names = write.starts_with("HSET");
    for batch in Vec::from_iter(names(count)).chunks((4 << 20) / value_bytes) {
        let mut words = Vec::from_iter(write.split(' ').map(str::as_bytes));
        for name in batch {
            words.extend(has_names.then_some(name.as_bytes()));
            words.push(&value);
        }
        let reply = client.ask(&words);
        assert!(reply.is_number(), "{reply}");
        client.call(&format!("WAIT {peers} 0"));
    }
}

/// Returns an `HDEL` of all fields of `k` but the first ten.
pub(super) fn hdel_all_but_ten(count: usize) -> String {
    format!("HDEL k {}", Vec::from_iter(names(count).skip(10)).join(" "))
}

/// Returns an `HSET` that gives all fields of `k` the value `short`.
pub(super) fn hset_all(count: usize) -> String {
    format!("HSET k {} short", Vec::from_iter(names(count)).join(" short "))
}

/// Lets the list `k` expire, and begins it again with one item.
pub(super) async fn expire_and_push(client: &mut Client) {
    client.call("PEXPIRE k 100");
    let end = client.time_ms() + 100;
    client.until_after(end).await;
    client.call("RPUSH k anew");
}

/// Deletes the hash `k` through HTTP, with a context that lacks its last field.
pub(super) async fn delete_all_but_a_later_field(client: &mut Client, api: &Api) {
    let old_context = api.get("/keys").await.context();
    client.call("HSET k later 1");
    delete_with_context(api, "k", &old_context).await;
}

async fn check_memory(write: &str, count: usize, delete: &str, read: &str, expected: usize) {
    println!("{delete:.40}, of {count} elements");
    check_memory_of(write, count, async |client, _| drop(client.call(delete)), read, expected).await;
}

/// Writes `count` large elements and deletes them at node 0. After that, `read` must return `expected`.
async fn check_memory_of(
    write: &str,
    count: usize,
    remove: impl AsyncFnOnce(&mut Client, &Api),
    read: &str,
    expected: usize,
) {
    let (mut cluster, ports) = cluster(&[SMALL_CACHE]).await;
    cluster.nodes[2].crash();
    write_large_elements(&mut Client::connect(ports[0]), write, count, (REPLACED_MIB << 20) / count, 1);
    // The peak of a new process does not include the writes.
    cluster.restart(0).await;
    cluster.restart(1).await;
    let before = [0, 1].map(|node| cluster.nodes[node].most_memory());
    let mut client = Client::connect(ports[0]);
    remove(&mut client, cluster.api(0)).await;
    client.call("SET mark 1; WAIT 1 0");
    let [node, peer] = [0, 1].map(|node| cluster.nodes[node].most_memory().saturating_sub(before[node]) >> 20);
    cluster.restart(1).await;
    let replay = cluster.nodes[1].most_memory().saturating_sub(before[1]) >> 20;
    Client::connect(ports[1]).expect(read, json!([expected]));
    assert!(
        node.max(peer).max(replay) < REPLACED_MIB / 3,
        "to replace {REPLACED_MIB} MiB, the node took {node} MiB, its peer {peer}, and a replay {replay}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn trim_of_many_or_few_elements_in_a_transaction_holds_no_values() {
    for count in [1_300, 500] {
        check_memory("RPUSH k", count, "MULTI; LTRIM k 0 9; EXEC", "LLEN k", 10).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn hdel_and_hset_hold_no_old_values() {
    check_memory("HSET k", 1_300, &hdel_all_but_ten(1_300), "HLEN k", 10).await;
    check_memory("HSET k", 1_300, &hset_all(1_300), "HSTRLEN k e00007", "short".len()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn long_deletes_of_whole_keys_and_trims_hold_no_values() {
    for (write, delete, read, expected) in DELETES {
        check_memory(write, 1_300, delete, read, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn long_expiry_holds_no_values() {
    check_memory_of("RPUSH k", 1_300, async |client, _| expire_and_push(client).await, "LLEN k", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn long_http_delete_holds_no_values() {
    check_memory_of("HSET k", 1_300, delete_all_but_a_later_field, "HLEN k", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn op_beside_large_concurrent_values_arrives_by_state_transfer() {
    // The limit is 64 MiB.
    for (fields, needs_state) in [(60, false), (70, true)] {
        let (mut cluster, ports) = cluster(&[]).await;
        cluster.nodes[2].crash();
        cluster.isolate(0);
        let [mut here, mut there] = [ports[0], ports[1]].map(Client::connect);
        write_large_elements(&mut there, "HSET k", fields, 1 << 20, 0);
        until_newer(&mut here, &mut there).await;
        here.call(&hset_all(fields));
        cluster.heal();
        here.call("SET later 1; WAIT 1 0");
        there.expect("HGET k e00007; HLEN k; GET later", json!(["short", fields, "1"]));
        assert_eq!(cluster.nodes[1].log().contains("a state transfer begins"), needs_state);
    }
}
