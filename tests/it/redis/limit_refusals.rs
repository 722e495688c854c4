//! Each limit admits what is within it, and tells the operator what it has refused.

use causeway_testkit::redis::{Client, RedisNode, assert_error, cluster_with, expect_everywhere, fill, strings};
use causeway_testkit::{send, until};
use reqwest::Method;
use serde_json::json;

const MIB: usize = 1 << 20;
const RESULT: &str = "CAUSEWAY_MAX_RESULT_BYTES";

#[tokio::test]
async fn refusals_are_counted_and_logged_and_only_their_findings_name_keys() {
    let cases = [
        ("CAUSEWAY_MAX_KEY_BYTES", "20", "incr", "a-key-of-21-bytes-xxx", "INCR #"),
        ("CAUSEWAY_MAX_VALUE_BYTES", "999", "hset", "in-script", "EVAL redis.pcall('HSET','#',1,('x'):rep(1e3)) 0"),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "9999", "set", "skipped", &format!("SET # {}", "v".repeat(20_000))),
        ("CAUSEWAY_MAX_ENTRIES", "2", "del", "in-exec", "MULTI; PING; DEL # b c; EXEC"),
        (RESULT, "65536", "rpush", "queue", &format!("RPUSH #{}", " j".repeat(400))),
        ("CAUSEWAY_MAX_SCRIPT_BYTES", "1048576", "eval", "hungry", "EVAL ('x'):rep(1e7) 1 #"),
        ("CAUSEWAY_MAX_SCRIPT_MS", "1000", "eval", "endless", "EVAL repeat\tuntil(false) 1 #"),
    ];
    let node = RedisNode::start(&cases.each_ref().map(|(setting, value, ..)| (*setting, *value))).await;
    for (setting, _, name, key, command) in cases {
        let series = format!(r#"causeway_redis_limit_refusals_total{{setting="{setting}"}}"#);
        assert_eq!(node.process.api.metric(&series).await, Some(0.0));
        let replies = node.client().pipeline(&format!("SELECT 3; INCR n; {}", command.replace('#', key)));
        assert_error(replies.last().unwrap(), setting);
        assert_eq!(node.process.api.metric(&series).await, Some(1.0));
        let is_it = |line: &str| [setting, name].iter().all(|field| line.contains(&format!("{field:?}")));
        until(async || node.process.log().lines().any(is_it).then_some(()), async || node.process.log()).await;
        let finding = node.process.api.until_finding_says("limit-refusals", setting).await;
        assert_eq!(finding["keys"], json!([format!("db3/{key}")]), "{finding}");
        assert_eq!(node.process.times_logged(&format!("{key}\"")), 0);
    }
    node.client().pipeline(&["DEL a b c"; 500].join("; "));
    assert!(node.process.times_logged("a limit rejected") < 20);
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

const LEAST_RESULT: (&str, &str) = (RESULT, "65536");

/// Sends a command for each hundred of the numbers below `count`, so that each write is within the least limit.
fn fill_slowly(client: &mut Client, command: &str, count: usize, item: impl Fn(usize) -> String) {
    for numbers in Vec::from_iter(0..count).chunks(100) {
        client.call(&format!("{command} {}", Vec::from_iter(numbers.iter().map(|number| item(*number))).join(" ")));
    }
}

#[tokio::test]
#[ignore = "takes long"]
async fn sort_counts_its_reply_and_not_its_elements_or_weights() {
    const COUNT: usize = 9_000;
    let node = RedisNode::start(&[LEAST_RESULT]).await;
    let mut client = node.client();
    // More equal elements than one pass holds lie between different ones.
    let number = |index: usize| if index.is_multiple_of(2) { 4_000 } else { index * 7_919 % COUNT };
    fill_slowly(&mut client, "RPUSH l", COUNT, |index| number(index).to_string());
    let mut sorted = Vec::from_iter((0..COUNT).map(number));
    sorted.sort_unstable();
    let mut sorted = Vec::from_iter(sorted.iter().map(usize::to_string));
    for direction in ["ASC", "DESC"] {
        for (offset, count) in [(0, 0), (0, 3), (1_500, 3_000), (4_400, 3_000), (COUNT - 2, 9), (COUNT, 1)] {
            let reply = strings(&client.call(&format!("SORT l {direction} LIMIT {offset} {count}")));
            assert!(reply == sorted[offset..COUNT.min(offset + count)], "{direction} {offset} {count}");
        }
        sorted.reverse();
    }
    client.expect("SORT l LIMIT 8998 2 STORE d; LRANGE d 0 -1", json!([2, sorted[COUNT - 2..]]));
    client.expect_error("SORT l", RESULT);
    assert_eq!(client.call("SORT l LIMIT 0 4097 GET none:*").as_array().unwrap().len(), 4_097);
    client.expect_error("SORT l LIMIT 0 4098 GET none:*", RESULT);

    fill_slowly(&mut client, "SADD s", COUNT, |index| format!("m{index:04}"));
    client.expect("SORT s BY nosort LIMIT 8000 2", json!([["m8000", "m8001"]]));
    for (member, letter) in [(1, "c"), (2, "a"), (3, "d"), (4, "b")] {
        client.call(&format!("SADD few {member}; SET weight:{member} {}", letter.repeat(60_000)));
    }
    client.expect("SORT few BY weight:* ALPHA", json!([["2", "4", "1", "3"]]));
}

/// Each reply is the longest that the limit admits: 16 bytes for an element, and its names and values.
#[tokio::test]
async fn replies_count_only_what_they_show() {
    let node = RedisNode::start(&[LEAST_RESULT]).await;
    let mut client = node.client();
    let mut expect_longest =
        |prepare: &dyn Fn(&mut Client, usize), command: &dyn Fn(usize) -> String, row_bytes: usize| {
            let most = 65_536 / row_bytes + 1;
            prepare(&mut client, most);
            assert_eq!(client.call(&command(most)).as_array().unwrap().len(), most, "{:.40}", command(most));
            client.expect_error(&command(most + 1), RESULT);
        };
    let push = |client: &mut Client, most| fill_slowly(client, "RPUSH l", most + 1, |_| "v".into());
    expect_longest(&push, &|count| format!("LPOS l v COUNT {count}"), 16);
    for command in ["SMISMEMBER", "HMGET", "ZMSCORE"] {
        expect_longest(&|_, _| {}, &|count| format!("{command} none{}", " m".repeat(count)), 16);
    }
    let add = |client: &mut Client, most| {
        fill_slowly(client, "ZADD z", most, |index| format!("{index} {index:04}"));
        client.call("ZADD other 1 more");
    };
    let union = |count| if count * 20 <= 65_536 + 20 { "ZUNION 1 z".into() } else { "ZUNION 2 z other".into() };
    expect_longest(&add, &union, 16 + 4);
    let deliver = |client: &mut Client, most: usize| {
        client.call("XGROUP CREATE x g 0 MKSTREAM");
        for _ in 0..=most / 10 {
            client.call(&format!("{}XREADGROUP GROUP g c STREAMS x >", "XADD x * f v; ".repeat(10)));
        }
    };
    expect_longest(&deliver, &|count| format!("XPENDING x g - + {count}"), 4 * 16 + 1);
    client.call("XINFO STREAM x FULL COUNT 500");
    assert_eq!(client.call(&format!("COMMAND INFO{}", " get".repeat(100))).as_array().unwrap().len(), 100);
    client.expect_error(&format!("COMMAND INFO{}", " get".repeat(1_000)), RESULT);
}

#[tokio::test]
async fn replies_inside_a_script_count_as_its_memory() {
    let node = RedisNode::start(&[LEAST_RESULT, ("CAUSEWAY_MAX_SCRIPT_BYTES", "1048576")]).await;
    let mut client = node.client();
    for _ in 0..20 {
        client.call(&format!("RPUSH l {}", "v".repeat(60_000)));
    }
    assert_eq!(client.script("return #redis.call('LRANGE', 'l', 0, 4)"), 5);
    assert_error(&client.script("return #redis.call('LRANGE', 'l', 0, -1)"), "CAUSEWAY_MAX_SCRIPT_BYTES");
    client.expect_error("MULTI; EVAL return(1) 0; LRANGE l 0 4; EXEC", RESULT);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 140 MB"]
async fn push_follows_a_raised_limit_and_a_peer_without_it_gets_a_state_transfer() {
    let (cluster, ports) = cluster_with(|id, launch| match id {
        2 => launch,
        _ => launch.with(RESULT, "268435456"),
    })
    .await;
    let script = "local value = ('v'):rep(1e6) for i = 1, 140 do redis.call('SET', i, value) end return 1";
    assert_eq!(Client::connect(ports[0]).script(script), 1);
    Client::connect(ports[0]).call("SET after 1");
    expect_everywhere(&cluster, ports, "DBSIZE; STRLEN 140", json!([141, 1_000_000])).await;
    cluster.api(2).until_state_received().await;
    assert_eq!(cluster.api(1).metric("causeway_state_transfer_adoptions_total").await, Some(0.0));
}

/// The default limits admit what caches bring.
#[tokio::test]
async fn the_largest_key_and_value_pass_both_ports() {
    let node = RedisNode::start(&[]).await;
    let (mut client, key, value) = (node.client(), "é".repeat(4 << 10), "v".repeat(8 * MIB));
    assert_eq!(client.call(&format!("SET {key} {value}; STRLEN {key}")), value.len());
    assert!(node.process.api.read(&key).await == Some(value.clone()));
    node.process.api.set(&key, &value.replace('v', "w")).await;
    assert_eq!(client.call(&format!("GETRANGE {key} -2 -1")), "ww");
    client.expect_error(&format!("APPEND {key} w"), "8388608 bytes in a value");
    client.expect_error(&format!("SET {key}k v"), "8192 bytes in a key");
}

#[tokio::test]
async fn large_values_have_fewer_siblings() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SIBLINGS", "4")]).await;
    let empty = node.process.api.get("/read?key=k").await;
    let put = async |bytes| {
        let request = node.process.api.request(Method::PUT, "/keys/k").body(vec![b'v'; bytes]);
        send(request.header("causal-context", empty.context())).await.unwrap()
    };
    assert_eq!([put(2 * MIB).await.status, put(2 * MIB).await.status], [200, 200]);
    assert_eq!(put(2 * MIB).await.json()["limit"], 2);
    assert_eq!(put(MIB).await.status, 200);
}

/// Each source costs 4,098 units of work, and the limit is 4,000,000.
#[tokio::test]
#[ignore = "takes long"]
async fn long_write_with_too_much_work_is_refused_and_changes_nothing() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_RESULT_BYTES", "32Mi")]).await;
    let mut client = node.client();
    client.stream.set_read_timeout(Some(causeway_testkit::WORK_TIMEOUT)).unwrap();
    client.call(&format!("SETRANGE large {} x; SET result old", (8 << 20) - 1));
    let bitop = |sources| format!("BITOP OR result{}", " large".repeat(sources));
    client.expect_error(&bitop(50_000), "4000000 units of work");
    assert_eq!(client.call("GET result"), "old");
    assert_eq!(client.call(&bitop(950)), 8 << 20);
}
