//! `causeway copy` between nodes. tests/system compares copies with a real Redis.

use causeway_testkit::redis::copy::{add_entries, assert_stale, copy, copy_with, linked_cluster, until_info, url};
use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, RedisNode, expect_everywhere};
use causeway_testkit::{Run, free_ports, until};
use serde_json::json;

#[tokio::test]
async fn source_that_hides_keys_is_no_empty_source() {
    let (from, [narrow]) = RedisNode::with_tokens(["narrow --scope read,write --prefix db1/"]).await;
    let to = RedisNode::start(&[]).await;
    from.client_with(&narrow).call("SELECT 1; SET k v");
    let (from, to) = (format!("redis://:{}@127.0.0.1:{}", narrow.token, from.port), url(to.port));
    assert!(copy_with(&[&from, &to]).failed(3).contains("NOPERM"));
    assert!(copy_with(&[&format!("{from}/99"), &to]).failed(3).contains("out of range"));
    assert!(copy_with(&[&format!("{from}/1"), &to]).printed().starts_with("copied 1 key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_within_one_cluster_needs_another_database() {
    let (cluster, ports) = linked_cluster().await;
    Client::connect(ports[0]).call("RPUSH list a b; SELECT 1; SET other v");
    assert!(copy(ports[0], ports[0]).failed(2).contains("hold the same data"));
    let [from, to] = [0, 1].map(|node| url(ports[node]));
    assert!(copy_with(&[&from, &format!("{to}/2")]).failed(2).contains("FROM must name one"));
    copy_with(&[&format!("{from}/0"), &format!("{to}/2")]).printed();
    let replies = json!([["list"], "+OK", ["list"], ["a", "b"]]);
    expect_everywhere(&cluster, ports, "KEYS *; SELECT 2; KEYS *; LRANGE list 0 -1", replies).await;

    cluster.nodes[1].drain();
    copy_with(&[&format!("{to}/0"), &format!("{from}/4")]).printed();
    assert!(copy_with(&[&format!("{from}/0"), &format!("{to}/3")]).failed(3).contains("READONLY"));
    assert!(copy(free_ports::<1>()[0], ports[0]).failed(3).contains("refused"));
    assert!(copy(cluster.launches[0].port, ports[0]).failed(3).contains("does not speak the Redis protocol"));
}

/// Both clusters have the same name and ids.
#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_partitioned_is_copied_only_to_another_cluster() {
    let ((mut cluster, ports), (_other, other_ports)) = tokio::join!(linked_cluster(), linked_cluster());
    cluster.isolate(2);
    Client::connect(ports[2]).call("RPUSH list a b");
    assert!(copy(ports[2], ports[0]).failed(2).contains("they belong to one cluster"));
    until_info(ports[2], "causeway_sync", |sync| sync == "cut-off").await;
    assert_stale(&copy(ports[2], other_ports[0]), 1, "reaches none of its peers");

    // The new process has heard no peer, and none has heard it.
    cluster.restart(2).await;
    assert!(copy(ports[2], ports[0]).failed(3).contains("may belong to one cluster"));
    let proven = async || Some(copy(ports[2], other_ports[0])).filter(|run| run.code != Some(3));
    assert_stale(&until(proven, async || "the other cluster confirms no write".into()).await, 1, "its peers");
    expect_everywhere(&cluster, ports, "KEYS *; LRANGE list 0 -1", json!([["list"], ["a", "b"]])).await;
}

#[tokio::test]
async fn stream_over_a_limit_is_named_and_leaves_no_part() {
    let (from, to) = (RedisNode::start(&[]).await, RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "1000")]).await);
    for (key, count) in [("short", 1), ("paged", 300)] {
        add_entries(&mut from.client(), key, count);
        from.client().call(&format!("XADD {key} * f {}; XADD fine * f v", "v".repeat(1_001)));
    }
    let Run { code, out, .. } = copy(from.port, to.port);
    assert!(code == Some(1) && out.contains("left out 'short'") && out.contains("left out 'paged'"), "{out}");
    to.client().expect("KEYS *; XLEN fine", json!([["fine"], 2]));
}

