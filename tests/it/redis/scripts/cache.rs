//! Which scripts a node keeps.

use causeway_testkit::redis::{Client, RedisNode, info};
use serde_json::json;

use super::MIB;

/// So many of the scripts of `large` fit into 1 MiB.
const SCRIPTS_PER_MIB: usize = 16;

fn large(number: usize) -> String {
    format!("local filler = '{}' return {number}", "x".repeat(65_100))
}

fn cached_bytes(client: &mut Client) -> usize {
    info(client, "INFO memory")["used_memory_scripts"].parse().unwrap()
}

#[tokio::test]
async fn eval_displaces_no_script_that_is_loaded_or_in_use() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.script(&large(0));
    let loaded = [0, 1].map(|number| client.loaded(&large(number))).join("; ");
    client.script("return(1)");
    for number in 2..10 * SCRIPTS_PER_MIB {
        // A script that runs again has the best claim to stay.
        for _ in 0..2 {
            assert_eq!(client.script(&large(number)), number);
        }
        client.expect("EVALSHA 930269f31393d0be681588b6ab08dccee7d6bb67 0", json!([1]));
    }
    assert_eq!(client.call(&format!("MULTI; {loaded}; EXEC")), json!([0, 1]));
    assert!((MIB..5 * MIB).contains(&cached_bytes(&mut client)));
}

#[tokio::test]
#[ignore = "takes long"]
async fn loaded_scripts_displace_only_unused_ones_and_only_beyond_24_mib() {
    const COUNT: usize = 24 * SCRIPTS_PER_MIB;
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let used = client.loaded(&large(0));
    for number in 1..COUNT {
        client.loaded(&large(number));
    }
    assert_eq!(info(&mut client, "INFO memory")["number_of_cached_scripts"], COUNT.to_string());
    for number in COUNT..COUNT + 2 * SCRIPTS_PER_MIB {
        client.expect(&used, json!([0]));
        let newest = client.loaded(&large(number));
        client.expect(&newest, json!([number]));
    }
    assert!(cached_bytes(&mut client) <= 24 * MIB);
    node.process.until_logged("loaded scripts fill their cache").await;
    client.call("SCRIPT FLUSH");
    assert_eq!(cached_bytes(&mut client), 0);
}
