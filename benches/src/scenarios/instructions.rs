//! The instructions that a server runs for one command, outside of the kernel. Unlike a time, they hardly depend on the machine.

use std::fs;
use std::process::Command;

use causeway_testkit::redis::shards::as_shard;
use causeway_testkit::redis::{RealRedis, RedisNode, SESSIONS};
use causeway_testkit::succeed;
use tempfile::TempDir;

use super::redis::GENERATOR;
use crate::bench::Bench;
use crate::load::Target;
use crate::report::Row;
use crate::servers::{DURABLE, RespServers, VALKEY, redis_target};
use crate::waiting::block_on;

/// Each read finds its key, because the writes come first.
const COMMANDS: [&str; 3] =
    ["SET key:__rand_int__ xxx", "GET key:__rand_int__", "HSET hash:__rand_int__ field __rand_int__"];
const SESSION_COMMANDS: [&str; 2] = ["SETEX key:__rand_int__ 3600 __rand_int__", "GET key:__rand_int__"];

/// Runs servers under Callgrind, and reads its counts.
struct Callgrind {
    counts: TempDir,
    requests: u64,
}

impl Callgrind {
    fn command(&self) -> Vec<String> {
        let file = format!("--callgrind-out-file={}/%p", self.counts.path().display());
        // `valkey-server` can be a script that starts the server.
        ["valgrind", "--quiet", "--tool=callgrind", "--trace-children=yes", &file].map(str::to_owned).to_vec()
    }

    /// Measures a command. `dump` counts the measurements of this server, from 1.
    fn measure(&self, target: &Target, command: &str, dump: usize) -> Row {
        let process = target.processes[0].to_string();
        let load = format!("-p {} -c 64 -r 2000 -n {} -q {command}", target.ports[0], self.requests);
        // The first run makes the keys and fills the caches.
        for action in ["--zero", "--dump"] {
            succeed(Command::new(GENERATOR).args(load.split(' ')));
            succeed(Command::new("callgrind_control").args([action, &process]));
        }
        let profile = fs::read_to_string(self.counts.path().join(format!("{process}.{dump}"))).unwrap();
        let total: f64 = profile.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap().parse().unwrap();
        Row::new(target.name).with("instructions", total / self.requests as f64)
    }

    fn compare(&self, bench: &Bench, targets: &[Target], commands: &[&str], case: &str) {
        for (dump, command) in (1..).zip(commands).filter(|_| bench.wants(case)) {
            let rows = targets.iter().map(|target| self.measure(target, command, dump)).collect();
            bench.report.compare(&format!("{} {case}", command.split(' ').next().unwrap()), rows);
        }
    }
}

pub(super) fn run(bench: &Bench) {
    let callgrind = Callgrind { counts: TempDir::new().unwrap(), requests: bench.size(20_000, 200) };
    let valkey = block_on(RealRedis::start_under(&callgrind.command(), VALKEY, &DURABLE));
    let servers = RespServers::start(bench, |launch| launch.under(callgrind.command()), Some(valkey));
    callgrind.compare(bench, &servers.targets, &COMMANDS, "by 64 clients");
    drop(servers);

    let launch = || bench.build().launch().under(callgrind.command());
    let nodes = [launch().with(SESSIONS.0, SESSIONS.1), launch()].map(|launch| block_on(RedisNode::launched(launch)));
    let targets = [redis_target("session database", &nodes[0]), redis_target("local database", &nodes[1])];
    callgrind.compare(bench, &targets, &SESSION_COMMANDS, "of a session");
    drop(nodes);

    let nodes =
        ["32", "2"].map(|threads| block_on(RedisNode::launched(launch().with("TOKIO_WORKER_THREADS", threads))));
    let targets = [redis_target("32 serving threads", &nodes[0]), redis_target("2 serving threads", &nodes[1])];
    callgrind.compare(bench, &targets, &COMMANDS[..1], "on a larger machine");
    drop(nodes);

    // The only shard checks each key as any other shard does.
    let nodes = [as_shard(launch(), 0, &[1]), launch()].map(|launch| block_on(RedisNode::launched(launch)));
    let targets = [redis_target("with a map", &nodes[0]), redis_target("without a map", &nodes[1])];
    callgrind.compare(bench, &targets, &COMMANDS[..2], "at a shard");
}
