//! Scripts that count hits in a fixed window, at three nodes at once.

use std::thread;

use causeway_testkit::redis::{Client, cluster, expect_everywhere, is_error};
use serde_json::json;

const WINDOW_MS: u64 = 3_600_000;

/// The ways in which libraries begin a window. Each script returns the count.
const LIMITERS: [&str; 3] = [
    // Flask-Limiter sets the expiry after the first increment.
    "local hits = redis.call('INCRBY', KEYS[1], 1)
     if hits == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
     return hits",
    // rate-limiter-flexible creates a zero.
    "redis.call('SET', KEYS[1], 0, 'NX', 'PX', ARGV[1])
     return redis.call('INCRBY', KEYS[1], 1)",
    // rate-limit-redis writes the first hit.
    "if redis.call('PTTL', KEYS[1]) > 0 then return redis.call('INCR', KEYS[1]) end
     redis.call('SET', KEYS[1], 1, 'PX', ARGV[1])
     return 1",
];

fn eval(client: &mut Client, script: &str, keys: &[&str]) -> serde_json::Value {
    let (count, window) = (keys.len().to_string(), WINDOW_MS.to_string());
    let words = [&["EVAL", script, &count], keys, &[&window]].concat();
    let reply = client.ask(&Vec::from_iter(words.iter().map(|word| word.as_bytes())));
    assert!(!is_error(&reply), "{script}: {reply}");
    reply
}

/// Lets each client send some hits to each limiter, all at once. The limiters' keys end with their numbers.
fn hit_at(ports: &[u16], window: &str, hits: usize) {
    thread::scope(|scope| {
        for mut client in ports.iter().copied().map(Client::connect) {
            scope.spawn(move || {
                for (number, script) in LIMITERS.iter().enumerate().cycle().take(hits * LIMITERS.len()) {
                    eval(&mut client, script, &[&format!("{window}{number}")]);
                }
            });
        }
    });
}

fn read(window: &str) -> String {
    format!("MGET {window}0 {window}1 {window}2")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_hit_counts() {
    let (cluster, ports) = cluster(&[]).await;
    for window in ["a", "b", "c", "known", "ended"] {
        hit_at(&ports.repeat(2), window, 2);
        expect_everywhere(&cluster, ports, &read(window), json!([["12", "12", "12"]])).await;
    }
    Client::connect(ports[0]).call("PEXPIRE ended0 1; PEXPIRE ended1 1; PEXPIRE ended2 1");
    let end = Client::connect(ports[0]).time_ms() + 1;
    cluster.until_converged().await;
    for port in ports {
        Client::connect(port).until_after(end).await;
    }

    cluster.isolate(1);
    cluster.isolate(2);
    let windows = [("known", 3, "21"), ("new", 3, "9"), ("brief", 1, "3"), ("ended", 2, "6")];
    windows.iter().for_each(|(window, hits, _)| hit_at(&ports, window, *hits));
    Client::connect(ports[2]).expect(&read("new"), json!([["3", "3", "3"]]));
    for (window, _, count) in windows {
        expect_everywhere(&cluster, ports, &read(window), json!([[count, count, count]])).await;
        for number in 0..LIMITERS.len() {
            let left = Client::connect(ports[0]).call(&format!("PTTL {window}{number}"));
            assert!(left.as_u64().is_some_and(|left| left <= WINDOW_MS + 1_000), "{window}{number}: {left}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_writes_of_scripts_stay_values() {
    let (cluster, ports) = cluster(&[]).await;
    Client::connect(ports[0]).call("SET reset 7");
    cluster.until_converged().await;
    cluster.isolate(2);
    let script =
        "if ARGV[2] then redis.call('INCR', KEYS[1]) redis.call('INCR', KEYS[2]) redis.call('INCR', KEYS[3]) end
        redis.call('SET', KEYS[1], 1, 'PX', ARGV[1])
        redis.call('SET', KEYS[2], 1, 'PX', ARGV[1])
        redis.call('SET', KEYS[3], 50, 'PX', ARGV[1])
        redis.call('SET', KEYS[4], 1, 'PX', ARGV[1])";
    for port in [ports[0], ports[2]] {
        eval(&mut Client::connect(port), script, &["hits", "reset", "budget", "flag"]);
    }
    expect_everywhere(&cluster, ports, "MGET hits reset budget flag", json!([["2", "1", "50", "1"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn comment_or_string_does_not_turn_a_set_into_an_increment() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.isolate(0);
    for mut client in [ports[0], ports[1]].map(Client::connect) {
        for (key, text) in [("a", "-- @"), ("b", "--[[\n@\n]]"), ("c", "local s = \"@\""), ("d", "local s = [=[@]=]")] {
            let script = text.replace('@', "redis.call('INCR', KEYS[1])") + "\nreturn redis.call('SET', KEYS[1], 1)";
            assert_eq!(client.ask(&[b"EVAL", script.as_bytes(), b"1", key.as_bytes()]), "+OK");
        }
    }
    expect_everywhere(&cluster, ports, "MGET a b c d", json!([["1", "1", "1", "1"]])).await;
}
