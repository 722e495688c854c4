//! Streams at one node. The comparison with Redis has their replies.

mod cluster;

use causeway_testkit::redis::{Client, RedisNode, assert_error, until_blocked};
use causeway_testkit::sized;
use serde_json::{Value, json};

use super::blocking::waiters;

/// With it, a command for a group changes or skips 205 records in one op.
const SMALL_PARTS: (&str, &str) = ("CAUSEWAY_MAX_RESULT_BYTES", "1MiB");

/// Commands that take the group `g` of the stream `s` away, each with the error for its waiting consumers.
const DELETES: [(&str, &str); 7] = [
    ("XGROUP DESTROY s g", "NOGROUP"),
    ("DEL s", "UNBLOCKED"),
    ("SET s text", "UNBLOCKED"),
    ("FLUSHALL", "UNBLOCKED"),
    ("RENAME s t", "UNBLOCKED"),
    ("XADD empty MAXLEN 0 1 f v; RENAME empty s", "NOGROUP"),
    ("PEXPIRE s 100", "UNBLOCKED"),
];

/// Returns the first value of each entry in the reply to a read.
fn values(reply: &Value) -> Vec<String> {
    let entries = reply.as_array().into_iter().flatten().flat_map(|stream| stream[1].as_array().unwrap());
    entries.map(|entry| entry[1][1].as_str().unwrap().to_owned()).collect()
}

/// Returns the new entries that the group `g` of the stream `s` delivers.
fn deliver(client: &mut Client) -> Vec<String> {
    values(&client.call("XREADGROUP GROUP g c STREAMS s >"))
}

fn add_many(client: &mut Client, count: usize) {
    client.call(&vec!["XADD s * f many"; count].join("; "));
}

#[tokio::test]
async fn entry_reaches_all_readers_and_the_first_consumer_of_each_group() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("XADD s * f old; XGROUP CREATE s g $; XGROUP CREATE s h $");
    let commands = [
        "XREADGROUP GROUP g gone BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g first BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g second BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP h other BLOCK 0 NOACK STREAMS s >",
        "XREAD BLOCK 0 STREAMS s $",
        "XREAD BLOCK 0 STREAMS missing s $ $",
    ];
    let [gone, first, mut second, others @ ..] = waiters(node.port, commands).await;
    drop(gone);
    until_blocked(&mut client, 5).await;
    client.call("XADD s * f a");
    for mut served in others.into_iter().chain([first]) {
        assert_eq!(values(&served.reply()), ["a"]);
    }
    client.call("XADD s * f b");
    assert_eq!(values(&second.reply()), ["b"]);
    assert_eq!(client.call("XPENDING s g")[3], json!([["first", "1"], ["second", "1"]]));
    client.expect("XREAD BLOCK 1 STREAMS s $; XREADGROUP GROUP g c BLOCK 1 STREAMS s >", json!(["*-1", "*-1"]));
}

#[tokio::test]
async fn consumers_stop_waiting_without_their_group_and_readers_go_on() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for (delete, error) in DELETES {
        client.call("DEL s; XGROUP CREATE s g $ MKSTREAM");
        let consume = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
        let [mut reader, consumers @ ..] = waiters(node.port, ["XREAD BLOCK 0 STREAMS s $", consume, consume]).await;
        client.call(delete);
        for mut consumer in consumers {
            assert_error(&consumer.reply(), error);
        }
        client.call("DEL s; XADD s * f new");
        assert_eq!(values(&reader.reply()), ["new"]);
    }
}

/// Valkey 9.1 gives the same numbers, except in the last three cases: its lag is not 0 there.
#[tokio::test]
async fn lag_leaves_out_the_removed_entries_that_a_group_has_passed() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for (change, count, read_and_lag) in [
        ("XTRIM s MAXLEN 3", 1, json!([7, 2])),
        ("XTRIM s MAXLEN 3", 9, json!([9, 0])),
        ("XTRIM s MAXLEN 6", 1, json!([4, 5])),
        ("XTRIM s MAXLEN 7", 1, json!([3, 6])),
        ("XTRIM s MAXLEN 8", 1, json!([3, 6])),
        ("XDEL s 3", 1, json!([null, null])),
        ("XDEL s 3", 9, json!([9, 0])),
        ("XDEL s 9", 9, json!([null, 0])),
        ("XTRIM s MAXLEN 0", 9, json!([9, 0])),
        ("XGROUP SETID s g 5 ENTRIESREAD 2", 9, json!([9, 0])),
    ] {
        client.call("DEL s; XGROUP CREATE s g 0 MKSTREAM");
        client.call(&Vec::from_iter((1..=9).map(|id| format!("XADD s {id} f v"))).join("; "));
        client.call(&format!("XREADGROUP GROUP g c COUNT 2 STREAMS s >; {change}"));
        client.call(&format!("XREADGROUP GROUP g c COUNT {count} STREAMS s >"));
        let group = &client.call("XINFO GROUPS s")[0];
        assert_eq!(json!([group[9], group[11]]), read_and_lag, "{change}, then {count}");
    }
}

