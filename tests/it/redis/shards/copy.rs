//! A copy covers only the slots that both sides own.

use causeway_testkit::redis::copy::{copy, copy_with, end_following, follow, until_copied, url};
use causeway_testkit::redis::shards::{RoutingClient, ShardSet, as_shard, contents_of_all};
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
    let pairs = [(0, 0, "0-5460"), (0, 1, "5461-8191"), (1, 1, "8192-10921"), (1, 2, "10922-16383")].map(
        |(from, to, slots)| [format!("--slots={slots}"), format!("{}/1", url(old.ports[from])), url(new.ports[to])],
    );
    let lines = pairs.each_ref().map(|words| format!("causeway copy --prefix=\"it's\" {}\n", words.join(" ")));
    assert_eq!(printed, lines.concat());
    // An address leads to the wrong shard.
    assert!(copy_with(&[&pairs[0][0], &pairs[0][1], &pairs[1][2]]).failed(2).contains("but --slots names"));
    assert_eq!(contents_of_all(&new.ports, 1).len(), 0);
    assert!(copy_with(&["--slots=0-9,5-3", &pairs[0][1], &pairs[0][2]]).err.contains("expected ranges"));
    for [slots, from, to] in pairs {
        copy_with(&[&slots, &from, &to]).printed();
    }
    assert!(copy(old.ports[0], new.ports[0]).err.contains("covers only the slots 0-5460"));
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
    end_following(follow(&["--take-over", "--delete-surplus", &from, &to]).await).await;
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

#[tokio::test]
async fn pairs_are_refused_if_the_map_leads_to_another_set() {
    let (set, source) = tokio::join!(ShardSet::start(2, &[]), RedisNode::start(&[]));
    let twin = RedisNode::start_with(|launch| as_shard(launch, 0, &set.ports)).await;
    let refusal = copy_with(&["--pairs", &url(source.port), &url(twin.port)]).failed(2);
    assert!(refusal.contains("leads to another server"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn taking_over_needs_a_key_in_any_slot_of_the_source() {
    let (set, whole) = tokio::join!(ShardSet::start(2, &[]), RedisNode::start(&[]));
    let [shard, other] = [url(set.ports[1]), url(whole.port)];
    whole.client().call("SET a old; SET b kept");
    assert!(copy_with(&["--follow", "--take-over", &shard, &other]).failed(2).contains("write any key to FROM"));
    whole.client().call("DEL a");
    set.nodes[1].client().call("SET a stale");
    end_following(follow(&["--take-over", "--delete-surplus", &other, &shard]).await).await;
    assert_eq!(set.nodes[1].client().call("DBSIZE"), 0);
}
