//! `CLIENT TRACKING` across nodes and ports, and its limits. The comparison with Redis has its options.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, caches, cluster, encode, heal_by_state_transfer, info, is_error, number, strings,
};
use causeway_testkit::{Random, sized, until};
use itertools::Itertools;
use serde_json::{Value, json};

/// A client that keeps the values that it has read until they are invalidated.
struct CachingClient {
    client: Client,
    kept: BTreeMap<String, Value>,
}

impl CachingClient {
    fn over(mut client: Client, options: &str) -> Self {
        client.call(&format!("HELLO 3; CLIENT TRACKING ON{options}"));
        Self { client, kept: BTreeMap::new() }
    }

    /// Returns the keys of the invalidations that precede the reply, with `*` for all keys, and the reply.
    fn call(&mut self, command: &str) -> (Vec<String>, Value) {
        self.client.send(&encode(command));
        let mut invalidated = Vec::new();
        loop {
            let reply = self.client.reply();
            let Some(push) = reply.get(">") else { return (invalidated, reply) };
            let keys = if push[1] == "_" { vec!["*".to_owned()] } else { strings(&push[1]) };
            self.kept.retain(|key, _| push[1] != "_" && !keys.contains(key));
            invalidated.extend(keys);
        }
    }

    fn invalidated(&mut self) -> Vec<String> {
        self.call("PING").0
    }

