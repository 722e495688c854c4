//! The scenarios.

mod attacks;
mod catch_up;
mod collections;
mod commands;
mod copy;
mod expiry;
mod failover;
mod fan_out;
mod features;
mod forwarding;
mod keys;
mod latency;
mod messages;
mod overload;
mod ranked;
mod reads;
mod replicas;
mod resp;
mod streams;
mod writes;

use anyhow::Result;

use crate::bench::Bench;

pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    pub about: &'static str,
    pub run: fn(&Bench) -> Result<()>,
}

const fn scenario(name: &'static str, about: &'static str, run: fn(&Bench) -> Result<()>) -> Scenario {
    Scenario { name, about, run }
}

/// All scenarios, in the order in which they run.
pub const SCENARIOS: &[Scenario] = &[
    scenario("reads", "64 clients read: one key, all keys, popular keys, no key", reads::run_all),
    scenario("writes", "1 to 256 clients write one key a request", writes::single),
    scenario("many", "100 keys a request, new ones and existing ones", writes::many),
    scenario("mixed", "64 clients read 95 times and write 5 times in 100", writes::mixed),
    scenario("redis", "redis-benchmark: all data types, and scripts", resp::run_all),
    scenario("caches", "SET in a cache database, beside Valkey without a log; with a slow disk", resp::caches),
    scenario("messages", "deliveries to 1,000 subscribers; the delay between nodes", messages::run_all),
    scenario("collections", "a hash and a set of a million elements: writes, DEL, expiry", collections::run_all),
    scenario("ranked", "a sorted set of a million members; a queue after ten million jobs", ranked::run_all),
    scenario("restarts", "a leaderboard and a counter after 300 restarts", ranked::restarts),
    scenario("streams", "64 clients add to a capped stream, or read as a group", streams::run_all),
    scenario("commands", "each Redis command on a thousand and a million elements, beside Valkey", commands::run_all),
    scenario("replicas", "three nodes beside Valkey with two replicas", replicas::beside_valkey),
    scenario("distance", "three nodes 20 and 80 ms apart, with clients at each", latency::distance),
    scenario("nodes", "writes on one or all of three nodes, until all have them", replicas::beside_etcd),
    scenario("latency", "from acknowledgement to visible on another node", latency::run_all),
    scenario("catch-up", "a node that was away gets what it missed", catch_up::by_ops),
    scenario("transfer", "the same, when it missed more than logs go back", catch_up::by_transfer),
    scenario("failover", "a killed server and a partition, beside Valkey with Sentinel", failover::run_all),
    scenario(
        "forwarding",
        "ordered databases: 20 ms apart beside Valkey; beside local ones and etcd",
        forwarding::run_all,
    ),
    scenario("copy", "a million keys from Valkey to a node, and back", copy::run_all),
    scenario("fan-out", "what an op costs with 3 to 50 nodes, and idle nodes", fan_out::run_all),
    scenario("keys", "ten thousand to ten million keys: reads, memory, start, disk", keys::run_all),
    scenario("expiry", "a million values come and expire: memory, disk, listing", expiry::run_all),
    scenario("siblings", "reads of a key with 1 to 64 siblings", reads::siblings),
    scenario("values", "values of 16 B to 1 MiB, read and written", writes::values),
    scenario("overload", "ten times what a node can take, and after it", overload::run_all),
    scenario("attacks", "clients that behave, beside floods and slow connections", attacks::run_all),
    scenario(
        "authentication",
        "three nodes with and without a secret, clients with and without tokens",
        features::authentication,
    ),
    scenario("tracing", "reads and writes with and without traces", features::tracing),
];
