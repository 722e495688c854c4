//! Random choices are uniform, whatever the names look like.

use std::collections::BTreeMap;

use causeway_testkit::redis::{Client, RedisNode, strings};
use itertools::Itertools;

const DRAWS: usize = 2_000;

fn draw(client: &mut Client, command: &str, draws: usize) -> Vec<String> {
    strings(&client.pipeline(&vec![command; draws].join("; ")).into())
}

/// The names are the numbers below `size`, and `zoe`. Each bound fails for a uniform choice less than once in a billion runs.
fn expect_uniform(drawn: &[String], size: usize) {
    let mut quarters = BTreeMap::new();
    for number in drawn.iter().filter_map(|name| name.parse::<usize>().ok()) {
        *quarters.entry(4 * number / size).or_insert(0) += 1;
    }
    assert!(quarters.len() == 4 && quarters.values().all(|count| (370..630).contains(count)), "{quarters:?}");
    let most = drawn.iter().counts().into_values().max().unwrap();
    assert!(most < 45, "one name was drawn {most} times");
}

#[tokio::test]
async fn elements_are_drawn_uniformly() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for size in [200, 511, 512, 5_000] {
        let names = || (0..size).map(|number| number.to_string()).chain(["zoe".to_owned()]);
        client.call("FLUSHALL");
        client.call_in_batches("SADD set", names());
        client.call_in_batches("HSET hash", names().map(|name| format!("{name} v")));
        client.call_in_batches("ZADD scores", names().map(|name| format!("1 {name}")));
        for command in ["SRANDMEMBER set", "HRANDFIELD hash", "ZRANDMEMBER scores"] {
            expect_uniform(&draw(&mut client, command, DRAWS), size);
            expect_uniform(&strings(&client.call(&format!("{command} -{DRAWS}"))), size);
        }
    }
    let popped = draw(&mut client, "SPOP set", DRAWS);
    expect_uniform(&popped, 5_000);
    let rest = strings(&client.call("SPOP set 2000")).into_iter().chain(draw(&mut client, "SPOP set", 1_001));
    assert_eq!((popped.into_iter().chain(rest).unique().count(), client.call("EXISTS set")), (5_001, 0.into()));
}

#[tokio::test]
async fn any_key_can_be_the_random_key() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert!(client.call("SELECT 1; SET other 1; SELECT 0; RANDOMKEY").is_null());
    client.call("MSET k 1 kü 1 küü 1");
    assert_eq!(draw(&mut client, "RANDOMKEY", 100).into_iter().sorted().dedup().join(" "), "k kü küü");
    // The three keys above would attract two thirds of the draws. Without them, the check fails less than once in a billion runs.
    client.call("SELECT 2");
    client.call_in_batches("MSET", (0..10_000).map(|number| format!("key:{number:04} 1")));
    let drawn = draw(&mut client, "RANDOMKEY", 300);
    assert_eq!(drawn.iter().filter_map(|key| key.strip_prefix("key:")?.chars().next()).unique().count(), 10);
}
