//! The data of each release opens, shows what was stored, and takes writes. `tests/releases/store` has written the fixtures, and
//! its top says what they contain.

mod old_forms;
mod too_old;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use causeway_testkit::redis::ordered::{MAJORITY, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode, cluster_with, expect_everywhere, fill, with_all};
use causeway_testkit::{Api, Cluster, Launch, WORK_TIMEOUT, send_ok, succeed, tree, until, until_within};
use lsm_tree::{AbstractTree, CompressionType, Config};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

/// A release `0.N.0`, by its N.
type Release = u32;

const END: u64 = 9_000_000_000;

fn unpack(name: &str) -> TempDir {
    let directory = TempDir::new().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/releases/{name}.tar.gz"));
    succeed(Command::new("tar").args(["--extract", "--gzip", "--file"]).arg(archive).current_dir(&directory));
    directory
}

fn stored(fixture: &TempDir, file: &str) -> String {
    fs::read_to_string(fixture.path().join(file)).unwrap().trim().to_owned()
}

/// Starts three nodes, each on the directory that has its id as its name. A node without one is new.
async fn cluster_on(fixture: &TempDir, settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    let on_directory =
        |id: u32, launch: Launch| launch.with_path("CAUSEWAY_DATA_DIR", &fixture.path().join(id.to_string()));
    cluster_with(|id, launch| with_all(on_directory(id, launch), settings)).await
}

async fn expect_stored_data(release: Release, api: &Api, mut client: Client) {
    assert_eq!(api.read("kept").await.as_deref(), Some("tea"));
    assert_eq!(api.read("deleted").await, None);
    assert_eq!(api.read("long").await, Some(format!("{}7", "0".repeat(99_999))));
    let mut siblings = api.values("both").await;
    siblings.sort();
    assert_eq!(siblings, ["here", "there"]);
    if release >= 2 {
        client.expect("HMGET hash a b gone count; HLEN hash", json!([["here", "there", null, "10"], 3]));
        client.expect("EXISTS emptied; HGETALL session; EXPIRETIME session", json!([0, ["user", "ann"], END]));
        client.expect("GET sum; EXPIRETIME sum; STRLEN bytes", json!(["111", END, 3]));
        // Release 0.2.0 wrote the increment of a plain number as a string, so the newer one wins.
        client.expect("GET plain; HGETALL mixed", json!([if release == 2 { "6" } else { "7" }, ["a", "1"]]));
        let mixed = api.get("/read?key=mixed&resolve=all&values=base64").await.json();
        assert_eq!(mixed["siblings"].as_array().unwrap().len(), 2, "{mixed}");
    }
    if release >= 3 {
        client.expect("SMEMBERS set; LRANGE list 0 -1", json!([["b", "c"], ["b", "c", "d"]]));
        client.expect("ZRANGE scores 0 -1 WITHSCORES", json!([["b", "2", "a", "111"]]));
    }
    if release == 3 {
        let after_clearings = json!([["new", "1"], 1, ["new"], 1, ["new"], 1, ["new"], 1]);
        client.expect(
            "HGETALL h; HLEN h; SMEMBERS s; SCARD s; ZRANGE z 0 -1; ZCARD z; LRANGE l 0 -1; LLEN l",
            after_clearings,
        );
        client.expect("HLEN large; HLEN small", json!([10_600, 100]));
    }
    if release >= 4 {
        client.expect("XLEN stream; PFCOUNT seen; GET float", json!([2, 4, "1.75"]));
        client.expect("XPENDING stream workers", json!([[1, "1-1", "1-1", [["one", "1"]]]]));
    }
    if release >= 6 {
        client.expect("GET starts; SELECT 1; KEYS *", json!(["6", "+OK", ["page"]]));
    }
    if release >= 8 {
        client
            .expect("SELECT 3; KEYS *; HLEN visit; HMGET visit page user", json!(["+OK", ["visit"], 2, ["2", "ann"]]));
    }
}

/// Returns the commands that write on top of the stored data, and reads with their replies afterwards.
fn later_writes(release: Release) -> (String, String, Vec<serde_json::Value>) {
    let by_first_release = BTreeMap::from([
        (1, ("SET both settled", "GET both", json!("settled"))),
        (2, ("HINCRBY hash count 1; INCR sum; COPY sum copy", "MGET sum copy", json!(["112", "112"]))),
        (3, ("ZINCRBY scores 1 a; LPOP list; RPUSH list e", "LRANGE list 0 -1", json!(["c", "d", "e"]))),
        (4, ("XREADGROUP GROUP workers two STREAMS stream >; PFADD seen e", "PFCOUNT seen", json!(5))),
        (6, ("INCR starts", "GET starts", json!("7"))),
    ]);
    let steps = || by_first_release.range(..=release).map(|(_, step)| step);
    let writes = Vec::from_iter(steps().map(|(writes, ..)| *writes)).join("; ");
    let reads = Vec::from_iter(steps().map(|(_, read, _)| *read)).join("; ");
    (writes, reads, steps().map(|(.., reply)| reply.clone()).collect())
}

