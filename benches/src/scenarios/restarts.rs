//! Old counters and scores beside new ones. Each process that adds to a counter or a score leaves a part in its record.

use causeway_testkit::redis::RedisNode;

use crate::bench::Bench;
use crate::load::{KEY, Keys, Request};
use crate::servers::redis_target;
use crate::waiting::block_on;

const CLIENTS: usize = 64;
const MEMBERS: u64 = 100;

pub(super) fn run(bench: &Bench) {
    let restarts = bench.size(300, 3);
    let mut node = block_on(RedisNode::launched(bench.build().launch()));
    for _ in 0..restarts {
        increment_all(&node, "old");
        block_on(node.process.terminate());
        node.process = block_on(node.launch.start_ready());
    }
    increment_all(&node, "new");
    assert_eq!(node.client().call(&format!("ZCOUNT old-board {restarts} {restarts}")), MEMBERS);
    let commands = [
        ("the top 100", "ZREVRANGE @-board 0 99 WITHSCORES".to_owned()),
        ("ZINCRBY", format!("ZINCRBY @-board 1 {KEY}")),
        ("INCR", "INCR @-counter".to_owned()),
    ];
    for (name, command) in commands {
        let request = |age| Request::resp(&command.replace('@', age), Keys::Uniform(MEMBERS));
        let loads = ["old", "new"].map(|age| redis_target(age, &node).load([request(age)]));
        bench.side_by_side(&format!("{name} after {restarts} restarts"), CLIENTS, &loads);
    }
    assert_eq!(node.client().call("ZCARD old-board"), MEMBERS);
}

/// Adds 1 to each score and to the counter of this age.
fn increment_all(node: &RedisNode, age: &'static str) {
    redis_target(age, node).fill(&format!("ZINCRBY {age}-board 1 {KEY}"), MEMBERS).unwrap();
    node.client().call(&format!("INCR {age}-counter"));
}
