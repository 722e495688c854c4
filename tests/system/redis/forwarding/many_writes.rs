//! Five million writes pass through an ordered database, from clients at all three nodes.

use causeway_testkit::redis::ordered::{ALL, MAJORITY, OrderedNodes};
use causeway_testkit::redis::{SMALL_CACHE, encode, expect_everywhere};
use causeway_testkit::scaled;
use serde_json::json;

use crate::redis::usage::{LOG_BYTES, assert_flat};

const WRITES: usize = 5_000_000;
const CLIENTS: usize = 100;
/// Each client takes an id, stores a session, adds a job and takes it.
const WRITES_OF_CLIENT: usize = 4;
/// A node that kept 10 bytes of each later write would exceed this.
const MAX_GROWTH_MIB: usize = 32;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn endurance_ordered_writes_keep_memory_and_disk_flat() {
    let log = ("CAUSEWAY_LOG_MAX_BYTES", &*LOG_BYTES.to_string());
    let nodes = OrderedNodes::start(&[ALL, MAJORITY, SMALL_CACHE, log]).await;
    let mut clients = Vec::from_iter((0..CLIENTS).map(|number| nodes.client(number % 3)));
    let rounds = scaled(WRITES) / CLIENTS / WRITES_OF_CLIENT;
    let play = |round: usize| {
        let value = format!("{round:0>100}");
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(&encode(&format!(
                "INCR id; SET session:{number} {value}; RPUSH q:{number} {value}; LPOP q:{number}"
            )));
        }
        let mut ids = Vec::new();
        for client in &mut clients {
            ids.push(client.reply().as_u64().unwrap() as usize);
            assert_eq!(json!([client.reply(), client.reply(), client.reply()]), json!(["+OK", 1, value]));
        }
        ids.sort_unstable();
        assert_eq!(ids, Vec::from_iter(round * CLIENTS + 1..=(round + 1) * CLIENTS));
    };
    assert_flat(&nodes.cluster, MAX_GROWTH_MIB, rounds, play).await;

    let end = json!([(rounds * CLIENTS).to_string(), CLIENTS + 1]);
    expect_everywhere(&nodes.cluster, nodes.ports, "GET id; DBSIZE", end).await;
}
