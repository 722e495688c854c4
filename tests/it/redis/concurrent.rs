//! Clients of different nodes write the same keys at the same moment, in a healthy cluster.
//!
//! Such writes are usually concurrent, but one may reach the other's node first. The tests accept both orders.

use causeway_testkit::redis::{Client, cluster, encode, expect_everywhere, is_error, number, strings, until_newer};
use causeway_testkit::sized;
use serde_json::{Value, json};

fn key_count() -> usize {
    sized(20, 100)
}

/// Sends each client's commands before it reads any reply. Returns the last reply of each client.
fn race<const N: usize>(mut racers: [(&mut Client, &str); N]) -> [Value; N] {
    racers.iter_mut().for_each(|(client, commands)| client.send(&encode(commands)));
    racers.map(|(client, commands)| {
        let mut replies: Vec<_> = commands.split("; ").map(|_| client.reply()).collect();
        assert!(!replies.iter().any(is_error), "{commands}: {replies:?}");
        replies.pop().unwrap()
    })
}

/// Returns the commands once for each key, with its number in place of `#`.
fn for_each_key(commands: &str) -> impl Iterator<Item = String> {
    (0..key_count()).map(move |key| commands.replace('#', &key.to_string()))
}

fn for_all_keys(commands: &str) -> String {
    for_each_key(commands).collect::<Vec<_>>().join("; ")
}

fn race_for_each_key(here: &mut Client, commands_here: &str, there: &mut Client, commands_there: &str) {
    for (commands_here, commands_there) in for_each_key(commands_here).zip(for_each_key(commands_there)) {
        race([(&mut *here, &commands_here), (&mut *there, &commands_there)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn harvests_add_up_to_the_increments() {
    const INCREMENTS: usize = 20;
    let harvests = sized(50, 300) as u64;
    let (cluster, ports) = cluster(&[]).await;
    let [mut counting, mut harvesting, _] = ports.map(Client::connect);
    let (increments, mut harvested) = (["INCR n"; INCREMENTS].join("; "), 0);
    for round in 0..harvests {
        harvested += number(&race([(&mut counting, &increments), (&mut harvesting, "GETDEL n")])[1]);
        if round % 10 == 0 {
            // Some harvests must find something, however slow replication is.
            counting.call("WAIT 2 0");
        }
    }
    cluster.until_converged().await;
    assert!(harvested > 0);
    assert_eq!(harvested + number(&harvesting.call("GETDEL n")), harvests * INCREMENTS as u64);
    expect_everywhere(&cluster, ports, "EXISTS n", json!([0])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn increments_of_all_nodes_count_on_top_of_a_set() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut first, mut second, mut third] = ports.map(Client::connect);
    first.call("SET n 0; HSET h n 0; WAIT 2 0");
    let increments = ["INCR n; HINCRBY h n 1"; 10].join("; ");
    let rounds = sized(30, 200);
    for _ in 0..rounds {
        race([&mut first, &mut second, &mut third].map(|client| (client, &*increments)));
    }
    let sum = (3 * 10 * rounds).to_string();
    expect_everywhere(&cluster, ports, "GET n; HGET h n", json!([sum, sum])).await;
    assert_eq!(cluster.api(0).status().await["conflicts"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn expire_is_not_lost_to_a_concurrent_write() {
    const END: i64 = 9_000_000_000;
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    there.call(&for_all_keys("HSET h# a 1; INCR n#; SADD s# x"));
    // Sessions get an expiry, a later one, and none.
    for (renewal, end) in [("EXPIREAT @ 9000000000", END), ("EXPIREAT @ 90000000000", 10 * END), ("PERSIST @", -1)] {
        cluster.until_converged().await;
        let renewals = ["h#", "n#", "s#"].map(|key| renewal.replace('@', key)).join("; ");
        race_for_each_key(&mut here, &renewals, &mut there, "HSET h# b 2; INCR n#; SADD s# y");
        let reads = for_all_keys("EXPIRETIME h#; EXPIRETIME n#; EXPIRETIME s#");
        expect_everywhere(&cluster, ports, &reads, json!(vec![end; 3 * key_count()])).await;
    }
    expect_everywhere(&cluster, ports, &for_all_keys("GET n#"), json!(vec!["4"; key_count()])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_elements_do_not_return_with_a_concurrent_write() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    there.call(&for_all_keys("HSET h# user ann role admin; SADD s# ann bob"));
    cluster.until_converged().await;
    race_for_each_key(&mut here, "DEL h# s#", &mut there, "HSET h# new 1; SADD s# new");
    cluster.until_converged().await;
    for mut client in ports.map(Client::connect) {
        for names in client.pipeline(&for_all_keys("HKEYS h#; SMEMBERS s#")) {
            assert!(strings(&names).iter().all(|name| name == "new"), "{names}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn overwritten_field_does_not_return_when_an_expiry_passes() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    here.call(&for_all_keys("HSET s# role admin"));
    cluster.until_converged().await;
    race_for_each_key(&mut here, "HSET s# seen 1; EXPIRE s# 9000", &mut there, "HSET s# role guest; PEXPIRE s# 300");
    let last_end = there.time_ms() + 300;
    cluster.until_converged().await;
    for mut client in ports.map(Client::connect) {
        client.until_after(last_end).await;
        for role in client.pipeline(&for_all_keys("HGET s# role")) {
            assert!(role == "guest" || role.is_null(), "{role}");
        }
    }
}

/// Only a partition makes sure which write is the newer one.
#[tokio::test(flavor = "multi_thread")]
async fn older_string_is_not_shown_when_the_newer_expires() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    cluster.isolate(2);
    here.call("SET k old");
    until_newer(&mut there, &mut here).await;
    there.call("SET k new PX 300");
    let end = there.time_ms() + 300;
    for mut client in ports.map(Client::connect) {
        client.until_after(end).await;
    }
    expect_everywhere(&cluster, ports, "GET k; KEYS *", json!([null, []])).await;
    assert_eq!(cluster.api(1).read("k").await.as_deref(), Some("old"), "over HTTP, each sibling has its own expiry");
}
