//! Old nodes beside new ones. Each process that adds to a number leaves a counter shard in its record, and so does each primary of an
//! ordered database.

use std::time::Duration;

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode};

use crate::bench::Bench;
use crate::load::{KEY, Keys, Request, Target};
use crate::servers::{NODES, RespCluster, redis_target};
use crate::waiting::block_on;

const CLIENTS: usize = 64;
const MEMBERS: u64 = 100;

/// The writes that the old node makes in each of its lives, with `@` for one of [`MEMBERS`] names.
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
    let times = bench.size(500, 3);
    after_restarts(bench, times);
    after_changes_of_the_primary(bench, times);
}

fn after_restarts(bench: &Bench, restarts: u64) {
    let start = || block_on(RedisNode::launched(bench.build().launch()));
    let mut old = start();
    for _ in 0..restarts {
        write_all(old.port);
        block_on(old.process.terminate());
        old.process = block_on(old.launch.start_ready());
    }
    let new = start();
    compare(bench, restarts, "restarts", [redis_target("old", &old), redis_target("new", &new)]);
}

fn after_changes_of_the_primary(bench: &Bench, changes: u64) {
    let start = |name| RespCluster::start(&bench.build().named(name), Duration::ZERO, &[ORDERED, MAJORITY]);
    let old = start("old");
    for _ in 0..changes {
        let primary = old.primary();
        write_all(old.target.ports[primary]);
        let api = old.cluster.api(primary);
        block_on(api.set_draining(true));
        block_on(until_primary_among(&old.cluster, &Vec::from_iter((0..NODES).filter(|node| *node != primary))));
        block_on(api.set_draining(false));
    }
    let new = start("new");
    compare(bench, changes, "changes of the primary", [old.at(old.primary()), new.at(new.primary())]);
}

/// The first target has had all writes so many times, with an event in between.
fn compare(bench: &Bench, times: u64, events: &str, targets: [Target; 2]) {
    let old = || Client::connect(targets[0].ports[0]);
    assert_eq!(old().call(&format!("ZCOUNT board {times} {times}")), MEMBERS);
    write_all(targets[1].ports[0]);
    for (name, command) in [("the top 100", "ZREVRANGE board 0 99 WITHSCORES")].into_iter().chain(WRITES) {
        let loads = targets
            .each_ref()
            .map(|target| target.load([Request::resp(&command.replace('@', KEY), Keys::Uniform(MEMBERS))]));
        bench.side_by_side(&format!("{name} after {times} {events}"), CLIENTS, &loads);
    }
    assert_eq!(old().call("ZCARD board"), MEMBERS);
}

fn write_all(port: u16) {
    let for_each_name = |(_, command): (&str, &'static str)| {
        (0..MEMBERS).map(move |name| command.replace('@', &format!("{name:0width$}", width = KEY.len())))
    };
    Client::connect(port).call(&Vec::from_iter(WRITES.into_iter().flat_map(for_each_name)).join("; "));
}
