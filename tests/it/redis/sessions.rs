//! Session databases: a delete wins against concurrent writes.
//! `tests/system/cluster/outages/sessions.rs` tests the reaping of expired sessions.

use causeway_testkit::redis::events::Listener;
use causeway_testkit::redis::{
    Client, RedisNode, SESSIONS, SHORT_LOG, cluster, cluster_with, default_cluster, encode, expect_everywhere, fill,
    heal_by_state_transfer, until_sessions_are_protected, with_all,
};
use causeway_testkit::{Cluster, Events, back_up, restore, send_ok};
use itertools::iproduct;
use serde_json::{Value, json};

const EVENTS: (&str, &str) = ("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "EA");
const STALE_WRITES: &str = "causeway_stale_session_writes_total";

/// A log-in and a page view. `#` stands for the key.
const VISITS: [(&str, &str); 8] = [
    ("SET # ann EX 1000", "SET # page EX 1000"),
    ("SET # ann", "APPEND # page"),
    ("SET # 1", "INCR #"),
    ("INCR #", "INCRBYFLOAT # 0.5"),
    ("PFADD # a", "PFADD # b"),
    ("HSET # user ann", "HSET # page 1; EXPIRE # 1000"),
    ("HSET # user ann", "HINCRBY # views 1"),
    ("HSET # user ann", "EVAL return(redis.call('HSET',KEYS[1],'user','bob')) 1 #"),
];
const LOG_OUTS: [&str; 8] = [
    "DEL #",
    "UNLINK #",
    "EXPIRE # -1",
    "MOVE # 5",
    "RENAME # trash; DEL trash",
    "GETDEL #; HDEL # user",
    "MULTI; DEL #; SET # again; EXEC",
    "DEL #; HSET # again 1",
];

async fn protected(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    let (cluster, ports) = cluster(&[settings, &[SESSIONS]].concat()).await;
    until_sessions_are_protected(&cluster).await;
    (cluster, ports)
}

/// Runs `log_in` at node 0, and isolates node 2 once it has these writes.
async fn log_in_and_cut(cluster: &Cluster, ports: [u16; 3], log_in: &str) -> [Client; 3] {
    let mut clients = ports.map(Client::connect);
    clients[0].call(log_in);
    cluster.until_converged().await;
    cluster.isolate(2);
    clients
}

#[tokio::test(flavor = "multi_thread")]
async fn each_delete_beats_each_write_on_both_ports() {
    for is_by_state in [false, true] {
        let (cluster, ports) = protected(&[SHORT_LOG]).await;
        let cases = Vec::from_iter(iproduct!(VISITS, LOG_OUTS).enumerate());
        let all = |pick: fn(&((&'static str, &'static str), &'static str)) -> &'static str| {
            Vec::from_iter(cases.iter().map(|(key, case)| pick(case).replace('#', &format!("k{key}")))).join("; ")
        };
        let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, &all(|case| case.0.0)).await;
        // Of `GETDEL` and `HDEL`, one has the wrong type.
        here.pipeline(&all(|case| case.1));
        there.call(&all(|case| case.0.1));
        if is_by_state {
            heal_by_state_transfer(&cluster).await;
            here.call("DEL filler");
        }

        let reads =
            "DBSIZE; KEYS *; SCAN 0 COUNT 1000; RANDOMKEY; GET k0; STRLEN k8; TTL k0; TYPE k40; HGETALL k40; HLEN k40";
        expect_everywhere(&cluster, ports, reads, json!([0, [], ["0", []], null, null, 0, -2, "+none", [], 0])).await;
        for node in &cluster.nodes {
            assert_eq!(node.api.get("/keys?prefix=k").await.json()["keys"], json!([]));
            assert_eq!(node.api.get("/read?key=k6&resolve=all").await.status, 404);
            assert_eq!(node.api.metric("causeway_conflicts").await, Some(0.0));
        }
        assert_eq!(cluster.api(0).get("/keys?database=0").await.json()["database_kind"], "sessions");
        assert_eq!(cluster.api(0).metric(STALE_WRITES).await, Some(cases.len() as f64));
        cluster.verify(&[]);

        there.call(&all(|_| "HSET # fresh 1"));
        let fresh = Value::from(vec![json!(["fresh", "1"]); cases.len()]);
        expect_everywhere(&cluster, ports, &all(|_| "HGETALL #"), fresh).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn overwriting_a_session_ends_it_only_if_the_key_disappears() {
    let (cluster, ports) = protected(&[]).await;
    let cases = [
        ("SUNIONSTORE # set", 1),
        ("ZUNIONSTORE # 1 set", 1),
        ("SORT set STORE #", 1),
        ("COPY hash # REPLACE", 1),
        ("BITOP NOT # text", 1),
        ("SUNIONSTORE # missing", 0),
        ("SORT missing STORE #", 0),
        ("DEL #; SUNIONSTORE # set", 0),
    ];
    let all = |command: fn(&'static str) -> &'static str| {
        let commands = cases.iter().enumerate().map(|(key, case)| command(case.0).replace('#', &format!("k{key}")));
        Vec::from_iter(commands).join("; ")
    };
    let log_in = format!("SADD set 1; HSET hash f v; SET text t; {}", all(|_| "SET # ann"));
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, &log_in).await;
    here.call(&all(|overwrite| overwrite));
    there.call(&all(|_| "SET # page"));
    expect_everywhere(&cluster, ports, &all(|_| "EXISTS #"), json!(cases.map(|case| case.1))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_and_deletes_over_http_end_sessions_of_any_size() {
    let (cluster, ports) = protected(&[]).await;
    fill(&mut Client::connect(ports[0]), "HSET large", "f# #", 2_000);
    let log_in = "SET plain ann; SET seen ann; SET prefixed ann";
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, log_in).await;
    let api = cluster.api(0);
    let context = api.get("/read?key=seen").await.context();
    here.call("SET seen later");
    send_ok(api.patch("?replaces=seen", &json!({"seen": null})).header("causal-context", context)).await;
    api.delete("plain").await;
    send_ok(api.request(reqwest::Method::DELETE, "/keys?prefix=pre")).await;
    here.expect("KEYS *; FLUSHDB", json!([["large"], "+OK"]));
    there.call("HSET large page 1; SET seen page; SET prefixed page");
    cluster.api(2).set("plain", "page").await;
    expect_everywhere(&cluster, ports, "KEYS *", json!([[]])).await;

    // A write with a context replaces all of an ended key, too.
    let context = api.get("/read?key=other").await.context();
    send_ok(api.patch("?replaces=seen", &json!({"large": "new"})).header("causal-context", context)).await;
    expect_everywhere(&cluster, ports, "GET large", json!(["new"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_types_databases_and_keys_of_http_keep_their_rules() {
    let (cluster, ports) = protected(&[]).await;
    cluster.api(0).set("of-http", "old").await;
    let log_in =
        "SADD set a; RPUSH list a; SET kept old; HSET target a 1; HSET source a 2; SELECT 1; SET local old; SELECT 0";
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, log_in).await;
    here.call("DEL set of-http; LPOP list; SET kept here; RENAME source target; SELECT 1; DEL local");
    there.call("SADD set b; RPUSH list b; SET kept there; HSET target b 3; SELECT 1; SET local new");
    cluster.api(2).set("of-http", "new").await;
    let reads = "SMEMBERS set; LRANGE list 0 -1; GET of-http; HMGET target a b; SELECT 1; GET local";
    expect_everywhere(&cluster, ports, reads, json!([["b"], ["b"], "new", ["2", "3"], "+OK", "new"])).await;
    assert_eq!(cluster.api(1).values("kept").await.len(), 2);
}

/// Returns the dot of the next change, and its entries without their keys.
async fn next_change(watch: &mut Events) -> (Value, Value) {
    let mut change = watch.expect("change").await.json();
    change["entries"].as_array_mut().unwrap().iter_mut().for_each(|it| _ = it.as_object_mut().unwrap().remove("key"));
    (change["dot"].take(), change["entries"].take())
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_subscribers_and_trackers_see_a_stale_write_hide_and_reveal_a_key() {
    let (cluster, ports) = protected(&[EVENTS]).await;
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, "SET k ann").await;
    let mut watch = cluster.api(0).events("/watch?key=k").await;
    watch.expect("start").await;
    here.call("MULTI; DEL k; SET k bob; EXEC");
    let (bob, _) = next_change(&mut watch).await;
    let mut listener = Listener::connect(ports[0]);
    here.call("HELLO 3; CLIENT TRACKING ON; GET k");

    // The nodes reach node 2 only later, so that it goes on with the old session.
    let only_from_there = cluster.links.iter().filter(|((from, _), _)| *from == 2);
    there.call("APPEND k page");
    only_from_there.for_each(|(_, link)| link.heal());
    let (stale, entries) = next_change(&mut watch).await;
    assert_eq!(entries.as_array().unwrap().len(), 1, "{entries}");
    assert!(entries[0]["value"].is_null() && entries[0]["replaces"].as_array().unwrap().contains(&bob), "{entries}");
    listener.expect("del k");
    here.send(&encode("GET k"));
    assert_eq!([here.reply(), here.reply()], [json!({">": ["invalidate", ["k"]]}), json!("_")]);

    there.call("DEL k");
    let (_, entries) = next_change(&mut watch).await;
    assert_eq!(entries, json!([{"dot": bob, "value": "bob", "replaces": [stale]}]));
    listener.expect("set k");
    expect_everywhere(&cluster, ports, "GET k", json!(["bob"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_out_holds_at_a_node_that_is_restored_from_an_older_backup() {
    let (mut cluster, ports) = protected(&[]).await;
    let [mut here, ..] = log_in_and_cut(&cluster, ports, "SET string ann; HSET hash user ann").await;
    let backup = cluster.directory.path().join("backup");
    back_up(cluster.launches[2].port, &backup);
    here.call("DEL string hash");
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;

    cluster.isolate(2);
    cluster.wipe(2);
    restore(&backup, &cluster.launches[2].data_dir(2), 2).printed();
    cluster.restart(2).await;
    Client::connect(ports[2]).expect("APPEND string page; HSET hash page 1", json!([7, 1]));
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setting_protects_no_session_until_all_members_have_it() {
    let (mut cluster, ports) = cluster_with(|node, it| if node == 2 { it } else { with_all(it, &[SESSIONS]) }).await;
    let finding = cluster.api(2).until_finding_at("sessions-unprotected", &[0, 1]).await;
    assert!(finding["message"].as_str().unwrap().contains("node 2 lacks the database"), "{finding}");
    assert_eq!(cluster.api(0).status().await["sessions"], json!({"databases": [], "differing": [0]}));
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, "SET old ann; HSET hash user ann; DEL hash").await;
    here.call("DEL old");
    there.call("SET old stale");
    expect_everywhere(&cluster, ports, "GET old", json!(["stale"])).await;

    cluster.launches[2] = with_all(cluster.launches[2].clone(), &[SESSIONS]);
    cluster.restart(2).await;
    until_sessions_are_protected(&cluster).await;
    cluster.api(0).until_no_finding("sessions-unprotected").await;
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, "SET old page").await;
    here.call("DEL old");
    there.call("SET old stale");
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_list_holds_until_the_setting_says_none() {
    let (mut cluster, ports) = default_cluster(&[SESSIONS]).await;
    until_sessions_are_protected(&cluster).await;
    let restart_with = async |cluster: &mut Cluster, setting: &str| {
        for node in 0..3 {
            cluster.launches[node] = cluster.launches[node].clone().with(SESSIONS.0, setting);
            cluster.restart(node).await;
        }
    };
    restart_with(&mut cluster, "").await;
    until_sessions_are_protected(&cluster).await;
    let [mut here, _, mut there] = log_in_and_cut(&cluster, ports, "SET k ann").await;
    here.call("DEL k");
    there.call("SET k stale");
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;
    assert!(!cluster.api(0).status().await["ordered"]["databases"].as_array().unwrap().contains(&json!(0)));

    restart_with(&mut cluster, "none").await;
    restart_with(&mut cluster, "").await;
    cluster.api(0).until_status(|status| status["ordered"]["databases"][0] == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_remembers_the_setting_of_an_absent_member_unless_it_is_wiped() {
    let (mut cluster, ports) = protected(&[]).await;
    Client::connect(ports[0]).call("SET k ann");
    cluster.until_converged().await;
    cluster.isolate(2);
    cluster.restart(0).await;
    assert_eq!(cluster.api(0).status().await["sessions"], json!({"databases": [0], "differing": []}));

    cluster.wipe(0);
    cluster.restart(0).await;
    cluster.api(0).until_finding_says("sessions-unprotected", "node 2 has never reported").await;
    cluster.heal();
    cluster.api(0).until_no_finding("sessions-unprotected").await;
}

#[tokio::test]
async fn large_session_and_its_creation_dots_survive_a_crash() {
    let mut node = RedisNode::start(&[SESSIONS]).await;
    let large = "v".repeat(100 << 10);
    node.client().call(&format!("SET k small; SET k {large}; EXPIRE k 1000; HSET hash a 1"));
    let before = node.process.api.get("/fingerprint").await.json()["fingerprint"].take();
    node.process.crash();
    node.process = node.launch.start_ready().await;
    assert!(before.is_string() && node.process.api.get("/fingerprint").await.json()["fingerprint"] == before);
    assert!(node.client().call("GET k") == large);
}
