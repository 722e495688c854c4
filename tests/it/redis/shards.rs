//! Clusters that are shards. The slots of the keys `b` and `c` are in the first half, and those of `a` and `d` in the second.

mod copy;
mod slots;

use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::shards::{SHARDS, ShardSet, as_shard, even_map, owner_of};
use causeway_testkit::redis::{
    BINARY, Client, Generator, LAYOUT, RedisNode, assert_error, cluster_with, next_message, strings, with_all,
};
use causeway_testkit::{Launch, Random, send, send_ok, until, until_answers};
use reqwest::Method;
use serde_json::{Value, json};

const PORTS: [u16; 2] = [7001, 7002];
const MOVED_A: &str = "MOVED 15495 127.0.0.1:7002";
const CROSSSLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

async fn first_of_two() -> RedisNode {
    RedisNode::start_with(|launch| as_shard(launch, 0, &PORTS)).await
}

fn eval(client: &mut Client, script: &str, keys: &[&str]) -> Value {
    let count = keys.len().to_string();
    client.ask(&Vec::from_iter(["EVAL", script, &count].iter().chain(keys).map(|word| word.as_bytes())))
}

#[tokio::test]
async fn node_describes_the_map_as_a_redis_cluster() {
    let node =
        RedisNode::start(&[("CAUSEWAY_CLUSTER", "one"), (SHARDS, "two=[::1]:2/100-16383, one=A.example:1/0-99")]).await;
    let mut client = node.client();
    // The SHA-1 of each name.
    let [one, two] = ["fe05bcdcdc4928012781a5f1a2a77cbb5398e106", "ad782ecdac770fc6eb9a62e44f90873fb97fb26b"];
    let slots = json!([[0, 99, ["a.example", 1, one, []]], [100, 16383, ["::1", 2, two, []]]]);
    client.expect("CLUSTER SLOTS; CLUSTER MYID; CLUSTER KEYSLOT x{a}", json!([slots, one, 15495]));
    let nodes = format!(
        "{one} a.example:1@0 myself,master - 0 0 1 connected 0-99\n{two} ::1:2@0 master - 0 0 101 connected 100-16383\n"
    );
    assert_eq!(client.call("CLUSTER NODES"), nodes);
    assert_eq!(client.call("CLUSTER SHARDS")[1][1], json!([100, 16383]));
    client.expect("READONLY; READWRITE; ASKING", json!(["+OK", "+OK", "+OK"]));
    client.expect_error("GET a", "MOVED 15495 ::1:2");
    client.expect_error("CLUSTER SETSLOT 1 STABLE", "unknown subcommand");
    for (command, text) in [
        ("CLUSTER INFO", "cluster_state:ok"),
        ("INFO", "redis_mode:cluster"),
        ("INFO", "cluster_enabled:1"),
        ("HELLO", r#""mode","cluster""#),
    ] {
        assert!(client.call(command).to_string().contains(text), "{command}");
    }
    assert!(!client.call("CLUSTER SHARDS").to_string().contains("tls-port"));
    let tips = json!(["request_policy:all_shards", "response_policy:all_succeeded"]);
    assert_eq!(client.call("COMMAND INFO flushall")[0][7], tips);
    let subcommands = client.call("COMMAND INFO xinfo")[0][9].clone();
    assert_eq!([&subcommands[2][0], &subcommands[2][3]], [&json!("xinfo|stream"), &json!(2)]);
}

#[tokio::test]
async fn draining_shard_stays_a_master() {
    let node = first_of_two().await;
    node.process.api.set_draining(true).await;
    let mut client = node.client();
    for (command, text) in [("INFO", "role:master"), ("HELLO", r#""role","master""#), ("ROLE", r#"["master""#)] {
        assert!(client.call(command).to_string().contains(text), "{command}");
    }
    client.expect_error("SET b 1", "READONLY");
    assert!(client.call("INFO").to_string().contains("causeway_available:0"));
}

#[tokio::test]
async fn client_learns_the_map_only_with_a_token() {
    let (node, [issued]) = RedisNode::with_tokens(["app --scope read"]).await;
    node.process.terminate().await;
    let _process = as_shard(node.launch.clone(), 0, &PORTS).with("CAUSEWAY_DATA_DIR", "other").start_ready().await;
    let mut client = Client::connect(node.port);
    client.expect_error("GET a", "NOAUTH");
    client.expect_error("CLUSTER SLOTS", "NOAUTH");
    client.call(&format!("AUTH {}; CLUSTER SLOTS", issued.token));
    client.expect_error("GET a", MOVED_A);
}

#[tokio::test]
async fn transaction_needs_one_slot_of_the_shard() {
    let node = first_of_two().await;
    let mut client = node.client();
    let replies = client.pipeline("MULTI; SET b 1; SET a 1; EXEC");
    assert_error(&replies[2], MOVED_A);
    assert_error(&replies[3], "EXECABORT");
    client.expect_error("WATCH b; MULTI; SET b 1; SET c 1; EXEC", CROSSSLOT);
    client.expect_error("MSET a 1 b 1", CROSSSLOT);
    client.expect_error("MSETEX 2 b 1 c 1 EX 9", CROSSSLOT);
    client.expect_error("WATCH a", MOVED_A);
    assert_eq!(client.call("DBSIZE"), 0);
    // The refused transaction has ended the watch.
    node.client().call("SET b other");
    assert_eq!(client.call("MULTI; SET b 1; PING; RENAME b x{b}; EXEC"), json!(["+OK", "+PONG", "+OK"]));
}

#[tokio::test]
async fn sort_follows_only_patterns_of_its_slot() {
    let node = first_of_two().await;
    let mut client = node.client();
    client.call("RPUSH b 1 2; MSET {b}1 9 {b}2 8");
    assert_eq!(client.call("SORT b BY {b}* GET # GET {b}*"), json!(["2", "8", "1", "9"]));
    assert_eq!(client.call("SORT b BY nosort"), json!(["1", "2"]));
    for options in ["BY *", "BY {c}*", "GET {*}", "GET *{b}", "GET {b*}"] {
        client.expect_error(&format!("SORT b {options}"), "denied in Cluster mode");
    }
    client.expect_error("SORT b STORE c", CROSSSLOT);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_or_script_writes_a_foreign_key_in_any_kind_of_database() {
    let settings = [&LAYOUT[..], &[("CAUSEWAY_REDIS_SESSIONS", "3")]].concat();
    let (cluster, ports) = cluster_with(|_, launch| as_shard(with_all(launch, &settings), 0, &PORTS)).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let mut client = Client::connect(ports[(primary + 1) % 3]);
    let mut generator = Generator::new(Random::seed("shards"));
    for database in 0..4 {
        client.call(&format!("SELECT {database}"));
        let write = |key| format!("redis.call('SET', '{key}', 1)");
        let both = [write("b"), write("c")].concat();
        assert_eq!(eval(&mut client, &both, &["b"]), Value::Null);
        assert_eq!(eval(&mut client, &format!("#!lua flags=allow-cross-slot-keys\n{both}"), &[]), Value::Null);
        assert_error(&eval(&mut client, &format!("#!lua\n{both}"), &[]), "do not hash to the same slot");
        assert_error(&eval(&mut client, &write("a"), &["b"]), "non local key");
        assert_error(&eval(&mut client, "return 1", &["a"]), MOVED_A);
        assert_error(&eval(&mut client, "#!lua flags=no-cluster\nreturn 1", &[]), "'no-cluster' flag");
        let mut names = Vec::new();
        for _ in 0..150 {
            client.pipeline(&format!("SELECT {database}; {}; RESET", generator.commands().join("; ")));
            names.extend(strings(&client.call(&format!("SELECT {database}; KEYS [a-z0-9]*"))));
        }
        names.retain(|name| name.is_ascii());
        assert!(names.len() > 100 && names.iter().all(|name| owner_of(name.as_bytes(), 2) == 0), "{names:?}");
    }
}

#[tokio::test]
async fn http_refuses_a_foreign_key_by_its_redis_name() {
    let set = ShardSet::start(2, &[]).await;
    let api = &set.nodes[0].process.api;
    for key in ["a", "db1/a", "db2/x{a}"] {
        for request in [
            api.patch("", &json!({"b": "v", key: "v"})),
            api.patch_body("", &json!({"add": {key: 1}})),
            api.request(Method::PUT, &format!("/keys/{key}")).body("v"),
            api.request(Method::DELETE, &format!("/keys/{key}")),
        ] {
            let answer = send(request).await.unwrap();
            answer.assert_problem(421, "wrong-shard");
            assert_eq!([&answer.json()["shard"], &answer.json()["slot"]], [&json!("shard1"), &json!(15495)]);
        }
    }
    assert_eq!(api.read("b").await, None);

    // The stored forms of these names have other slots than the names.
    for name in (0..20).flat_map(|at| [format!("db1/{at}"), format!("{BINARY}{at}")]) {
        for node in &set.nodes {
            node.client().pipeline(&format!("SET {name} v; SELECT 5; SET {name} v"));
        }
    }
    let mut count = 0;
    for (node, other) in
        [(0, 1), (1, 0)].map(|(one, other)| (&set.nodes[one].process.api, &set.nodes[other].process.api))
    {
        for row in node.get("/keys").await.json()["keys"].as_array().unwrap() {
            let values = json!({row["key"].as_str().unwrap(): "w"});
            send_ok(node.patch("", &values)).await;
            send(other.patch("", &values)).await.unwrap().assert_problem(421, "wrong-shard");
            count += 1;
        }
    }
    assert_eq!(count, 80);
}

#[tokio::test]
async fn publish_and_sentinel_need_a_single_shard() {
    let node = first_of_two().await;
    let (mut client, mut subscriber) = (node.client(), node.client());
    client.expect_error("PUBLISH b m", "use SPUBLISH, or a separate cluster");
    node.process.api.until_finding_says("publish-rejected", "PUBLISH").await;
    client.expect_error("MULTI; SET b 1; PUBLISH b m; EXEC", "SPUBLISH");
    assert_error(&eval(&mut client, "redis.call('SET', 'b', 1) redis.pcall('PUBLISH', 'b', 'm')", &[]), "SPUBLISH");
    assert_eq!(client.call("EXISTS b"), 0);
    client.expect_error("SENTINEL MASTERS", "one of several shards");
    client.expect_error("SPUBLISH a m", MOVED_A);
    subscriber.expect_error("SSUBSCRIBE a", MOVED_A);
    subscriber.expect_error("SSUBSCRIBE b c", CROSSSLOT);
    subscriber.call("SSUBSCRIBE b");
    assert_eq!(client.call("SPUBLISH b m"), 1);
    assert_eq!(next_message(&mut subscriber), json!(["b", "m"]));

    let alone = RedisNode::launched(as_shard(Launch::temporary(), 0, &[7001])).await;
    alone.client().expect("PUBLISH b m; SENTINEL REPLICAS local; SET a 1", json!([0, [], "+OK"]));
    alone.client().expect_error("MGET a b", CROSSSLOT);
}

#[tokio::test(flavor = "multi_thread")]
async fn differing_addresses_are_a_critical_finding_and_stop_no_write() {
    let (mut cluster, ports) =
        cluster_with(|node, launch| as_shard(launch, 0, if node == 0 { &[7001, 7003] } else { &PORTS })).await;
    let finding = cluster.api(1).until_finding("shard-maps-differ").await;
    assert_eq!(finding["severity"], "critical");
    assert!(finding["message"].as_str().unwrap().contains("7003/8192-16383 at node 0"), "{finding}");
    until_answers(200, async || cluster.api(0).get("/readyz/redis").await).await;
    Client::connect(ports[0]).call("SET b own");
    cluster.api(1).until_reads("b", "own").await;

    cluster.launches[0] = cluster.launches[0].clone().with(SHARDS, &even_map(&PORTS));
    cluster.restart(0).await;
    cluster.api(0).until_no_finding("shard-maps-differ").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_with_other_slots_rejects_writes_also_after_a_restart() {
    let (mut cluster, ports) = cluster_with(|_, launch| as_shard(launch, 0, &PORTS)).await;
    for node in 0..3 {
        until_answers(200, async || cluster.api(node).get("/readyz/redis").await).await;
    }
    let without_map = cluster.launches[0].clone().with(SHARDS, "");
    cluster.wipe(0);
    cluster.nodes[0] = without_map.start();
    cluster.api(1).until_finding_at("slots-differ", &[0]).await;
    Client::connect(ports[1]).call("SET b own");
    cluster.api(0).until_reads("b", "own").await;

    cluster.nodes[0].crash();
    cluster.isolate(0);
    cluster.nodes[0] = without_map.start();
    until(async || cluster.api(0).probe("/livez").await, async || cluster.nodes[0].log()).await;
    Client::connect(ports[0]).expect_error("SET a foreign", "CAUSEWAY_REDIS_SHARDS");
    send(cluster.api(0).patch("", &json!({"a": "foreign"}))).await.unwrap().assert_problem(503, "read-only");
    for path in ["/readyz", "/readyz/strict?stand_in=1", "/readyz/redis"] {
        cluster.api(0).get(path).await.assert_problem(503, "read-only");
    }

    cluster.heal();
    cluster.wipe(0);
    cluster.restart(0).await;
    until_answers(200, async || cluster.api(0).get("/readyz/redis").await).await;
    assert_eq!(Client::connect(ports[0]).call("SET c own; GET b"), "own");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_cluster_with_one_wrong_map_accepts_writes_once_all_agree() {
    let launches = Launch::pair().map(|launch| as_shard(launch, 0, &PORTS));
    let right = launches[0].start();
    let wrong = launches[1].clone().with(SHARDS, &even_map(&[7001])).start();
    for node in [&right, &wrong] {
        until(async || node.api.probe("/livez").await, async || node.log()).await;
        node.api.until_finding_at("slots-differ", &[0, 1]).await;
    }
    wrong.kill();
    std::fs::remove_dir_all(launches[1].data_dir(1)).unwrap();
    let _corrected = launches[1].start_ready().await;
    right.api.until_ready().await;
    right.api.set("b", "own").await;
}
