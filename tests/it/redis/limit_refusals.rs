//! Each limit admits what is within it, and tells the operator what it has refused.

use serde_json::json;

use super::client::{Client, assert_error, strings};
use super::cliffs::fill;
use super::{RedisNode, cluster_with, expect_everywhere};
use crate::support::until;

const RESULT: &str = "CAUSEWAY_MAX_RESULT_BYTES";

#[tokio::test]
async fn refusals_are_counted_and_logged_with_command_key_and_setting() {
    let cases = [
        ("CAUSEWAY_MAX_KEY_BYTES", "20", "incr", "a-key-of-21-bytes-xxx", "INCR #".to_owned()),
        (
            "CAUSEWAY_MAX_VALUE_BYTES",
            "999",
            "hset",
            "in-script",
            "EVAL redis.pcall('HSET','#',1,('x'):rep(1e3)) 0".into(),
        ),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "9999", "set", "skipped", format!("SET # {}", "v".repeat(20_000))),
        ("CAUSEWAY_MAX_ENTRIES", "2", "del", "in-exec", "MULTI; PING; DEL # b c; EXEC".into()),
        (RESULT, "65536", "rpush", "queue", format!("RPUSH #{}", " j".repeat(400))),
        ("CAUSEWAY_MAX_SCRIPT_BYTES", "1048576", "eval", "hungry", "EVAL ('x'):rep(1e7) 1 #".into()),
        ("CAUSEWAY_MAX_SCRIPT_MS", "1000", "eval", "endless", "EVAL repeat\tuntil(false) 1 #".into()),
    ];
    let node = RedisNode::start(&cases.each_ref().map(|(setting, value, ..)| (*setting, *value))).await;
    for (setting, _, name, key, command) in cases {
        let series = format!(r#"causeway_redis_limit_refusals_total{{setting="{setting}"}}"#);
        assert_eq!(node.process.api.metric(&series).await, Some(0.0));
        let replies = node.client().pipeline(&format!("INCR n; {}", command.replace('#', key)));
        assert_error(replies.last().unwrap(), setting);
        assert_eq!(node.process.api.metric(&series).await, Some(1.0));
        let is_it = |line: &str| [setting, name, key].iter().all(|field| line.contains(&format!("{field:?}")));
        until(async || node.process.log().lines().any(is_it).then_some(()), async || node.process.log()).await;
    }
    node.client().pipeline(&["DEL a b c"; 500].join("; "));
    assert!(node.process.log().matches("a limit refused").count() < 20);
}

#[tokio::test]
async fn results_pass_up_to_their_limit() {
    let node = RedisNode::start(&[(RESULT, "76800")]).await;
    let mut client = node.client();
    let members = (76_800 - 321) / (192 + 12);
    fill(&mut client, "SADD s", "#", members);
    client.expect("COPY s a; SUNIONSTORE b s; SADD s one-too-many", json!([1, members, 1]));
    for write in ["COPY s d", "SUNIONSTORE d s", "ZUNIONSTORE d 1 s"] {
        client.expect_error(write, RESULT);
    }
    let sets = |count| format!("for i = 1, {count} do redis.call('SADD', 100 + i, 'm') end return 1");
    let most = 76_800 / (323 + 193);
    assert_error(&client.script(&sets(most + 1)), RESULT);
    client.expect("DBSIZE", json!([3]));
    assert_eq!(client.script(&sets(most)), 1);

    for _ in 0..12 {
        client.call(&format!("RPUSH l {}", "v".repeat(7_680 - 16)));
    }
    assert_eq!(strings(&client.call("LRANGE l 0 10")).len(), 11, "the last value does not count");
    client.expect_error("LRANGE l 0 11", RESULT);
    client.expect_error("MULTI; LRANGE l 0 10; LPOP l; EXEC", RESULT);
    client.expect("LLEN l", json!([12]));

    client.call(&Vec::from_iter((0..300).map(|key| format!("SET k{key} v"))).join("; "));
    client.expect("FLUSHDB; DBSIZE", json!(["+OK", 0]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 140 MB"]
async fn push_follows_a_raised_limit_and_a_peer_without_it_gets_a_state_transfer() {
    let (cluster, ports) = cluster_with(|id, launch| match id {
        2 => launch,
        _ => launch.with(RESULT, "268435456").with("CAUSEWAY_MAX_SCRIPT_MS", "60000"),
    })
    .await;
    let script = "local value = ('v'):rep(1e6) for i = 1, 140 do redis.call('SET', i, value) end return 1";
    assert_eq!(Client::connect(ports[0]).script(script), 1);
    Client::connect(ports[0]).call("SET after 1");
    expect_everywhere(&cluster, ports, "DBSIZE; STRLEN 140", json!([141, 1_000_000])).await;
    let transfers = "causeway_state_transfer_adoptions_total";
    cluster.api(2).until_metric(transfers, |count| count > 0.0).await;
    assert_eq!(cluster.api(1).metric(transfers).await, Some(0.0));
}
