//! A subscriber and a publisher get the same replies and messages from both servers.

use causeway_testkit::Random;
use causeway_testkit::redis::events::{CASES, Listener};
use causeway_testkit::redis::{BINARY, Client, EMPTY, encode};
use serde_json::Value;

use super::{Servers, compare, sorted};

const CHANNELS: [&str; 6] = ["a", "ab", "b", "a*", EMPTY, BINARY];
/// No channel matches two of them, because Redis does not promise the order of patterns.
const PATTERNS: [&str; 3] = ["a*", "[b-c]", EMPTY];

fn pick<'a>(random: &mut Random, words: &[&'a str]) -> &'a str {
    words[random.below(words.len() as u64) as usize]
}

fn subscriber_command(random: &mut Random) -> String {
    let forms = ["subscribe", "subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ssubscribe", "sunsubscribe"];
    if random.percent(25) {
        return pick(random, &["ping", "ping x", "ping x y", "get a", "nothing", "subscribe", "reset", "hello 3"])
            .into();
    }
    let name = pick(random, &forms);
    let names: &[_] = if name.starts_with('p') { &PATTERNS } else { &CHANNELS };
    (0..=random.below(3)).fold(name.to_owned(), |command, _| command + " " + pick(random, names))
}

fn publisher_command(random: &mut Random) -> String {
    let (channel, payload) = (pick(random, &CHANNELS), pick(random, &CHANNELS));
    match random.below(6) {
        0 => pick(random, &["pubsub channels", "pubsub channels a*", "pubsub shardchannels", "pubsub numpat"]).into(),
        1 => format!("pubsub {} {channel} {payload}", pick(random, &["numsub", "shardnumsub"])),
        2 => format!("spublish {channel} {payload}"),
        _ => format!("publish {channel} {payload}"),
    }
}

/// Sends a command, and returns all that arrives until its replies have ended.
fn received(subscriber: &mut Client, command: &str) -> Vec<Value> {
    subscriber.send(&encode(&format!("{command}; ping the-end")));
    let replies = std::iter::repeat_with(|| subscriber.reply()).take_while(|it| !it.to_string().contains("the-end"));
    // The reply of `HELLO` names the server.
    replies.map(|reply| if reply["proto"].is_number() { reply["proto"].clone() } else { reply }).collect()
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn subscribers_get_what_redis_sends() {
    let (servers, mut random) = (Servers::start().await, Random::new(Random::seed("subscribers")));
    let (mut subscribers, mut publishers) = (servers.clients(), servers.clients());
    for command in ["unsubscribe", "subscribe a", "punsubscribe", "sunsubscribe", "unsubscribe", "get a"] {
        let [ours, theirs] = subscribers.each_mut().map(|client| received(client, command));
        assert_eq!(ours, theirs, "{command}");
    }
    for _ in 0..2_000 {
        let command = publisher_command(&mut random);
        let [ours, theirs] = publishers.each_mut().map(|client| client.pipeline(&command).remove(0));
        let normalized = |reply: &Value| if command.contains("channels") { sorted(reply, 1) } else { reply.clone() };
        assert_eq!(normalized(&ours), normalized(&theirs), "{command}");
        let command = subscriber_command(&mut random);
        let [ours, theirs] = subscribers.each_mut().map(|client| received(client, &command));
        assert_eq!(ours, theirs, "{command}");
    }
}

/// Redis sends the keyspace notifications that the node's tests say it does.
#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn events_differ_from_redis_only_as_listed() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let valid = ["KEA", "ng$", "mEKdtexzhsl$g", "\"\"", "xgE"];
    for rest in valid.into_iter().chain(["q", "K x", "K nothing 1", "K databases 1", "K NOTIFY-keyspace-events E"]) {
        let commands =
            [format!("config set notify-keyspace-events {rest}"), "config get notify-keyspace-events".into()];
        compare(&mut clients, &commands, false).unwrap();
    }
    let mut listener = Listener::connect(servers.redis.port);
    listener.client.call("CONFIG SET notify-keyspace-events EAn");
    for (commands, ours, theirs) in CASES {
        assert_eq!(listener.events_of(commands), theirs.unwrap_or(ours), "{commands}");
    }
}
