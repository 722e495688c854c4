//! `CLIENT REPLY`, `KILL` and `UNBLOCK`, `SLOWLOG`, and the errors of `CLUSTER`.

use causeway_testkit::redis::{encode, until_blocked};
use serde_json::{Value, json};

use super::Servers;

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn reply_modes_and_arguments_are_those_of_redis() {
    let servers = Servers::start().await;
    for commands in [
        "CLIENT REPLY OFF; INCR a; NOPE; CLIENT REPLY SKIP; INCR a; INCR a; CLIENT REPLY ON; GET a",
        "CLIENT REPLY SKIP; INCR b; INCR b; CLIENT REPLY SKIP; CLIENT REPLY SKIP; INCR b; INCR b",
        "CLIENT REPLY SKIP; CLIENT REPLY ON; CLIENT REPLY SKIP; MULTI; INCR c; EXEC; CLIENT REPLY SKIP; NOPE; PING",
        "CLIENT REPLY OFF; BLPOP q 0.01; SUBSCRIBE news; RESET; PING",
        "CLIENT REPLY SKIP; RESET; PING",
        "CLIENT REPLY SKIP; HELLO 3; SUBSCRIBE news; CLIENT REPLY SKIP; HELLO 2; INCR never",
        "LATENCY; LATENCY LATEST; LATENCY HISTORY command; LATENCY HISTOGRAM lolwut; LATENCY RESET; LATENCY HISTORY",
        "CLIENT REPLY; CLIENT REPLY maybe; CLIENT UNBLOCK x; CLIENT UNBLOCK 999; CLIENT UNBLOCK x y; CLIENT UNBLOCK",
        "CLIENT KILL; CLIENT KILL x; CLIENT KILL ID 0; CLIENT KILL ID 999; CLIENT KILL ID 9 ADDR; CLIENT KILL TYPE X",
        "CLIENT KILL USER x; CLIENT KILL SKIPME x; CLIENT KILL TYPE master; CLIENT KILL x y",
        "SLOWLOG; SLOWLOG GET -2; SLOWLOG GET x; SLOWLOG GET 0; SLOWLOG LEN 1; CONFIG GET slowlog-max-len",
        "CLUSTER; CLUSTER INFO; CLUSTER SLOTS; CLUSTER HELP; MULTI; CLUSTER KEYSLOT k; EXEC",
        "EVAL return(redis.pcall('CLUSTER','NODES')) 0",
        "CLIENT KILL TYPE normal; CLIENT KILL TYPE normal SKIPME no; INCR never",
    ] {
        let [ours, theirs] = servers.clients().map(|mut client| {
            client.send(&encode(&format!("{commands}; QUIT")));
            client.last_replies()
        });
        assert_eq!(ours, theirs, "{commands}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn blocked_clients_end_as_in_redis() {
    let servers = Servers::start().await;
    for wait in ["BLPOP q 0", "BLMOVE q to LEFT LEFT 0", "BZPOPMIN q 0", "WAIT 1 0"] {
        for order in
            ["UNBLOCK #", "UNBLOCK # timeout", "UNBLOCK # ERROR", "KILL ID #", "KILL @", "KILL ADDR @ USER default"]
        {
            let mut results = Vec::new();
            for (mut waiter, mut client) in servers.clients().into_iter().zip(servers.clients()) {
                let id = waiter.call("CLIENT ID").to_string();
                let order = order.replace('#', &id).replace('@', &waiter.stream.local_addr().unwrap().to_string());
                waiter.send(&encode(&format!("{wait}; QUIT")));
                until_blocked(&mut client, 1).await;
                let replies = client.pipeline(&format!("CLIENT {order}; CLIENT UNBLOCK {id}; RPUSH q job"));
                results.push(json!([replies, waiter.last_replies(), client.call("LPOP q")]));
            }
            assert_eq!(results[0], results[1], "{wait}, {order}");
        }
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn slow_log_has_the_entries_of_redis() {
    let servers = Servers::start().await;
    let [ours, theirs] = servers.clients().map(|mut client| {
        client.call("CLIENT SETNAME slow; CONFIG SET slowlog-log-slower-than 0; SLOWLOG RESET");
        for (words, bytes) in [(31, 128), (32, 129)] {
            client.call(&format!("EXISTS{}", format!(" {}", "k".repeat(bytes)).repeat(words)));
        }
        let address = client.stream.local_addr().unwrap().to_string();
        let entries = client.call("SLOWLOG GET");
        let entries = entries.as_array().unwrap().iter().map(|entry| json!([entry[3], entry[4] == address, entry[5]]));
        let most = client.call(&format!("{}SLOWLOG LEN", "PING; ".repeat(200)));
        let none = client.call("CONFIG SET slowlog-log-slower-than -1; SLOWLOG RESET; PING; SLOWLOG LEN");
        json!([Value::from_iter(entries), most, none])
    });
    assert_eq!(ours, theirs);
}
