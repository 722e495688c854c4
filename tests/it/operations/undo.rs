//! `causeway undo`, and the node's part of it.

mod accounts;
mod sessions;

use causeway_protocol::causality::{Dot, VersionVector};
use causeway_protocol::format::undo::UndoRequest;
use causeway_protocol::types::{CollectionType, Expiry, SavedKey, SavedValue};
use causeway_testkit::redis::copy::add_entries;
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{
    BINARY, Client, EMPTY, LAYOUT, RedisNode, SHORT_LOG, SHORT_LOG_BYTES, assert_same_contents, caches, cluster,
    contents_of, default_cluster, expect_everywhere, fill, write_unseen,
};
use causeway_testkit::{Api, BackupAgent, Cluster, ask, send, send_ok};
use reqwest::{Method, RequestBuilder};
use serde_json::json;

/// An expiry in the year 2100, in Unix milliseconds.
const END: u64 = 4_102_444_800_123;
/// A number of elements for which the undo of a collection needs two pages.
const LARGE: usize = 4_500;

async fn followed(settings: &[(&str, &str)]) -> (RedisNode, BackupAgent) {
    let node = RedisNode::start(settings).await;
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    (node, agent)
}

async fn agent_of(cluster: &Cluster) -> BackupAgent {
    BackupAgent::start(&Vec::from_iter(cluster.launches.iter().map(|launch| launch.port)), &[]).await
}

fn write_all_types(client: &mut Client) {
    let long = "n".repeat(300);
    client.call(&format!(
        "SET text {BINARY} PXAT {END}; INCRBY n 7; PEXPIREAT n {END}; INCRBYFLOAT float 1.5; PFADD hll a b; HSET hash z 1 {long} v a {EMPTY}; \
         HINCRBY hash n 3; PEXPIREAT hash {END}; SADD set 2 1; ZADD zset 1 {long} -inf b; ZINCRBY zset 2 c; RPUSH list a a b; LPUSH list c; \
         XGROUP CREATE empty g $ MKSTREAM; SET large {}",
        "v".repeat(1 << 20)
    ));
    for (command, item) in
        [("HSET fields", "f# #"), ("SADD members", "m#"), ("ZADD scores", "# m#"), ("LPUSH queue", "#")]
    {
        fill(client, command, item, LARGE);
    }
    add_entries(client, "stream", LARGE);
    client.call(&format!(
        "PEXPIREAT queue {END}; XGROUP CREATE stream g 0; XREADGROUP GROUP g ann COUNT 9 STREAMS stream >; XACK stream g 2-1; XDEL stream 3-1"
    ));
}

#[tokio::test]
async fn all_types_come_back_as_they_were() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    write_all_types(&mut client);
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    client.call(&format!("SELECT 5; SET {BINARY} 1; SET {EMPTY} 2; SELECT 4"));
    write_all_types(&mut client);
    let before = [0, 4].map(|database| contents_of(node.port, database));
    let fields = client.call("HKEYS hash");
    client.call("FLUSHALL");
    let flush = agent.last_flush().await;

    assert_eq!(agent.undo(&[&flush, "--dry-run"]).printed(), "would restore 32 keys; 0 changed since, 0 expired\n");
    assert_eq!(client.call("DBSIZE"), 0);
    assert_eq!(agent.undo(&[&flush]).printed(), "restored 32 keys; 0 changed since, 0 expired\n");
    assert_eq!(agent.undo(&[&flush]).printed(), "restored 0 keys; 0 changed since, 0 expired, 32 already restored\n");
    assert_same_contents(&contents_of(node.port, 0), &before[0]);
    assert_same_contents(&contents_of(node.port, 4), &before[1]);
    client
        .expect("HKEYS hash; HINCRBY hash n 1; ZINCRBY zset 1 c; INCRBYFLOAT float 1", json!([fields, 4, "3", "2.5"]));
    let unread = client.call("XADD stream * f v; XREADGROUP GROUP g bob STREAMS stream >");
    assert_eq!(unread[0][1].as_array().unwrap().len(), LARGE - 9 + 1);
    assert_eq!(client.call(&format!("SELECT 5; MGET {BINARY} {EMPTY}")), json!(["1", "2"]));
    assert_eq!(ask(node.launch.port, &["add", "n", "1"]).printed(), "8\n");
}

