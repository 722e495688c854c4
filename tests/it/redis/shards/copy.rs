//! A copy covers only the slots that both sides own.

use causeway_testkit::redis::copy::{copy, copy_with, end_following, follow, until_copied, url};
use causeway_testkit::redis::shards::{RoutingClient, ShardSet, contents_of_all};
use causeway_testkit::redis::{BusyClient, RedisNode, assert_same_contents, contents_of};
use serde_json::json;

#[tokio::test]
async fn printed_pairs_copy_each_key_once() {
    let (old, new) = tokio::join!(ShardSet::start(2, &[]), ShardSet::start(3, &[]));
    let mut client = RoutingClient::connect(&old.ports);
    for key in (0..100).map(|at| format!("it's:{at}")) {
        client.call(&key, "SELECT 1; RPUSH @ a b");
    }
    let [from, to] = [format!("{}/1", url(old.ports[1])), url(new.ports[0])];
    let printed = copy_with(&["--pairs", "--prefix", "it's", &from, &to]).printed();
    let pairs =
        [(0, 0), (0, 1), (1, 1), (1, 2)].map(|(from, to)| [format!("{}/1", url(old.ports[from])), url(new.ports[to])]);
    let lines = pairs.each_ref().map(|[from, to]| format!("causeway copy --prefix='it'\\''s' {from} {to}\n"));
    assert_eq!(printed, lines.concat());
    assert_eq!(contents_of_all(&new.ports, 1).len(), 0);
    for [from, to] in pairs {
        let run = copy_with(&[&from, &to]);
        assert!(run.code == Some(0) && run.err.contains("covers only the slots"), "{run:?}");
    }
    assert_same_contents(&contents_of_all(&new.ports, 1), &contents_of_all(&old.ports, 1));

    let refusal = copy(old.ports[0], new.ports[2]).failed(2);
    assert!(refusal.contains("FROM has the slots 0-8191 and TO has the slots 10922-16383"), "{refusal}");
    let refusal = copy_with(&["--pairs", &from.replace("//", "//user:hush@"), &to]).failed(2);
    assert!(refusal.contains("--from-password-file") && !refusal.contains("hush"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn following_and_taking_over_leave_the_other_slots_alone() {
    let (set, whole) = tokio::join!(ShardSet::start(2, &[]), RedisNode::start(&[]));
    let [from, to] = [url(set.ports[0]), url(whole.port)];
    set.nodes[0].client().call("SET b first");
    // The target is empty in the slots of the source.
    whole.client().call("SET a other");
    let command = follow(&[&from, &to]).await;
    set.nodes[0].client().call("SET c later");
    until_copied(whole.port, "c", &command).await;
    end_following(command).await;

    set.nodes[0].client().call("DEL b");
    assert!(copy_with(&["--follow", &from, &to]).failed(2).contains("TO has the key"));
    end_following(follow(&["--take-over", &from, &to]).await).await;
    whole.client().expect("MGET a b c", json!([["other", null, "later"]]));

    // Writes to the other slots don't count as late.
    let command = follow(&[&to, &url(set.ports[1])]).await;
    let busy = BusyClient::start(whole.port, "INCR b");
    end_following(command).await;
    busy.stop();
    assert_eq!(Vec::from_iter(contents_of(set.ports[1], 0).into_keys()), ["a"]);
}

#[tokio::test]
async fn shard_is_not_copied_onto_itself() {
    let set = ShardSet::start(2, &[]).await;
    set.nodes[1].client().call("SET a 1");
    assert!(copy(set.ports[1], set.ports[1]).failed(2).contains("hold the same data"));
}