#[tokio::test]
async fn many_pending_entries_come_and_go_in_parts() {
    let node = RedisNode::start(&[SMALL_PARTS]).await;
    let mut client = node.client();
    for count in [204, 205, 206, sized(1_000, 6_000)] {
        client.call("DEL s; XGROUP CREATE s g 0 MKSTREAM");
        add_many(&mut client, count);
        for (delete, reply) in [("XGROUP DELCONSUMER s g c", count), ("XGROUP DESTROY s g", 1)] {
            client.call("XGROUP SETID s g 0");
            assert_eq!((0..count.div_ceil(205)).map(|_| deliver(&mut client).len()).sum::<usize>(), count);
            assert_eq!(client.call("XINFO GROUPS s")[0][5], count);
            assert_eq!(client.call(delete), reply);
        }
        client.expect("XINFO GROUPS s; XLEN s", json!([[], count]));
    }
}

#[tokio::test]
#[ignore = "takes long"]
async fn reads_claims_and_trims_go_on_after_their_limit_of_entries() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let [mut reader] = waiters(node.port, ["XREAD BLOCK 0 STREAMS s $"]).await;
    client.call(&format!("MULTI; {}EXEC; XGROUP CREATE s g 0", "XADD s * f v; ".repeat(1_001)));
    assert_eq!(values(&reader.reply()).len(), 1_000);
    add_many(&mut client, 15_384);
    assert_eq!([deliver(&mut client).len(), deliver(&mut client).len()], [16_384, 1]);
    assert_eq!(claim_twice(&mut client), [16_384, 1]);
    client.expect("XTRIM s MAXLEN ~ 85; XTRIM s MAXLEN ~ 85", json!([10_000, 6_300]));
}

#[tokio::test]
async fn reads_and_claims_go_on_after_their_limit_of_bytes() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("XGROUP CREATE s g 0 MKSTREAM");
    for _ in 0..17 {
        client.call(&format!("XADD s * f {}", "v".repeat(512 << 10)));
    }
    assert_eq!([deliver(&mut client).len(), deliver(&mut client).len()], [16, 1]);
    assert_eq!(claim_twice(&mut client), [16, 1]);
}

/// Returns how many entries each call has claimed.
fn claim_twice(client: &mut Client) -> [usize; 2] {
    let first = client.call("XAUTOCLAIM s g other 0 0 COUNT 20000");
    let second = client.call(&format!("XAUTOCLAIM s g other 0 {} COUNT 20000", first[0].as_str().unwrap()));
    assert_eq!(second[0], "0-0");
    [first, second].map(|reply| reply[1].as_array().unwrap().len())
}

#[tokio::test]
async fn entry_has_the_limit_of_a_value() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "100")]).await;
    let mut client = node.client();
    let add = format!("XADD s * f {0} g {0}", "v".repeat(49));
    client.expect_error(&format!("{add}v"), "CAUSEWAY_MAX_VALUE_BYTES");
    assert_eq!(client.call(&format!("{add}; RENAME s t; XLEN t")), 1);
}

#[tokio::test]
async fn token_covers_the_keys_of_all_stream_commands() {
    let (node, [token]) = RedisNode::with_tokens(["app --scope read,write --prefix app:"]).await;
    let mut client = node.client_with(&token);
    for command in [
        "XGROUP CREATE # g 0 MKSTREAM",
        "XINFO GROUPS #",
        "XREAD STREAMS app:s # 0 0",
        "XREADGROUP GROUP g c STREAMS # >",
    ] {
        client.expect_error(&command.replace('#', "other"), "NOPERM");
        client.call(&command.replace('#', "app:s"));
    }
}

#[tokio::test]
async fn read_of_the_last_entry_waits_only_for_an_empty_stream() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("XADD s 1 f first; XADD s 2 f last; XADD s 3 f deleted; XDEL s 3; XADD empty MAXLEN 0 5 f v");
    assert_eq!(values(&client.call("XREAD BLOCK 0 STREAMS s +")), ["last"]);
    let [mut waiting] = waiters(node.port, ["XREAD BLOCK 0 STREAMS empty +"]).await;
    client.call("XADD empty 6 f new");
    assert_eq!(values(&waiting.reply()), ["new"]);
}
