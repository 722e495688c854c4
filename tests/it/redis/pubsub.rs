//! Subscribers of one node.

use std::io::{ErrorKind, Read};

use causeway_testkit::redis::{RedisNode, assert_error, clients, encode, info, next_message};
use causeway_testkit::until;
use serde_json::{Value, json};

const SLOW: &str = r#"causeway_redis_dropped_subscribers_total{reason="slow"}"#;

#[tokio::test]
async fn a_subscriber_gets_the_messages_between_its_commands_in_order() {
    const ROUNDS: usize = 100;
    let node = RedisNode::start(&[]).await;
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.call("SUBSCRIBE always");
    for round in 0..ROUNDS {
        assert_eq!(publisher.call("PUBLISH news early"), 0);
        subscriber.expect("SUBSCRIBE news", json!([["subscribe", "news", 2]]));
        publisher.expect(&format!("PUBLISH news {round}; PUBLISH always a; PUBLISH news b"), json!([1, 1, 1]));
        subscriber.send(&encode("UNSUBSCRIBE news"));
        let received = [(); 3].map(|()| next_message(&mut subscriber));
        assert_eq!(json!(received), json!([["news", round.to_string()], ["always", "a"], ["news", "b"]]));
        assert_eq!(subscriber.reply(), json!(["unsubscribe", "news", 1]));
    }
}

#[tokio::test]
async fn only_a_transaction_that_commits_publishes() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "10")]).await;
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.call("SUBSCRIBE news");
    publisher.call("MULTI; PUBLISH news discarded; DISCARD");
    publisher.expect_error("MULTI; PUBLISH news refused; SET a 12345678901; EXEC", "CAUSEWAY_MAX_VALUE_BYTES");
    assert_error(&publisher.call("MULTI; SUBSCRIBE news; PUBLISH news kept; EXEC")[0], "in a transaction");
    assert_eq!(next_message(&mut subscriber), json!(["news", "kept"]));
}

#[tokio::test]
async fn replies_never_cut_a_large_message() {
    let (node, payload) = (RedisNode::start(&[]).await, "m".repeat(100_000));
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.call("SUBSCRIBE news");
    for _ in 0..100 {
        publisher.call(&format!("PUBLISH news {payload}"));
        subscriber.send(&encode("PING"));
    }
    let received: Vec<_> = (0..200).map(|_| subscriber.reply()).collect();
    let count = |wanted: Value| received.iter().filter(|reply| **reply == wanted).count();
    assert_eq!([count(json!(["message", "news", payload])), count(json!(["pong", ""]))], [100, 100]);
}

#[tokio::test]
async fn a_subscriber_that_falls_behind_is_disconnected_and_others_go_on() {
    let (node, payload) = (RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1048576")]).await, "m".repeat(50_000));
    let [mut slow, mut quick, mut quiet, mut publisher] = [(); 4].map(|()| node.client());
    slow.call("SUBSCRIBE news");
    quick.call("SUBSCRIBE news");
    quiet.call("SUBSCRIBE other");
    let mut publish = || {
        let deliveries = publisher.call(&format!("PUBLISH news {payload}"));
        assert!(next_message(&mut quick)[1] == payload);
        deliveries
    };
    assert!((0..2_000).any(|_| publish() == 1), "the subscriber stays");
    assert_eq!(node.process.api.metric(SLOW).await, Some(1.0));
    let end = slow.stream.read_to_end(&mut Vec::new()).err().map(|error| error.kind());
    assert!(matches!(end, None | Some(ErrorKind::ConnectionReset)), "{end:?}");
    publisher.call("PUBLISH other still");
    assert_eq!(next_message(&mut quiet), json!(["other", "still"]));
}

#[tokio::test]
async fn subscriptions_are_bounded_and_end_with_their_connection() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1048576")]).await;
    let (mut first, mut second, name) = (node.client(), node.client(), "c".repeat(300_000));
    first.call(&format!("SUBSCRIBE {name}"));
    first.call("PSUBSCRIBE a*");
    second.expect_error(&format!("SUBSCRIBE {name}"), "CAUSEWAY_MAX_PUBSUB_BYTES");
    let listed = clients(&mut second, "CLIENT LIST TYPE pubsub");
    let counts = Vec::from_iter(listed.iter().map(|it| ["flags", "sub", "psub"].map(|name| &it[name])));
    assert_eq!(counts, [["P", "1", "1"]]);
    assert_eq!(info(&mut second, "INFO stats")["pubsub_channels"], "1");
    drop(first);
    until(async || (second.call("PUBSUB NUMPAT") == 0).then_some(()), async || "the pattern stays".into()).await;
    second.call(&format!("SUBSCRIBE {name}"));
}

#[tokio::test]
async fn the_prefixes_and_scopes_of_a_token_hold_for_channels() {
    let tokens = ["all --scope read,write", "cart --scope read,write --prefix cart/", "reader --scope read"];
    let (node, [all, cart, reader]) = RedisNode::with_tokens(tokens).await;
    let [mut listener, mut limited, mut revoked] = [&all, &cart, &reader].map(|token| node.client_with(token));
    listener.pipeline("SUBSCRIBE secret; SUBSCRIBE cart/1");
    let refused = "PUBLISH secret m; SPUBLISH cart m; SUBSCRIBE cart/1 secret; SSUBSCRIBE secret; PSUBSCRIBE *; \
        PSUBSCRIBE cart*; PSUBSCRIBE cart[/x]*; PUBSUB NUMSUB secret";
    limited.pipeline(refused).iter().for_each(|reply| assert_error(reply, "-NOPERM"));
    limited.expect("PUBSUB CHANNELS; PSUBSCRIBE cart/*", json!([["cart/1"], ["psubscribe", "cart/*", 1]]));
    revoked.expect_error("PUBLISH cart/1 m", "-NOPERM");
    revoked.call("SUBSCRIBE cart/1");

    node.revoke(&reader, &[&all, &cart]).await;
    node.client_with(&all).call("PUBLISH cart/1 m");
    assert_eq!(next_message(&mut limited), json!(["cart/1", "m"]));
    assert_eq!(revoked.next_reply(), None);
}

#[tokio::test]
async fn reply_to_a_blocking_pop_follows_the_whole_message() {
    let node = RedisNode::start(&[]).await;
    let (mut client, mut writer, payload) = (node.client(), node.client(), "m".repeat(8 << 20));
    client.call("HELLO 3; SUBSCRIBE news");
    client.send(&encode("BLPOP queue 0"));
    let is_blocked = async || (info(&mut writer, "INFO clients")["blocked_clients"] == "1").then_some(());
    until(is_blocked, async || "the pop does not wait".into()).await;
    writer.call(&format!("PUBLISH news {payload}"));
    writer.call("RPUSH queue job");
    assert!(client.reply() == json!({">": ["message", "news", payload]}));
    assert_eq!(client.reply(), json!(["queue", "job"]));
}
