//! Keyspace notifications, as clients get them.

use std::collections::BTreeSet;

use causeway_testkit::redis::events::{CASES, Listener};
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{Client, Generator, RedisNode, cluster, default_cluster, next_message, until_newer};
use causeway_testkit::{Random, sized};
use serde_json::json;

const ALL_EVENTS: [(&str, &str); 1] = [("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "KEAn")];

#[tokio::test(flavor = "multi_thread")]
async fn each_node_has_the_events_of_each_command() {
    let (_cluster, ports) = cluster(&ALL_EVENTS).await;
    expect_events_of_each_command(ports);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_has_the_events_of_each_forwarded_command() {
    let (cluster, mut ports) = default_cluster(&ALL_EVENTS).await;
    ports.rotate_left(until_primary_among(&cluster, &[0, 1, 2]).await + 1);
    expect_events_of_each_command(ports);
}

/// Runs the commands at the first port.
fn expect_events_of_each_command(ports: [u16; 3]) {
    let [mut listener, mut peers @ ..] = ports.map(Listener::connect);
    for (commands, events, _) in CASES {
        assert_eq!(listener.events_of(commands), *events, "{commands}");
        for peer in &mut peers {
            assert_eq!(peer.until_message(), *events, "{commands}, at a peer");
        }
    }
}

#[tokio::test]
async fn each_change_by_random_commands_has_an_event() {
    const KEYS: [&str; 11] = ["a", "b", "ab", "s", "t", "u", "float", "l", "m", "y", "z"];
    let node = RedisNode::start(&ALL_EVENTS).await;
    let (mut listener, mut writer) = (Listener::connect(node.port), node.client());
    let read = |client: &mut Client| {
        KEYS.map(|key| {
            let reads =
                "EXISTS #; PEXPIRETIME #; GET #; HGETALL #; SMEMBERS #; LRANGE # 0 -1; ZRANGE # 0 -1 WITHSCORES";
            client.pipeline(&reads.replace('#', key))
        })
    };
    let (mut generator, mut known) = (Generator::new(Random::seed("events")), BTreeSet::new());
    let mut before = read(&mut listener.client);
    for _ in 0..sized(100, 600) {
        let mut commands = generator.commands();
        // A flush has no events.
        commands.retain(|command| !command.to_lowercase().starts_with("flush"));
        commands.push("RESET".into());
        let commands = commands.join("; ");
        writer.pipeline(&commands);
        let (events, after) = (listener.events_of("PING"), read(&mut listener.client));
        let events = Vec::from_iter(events.split(", ").filter_map(|event| event.split_once(' ')));
        for (event, key) in &events {
            let is_in_order = match *event {
                "new" => known.insert(key.to_string()),
                "del" | "rename_from" | "move_from" => known.remove(*key),
                _ => known.contains(*key),
            };
            assert!(is_in_order, "{commands}: {events:?}");
        }
        for ((key, old), new) in KEYS.iter().zip(&before).zip(&after) {
            assert_eq!(known.contains(*key), new[0] == 1, "{key} after {commands}: {events:?}");
            assert!(old == new || events.iter().any(|(_, of)| of == key), "{key} after {commands}: {events:?}");
        }
        before = after;
    }
}

#[tokio::test]
async fn flags_choose_channels_and_classes() {
    let mut node = RedisNode::start(&[("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "K$")]).await;
    let (mut subscriber, mut client) = (node.client(), node.client());
    subscriber.call("PSUBSCRIBE __key*");
    client.call("SELECT 3");
    client.ask(&[b"SET", b"\xff", b"1", b"EX", b"1000"]);
    for flags in ["A", "KE", "Eg"] {
        client.call(&format!("CONFIG SET notify-keyspace-events {flags}; SET {flags} 1"));
        client.call(&format!("DEL {flags}"));
    }
    assert_eq!(next_message(&mut subscriber), json!(["__keyspace@3__:\\xff", "set"]));
    assert_eq!(next_message(&mut subscriber), json!(["__keyevent@3__:del", "Eg"]));
    client.expect_error("CONFIG SET notify-keyspace-events KEA save 1", "immutable");
    assert!(client.call("MULTI; CONFIG SET notify-keyspace-events KEA; EXEC").to_string().contains("transaction"));
    assert_eq!(client.call("CONFIG GET notify-*"), json!(["notify-keyspace-events", "gE"]));
    node.process.crash();
    node.process = node.launch.start_ready().await;
    assert_eq!(node.client().call("CONFIG GET notify-keyspace-events")[1], "$K");
}

#[tokio::test]
async fn readers_turn_events_on_and_only_admins_turn_them_off() {
    let tokens = ["write --scope write", "read --scope read", "admin --scope admin"];
    let (node, issued) = RedisNode::with_tokens(tokens).await;
    let [mut writer, mut reader, mut admin] = issued.each_ref().map(|issued| node.client_with(issued));
    writer.expect_error("CONFIG SET notify-keyspace-events KEA", "lacks the scope 'read'");
    reader.call("CONFIG SET notify-keyspace-events Egx; CONFIG SET notify-keyspace-events KEA");
    reader.expect_error("CONFIG SET notify-keyspace-events Egx", "lacks the scope 'admin'");
    assert_eq!(reader.call("CONFIG GET notify-keyspace-events")[1], "AKE");
    assert_eq!(admin.call("CONFIG SET notify-keyspace-events E; CONFIG GET notify-keyspace-events")[1], "E");
}

#[tokio::test]
async fn each_key_that_ends_is_announced_once_even_after_a_restart() {
    let mut node = RedisNode::start(&[("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "Ex")]).await;
    // An attempt counts only if its changes come before the end.
    for ttl_ms in [1_000, 4_000, 16_000, 64_000] {
        let mut client = node.client();
        let end = client.time_ms() + ttl_ms;
        client.call("FLUSHALL; HSET hash f 1; SADD set m; INCR counter; SADD emptied m");
        client.call("MSET string 1 renewed 1 kept 1 overwritten 1 deleted 1");
        for key in ["hash", "set", "counter", "emptied", "string", "renewed", "kept", "overwritten", "deleted"] {
            client.call(&format!("PEXPIREAT {key} {end}"));
        }
        node.process.crash();
        node.process = node.launch.start_ready().await;
        let mut listener = Listener::connect(node.port);
        listener.client.call(&format!("PEXPIREAT renewed {}; PERSIST kept; SET overwritten 2", end + 50));
        listener.client.call("DEL deleted; SREM emptied m; INCR counter; HSET hash g 1");
        if listener.client.time_ms() >= end {
            continue;
        }
        listener.client.until_after(end).await;
        for key in ["counter", "hash", "set", "string", "renewed"] {
            assert_eq!(listener.next_event(), Some(format!("expired {key}")));
            assert_eq!(listener.client.call(&format!("EXISTS {key}")), 0);
        }
        listener.client.call("SET string 2; DEL hash; SET last 1 PX 1");
        return assert_eq!(listener.next_event().unwrap(), "expired last");
    }
    panic!("the node did not restart in time");
}

#[tokio::test]
async fn a_value_that_is_replaced_right_after_its_end_has_expired_first() {
    let node = RedisNode::start(&ALL_EVENTS).await;
    let mut listener = Listener::connect(node.port);
    for _ in 0..10 {
        listener.client.call("SET k 1 PX 1");
        let now = listener.client.time_ms();
        listener.client.until_after(now).await;
        listener.client.call("INCR k");
        assert_eq!(listener.events_of("DEL k"), "new k, set k, expire k, expired k, new k, incrby k, del k");
    }
}

#[tokio::test]
async fn each_node_announces_what_changes_there() {
    let (cluster, ports) = cluster(&ALL_EVENTS).await;
    let mut listeners = ports.map(Listener::connect);
    cluster.api(0).set("http", "1").await;
    listeners[0].client.call("HSET cart a 1; SET gone 1 PX 1");
    cluster.until_converged().await;
    for listener in &mut listeners {
        let mut events = [(); 8].map(|()| listener.next_event().unwrap());
        events.sort_by_key(|event| event.split(' ').nth(1).map(str::to_owned));
        let expected = "new cart, hset cart, new gone, set gone, expire gone, expired gone, new http, set http";
        assert_eq!(events.join(", "), expected);
    }

    cluster.isolate(2);
    let [first, _, last] = &mut listeners;
    for command in ["SET both older", "INCR n", "HSET cart b 1", "SET late 1 PX 1"] {
        last.client.call(command);
    }
    let late = "new late, set late, expire late, expired late";
    last.expect(&format!("new both, set both, new n, incrby n, hset cart, {late}"));
    until_newer(&mut first.client, &mut last.client).await;
    assert_eq!(first.events_of("SET both newer; DEL cart; INCR n"), "new both, set both, del cart, new n, incrby n");
    cluster.heal();
    cluster.until_converged().await;
    first.expect(&format!("incrby n, new cart, hset cart, {late}"));
    assert_eq!(last.until_message(), "set both, hdel cart, incrby n");
}
