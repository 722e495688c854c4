//! Any bytes are a key on the Redis port, and any key of the HTTP API has a name there.

use std::collections::BTreeSet;

use causeway_protocol::types::key_name::{DATABASES, counted_bytes, database_of, name_of, stored_key, stored_prefix};
use causeway_testkit::redis::{RedisNode, assert_error, strings};
use causeway_testkit::{Random, send, send_ok};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde_json::json;

/// What Spring's default `RedisTemplate` makes of the key `cart`.
const SPRING: &[u8] = b"\xac\xed\x00\x05t\x00\x04cart";

/// Returns bytes that are, or nearly are, text, escapes and prefixes of databases.
fn tricky_bytes(random: &mut Random) -> Vec<u8> {
    const PIECES: &[u8] =
        b"\x1a \x1a \x1a\x1a \x1aFF \x1aC3 \x1aA9 \x1a2F \x1a1A \x1aempty FF ff +F 2F db1 db1/ db15/ db16/ / a \
        \xff \xc3 \xa9 \xc3\xa9 \xed \xe2\x90 \xf0\x9f\x98 \x80";
    let pieces: Vec<_> = PIECES.split(|byte| *byte == b' ').collect();
    (0..random.below(6)).flat_map(|_| random.pick(&pieces).unwrap().to_vec()).collect()
}

fn in_url(key: &str) -> String {
    utf8_percent_encode(key, NON_ALPHANUMERIC).to_string()
}

#[test]
fn names_and_stored_keys_correspond_one_to_one() {
    let mut random = Random::new(Random::seed("key names"));
    for _ in 0..20_000 {
        let (database, mut name) = (*random.pick(&[0, 0, 1, 15]).unwrap(), tricky_bytes(&mut random));
        // The stored form of a name is the most likely one to collide with it.
        for _ in 0..3 {
            let key = stored_key(database, &name).into_owned();
            assert!(!key.is_empty());
            assert_eq!((database_of(&key), &*name_of(&key), counted_bytes(&key)), (database, &*name, name.len()));
            for end in 0..=name.len() {
                assert!(key.starts_with(&stored_prefix(database, &name[..end])), "{key:?}, {end} bytes");
            }
            name = key[DATABASES[database].len()..].into();
        }
        if let Some(key) = str::from_utf8(&tricky_bytes(&mut random)).ok().filter(|key| !key.is_empty()) {
            assert_eq!(stored_key(database_of(key), &name_of(key)), key);
        }
    }
}

#[test]
fn text_keeps_its_name_unless_it_is_an_escaped_form() {
    for text in
        ["a", "grüß", "db1", "db16/a", "%FF", "\u{1a}", "\u{1a}\u{1a}", "\u{1a}41", "\u{1a}ff", "\u{1a}C3\u{1a}A9"]
    {
        assert_eq!([stored_key(0, text.as_bytes()), stored_key(2, text.as_bytes())], [text, &format!("db2/{text}")]);
    }
    assert_eq!([stored_key(1, b""), stored_key(1, b"db2/a")], ["db1/", "db1/db2/a"]);
    assert_eq!([stored_prefix(0, b"cart/"), stored_prefix(3, b"\xac\xed\0")], ["cart/", "db3/\u{1a}AC\u{1a}ED\0"]);
}

#[tokio::test]
async fn any_bytes_are_a_key_that_http_shows_escaped() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let forms: [(&[u8], &str); 5] = [
        (SPRING, "\u{1a}AC\u{1a}ED\0\u{5}t\0\u{4}cart"),
        (b"", "\u{1a}empty"),
        (b"db1/a", "db1\u{1a}2Fa"),
        (b"a\xff\x1a", "a\u{1a}FF\u{1a}\u{1a}"),
        (b"\x1aFF", "\u{1a}\u{1a}FF"),
    ];
    for (name, key) in forms {
        assert_eq!(client.ask(&[b"SET", name, b"redis"]), "+OK");
        assert_eq!(api.get("/keys").await.json()["keys"][0]["key"], key);
        assert_eq!(api.get(&format!("/keys/{}", in_url(key))).await.body, "redis");
        api.set(key, "http").await;
        assert_eq!(client.ask(&[b"GET", name]), "http");
        let shown = String::from_utf8(name.into()).unwrap_or_else(|_| name.escape_ascii().to_string());
        let found = json!([[shown], ["0", [shown]], shown, "+OK", 0, "+OK"]);
        client.expect("KEYS *; SCAN 0; RANDOMKEY; SELECT 1; DBSIZE; SELECT 0", found);
        assert_eq!(client.ask(&[b"KEYS", &[name, b"*"].concat()]), json!([shown]));
        assert_eq!(client.ask(&[b"DEL", name]), 1);
    }
}

