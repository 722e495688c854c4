//! One process: concurrent clients, many keys, limits, and its end.

use std::collections::BTreeSet;
use std::io::Write;
use std::thread;

use causeway_testkit::redis::{Client, RedisNode, assert_error, encode, number};
use causeway_testkit::until;
use rustix::process::Signal;
use serde_json::json;

const CLIENTS: usize = 8;

#[tokio::test]
async fn concurrent_commands_are_exact() {
    const ROUNDS: usize = 30;
    let node = RedisNode::start(&[]).await;
    node.client().call("SET plain 0");
    let work = |mut client: Client| {
        let round = |round| {
            let mut replies = client.pipeline(&format!("INCR counter; INCR plain; HINCRBY h n 1; SET {round} x NX"));
            let seen = number(&client.call("WATCH watched; GET watched"));
            replies.push(client.call(&format!("MULTI; SET watched {}; EXEC", seen + 1)));
            replies
        };
        (0..ROUNDS).map(round).collect::<Vec<_>>()
    };
    let threads = [(); CLIENTS].map(|()| node.client()).map(|client| thread::spawn(move || work(client)));
    let rounds = threads.map(|thread| thread.join().unwrap()).concat();
    for command in 0..3 {
        let sums: BTreeSet<_> = rounds.iter().map(|replies| replies[command].as_u64().unwrap()).collect();
        assert_eq!(sums, (1..=rounds.len() as u64).collect());
    }
    assert_eq!(rounds.iter().filter(|replies| replies[3] == "+OK").count(), ROUNDS);
    let committed = rounds.iter().filter(|replies| replies[4].is_array()).count();
    assert!(committed >= ROUNDS, "each commit cancels at most one attempt of each client");
    assert_eq!(node.client().call("GET watched"), committed.to_string());
}

#[tokio::test]
async fn acknowledged_transactions_survive_a_kill() {
    const MEMBERS: u64 = 5_000;
    let mut node = RedisNode::start(&[]).await;
    node.client().call_in_batches("SADD s", (0..MEMBERS).map(|member| member.to_string()));
    let work = |mut client: Client| {
        let commands = encode("MULTI; INCR n; HINCRBY h n 1; APPEND text x; SPOP s; EXEC");
        let transaction = || {
            client.stream.write_all(&commands).ok()?;
            std::iter::from_fn(|| client.next_reply()).nth(5)?[0].as_u64()
        };
        std::iter::from_fn(transaction).take(100_000).max().unwrap_or(0)
    };
    let threads = [(); CLIENTS].map(|()| node.client()).map(|client| thread::spawn(move || work(client)));
    let mut reader = node.client();
    until(async || (number(&reader.call("GET n")) > 200).then_some(()), async || "few writes".into()).await;
    node.process.crash();
    let acknowledged = threads.into_iter().map(|thread| thread.join().unwrap()).max().unwrap();
    node.process = node.launch.start_ready().await;
    let stored = number(&node.client().call("GET n"));
    assert!((acknowledged..=acknowledged + CLIENTS as u64).contains(&stored), "{stored} of {acknowledged}");
    node.client().expect("HGET h n; STRLEN text", json!([stored.to_string(), stored]));
    let left = MEMBERS.saturating_sub(stored);
    assert_eq!(node.client().call("SCARD s"), left);
    assert_eq!(node.client().call("SMEMBERS s").as_array().unwrap().len() as u64, left);
}

#[tokio::test]
async fn scans_and_flushes_cover_exactly_their_database() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_ENTRIES", "500")]).await;
    // In database 0, these lie before, between and after the keys of the other databases.
    let prefixes = ["a", "db1", "db16/", "z"];
    let keys: BTreeSet<_> = (0..1_200).map(|at| format!("{}{at}", prefixes[at % 4])).collect();
    let mut client = node.client();
    for database in [0, 1, 10] {
        client.call(&keys.iter().fold(format!("SELECT {database}"), |all, key| all + "; SET " + key + " v"));
    }
    for database in [1, 0] {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        for _ in 0..keys.len() / 100 {
            // A pool may continue on another connection, and a program may delete what it finds.
            let page = node.client().call(&format!("SELECT {database}; SCAN {cursor} COUNT 100"));
            cursor = page[0].as_str().unwrap().to_owned();
            found.extend(page[1].as_array().unwrap().clone());
            client.call(&format!("SELECT {database}; DEL {}", page[1][99].as_str().unwrap()));
        }
        assert_eq!((&*cursor, json!(found)), ("0", json!(keys)));
        client.expect_error("MULTI; FLUSHDB; EXEC", "CAUSEWAY_MAX_ENTRIES");
        client.expect("DBSIZE; SET old 1; FLUSHDB; SET new 1; KEYS *", json!([1_188, "+OK", "+OK", "+OK", ["new"]]));
    }
    client.expect_error("SCAN 17", "invalid cursor");
    client.expect("SELECT 10; DBSIZE; FLUSHALL", json!(["+OK", 1_200, "+OK"]));
    assert_eq!(node.process.api.status().await["keys"], 0);
}

