//! No command walks over deleted or hidden elements. The measure is the bytes that a node reads from its tables.

use causeway_testkit::redis::{Client, SMALL_CACHE, cluster, is_error, measured};
use causeway_testkit::{Process, until};
use serde_json::json;

use super::{MANY, hide_elements, increment_fields};

const ROUNDS: usize = 40;
/// About what one walk over the records of [`long_names`] reads.
const WALK_BYTES: usize = 200 * MANY;
/// A node may read the deleted elements a few times to free their space, but not in each round.
const MAX_READ_BYTES: usize = 10 * WALK_BYTES;

/// Returns more names than the cache holds. They are the same at each call, and too random for the tables' compression.
fn long_names() -> impl Iterator<Item = String> {
    let mut random = fastrand::Rng::with_seed(0);
    (0..MANY).map(move |number| format!("{number:05}{}", String::from_iter((0..95).map(|_| random.alphanumeric()))))
}

/// Moves all records of a node into tables, and waits until the measure sees a walk over the last of them.
async fn flush(node: &Process, client: &mut Client) {
    const WRITE_BUFFER_MIB: usize = 32;
    client.call_in_batches("RPUSH reference", long_names());
    for filler in 0..WRITE_BUFFER_MIB + 2 {
        client.call(&format!("SET filler{filler} {}", "f".repeat(1 << 20)));
    }
    let mut walk = async || measured(node, async || client.call("LPOS reference missing")).await.1;
    // The flush reads, too, so one measurement could mislead.
    let reads_tables = async || (walk().await.min(walk().await) > WALK_BYTES / 2).then_some(());
    until(reads_tables, async || "no walk reads a table".into()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn queue_is_cheap_after_a_large_delete_at_a_node_that_is_partitioned() {
    let (cluster, ports) = cluster(&[SMALL_CACHE]).await;
    let mut client = Client::connect(ports[0]);
    cluster.isolate(0);
    client.call_in_batches("RPUSH deleted", long_names());
    client.call_in_batches("RPUSH trimmed", long_names());
    flush(&cluster.nodes[0], &mut client).await;
    for (key, delete) in [("deleted", "DEL deleted"), ("trimmed", "LTRIM trimmed -1 -1")] {
        client.call(delete);
        let rounds = async || {
            for _ in 0..ROUNDS {
                client.call(&format!("RPUSH {key} job"));
                assert!(client.call(&format!("LPOP {key}")).is_string());
            }
        };
        let ((), bytes) = measured(&cluster.nodes[0], rounds).await;
        assert!(bytes < MAX_READ_BYTES, "{key}: {ROUNDS} rounds read {bytes} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn hgetall_reads_no_tombstones() {
    let (cluster, ports) = cluster(&[SMALL_CACHE]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    there.call("HINCRBY h left 1");
    increment_fields(&mut there, "h", long_names());
    cluster.isolate(0);
    here.call_in_batches("HDEL h", long_names());
    flush(&cluster.nodes[0], &mut here).await;
    let rounds = async || {
        for _ in 0..ROUNDS {
            assert_eq!(here.call("HGETALL h"), json!(["left", "1"]));
        }
    };
    let ((), bytes) = measured(&cluster.nodes[0], rounds).await;
    assert!(bytes < MAX_READ_BYTES, "{ROUNDS} rounds read {bytes} bytes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn commands_do_not_read_hidden_elements_again() {
    let (cluster, ports) = cluster(&[SMALL_CACHE]).await;
    let expired = |client: &mut Client| {
        client.call_in_batches("HSET h", long_names().map(|name| format!("{name} 1")));
        client.call_in_batches("SADD s", long_names());
        client.call_in_batches("ZADD z", long_names().map(|name| format!("1 {name}")));
        client.call_in_batches("RPUSH l", long_names());
        let entries = Vec::from_iter(long_names().map(|name| format!("XADD x * f {name}")));
        entries.chunks(500).for_each(|batch| drop(client.call(&batch.join("; "))));
    };
    let anew = |client: &mut Client| drop(client.call("HSET h a 1; SADD s a; ZADD z 3 a; RPUSH l a; XADD x * f a"));
    hide_elements(&cluster, ports, &["h", "s", "z", "l", "x"], expired, anew).await;
    for (node, port) in cluster.nodes.iter().zip(ports).take(2) {
        let mut client = Client::connect(port);
        flush(node, &mut client).await;
        for commands in [
            "HGETALL h; HSCAN h 0; HRANDFIELD h",
            "SMEMBERS s; SSCAN s 0; SRANDMEMBER s",
            "ZADD z 2 b; ZRANK z a; ZCOUNT z 0 9; ZRANGEBYLEX z - +; ZPOPMIN z",
            "RPUSH l a; LINDEX l 0; LPOS l b; LPOP l",
            "XADD x MAXLEN 1 * f a; XRANGE x - +; XREAD STREAMS x 0",
        ] {
            let rounds = async || assert!((0..ROUNDS).all(|_| !client.pipeline(commands).iter().any(is_error)));
            let ((), bytes) = measured(node, rounds).await;
            assert!(bytes < MAX_READ_BYTES, "{ROUNDS} rounds of {commands} read {bytes} bytes");
        }
        let reads = "HKEYS h; SMEMBERS s; ZRANGE z 0 -1; LRANGE l 0 -1; XLEN x";
        client.expect(reads, json!([["a"], ["a"], ["a"], ["a"], 1]));
    }
}