    fn get(&mut self, key: &str) -> Value {
        if !self.kept.contains_key(key) {
            let (_, value) = self.call(&format!("GET {key}"));
            self.kept.insert(key.to_owned(), value);
        }
        self.kept[key].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_reads_are_tracked_and_own_forwarded_writes_are_skipped() {
    let nodes = OrderedNodes::start(&[]).await;
    let mut tracker = CachingClient::over(nodes.follower(), " NOLOOP");
    tracker.get("own");
    tracker.client.pipeline("SET own 1; GET between; SET own 2; MULTI; INCR n; GET inside; EXEC");
    assert_eq!(tracker.invalidated(), [""; 0]);
    for key in ["between", "inside"] {
        nodes.follower().call(&format!("SET {key} 1"));
        assert_eq!(tracker.invalidated(), [key]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn once_a_node_shows_a_write_of_a_peer_the_invalidation_precedes_the_next_reply() {
    let (cluster, ports) = cluster(&[caches::CACHE]).await;
    let [mut writer, mut witness] = [ports[0], ports[1]].map(caches::connect);
    let mut tracker = CachingClient::over(caches::connect(ports[1]), "");
    tracker.get("k");
    for round in 0..sized(100, 1_000) {
        let value = round.to_string();
        if round % 4 == 0 {
            cluster.api(2).set("db1/k", &value).await;
        } else {
            writer.call(&format!("SET k {value}"));
        }
        until(async || (witness.call("GET k") == value).then_some(()), async || "no write".into()).await;
        assert_eq!(tracker.invalidated(), ["k"]);
        assert_eq!(tracker.get("k"), value);
        cluster.api(0).until_reads("db1/k", &value).await;
        cluster.api(2).until_reads("db1/k", &value).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_reply_shows_a_write_while_the_client_keeps_an_older_cause() {
    let node = RedisNode::start(&[caches::CACHE]).await;
    let (mut writer, writes) = (caches::connect(node.port), sized(2_000, 20_000) as u64);
    let mut tracker = CachingClient::over(caches::connect(node.port), "");
    let writing = std::thread::spawn(move || {
        for count in 1..=writes {
            writer.call(&format!("SET cause {count}"));
            writer.call(&format!("SET effect {count}"));
        }
    });
    let count_of = |reply: Value| if reply == "_" { 0 } else { number(&reply) };
    while !writing.is_finished() {
        let effect = count_of(tracker.call("GET effect").1);
        // The cause comes from the client's memory, unless it was invalidated.
        let cause = count_of(tracker.get("cause"));
        assert!(cause >= effect, "the client has the cause {cause}, and reads the effect {effect}");
    }
    writing.join().unwrap();
    tracker.invalidated();
    assert_eq!(count_of(tracker.get("cause")), writes);
}

#[tokio::test]
async fn expiry_and_eviction_invalidate() {
    let node = RedisNode::start(&[caches::CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")]).await;
    let (mut tracker, mut writer) = (CachingClient::over(caches::connect(node.port), ""), caches::connect(node.port));
    writer.call("SET evicted 1; SET expired 1 PX 200");
    tracker.get("evicted");
    if tracker.get("expired") == "1" {
        assert_eq!(tracker.client.reply(), json!({">": ["invalidate", ["expired"]]}));
    }
    for key in 0..40 {
        writer.call(&format!("SET k{key} {}", "v".repeat(100_000)));
    }
    let is_evicted = async || tracker.invalidated().contains(&"evicted".to_owned()).then_some(());
    until(is_evicted, async || "no invalidation".into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_transfer_invalidates_all_keys() {
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let mut tracker = CachingClient::over(Client::connect(ports[2]), "");
    cluster.isolate(2);
    assert_eq!([tracker.get("filler"), tracker.get("unchanged")], ["_", "_"]);
    heal_by_state_transfer(&cluster).await;
    assert!(tracker.invalidated().contains(&"*".to_owned()));
    assert_ne!(tracker.get("filler"), "_");
}

#[tokio::test]
async fn a_token_hears_only_of_its_keys_and_redirects_only_to_its_connections() {
    let tokens = ["all --scope read,write", "shop --scope read --prefix shop/", "writer --scope write"];
    let (node, [all, shop, writer]) = RedisNode::with_tokens(tokens).await;
    let mut client = node.client_with(&all);
    let mut listener = CachingClient::over(node.client_with(&shop), " BCAST");
    let mut reader = CachingClient::over(node.client_with(&shop), "");
    reader.call("GET private");
    reader.call("GET shop/a");
    client.call("SET private 1; SELECT 1; SET shop/a 1");
    assert_eq!([listener.invalidated().len(), reader.invalidated().len()], [0, 0]);
    client.call("SELECT 0; SET shop/a 1");
    assert_eq!([listener.invalidated(), reader.invalidated()], [["shop/a"], ["shop/a"]]);
    let redirect = format!("CLIENT TRACKING ON REDIRECT {}", client.call("CLIENT ID"));
    node.client_with(&shop).expect_error(&redirect, "does not exist");
    node.client_with(&writer).expect_error("CLIENT TRACKING ON", "-NOPERM");

    reader.call(&format!("AUTH {}", all.token));
    assert_eq!(reader.call("GET private").0, ["*"]);
    client.call("SET private 2");
    assert_eq!(reader.invalidated(), ["private"]);
}

#[tokio::test]
async fn a_full_table_invalidates_the_keys_that_it_forgets() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1MiB")]).await;
    let (mut tracker, mut writer) = (CachingClient::over(node.client(), ""), node.client());
    let keys = Vec::from_iter((0..10_000).map(|number| format!("k{number}")));
    let mut invalidated = BTreeSet::new();
    for (index, chunk) in keys.chunks(500).enumerate() {
        invalidated.extend(tracker.call(&format!("MGET {}", chunk.join(" "))).0);
        assert!(index > 5 || invalidated.is_empty(), "the table has room for 3,000 keys");
    }
    assert!(info(&mut writer, "INFO stats")["tracking_total_keys"].parse::<usize>().unwrap() < 4_000);
    for chunk in keys.chunks(500) {
        writer.call(&format!("MSET {} 1", chunk.join(" 1 ")));
        invalidated.extend(tracker.invalidated());
    }
    assert_eq!(invalidated, BTreeSet::from_iter(keys));
}

#[tokio::test]
async fn a_client_that_does_not_read_gets_one_invalidation_for_all_keys() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1MiB")]).await;
    let (mut tracker, mut writer) = (CachingClient::over(node.client(), " BCAST"), node.client());
    let mut random = Random::new(64);
    for _ in 0..60 {
        writer.call(&format!("MSET {}", (0..50).map(|_| format!("{:08000} 1", random.below(100))).join(" ")));
    }
    writer.call("SET last 1");
    let invalidated = tracker.invalidated();
    assert!(invalidated.contains(&"*".to_owned()) && ["last", "*"].contains(&invalidated.last().unwrap().as_str()));
}

#[tokio::test]
async fn walks_and_subcommands_track_their_keys() {
    let node = RedisNode::start(&[]).await;
    let (mut tracker, mut writer) = (CachingClient::over(node.client(), ""), node.client());
    for read in ["SINTER k", "ZUNION 1 k", "HSCAN k 0", "XINFO GROUPS k", "OBJECT ENCODING k", "MEMORY USAGE k"] {
        tracker.call(read);
        writer.call("SET k 1; WAIT 0 0; DEL k");
        assert_eq!(tracker.invalidated(), ["k"], "{read}");
    }
}

#[tokio::test]
async fn key_that_a_batch_writes_and_reads_stays_tracked_with_noloop() {
    let node = RedisNode::start(&[]).await;
    let (mut tracker, mut writer) = (CachingClient::over(node.client(), " NOLOOP"), node.client());
    let script = "EVAL redis.call('set',KEYS[1],'own')return(redis.call('get',KEYS[1])) 1 k";
    for batch in ["SET k own; GET k", "MULTI; SET k own; GET k; EXEC", script] {
        tracker.client.call(batch);
        assert_eq!(tracker.invalidated(), [""; 0], "{batch}");
        writer.call("SET k other");
        assert_eq!(tracker.invalidated(), ["k"], "{batch}");
    }
}

/// A library looks for invalidations only among the bytes that have arrived.
#[tokio::test]
async fn invalidation_of_an_own_write_is_not_later_than_its_reply() {
    let node = RedisNode::start(&[]).await;
    let mut tracker = CachingClient::over(node.client(), "");
    for round in 0..200 {
        tracker.get("k");
        assert_eq!(tracker.call(&format!("SET k {round}")).0, ["k"]);
        // A script counts as a read, so this invalidation follows the reply.
        tracker.client.send(&encode("EVAL return(redis.call('incr',KEYS[1])) 1 k"));
        let mut packet = [0; 256];
        let length = tracker.client.stream.read(&mut packet).unwrap();
        assert!(packet[..length].ends_with(b"invalidate\r\n*1\r\n$1\r\nk\r\n"), "{}", packet[..length].escape_ascii());
    }
}

#[tokio::test]
async fn target_of_a_redirect_hears_of_no_key_with_another_token() {
    let (node, [all, shop]) =
        RedisNode::with_tokens(["all --scope read,write", "shop --scope read --prefix shop/"]).await;
    let [mut target, mut tracker, mut writer] = [(); 3].map(|()| node.client_with(&all));
    tracker.call(&format!("CLIENT TRACKING ON BCAST REDIRECT {}", target.call("HELLO 3; CLIENT ID")));
    writer.call("SET private 1");
    assert_eq!(target.reply(), json!({">": ["invalidate", ["private"]]}));
    target.call(&format!("AUTH {}", shop.token));
    writer.call("SET private 2");
    assert_eq!(target.reply(), json!({">": ["invalidate", "_"]}));
}

#[tokio::test]
async fn prefixes_of_all_clients_have_a_limit_that_spares_short_ones() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1MiB")]).await;
    let long = format!("CLIENT TRACKING ON BCAST PREFIX {}", "p".repeat(100_000));
    let mut clients = [(); 3].map(|()| node.client());
    clients[0].call(&long);
    clients[1].call(&long);
    clients[2].expect_error(&long, "OOM the prefixes of all clients fill their memory (CAUSEWAY_MAX_PUBSUB_BYTES)");
    node.client().call("CLIENT TRACKING ON BCAST PREFIX cart/ PREFIX session/");
    clients[0].call("CLIENT TRACKING OFF");
    assert!(!is_error(&clients[2].pipeline(&long)[0]));
}

#[tokio::test]
async fn clients_that_stall_in_turn_share_one_limit_for_invalidations() {
    const LIMIT: usize = 16 << 20;
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", &(2 * LIMIT).to_string())]).await;
    let mut writer = node.client();
    let mut stalled = Vec::new();
    for client in 0..5 {
        stalled.push(CachingClient::over(node.client(), &format!(" BCAST PREFIX {client}/")));
        // One write has 14 MB of names, far more than the kernel takes.
        writer.call(&format!("MSET {}", (0..1_750).map(|key| format!("{client}/{key:08000} 1")).join(" ")));
    }
    let unsent = causeway_testkit::redis::clients(&mut writer, "CLIENT LIST");
    let unsent: usize = unsent.iter().map(|client| client["omem"].parse::<usize>().unwrap()).sum();
    assert!(unsent <= LIMIT, "{unsent}");
    assert_eq!(stalled[0].invalidated().len(), 1_750);
    assert_eq!(stalled[4].invalidated(), ["*"]);
}

#[tokio::test]
#[ignore = "compares CPU times"]
async fn prefixes_of_other_keys_add_little_to_the_work_of_a_write() {
    let node = RedisNode::start(&[]).await;
    let mut writer = node.client();
    let mut cpu_time_of_writes = || {
        let before = node.process.cpu_time();
        writer.call_in_batches("MSET", (0..200_000).map(|key| format!("key/{} 1", key % 1_000)));
        node.process.cpu_time() - before
    };
    let track = |client: usize| CachingClient::over(node.client(), &format!(" BCAST PREFIX key/{client}/"));
    let _first = track(0);
    let beside_one = cpu_time_of_writes();
    let _others = Vec::from_iter((1..900).map(track));
    let beside_many = cpu_time_of_writes();
    assert!(beside_many < 3 * beside_one, "{beside_many:?}, and {beside_one:?} beside one tracker");
}
