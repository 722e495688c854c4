//! Which scripts a node keeps.

use serde_json::json;

use crate::redis::RedisNode;
use crate::redis::client::{Client, assert_error};
use crate::redis::info::info;

const MIB: usize = 1 << 20;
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
async fn load_is_refused_when_loaded_scripts_fill_their_memory() {
    for (limit_mib, loaded_mib) in [(1, 8), (40, 10)] {
        let node = RedisNode::start(&[("CAUSEWAY_MAX_SCRIPT_BYTES", &(limit_mib * MIB).to_string())]).await;
        let mut client = node.client();
        let count = loaded_mib * SCRIPTS_PER_MIB;
        let commands = Vec::from_iter((0..count).map(|number| client.loaded(&large(number))));
        assert_error(&client.ask(&[b"SCRIPT", b"LOAD", large(count).as_bytes()]), "bytes of loaded scripts");
        client.expect(&commands.join("; "), json!(Vec::from_iter(0..count)));
        assert_eq!(client.loaded(&large(0)), commands[0]);
        assert_eq!(client.script(&large(count + 1)), count + 1);

        client.call("SCRIPT FLUSH");
        assert_eq!(cached_bytes(&mut client), 0);
        client.loaded(&large(count));
    }
}
