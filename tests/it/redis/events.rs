//! Keyspace notifications, as clients get them.

use std::collections::BTreeSet;

use causeway_testkit::random::Random;
use causeway_testkit::redis::client::Client;
use causeway_testkit::redis::{RedisNode, cluster, until_newer};
use causeway_testkit::tokens::issue;
use serde_json::json;

use super::access::{client_with, node_with};
use super::generator::Generator;
use super::pubsub::next_message;

const ALL_EVENTS: [(&str, &str); 1] = [("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "KEAn")];

/// Commands in their order, each with its events, and with those of Redis if they differ.
pub(super) const CASES: &[(&str, &str, Option<&str>)] = &[
    ("SET a 1", "new a, set a", None),
    ("SET a 1", "set a", None),
    ("SET a 2 NX", "", None),
    ("SET a 2 EX 1000", "set a, expire a", None),
    ("SET a 2 EX 1000", "set a, expire a", None),
    ("SET a 3 KEEPTTL", "set a", None),
    ("INCR a", "incrby a", None),
    ("DECRBY a 0", "incrby a", None),
    ("PERSIST a", "persist a", None),
    ("PERSIST a", "", None),
    ("EXPIREAT a 9000000000", "expire a", None),
    ("EXPIREAT a 9000000000", "expire a", None),
    ("GETSET a 1", "set a", None),
    ("INCRBYFLOAT a 0.5", "incrbyfloat a", None),
    ("INCRBYFLOAT a 0.5", "incrbyfloat a", None),
    ("INCR a", "incrby a", None),
    ("INCRBYFLOAT a 1e20", "incrbyfloat a", None),
    ("APPEND a x", "append a", None),
    ("SETRANGE a 1 x", "setrange a", None),
    ("SETBIT a 0 1", "setbit a", None),
    ("SETBIT a 0 1", "", None),
    ("BITFIELD a INCRBY u8 0 1", "setbit a", None),
    ("BITOP NOT a a", "set a", None),
    ("GETEX a EX 1000", "expire a", None),
    ("RENAME a b", "rename_from a, new b, rename_to b", Some("new b, rename_from a, rename_to b")),
    ("EXPIRE b -1", "del b", None),
    ("DEL a b", "", None),
    ("EXPIRE a 1000", "", None),
    ("MSET b 1 a 1", "new b, set b, new a, set a", None),
    ("GETDEL a", "del a", None),
    ("UNLINK b", "del b", None),
    ("INCR n", "new n, incrby n", None),
    ("MULTI; INCR n; INCR n; EXPIRE n 1000; EXEC", "incrby n, expire n", Some("incrby n, incrby n, expire n")),
    ("DEL n", "del n", None),
    ("DEL n", "", None),
    ("MULTI; SET a 1; DEL a; EXEC", "", Some("new a, set a, del a")),
    ("HSET h a 1 b 1 c 1", "new h, hset h", None),
    ("HSET h a 1", "hset h", None),
    ("HSETNX h a 2", "", None),
    ("PEXPIRE h 1000000", "expire h", None),
    ("HINCRBYFLOAT h a 1", "hincrbyfloat h", None),
    ("HINCRBY h a 1", "hincrby h", None),
    ("HINCRBY h d 1", "hincrby h", None),
    ("HDEL h a b", "hdel h", None),
    ("HDEL h a", "", None),
    ("PERSIST h", "persist h", None),
    ("HDEL h c d", "hdel h, del h", None),
    ("SADD s a b c", "new s, sadd s", None),
    ("SADD s a", "", None),
    ("SREM s a", "srem s", None),
    ("SREM s a", "", None),
    ("SMOVE s t b", "srem s, new t, sadd t", None),
    ("SUNIONSTORE u s t", "new u, sunionstore u", None),
    ("SPOP u", "spop u", None),
    ("SORT t ALPHA STORE u", "sortstore u", None),
    ("SET u 1", "set u", None),
    ("DEL s t", "del s, del t", None),
    ("PFADD p a", "new p, pfadd p", None),
    ("EXPIRE p 1000", "expire p", None),
    ("PFADD p a", "", None),
    ("PFADD p b", "pfadd p", None),
    ("PFCOUNT p", "", None),
    ("PFMERGE p", "pfadd p", None),
    ("BITOP OR p p", "set p", None),
    ("DEL p", "del p", None),
    ("RPUSH l a b c d e", "new l, rpush l", None),
    ("LPUSH l f", "lpush l", None),
    ("LINSERT l AFTER a g", "linsert l", None),
    ("LSET l 0 h", "lset l", None),
    ("LPOP l", "lpop l", None),
    ("BRPOP l 0", "rpop l", None),
    ("LREM l 0 g", "lrem l", None),
    ("MULTI; LPUSH l i; LTRIM l 0 2; EXEC", "lpush l, ltrim l", None),
    ("LTRIM l 0 9", "", Some("ltrim l")),
    ("LMOVE l m LEFT RIGHT", "lpop l, new m, rpush m", Some("new m, rpush m, lpop l")),
    ("LPOP m", "lpop m, del m", None),
    ("ZADD z 1 a 2 b 3 c 4 d 5 e", "new z, zadd z", None),
    ("ZADD z 1 a", "", None),
    ("ZADD z GT 0 a", "", None),
    ("ZINCRBY z 0.5 a", "zincr z", None),
    ("ZPOPMIN z", "zpopmin z", None),
    ("ZPOPMAX z", "zpopmax z", None),
    ("ZREM z b", "zrem z", None),
    ("ZREMRANGEBYSCORE z 0 3", "zremrangebyscore z", None),
    ("DEL l z", "del l, del z", None),
    ("XGROUP CREATE x g 0 MKSTREAM", "new x, xgroup-create x", None),
    ("XADD x 1 f v", "xadd x", None),
    ("XADD x MAXLEN 1 2 f v", "xadd x, xtrim x", None),
    ("XREADGROUP GROUP g c STREAMS x >", "xgroup-createconsumer x", None),
    ("XCLAIM x g d 0 2", "xgroup-createconsumer x", None),
    ("XACK x g 2", "", None),
    ("XGROUP SETID x g 0", "xgroup-setid x", None),
    ("XGROUP DELCONSUMER x g c", "xgroup-delconsumer x", None),
    ("XGROUP DESTROY x g", "xgroup-destroy x", None),
    ("XDEL x 2", "xdel x", None),
    ("XTRIM x MAXLEN 0", "", None),
    ("XSETID x 5", "xsetid x", None),
    ("DEL x", "del x", None),
    ("SETEX b 1000 up", "new b, set b, expire b", None),
    ("SETEX b 1000 up", "set b, expire b", None),
    ("EVAL redis.call('PSETEX','b',1000000,'up') 0", "set b, expire b", None),
    ("COPY b a", "new a, copy_to a", None),
    ("RENAME b a", "rename_from b, rename_to a", Some("new a, rename_from b, rename_to a")),
    ("MULTI; SET a 1; APPEND a 2; EXEC", "set a", Some("set a, append a")),
    ("MOVE a 1", "move_from a", None),
    ("SELECT 1; MOVE a 0; SELECT 0", "new a, move_to a", None),
    ("HINCRBYFLOAT h a 1e20", "new h, hincrbyfloat h", None),
    ("SADD s a b", "new s, sadd s", None),
    ("SINTERSTORE t s", "new t, sinterstore t", None),
    ("SDIFFSTORE t s", "sdiffstore t", None),
    ("SDIFFSTORE t s s", "del t", None),
    ("ZUNIONSTORE z 1 s", "new z, zunionstore z", None),
    ("ZINTERSTORE z 1 s", "zinterstore z", None),
    ("ZDIFFSTORE z 1 s", "zdiffstore z", None),
    ("ZRANGESTORE y z 0 -1", "new y, zrangestore y", None),
    ("ZINCRBY z 0 a", "", None),
    ("ZADD z 1 a 2 b", "zadd z", None),
    ("ZREMRANGEBYRANK z 0 0", "zremrangebyrank z", None),
    ("ZPOPMAX z", "zpopmax z, del z", None),
    ("ZREMRANGEBYLEX y - +", "zremrangebylex y, del y", None),
    ("SPOP s 2", "spop s, del s", None),
    ("RPUSH l a b", "new l, rpush l", None),
    ("LTRIM l 1 0", "ltrim l, del l", None),
    ("FLUSHDB", "", None),
];

/// A subscriber to all events of database 0, and a client of the same server.
pub(super) struct Listener {
    subscriber: Client,
    pub(super) client: Client,
}

impl Listener {
    pub(super) fn connect(port: u16) -> Self {
        let [mut subscriber, client] = [port; 2].map(Client::connect);
        subscriber.call("PSUBSCRIBE __keyevent@0__:*");
        subscriber.call("SUBSCRIBE end");
        Self { subscriber, client }
    }

    /// Returns the next event and its key, or `None` for a message.
    fn next(&mut self) -> Option<String> {
        let message = next_message(&mut self.subscriber);
        Some(format!("{} {}", message[0].as_str()?.strip_prefix("__keyevent@0__:")?, message[1].as_str()?))
    }

    #[track_caller]
    fn expect(&mut self, events: &str) {
        events.split(", ").for_each(|event| assert_eq!(self.next().as_deref(), Some(event), "of {events}"));
    }

    /// Returns the events before the next message.
    fn until_message(&mut self) -> String {
        Vec::from_iter(std::iter::from_fn(|| self.next())).join(", ")
    }

    /// Runs commands, and returns all events since the last call.
    pub(super) fn events_of(&mut self, commands: &str) -> String {
        self.client.call(commands);
        self.client.call("PUBLISH end .");
        self.until_message()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_has_the_events_of_each_command() {
    let (_cluster, ports) = cluster(&ALL_EVENTS).await;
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
    for _ in 0..600 {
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
    let issued = ["write", "read", "admin"].map(|scope| issue(&[scope, "--scope", scope]));
    let (node, _file) = node_with(&issued.each_ref()).await;
    let [mut writer, mut reader, mut admin] = issued.each_ref().map(|issued| client_with(&node, issued));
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
            assert_eq!(listener.next(), Some(format!("expired {key}")));
            assert_eq!(listener.client.call(&format!("EXISTS {key}")), 0);
        }
        listener.client.call("SET string 2; DEL hash; SET last 1 PX 1");
        return assert_eq!(listener.next().unwrap(), "expired last");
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
        let mut events = [(); 8].map(|()| listener.next().unwrap());
        events.sort_by_key(|event| event.split(' ').nth(1).map(str::to_owned));
        let expected = "new cart, hset cart, new gone, set gone, expire gone, expired gone, new http, set http";
        assert_eq!(events.join(", "), expected);
    }

    cluster.cut_off(2);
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