#[tokio::test]
async fn every_key_of_http_is_reachable_under_its_name() {
    let node = RedisNode::start(&[]).await;
    let (mut client, mut random) = (node.client(), Random::new(Random::seed("keys of HTTP")));
    let texts = (0..1_000).filter_map(|_| String::from_utf8(tricky_bytes(&mut random)).ok());
    let keys: BTreeSet<_> = texts.filter(|key| !key.is_empty()).collect();
    let values: serde_json::Map<_, _> = keys.iter().map(|key| (key.clone(), json!(key))).collect();
    assert_eq!(node.process.api.write(json!({"values": values})).await.status, 200);
    let mut read = BTreeSet::new();
    for database in [0, 1, 15] {
        for shown in strings(&client.call(&format!("SELECT {database}; KEYS *"))) {
            read.insert(client.ask(&[b"GET", &bytes_of(&shown)]).as_str().unwrap().to_owned());
        }
    }
    assert_eq!(read, keys);
}

/// Reverses the `\xff` with which the test's client shows a name that is not UTF-8.
fn bytes_of(shown: &str) -> Vec<u8> {
    let mut parts = shown.split(r"\x");
    let first = parts.next().unwrap().bytes();
    first
        .chain(parts.flat_map(|it| [u8::from_str_radix(&it[..2], 16).unwrap()].into_iter().chain(it[2..].bytes())))
        .collect()
}

#[tokio::test]
async fn the_limit_counts_the_bytes_of_the_name() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_KEY_BYTES", "8192")]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let (name, key) = ([0xff; 8_192], format!("db15/{}", "\u{1a}FF".repeat(8_192)));
    client.call("SELECT 15");
    assert_error(&client.ask(&[b"SET", &[0xff; 8_193], b"v"]), "8192 bytes in a key");
    assert_eq!(client.ask(&[b"HSET", &name, &[0xff; 300], b"v"]), 1);
    assert_eq!(api.write(json!({"values": {&key: null}})).await.status, 200);
    assert_eq!(client.ask(&[b"SETNX", &name, b"v"]), 1);
    let path = format!("/keys/{}", in_url(&key));
    assert_eq!(api.get(&path).await.body, "v");
    assert_eq!(api.get(&format!("/keys?after={}", in_url(&key))).await.json()["keys"], json!([]));
    let refusal = send(api.request(Method::PUT, &format!("{path}k"))).await.unwrap();
    assert_eq!(refusal.problem(), "key-too-long");
    send_ok(api.request(Method::DELETE, &path)).await;
    assert_eq!(client.call("DBSIZE"), 0);
}

#[tokio::test]
async fn a_name_that_escapes_beyond_the_engines_limit_is_refused() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_KEY_BYTES", "65534")]).await;
    let (mut client, longest, longer) = (node.client(), [0xff; 65_534 / 3], [0xff; 65_534 / 3 + 1]);
    assert_eq!(client.ask(&[b"SADD", &longest, b"m"]), 1);
    let writes: [&[&[u8]]; 3] = [&[b"SET", &longer, b"v"], &[b"SADD", &longer, b"m"], &[b"RENAME", &longest, &longer]];
    for write in writes {
        assert_error(&client.ask(write), "CAUSEWAY_MAX_KEY_BYTES");
    }
    for command in ["EXISTS", "DEL", "SCARD"] {
        assert_eq!(client.ask(&[command.as_bytes(), &longer]), 0, "{command}");
    }
    assert_eq!(client.ask(&[b"DEL", &longest]), 1);
}

#[tokio::test]
async fn prefixes_of_tokens_apply_to_escaped_keys() {
    let shop = "shop --scope read,write --prefix cart/ --prefix db1/ --prefix \u{1a}AC";
    let (node, [shop]) = RedisNode::with_tokens([shop]).await;
    let mut client = node.client_with(&shop);
    for (name, pattern) in [(&b"cart/\xff"[..], &b"cart/*"[..]), (SPRING, b"\xac\xed*")] {
        assert_eq!(client.ask(&[b"SET", name, b"v"]), "+OK");
        assert_eq!(client.ask(&[b"KEYS", pattern]), json!([name.escape_ascii().to_string()]));
    }
    for name in [&b"db1/a"[..], b"", b"\xffcart/", b"\x1aAC"] {
        assert_error(&client.ask(&[b"GET", name]), "-NOPERM");
        assert_error(&client.ask(&[b"KEYS", &[name, b"*"].concat()]), "-NOPERM");
    }
}
