//! The default limits admit what caches bring.

use std::thread;

use causeway_testkit::redis::{Client, cluster, encode, expect_everywhere};
use serde_json::json;

const MIB: usize = 1 << 20;
const KEYS: usize = 100_000;

/// Sends commands at once, and compares the bytes of their replies.
fn expect_bytes(client: &mut Client, commands: &str, expected: &str) {
    let mut replies = vec![0; expected.len()];
    client.send(&encode(commands));
    std::io::Read::read_exact(&mut client.stream, &mut replies).unwrap();
    assert!(replies == expected.as_bytes(), "{commands:.40}: {:.200}", String::from_utf8_lossy(&replies));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn a_command_or_a_transaction_takes_100_000_keys() {
    let (cluster, ports) = cluster(&[]).await;
    let mut client = Client::connect(ports[0]);
    let each = |before: &str, after: &str| -> String {
        (0..KEYS).map(|at| format!("{before} :1:views.decorators.cache.cache_page.GET.{at:032}{after}")).collect()
    };
    client.call(&format!("MSET{}", each("", " v")));
    expect_bytes(&mut client, &format!("MGET{}", each("", "")), &format!("*{KEYS}\r\n{}", "$1\r\nv\r\n".repeat(KEYS)));
    expect_everywhere(&cluster, ports, "DBSIZE", json!([KEYS])).await;
    let replies = format!("+OK\r\n{}*{KEYS}\r\n{}", "+QUEUED\r\n".repeat(KEYS), ":1\r\n".repeat(KEYS));
    expect_bytes(&mut client, &format!("MULTI; {}EXEC", each("DEL", "; ")), &replies);
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;
    client.call(&format!("MSET{}", each("", " v")));
    assert_eq!(client.call(&format!("DEL{}", each("", ""))), KEYS);
    assert_eq!(client.call(&format!("DEL{}", " k".repeat(250_000))), 0);
    client.expect_error(&format!("DEL{}", " k".repeat(250_001)), "CAUSEWAY_MAX_ENTRIES");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn a_flood_of_the_largest_values_fits_the_memory_of_a_container() {
    const CLIENTS: usize = 40;
    const ROUNDS: usize = 3;
    let ((cluster, ports), value) = (cluster(&[]).await, "v".repeat(8 * MIB));
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            let (mut client, value) = (Client::connect(ports[number % 2]), &value);
            scope.spawn(move || {
                let replies = format!("+OK\r\n${}\r\n{value}\r\n", value.len());
                for key in (0..ROUNDS).map(|round| format!("{number}/{round}")) {
                    expect_bytes(&mut client, &format!("SET {key} {value}; GET {key}"), &replies);
                }
            });
        }
    });
    expect_everywhere(&cluster, ports, "DBSIZE", json!([CLIENTS * ROUNDS])).await;
    let peaks: Vec<_> = cluster.nodes.iter().map(|node| node.most_memory() / MIB).collect();
    eprintln!("peak memory of the nodes: {peaks:?} MiB");
    assert!(peaks.iter().all(|peak| *peak < 1_024), "{peaks:?}");
}
