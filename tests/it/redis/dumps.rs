//! `DUMP` and `RESTORE`. The comparison with Redis has their options and errors.

use std::io::{BufRead, BufReader, Read};

use causeway_protocol::format::frame;
use causeway_testkit::corpus::{damaged_values, inputs};
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{
    ACTIVE_ACTIVE, Client, Generator, RedisNode, SESSIONS, assert_error, assert_same_contents, cluster, contents_of,
    expect_everywhere, fill, start_with_full_disk, strings, until_sessions_are_protected,
};
use causeway_testkit::{Random, sized};
use serde_json::{Value, json};

use crate::repo::corpus::redis::restore as fuzz_restore;

/// Reads the reply itself, because the client would turn it into text.
fn dump(client: &mut Client, key: &str) -> Vec<u8> {
    client.send(format!("DUMP {key}\r\n").as_bytes());
    let mut reply = BufReader::new(&client.stream);
    let mut head = String::new();
    reply.read_line(&mut head).unwrap();
    let length: usize = head[1..].trim_end().parse().unwrap_or_else(|_| panic!("DUMP {key}: {head}"));
    let mut payload = vec![0; length + 2];
    reply.read_exact(&mut payload).unwrap();
    payload.truncate(length);
    payload
}

fn restore(client: &mut Client, key: &str, payload: &[u8]) -> Value {
    client.ask(&[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"])
}

fn sealed(items: &[u8]) -> Vec<u8> {
    frame::seal(1, |bytes| bytes.extend_from_slice(items))
}

/// Copies all keys with their expiries, in the place of the target's values.
fn copy_all(from: &mut Client, to: &mut Client) {
    for key in strings(&from.call("KEYS *")) {
        let end = from.call(&format!("PEXPIRETIME {key}")).as_u64().unwrap_or(0).to_string();
        let words = [b"RESTORE", key.as_bytes(), end.as_bytes(), &dump(from, &key), b"REPLACE", b"ABSTTL"];
        assert_eq!(to.ask(&words), "+OK", "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_all_types_are_restored_at_another_cluster() {
    const FORMS: &str = "set a|b V, incrby a|n N, incrbyfloat float R, hset a|b|h F V, hincrby h n N, sadd a|s E E, \
        zadd b|z C E, rpush|lpush a|l E E, pfadd visitors Q, del a|b, expireat a|b|h|x 9000000000";
    let (source, target) = tokio::join!(RedisNode::start(&[]), OrderedNodes::start(&[]));
    let (mut from, mut to) = (source.client(), target.follower());
    let mut generator = Generator::new(Random::seed("dumps"));
    for _ in 0..sized(10, 100) {
        for _ in 0..30 {
            from.pipeline(&[generator.one_of(FORMS), generator.stream_command()].join("; "));
        }
        let kept = strings(&from.call("KEYS *"));
        for key in strings(&to.call("KEYS *")).into_iter().filter(|key| !kept.contains(key)) {
            to.call(&format!("DEL {key}"));
        }
        copy_all(&mut from, &mut to);
        let restored = contents_of(target.ports[target.followers[0]], 0);
        let mut expected = contents_of(source.port, 0);
        // Random commands can make the counts of a stream inconsistent, and a restore corrects them.
        for key in ["x", "w"] {
            let entries = [&mut from, &mut to].map(|client| client.pipeline(&format!("XRANGE {key} - +")));
            assert!(!expected.contains_key(key) || entries[0] == entries[1], "{entries:?}");
            expected.extend(restored.get(key).map(|stream| (key.to_owned(), stream.clone())));
        }
        assert_same_contents(&restored, &expected);
    }
}

#[tokio::test]
async fn large_collections_and_streams_with_groups_replace_other_values() {
    let (source, target) = tokio::join!(RedisNode::start(&[]), RedisNode::start(&[]));
    let (mut from, mut to) = (source.client(), target.client());
    for (command, item) in [("HSET h", "f# #"), ("SADD s", "#"), ("ZADD z", "# m#"), ("RPUSH l", "#")] {
        fill(&mut from, command, item, 3_000);
    }
    from.call(
        "XADD x 1 f v; XADD x 2 f v f w; XADD x 3 g v; XADD x 4 f v; XGROUP CREATE x g 0; XGROUP CREATE x idle $",
    );
    from.call("XREADGROUP GROUP g ann COUNT 3 STREAMS x >; XACK x g 1; XDEL x 2; XCLAIM x g bob 0 3 IDLE 7200000");
    from.call(
        "XGROUP CREATECONSUMER x idle eve; XGROUP CREATE empty g $ MKSTREAM; HSET small z 1 a 2; EXPIREAT x 9000000000",
    );
    to.call("SET h text EX 900; HSET s f v; ZADD z 1 old; RPUSH l old; XADD x 9 f v; XGROUP CREATE x old 0");
    copy_all(&mut from, &mut to);
    assert_same_contents(&contents_of(target.port, 0), &contents_of(source.port, 0));
    assert_eq!(to.call("HKEYS small"), json!(["z", "a"]));
    assert_eq!(to.call("XREADGROUP GROUP g ann STREAMS x >"), json!([["x", [["4-0", ["f", "v"]]]]]));
}

#[tokio::test]
async fn payloads_of_the_first_version_keep_their_bytes() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let mut types = Vec::new();
    for items in inputs("restore") {
        assert_eq!(restore(&mut client, "k", &sealed(&items)), "+OK");
        types.push(client.call("TYPE k").to_string());
        let restored = dump(&mut client, "k");
        assert_eq!(restored, sealed(&items), "{types:?}");
    }
    types.sort();
    assert_eq!(types.concat().replace('"', ""), "+hash+list+set+stream+string+zset");
}

#[tokio::test]
async fn foreign_damaged_and_forged_payloads_change_nothing() {
    const OF_REDIS: &[u8] = b"\x00\x01a\x0b\x00\xd6!R\xe8r\xa9\x94=";
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("HSET h f v; SADD s m; SET k kept");
    let [hash, set] = ["h", "s"].map(|key| dump(&mut client, key));
    let newer = frame::seal(2, |_| {});
    for payload in [OF_REDIS, b"", &hash[1..], &hash[..hash.len() - 1], &newer] {
        assert_error(&restore(&mut client, "k", payload), "causeway copy");
    }
    let [field, member] = [&hash, &set].map(|payload| &payload[1..payload.len() - 4]);
    let with_indefinite_array = b"\x82\x00\x82\x41v\x9f\xff";
    for items in [&[][..], &[field, member], &[field, field], &[field, b"\xff"], &[with_indefinite_array]] {
        assert_error(&restore(&mut client, "k", &sealed(&items.concat())), "Bad data format");
    }
    assert_eq!(client.call("GET k"), "kept");
}

#[test]
fn fuzz_target_passes_with_damaged_payloads() {
    damaged_values("restore").take(sized(60, 1_000)).for_each(|items| fuzz_restore(&items));
}

#[tokio::test]
async fn limits_hold_for_payloads() {
    let limits = [("CAUSEWAY_MAX_VALUE_BYTES", "1000"), ("CAUSEWAY_MAX_RESULT_BYTES", "1MiB")];
    let (source, target) = tokio::join!(RedisNode::start(&[]), RedisNode::start(&limits));
    let (mut from, mut to) = (source.client(), target.client());
    for write in ["SET k", "HSET k f", "SADD k", "ZADD k 1", "RPUSH k", "XADD k * f"] {
        let most = if write.starts_with('X') { 999 } else { 1_000 };
        from.call(&format!("DEL k; {write} {}", "v".repeat(most + 1)));
        assert_error(&restore(&mut to, "k", &dump(&mut from, "k")), "CAUSEWAY_MAX_VALUE_BYTES");
        from.call(&format!("DEL k; {write} {}", "v".repeat(most)));
        assert_eq!(restore(&mut to, "k", &dump(&mut from, "k")), "+OK", "{write}");
    }
    let push = format!("RPUSH long{}", format!(" {}", "v".repeat(1_000)).repeat(100));
    (0..10).for_each(|_| drop(to.call(&push)));
    assert!(dump(&mut to, "long").len() > 1_000_000);
    to.expect_error(&format!("{push}; DUMP long"), "CAUSEWAY_MAX_RESULT_BYTES");
}

#[tokio::test]
async fn node_with_a_full_disk_dumps_but_does_not_restore() {
    let node = RedisNode::start(&[]).await;
    node.client().call("SADD k m");
    node.process.terminate().await;
    let _process = start_with_full_disk(&node.launch).await;
    let mut client = Client::connect(node.port);
    let payload = dump(&mut client, "k");
    assert_error(&restore(&mut client, "other", &payload), "OOM");
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_group_skips_no_late_entry() {
    let (cluster, ports) = cluster(&[ACTIVE_ACTIVE]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    cluster.isolate(2);
    there.call("XADD s 2 f late");
    here.call("XADD s 1 f v; XADD s 3 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g c NOACK STREAMS s >");
    expect_everywhere(&cluster, ports, "XLEN s", json!([3])).await;
    let payload = dump(&mut here, "s");
    assert_eq!(restore(&mut here, "t", &payload), "+OK");
    let delivered = here.call("XREADGROUP GROUP g c STREAMS t >");
    assert_eq!(delivered[0][1], json!([["2-0", ["f", "late"]], ["3-0", ["f", "v"]]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn logout_wins_against_a_concurrent_restore_of_its_session() {
    let (cluster, ports) = cluster(&[SESSIONS]).await;
    until_sessions_are_protected(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("HSET hash user ann; SET text ann");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call("DEL hash text");
    for key in ["hash", "text"] {
        let payload = dump(&mut there, key);
        assert_eq!(restore(&mut there, key, &payload), "+OK");
    }
    expect_everywhere(&cluster, ports, "EXISTS hash text", json!([0])).await;
}
