//! The scenarios.

mod attacks;
mod authentication;
mod catch_up;
mod collections;
mod commands;
mod copy;
mod distance;
mod expiry;
mod failover;
mod fan_out;
mod forwarding;
mod keys;
mod latency;
mod messages;
mod nodes;
mod overload;
mod ranked;
mod reads;
mod replicas;
mod resp;
mod restarts;
mod siblings;
mod streams;
mod tracing;
mod transfer;
mod values;
mod writes;

use anyhow::Result;

use crate::bench::Bench;

pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    pub about: &'static str,
    pub run: fn(&mut Bench) -> Result<()>,
}

/// All scenarios, in the order in which they run.
pub const SCENARIOS: &[Scenario] = &[
    Scenario { name: "reads", about: "64 clients read: one key, all keys, popular keys, no key", run: reads::run },
    Scenario { name: "writes", about: "1 to 256 clients write one key a request", run: writes::single },
    Scenario { name: "many", about: "100 keys a request, new ones and existing ones", run: writes::many },
    Scenario { name: "mixed", about: "64 clients read 95 times and write 5 times in 100", run: writes::mixed },
    Scenario { name: "redis", about: "redis-benchmark: all data types, and scripts", run: resp::run_all },
    Scenario {
        name: "messages",
        about: "deliveries to 1,000 subscribers; the delay between nodes",
        run: messages::run_all,
    },
    Scenario {
        name: "collections",
        about: "a hash and a set of a million elements: writes, DEL, expiry",
        run: collections::run_all,
    },
    Scenario {
        name: "ranked",
        about: "a sorted set of a million members; a queue after ten million jobs",
        run: ranked::run_all,
    },
    Scenario { name: "restarts", about: "a leaderboard and a counter after 300 restarts", run: restarts::run_all },
    Scenario { name: "streams", about: "64 clients add to a capped stream, or read as a group", run: streams::run_all },
    Scenario {
        name: "commands",
        about: "each Redis command on a thousand and a million elements, beside Valkey",
        run: commands::run_all,
    },
    Scenario { name: "replicas", about: "three nodes beside Valkey with two replicas", run: replicas::run_all },
    Scenario {
        name: "distance",
        about: "three nodes 20 and 80 ms apart, with clients at each",
        run: distance::run_all,
    },
    Scenario { name: "nodes", about: "writes on one or all of three nodes, until all have them", run: nodes::run_all },
    Scenario { name: "latency", about: "from acknowledgement to visible on another node", run: latency::run_all },
    Scenario { name: "catch-up", about: "a node that was away gets what it missed", run: catch_up::run_all },
    Scenario { name: "transfer", about: "the same, when it missed more than logs go back", run: transfer::run_all },
    Scenario {
        name: "failover",
        about: "a killed server and a partition, beside Valkey with Sentinel",
        run: failover::run_all,
    },
    Scenario {
        name: "forwarding",
        about: "ordered databases: 20 ms apart beside Valkey, and beside local ones",
        run: forwarding::run_all,
    },
    Scenario { name: "copy", about: "a million keys from Valkey to a node, and back", run: copy::run_all },
    Scenario { name: "fan-out", about: "what an op costs with 3 to 50 nodes, and idle nodes", run: fan_out::run_all },
    Scenario {
        name: "keys",
        about: "ten thousand to ten million keys: reads, memory, start, disk",
        run: keys::run_all,
    },
    Scenario { name: "expiry", about: "a million values come and expire: memory, disk, listing", run: expiry::run_all },
    Scenario { name: "siblings", about: "reads of a key with 1 to 64 siblings", run: siblings::run_all },
    Scenario { name: "values", about: "values of 16 B to 1 MiB, read and written", run: values::run_all },
    Scenario { name: "overload", about: "ten times what a node can take, and after it", run: overload::run_all },
    Scenario {
        name: "attacks",
        about: "clients that behave, beside floods and slow connections",
        run: attacks::run_all,
    },
    Scenario {
        name: "authentication",
        about: "three nodes with and without a secret, clients with and without tokens",
        run: authentication::run_all,
    },
    Scenario { name: "tracing", about: "reads and writes with and without traces", run: tracing::run_all },
];
