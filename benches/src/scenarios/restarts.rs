//! An old node beside a new one. Each process that adds to a number leaves a part in its record, and so does each primary of an
//! ordered database. Each start of a node that is alone in its group begins a term, as a change of the primary does.

use causeway_testkit::redis::{RedisNode, with_all};

use crate::bench::Bench;
use crate::load::{KEY, Keys, Request};
use crate::servers::redis_target;
use crate::waiting::block_on;

const CLIENTS: usize = 64;
const MEMBERS: u64 = 100;
const ORDERED: [(&str, &str); 2] = [("CAUSEWAY_REDIS_ORDERED", "0"), ("CAUSEWAY_REDIS_ORDERED_MAJORITY", "1")];

/// The writes that each start of the old node has made, with `@` for one of [`MEMBERS`] names.
const WRITES: [(&str, &str); 10] = [
    ("INCR on one counter", "INCR counter"),
    ("INCR on 100 counters", "INCR counter@"),
    ("HINCRBY", "HINCRBY sums @ 1"),
    ("ZINCRBY", "ZINCRBY board 1 @"),
    ("SET", "SET string@ value"),
    ("HSET", "HSET hash @ value"),
    ("SADD", "SADD set @"),
    ("ZADD", "ZADD ranks @ member"),
    ("LPUSH", "LPUSH list @"),
    ("XADD", "XADD stream * field @"),
];

pub(super) fn run(bench: &Bench) {
    let starts = bench.size(500, 3);
    compare(bench, &format!("{starts} restarts"), starts, &[]);
    compare(bench, &format!("{starts} terms of an ordered database"), starts, &ORDERED);
}

fn compare(bench: &Bench, age: &str, starts: u64, settings: &[(&str, &str)]) {
    let start = || block_on(RedisNode::launched(with_all(bench.build().launch(), settings)));
    let mut old = start();
    for _ in 0..starts {
        write_all(&old);
        block_on(old.process.terminate());
        old.process = block_on(old.launch.start_ready());
    }
    assert_eq!(old.client().call(&format!("ZCOUNT board {starts} {starts}")), MEMBERS);
    let new = start();
    write_all(&new);
    for (name, command) in [("the top 100", "ZREVRANGE board 0 99 WITHSCORES")].into_iter().chain(WRITES) {
        let request = || Request::resp(&command.replace('@', KEY), Keys::Uniform(MEMBERS));
        let loads = [("old", &old), ("new", &new)].map(|(name, node)| redis_target(name, node).load([request()]));
        bench.side_by_side(&format!("{name} after {age}"), CLIENTS, &loads);
    }
    assert_eq!(old.client().call("ZCARD board"), MEMBERS);
}

fn write_all(node: &RedisNode) {
    let for_each_name = |(_, command): (&str, &'static str)| {
        (0..MEMBERS).map(move |name| command.replace('@', &format!("{name:0width$}", width = KEY.len())))
    };
    node.client().call(&Vec::from_iter(WRITES.into_iter().flat_map(for_each_name)).join("; "));
}