#[tokio::test]
async fn prefix_and_pattern_select_keys_in_all_databases() {
    let (from, to) = (RedisNode::start(&[]).await, RedisNode::start(&[]).await);
    from.client().call(r"MSET a*[\1 old ab1 old b old; SELECT 2; RPUSH a*[\2 old");
    to.client().call(r"MSET ab1 new b new a*[\3 new");
    let copy = |options: &[&str]| copy_with(&[options, &[&url(from.port), &url(to.port)]].concat());
    assert!(copy(&["--prefix", r"a*[\"]).printed().starts_with("copied 2 keys"));
    let replies = json!([["old", "new", "new", "new"], "+OK", 1]);
    to.client().expect(r"MGET a*[\1 ab1 b a*[\3; SELECT 2; LLEN a*[\2", replies);
    assert!(copy(&["--pattern", "a[bc]?"]).printed().starts_with("copied 1 key"));
    to.client().expect("MGET ab1 b", json!([["old", "new"]]));
    assert!(copy(&["--prefix", ""]).failed(2).contains("leave it out to copy all keys"));
}

#[tokio::test]
async fn selection_that_matches_no_key_names_its_mistake() {
    let from = RedisNode::start(&[]).await;
    let to = RedisNode::start(&[]).await;
    from.client().call("SET cart/1 v; SELECT 1; SET cart/2 v");
    for (option, text, code, remedy) in [
        ("--prefix", "cart/*", 1, "or use --pattern"),
        ("--prefix", "db1/cart/", 1, "end FROM with /1"),
        ("--pattern", "db1/cart/*", 1, "end FROM with /1"),
        ("--pattern", "cart/", 1, "add *"),
        ("--prefix", "'cart/'", 1, "leave out the quotes"),
        ("--prefix", "cart/\r", 1, r"'cart/\r': leave out"),
        ("--prefix", "basket/", 0, "no key of FROM matches --prefix 'basket/'"),
    ] {
        let run = copy_with(&[option, text, &url(from.port), &url(to.port)]);
        assert!(run.code == Some(code) && run.err.contains(remedy), "{run:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_lacks_the_writes_of_one_peer_is_incomplete() {
    let ((cluster, ports), to) = tokio::join!(linked_cluster(), RedisNode::start(&[ACTIVE_ACTIVE]));
    cluster.isolate(2);
    Client::connect(ports[2]).call("SET far v");
    assert_stale(&copy(ports[0], to.port), 0, "its peers");
}

#[tokio::test]
async fn database_changes_its_kind_only_with_the_flag() {
    let kinds = [("CAUSEWAY_REDIS_ORDERED", "0"), ("CAUSEWAY_REDIS_CACHE", "1"), ("CAUSEWAY_REDIS_SESSIONS", "2")];
    let (from, to) = tokio::join!(RedisNode::start(&[]), RedisNode::start(&kinds));
    from.client().call("SET k v");
    let [all, target] = [url(from.port), url(to.port)];
    assert!(copy_with(&["--follow", &all, &target]).failed(2).contains("database 1 of TO has the kind cache"));
    assert!(copy_with(&[&all, &target]).printed().starts_with("copied 1 key"));
    for (database, kind) in [(1, "cache"), (2, "session"), (3, "active-active")] {
        let urls = [&*format!("{all}/0"), &format!("{target}/{database}")];
        let refusal = copy_with(&urls).failed(2);
        assert!(refusal.contains("the kind ordered") && refusal.contains(&format!("the kind {kind}:")), "{refusal}");
        assert_eq!(to.client().call(&format!("SELECT {database}; DBSIZE")), 0);
        assert!(copy_with(&[&urls[..], &["--change-kinds"]].concat()).printed().starts_with("copied 1 key"));
    }
}
