//! The bytes of HyperLogLogs, large counts, and damaged values.

use causeway_testkit::Random;
use causeway_testkit::corpus::damaged_values;
use causeway_testkit::redis::hyperloglogs::{COUNTS, add};
use causeway_testkit::redis::is_error;

use super::{Servers, compare};

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn growing_hyperloglogs_have_the_bytes_and_counts_of_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let mut random = Random::new(Random::seed("hyperloglog"));
    for round in 0..120 {
        let element = |_| "x".repeat(random.below(20) as usize) + &random.number().to_string()[..6];
        let elements = Vec::from_iter((0..if round < 100 { 20 } else { 5_000 }).map(element)).join(" ");
        // Redis caches no count of several keys.
        let commands = [&format!("PFADD h {elements}"), "GET h", "PFCOUNT h none", "PFMERGE all h", "PFCOUNT all"];
        compare(&mut clients, &commands.map(str::to_owned), false).unwrap();
    }
    for (size, count) in COUNTS {
        clients.iter_mut().for_each(|client| add(client, "known", 0..size));
        compare(&mut clients, &["PFMERGE merged known", "GET merged"].map(str::to_owned), false).unwrap();
        assert_eq!(clients[1].call("PFCOUNT known"), count);
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn damaged_hyperloglogs_get_the_replies_of_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    for (round, value) in damaged_values("hyperloglog").take(500).enumerate() {
        for client in &mut clients {
            assert!(!is_error(&client.ask(&[b"SET", b"h", &value])));
        }
        let commands = ["PFCOUNT h", "PFCOUNT h none", "PFMERGE all h", &format!("PFADD h {round}")];
        compare(&mut clients, &commands.map(str::to_owned), false).unwrap_or_else(|why| panic!("{value:x?}: {why}"));
    }
}
