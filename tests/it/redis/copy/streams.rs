//! Streams, with their groups.

use causeway_testkit::Run;
use causeway_testkit::redis::RedisNode;
use causeway_testkit::redis::copy::{add_entries, copy};
use serde_json::json;

#[tokio::test]
async fn stream_over_a_limit_is_named_and_leaves_no_part() {
    let (from, to) = (RedisNode::start(&[]).await, RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "1000")]).await);
    for (key, count) in [("short", 1), ("paged", 300)] {
        add_entries(&mut from.client(), key, count);
        from.client().call(&format!("XADD {key} * f {}; XADD fine * f v", "v".repeat(1_001)));
    }
    let Run { code, out, .. } = copy(from.port, to.port);
    assert!(code == Some(1) && out.contains("left out 'short'") && out.contains("left out 'paged'"), "{out}");
    to.client().expect("KEYS *; XLEN fine", json!([["fine"], 2]));
}