/// Starts two nodes on a release's data directories, and a new third node. All must get the ops of both logs, and a causal
/// context of that release must still work.
async fn check_directories(release: Release, fixture: &TempDir) {
    let (mut cluster, ports) = cluster_on(fixture, &[]).await;
    cluster.until_converged().await;
    for (node, port) in ports.into_iter().enumerate() {
        expect_stored_data(release, cluster.api(node), Client::connect(port)).await;
    }
    // The context's client has seen only the first of the two values.
    send_ok(cluster.api(2).request(Method::DELETE, "/keys/both").header("Causal-Context", stored(fixture, "context")))
        .await;
    assert_eq!(cluster.api(2).values("both").await, ["there"]);

    cluster.until_converged().await;
    let (writes, reads, replies) = later_writes(release);
    Client::connect(ports[1]).call(&writes);
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, &reads, replies.into()).await;
}

/// Checks that a release's watch cursor still works. The node's peers are unreachable, so its log keeps all ops.
async fn check_cursor(fixture: &TempDir) {
    let [launch, _absent] = Launch::pair();
    let node = launch.with_path("CAUSEWAY_DATA_DIR", &fixture.path().join("0")).start_ready().await;
    let mut changes = node.api.events(&format!("/watch?prefix=both&after={}", stored(fixture, "cursor"))).await;
    changes.expect("start").await;
    assert_eq!(changes.expect("change").await.json()["entries"][0]["value"], "here");
}

async fn check_restored(release: Release, node: RedisNode) {
    expect_stored_data(release, &node.process.api, node.client()).await;
    let (writes, reads, replies) = later_writes(release);
    node.client().call(&writes);
    node.client().expect(&reads, replies.into());
}

/// Lets compactions rewrite a release's tables. All tables must then be compressed, and have the same data.
async fn check_compression(release: Release, fixture: &TempDir) {
    let directory = fixture.path().join("restored");
    let mut node = RedisNode::start_with(|launch| launch.with_path("CAUSEWAY_DATA_DIR", &directory)).await;
    let keys = directory.join("store/keys.1");
    assert!(keys.exists(), "a restore writes the first generation of keys");
    // Many tombstones cause a flush, and then a full compaction.
    let compact = async || {
        let before = tree(&keys.join("tables")).split_off(1);
        fill(&mut node.client(), "MSET", "deleted# v", 2_000);
        fill(&mut node.client(), "DEL", "deleted#", 2_000);
        until(async || before.iter().all(|table| !table.exists()).then_some(()), async || node.process.log()).await;
    };
    let has_new_format = async || {
        compact().await;
        (node.process.times_logged("releases before 0.9.0 can't open it") > 0).then_some(())
    };
    until_within(WORK_TIMEOUT, has_new_format, async || node.process.log()).await;
    compact().await;
    assert!(node.process.terminate().await.success());

    let tree = Config::new(keys, Default::default(), Default::default()).open().unwrap();
    let compressions =
        Vec::from_iter(tree.current_version().iter_tables().map(|it| it.metadata.data_block_compression));
    assert!(!compressions.is_empty() && !compressions.contains(&CompressionType::None), "{compressions:?}");
    node.process = node.launch.start_ready().await;
    expect_stored_data(release, &node.process.api, node.client()).await;
}

async fn check(release: Release) {
    let name = format!("0.{release}.0");
    let (for_cursor, for_compression) = (unpack(&name), unpack(&name));
    tokio::join!(check_cursor(&for_cursor), check_compression(release, &for_compression));
    let fixture = unpack(&name);
    check_directories(release, &fixture).await;
    check_restored(release, RedisNode::restored_from(&fixture.path().join("backup")).await).await;
    let on_restored = |launch: Launch| launch.with_path("CAUSEWAY_DATA_DIR", &fixture.path().join("restored"));
    check_restored(release, RedisNode::start_with(on_restored).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_1_0_opens() {
    check(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_2_0_opens() {
    check(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_3_0_opens() {
    check(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_4_0_opens() {
    check(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_5_0_opens() {
    check(5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_6_0_opens() {
    check(6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_7_0_opens() {
    check(7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_8_0_opens() {
    check(8).await;
}

/// The first write goes to the node that lags, which must not continue from its own data.
async fn check_ordered(name: &str) {
    let fixture = unpack(name);
    let (cluster, ports) = cluster_on(&fixture, &[("CAUSEWAY_REDIS_ORDERED", "2"), MAJORITY]).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let commands = "SELECT 2; INCR id; SET lock bob NX; LPOP jobs";
    for (node, id, job) in [(2, 5, json!("b")), (0, 6, json!("c")), (1, 7, json!(null))] {
        Client::connect(ports[node]).expect(commands, json!(["+OK", id, null, job]));
    }
    for node in &cluster.nodes {
        node.until_logged("the voters of the ordered databases are the nodes 0, 1, 2").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_cluster_of_0_4_0_forms_a_group() {
    check_ordered("0.4.0-ordered").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_cluster_of_0_5_0_continues_its_group() {
    check_ordered("0.5.0-ordered").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_cluster_of_0_6_0_continues_its_group() {
    check_ordered("0.6.0-ordered").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_cluster_of_0_7_0_continues_its_group() {
    check_ordered("0.7.0-ordered").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_cluster_of_0_8_0_continues_its_group() {
    check_ordered("0.8.0-ordered").await;
}
