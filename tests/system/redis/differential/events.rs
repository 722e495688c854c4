//! Redis sends the keyspace notifications that the node's tests say it does.

use causeway_testkit::redis::events::{CASES, Listener};

use super::{Servers, compare};

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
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