#[tokio::test]
async fn keys_that_clients_have_changed_stay_and_are_named() {
    let (node, agent) = followed(&[]).await;
    let mut client = node.client();
    client.call("MSET back old written old deleted old; INCRBY n 5; HSET cart tea 1; SET brief v PX 1");
    for command in
        "FLUSHALL; SET written new; SET deleted new; DEL deleted; INCR n; HSET cart jam 1; EXPIRE back 9".split("; ")
    {
        client.call(command);
    }
    let expected = "\
        kept 'cart' in database 0: a client has written it since\n\
        kept 'deleted' in database 0: another write has deleted it, too\n\
        kept 'n' in database 0: a client has written it since. It is 1, and was 5, so it may repeat ids\n\
        kept 'written' in database 0: a client has written it since\n\
        to recover a deleted key, find its deletes with 'causeway backup --list DIR --deleted KEY'. \
        Undo all mistaken ones in one command, or restore the archive with --before the first\n\
        restored 1 key; 4 changed since, 1 expired\n";
    let flush = agent.last_flush().await;
    assert_eq!(agent.undo(&[&flush]).printed(), expected);
    client.expect("MGET back written deleted n brief; HKEYS cart", json!([["old", "new", null, "1", null], ["jam"]]));
    client.call("FLUSHALL");
    let printed = agent.undo(&[&flush]).printed();
    assert!(
        printed.contains("left out the later flush") && printed.ends_with("0 keys; 5 changed since, 1 expired\n"),
        "{printed}"
    );
    assert!(!agent.archive.join("undo.tmp").exists());
}