#[tokio::test]
async fn a_refusal_undoes_its_command_or_transaction_and_no_other() {
    let limits = [
        ("CAUSEWAY_MAX_KEY_BYTES", "64"),
        ("CAUSEWAY_MAX_VALUE_BYTES", "1024"),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "8192"),
        ("CAUSEWAY_MAX_ENTRIES", "3"),
    ];
    let node = RedisNode::start(&limits).await;
    let (mut client, key, value) = (node.client(), "k".repeat(64), "v".repeat(1_024));
    client.call(&format!("SET {key} {value}; SETBIT {key} 8191 1; BITFIELD {key} SET u8 8184 1"));
    let cases = [
        (format!("MSET a 1 {key}k 1"), "CAUSEWAY_MAX_KEY_BYTES"),
        (format!("MSET a 1 b {value}v"), "CAUSEWAY_MAX_VALUE_BYTES"),
        (format!("MULTI; SET a 1; SELECT 1; HSET h f {value}v; EXEC"), "CAUSEWAY_MAX_VALUE_BYTES"),
        (format!("HSET h a 1 {value}v 1"), "CAUSEWAY_MAX_VALUE_BYTES"),
        (format!("SADD s a {value}v"), "CAUSEWAY_MAX_VALUE_BYTES"),
        (format!("APPEND {key} v"), "CAUSEWAY_MAX_VALUE_BYTES"),
        ("SETBIT a 8192 1".to_owned(), "CAUSEWAY_MAX_VALUE_BYTES"),
        ("BITFIELD a SET u8 0 1 SET u8 8185 1".to_owned(), "CAUSEWAY_MAX_VALUE_BYTES"),
        ("SETRANGE a 9223372036854775807 v".to_owned(), "CAUSEWAY_MAX_VALUE_BYTES"),
        ("MULTI; MSET a 1 b 1; MSET c 1 d 1; EXEC".to_owned(), "CAUSEWAY_MAX_ENTRIES"),
        ("MGET a b c d".to_owned(), "CAUSEWAY_MAX_ENTRIES"),
        (format!("MULTI; {}EXEC", format!("SET a {value}; ").repeat(8)), "EXECABORT"),
    ];
    for ((commands, problem), round) in cases.iter().zip(1..) {
        let replies = client.pipeline(&format!("INCR n; {commands}; INCR n; DBSIZE"));
        let [.., refusal, sum, size] = &replies[..] else { panic!("{replies:?}") };
        assert_error(refusal, problem);
        assert_eq!([sum, size], [2 * round, 2]);
    }
}

#[tokio::test]
async fn commands_of_redis_cluster_get_the_error_of_a_server_without_it() {
    let node = RedisNode::start(&[]).await;
    for command in ["CLUSTER INFO", "cluster slots", "CLUSTER KEYSLOT k", "ASKING", "READONLY", "READWRITE"] {
        node.client().expect(command, json!(["-ERR This instance has cluster support disabled"]));
    }
    node.client().expect_error("CLUSTER", "wrong number of arguments for 'cluster' command");
}

#[tokio::test]
async fn connection_over_the_limit_gets_an_error() {
    let node = RedisNode::start(&[("CAUSEWAY_REDIS_MAX_CONNECTIONS", "16")]).await;
    let mut clients = [(); 16].map(|()| node.client());
    assert_eq!(clients[15].call("PING"), "+PONG");
    node.client().expect_error("PING", "-ERR max number of clients reached");
    node.process.api.set("a", "1").await;
    assert_eq!(clients[0].call("GET a"), "1");
}

#[tokio::test]
async fn a_draining_node_refuses_only_the_writes_of_a_pipeline() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("SELECT 1; SET a 1; SELECT 0");
    node.process.api.set_draining(true).await;
    let replies = client.pipeline("SELECT 1; SET a 2; GET a; MULTI; INCR a; EXEC; GET a");
    assert_error(&replies[1], "-READONLY");
    assert_error(&replies[5], "-READONLY");
    assert_eq!([&replies[2], &replies[6]], ["1", "1"]);
}

#[tokio::test]
async fn a_node_stops_cleanly_with_open_connections() {
    let mut node = RedisNode::start(&[]).await;
    let clients =
        ["PING\n", "MULTI\n", "SET a 1\nWAIT 1 0\n", "INCR b\nBLPOP q 0\n", "PING\n*2\r\n$3\r\nGE"].map(|bytes| {
            let mut client = node.client();
            client.send(bytes.as_bytes());
            client.reply();
            client
        });
    node.process.signal(Signal::TERM);
    assert!(node.process.ended().await.success());
    let replies = clients.map(|mut client| client.next_reply());
    let [idle, in_transaction, Some(waiting), Some(blocked), in_command] = replies else {
        panic!("a library would repeat a write: {replies:?}")
    };
    assert_eq!([idle, in_transaction, in_command], [const { None }; 3]);
    assert_error(&waiting, "has stopped waiting");
    assert_error(&blocked, "has stopped waiting");
}