#[tokio::test]
async fn delete_of_a_prefix_is_found_and_undone() {
    let (node, agent) = followed(&[("CAUSEWAY_MAX_ENTRIES", "2")]).await;
    let mut write = String::new();
    for key in ["cart/1", "cart/2", "cart/3", "other"] {
        write = node.process.api.set(key, "v").await.dot();
    }
    ask(node.launch.port, &["delete", "--prefix", "cart/"]).printed();
    node.process.api.delete("other").await;
    node.process.api.set("db3/user", "v").await;
    node.process.api.delete("db3/user").await;
    agent.until_current().await;
    assert_eq!(agent.listed("deletes", &["--deleted", "user"]).len(), 1);
    assert!(agent.undo(&[&write]).failed(2).contains("has deleted no key"));
    let deletes = agent.listed("deletes", &["--deleted", "cart/"]);
    assert_eq!(deletes.len(), 2);
    agent.undo(&Vec::from_iter(deletes.iter().map(|delete| delete["dot"].as_str().unwrap()))).printed();
    assert_eq!(node.client().call("KEYS *"), json!(["cart/1", "cart/2", "cart/3"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_of_default_databases_is_undone_with_a_warning() {
    let (cluster, ports) = default_cluster(&[caches::CACHE, ("CAUSEWAY_MAX_ENTRIES", "10")]).await;
    let node = (until_primary_among(&cluster, &[0, 1, 2]).await + 1) % 3;
    let agent = agent_of(&cluster).await;
    let mut client = Client::connect(ports[node]);
    // The flush takes several ops.
    client.call(&Vec::from_iter((0..30).map(|key| format!("SET {key} v"))).join("; "));
    client.call("SELECT 1; SET k cached; SELECT 2; INCRBY id 41; SET lock mine NX");
    client.call("FLUSHALL");
    let flush = agent.last_flush().await;
    let undo = || agent.run("undo", &[&flush, "--node", &cluster.launches[node].port.to_string()]);
    let first = undo();
    let expected = "\
        left out database 1 with 1 key: it is a cache\n\
        restored 32 keys; 0 changed since, 0 expired\n";
    assert_eq!((first.code, &*first.out), (Some(0), expected));
    assert!(first.err.starts_with("causeway: check ids, locks and queues"), "{first:?}");
    assert!(undo().printed().ends_with("32 already restored\n"));
    client.expect("INCR id; SET lock other NX", json!([42, null]));
    expect_everywhere(&cluster, ports, "DBSIZE; SELECT 2; MGET id lock", json!([30, "+OK", ["42", "mine"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn caches_are_left_out_and_databases_with_a_quorum_unless_named() {
    let (cluster, ports) = cluster(&LAYOUT).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let agent = agent_of(&cluster).await;
    let mut client = Client::connect(ports[1]);
    client.call("SET k local; SELECT 1; SET k cached; SELECT 2; INCRBY k 41");
    client.call("SELECT 0; FLUSHALL");
    cluster.until_equal(1).await;
    let flush = agent.last_flush().await;
    let expected = "\
        left out database 1 with 1 key: it is a cache\n\
        left out database 2 with 1 key: it is ordered; stop its clients, and undo it separately with --database 2\n\
        restored 1 key; 0 changed since, 0 expired\n";
    assert_eq!(agent.undo(&[&flush]).printed(), expected);
    let read = "GET k; SELECT 1; GET k; SELECT 2; GET k";
    expect_everywhere(&cluster, ports, read, json!(["local", "+OK", null, "+OK", null])).await;
    agent.undo(&[&flush, "--database", "1,2"]).printed();
    assert_eq!(client.call("SELECT 2; INCR k"), 42);
    expect_everywhere(&cluster, ports, read, json!(["local", "+OK", null, "+OK", "42"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_needs_all_peers_and_keeps_their_writes() {
    let (cluster, ports) = cluster(&[]).await;
    let agent = agent_of(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("MSET back old written old deleted old");
    write_unseen(&cluster, ports, "SET twice older").await;
    here.call("SET twice newer");
    expect_everywhere(&cluster, ports, "GET twice", json!(["newer"])).await;
    cluster.isolate(2);
    here.call("FLUSHALL; WAIT 1 0");
    there.call("SET written new; DEL deleted");
    let flush = agent.last_flush().await;
    assert!(agent.undo(&[&flush]).failed(3).contains("can't reach its peer"));

    cluster.heal();
    cluster.until_acknowledged().await;
    cluster.api(0).until_peer(2, |peer| peer["away_since"].is_null()).await;
    let printed = agent.undo(&[&flush]).printed();
    assert!(
        printed.contains("check 'twice' in database 0: it had concurrent values")
            && printed.contains("2 changed since"),
        "{printed}"
    );
    expect_everywhere(&cluster, ports, "MGET back written deleted twice", json!([["old", "new", null, "newer"]])).await;
}

#[tokio::test]
async fn archive_that_is_behind_or_has_a_gap_is_refused() {
    let (node, mut agent) = followed(&[SHORT_LOG]).await;
    let mut client = node.client();
    client.call("MSET back old written old");
    client.call("FLUSHALL");
    let flush = agent.last_flush().await;
    agent.command.kill();
    for _ in 0..10 {
        client.call(&format!("SET written {}", "v".repeat(1 << 20)));
    }
    assert!(agent.undo(&[&flush]).failed(3).contains("is behind the cluster"));
    node.process.api.until_trimmed(SHORT_LOG_BYTES).await;
    agent.restart();
    agent.until_current().await;
    assert!(agent.undo(&[&flush]).failed(1).contains("--allow-gaps"));
    assert!(agent.undo(&[&flush, "--allow-gaps"]).printed().starts_with("kept 'written'"));
    client.expect("GET back; STRLEN written", json!(["old", 1 << 20]));
}

#[tokio::test]
async fn second_run_completes_a_queue_that_workers_have_emptied() {
    let (mut node, agent) = followed(&[]).await;
    let job = "v".repeat(2 << 20);
    fill(&mut node.client(), "RPUSH queue", "#", LARGE);
    node.client().call(&format!("RPUSH queue {job} last"));
    node.client().call("FLUSHALL");
    let flush = agent.last_flush().await;
    node.process.crash();
    let limited =
        node.launch.clone().with("CAUSEWAY_MAX_REQUEST_BYTES", "500000").with("CAUSEWAY_MAX_VALUE_BYTES", "1000");
    node.process = limited.start_ready().await;
    let first = agent.undo(&[&flush]);
    assert!(first.code == Some(1) && first.out.starts_with("left out 'queue'"), "{first:?}");

    node.process.crash();
    node.process = node.launch.start_ready().await;
    let mut client = node.client();
    let done = client.call(&format!("LPOP queue {LARGE}")).as_array().unwrap().len();
    assert!(agent.undo(&[&flush]).printed().starts_with("check 'queue'"));
    client.expect(
        "LLEN queue; LINDEX queue 0; LINDEX queue -1",
        json!([LARGE + 2 - done, format!("{done:012}"), "last"]),
    );
}

fn returning(api: &Api, checked: VersionVector, keys: &[&str], value: &SavedValue) -> RequestBuilder {
    let keys =
        keys.iter().map(|key| SavedKey { key: (*key).into(), expiry: Expiry::UNSET, value: value.clone() }).collect();
    api.request(Method::POST, "/backup/keys").body(UndoRequest { checked, keys }.encode())
}

#[tokio::test]
async fn node_takes_no_key_that_an_unchecked_op_has_changed() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    let checked: VersionVector = [api.set("present", "new").await.dot().parse::<Dot>().unwrap()].into_iter().collect();
    api.set("deleted", "new").await;
    api.delete("deleted").await;
    let old = SavedValue::String("old".into());
    let answer = send_ok(returning(api, checked.clone(), &["back", "present", "deleted"], &old)).await;
    assert_eq!(answer.json(), json!({"present": ["present"], "unchecked": ["deleted"], "everywhere": true}));
    assert_eq!(node.client().call("MGET back present deleted"), json!(["old", "new", null]));

    let page = |kind, count| SavedValue::Page {
        kind,
        is_first: true,
        elements: vec![(b"a"[..].into(), b"v"[..].into()); count],
    };
    let pages = [page(CollectionType::SortedSet, 1), page(CollectionType::Hash, 2), page(CollectionType::Hash, 0)];
    for (keys, value) in pages.iter().map(|page| (&["k"][..], page)).chain([(&["k", "k"][..], &old), (&[""], &old)]) {
        send(returning(api, checked.clone(), keys, value)).await.unwrap().assert_problem(400, "bad-body");
    }
}

#[tokio::test]
async fn agent_needs_admin_and_undo_also_write() {
    let scopes = [
        "app --scope read,write",
        "part --scope write,admin --prefix k",
        "backup --scope admin",
        "undo --scope write,admin",
    ];
    let (node, tokens) = RedisNode::with_tokens(scopes).await;
    let api = &node.process.api;
    for (issued, expected) in tokens.iter().zip([[403, 403], [403, 403], [200, 403], [200, 200]]) {
        let requests = [
            api.request(Method::GET, "/backup/ops"),
            returning(api, VersionVector::new(), &["k"], &SavedValue::Counter(1)),
        ];
        for (request, status) in requests.into_iter().zip(expected) {
            assert_eq!(request.bearer_auth(&issued.token).send().await.unwrap().status(), status, "{}", issued.line);
        }
    }
    let archive = node.launch.directory.join("archive");
    assert!(
        ask(node.launch.port, &["backup", "--follow", archive.to_str().unwrap()]).failed(3).contains("CAUSEWAY_TOKEN")
    );
}
