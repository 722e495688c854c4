//! The instructions that a server runs for one command, outside of the kernel. Unlike a time, they hardly depend on the machine.

use std::fs;
use std::process::Command;

use causeway_testkit::redis::RealRedis;
use causeway_testkit::succeed;
use tempfile::TempDir;

use super::redis::GENERATOR;
use crate::bench::Bench;
use crate::load::Target;
use crate::report::Row;
use crate::servers::{DURABLE, RespServers, VALKEY};
use crate::waiting::block_on;

/// Each read finds its key, because the writes come first.
const COMMANDS: [&str; 3] =
    ["SET key:__rand_int__ xxx", "GET key:__rand_int__", "HSET hash:__rand_int__ field __rand_int__"];

pub(super) fn run(bench: &Bench) {
    let counts = TempDir::new().unwrap();
    let file = format!("--callgrind-out-file={}/%p", counts.path().display());
    // `valkey-server` can be a script that starts the server.
    let callgrind =
        ["valgrind", "--quiet", "--tool=callgrind", "--trace-children=yes", &file].map(str::to_owned).to_vec();
    let valkey = block_on(RealRedis::start_under(&callgrind, VALKEY, &DURABLE));
    let servers = RespServers::start(bench, |launch| launch.under(callgrind.clone()), Some(valkey));
    let requests = bench.size(20_000, 200);
    for (dump, command) in (1..).zip(COMMANDS) {
        let measure = |target: &Target| {
            let process = target.processes[0].to_string();
            let load = format!("-p {} -c 64 -r 2000 -n {requests} -q {command}", target.ports[0]);
            // The first run makes the keys and fills the caches.
            for action in ["--zero", "--dump"] {
                succeed(Command::new(GENERATOR).args(load.split(' ')));
                succeed(Command::new("callgrind_control").args([action, &process]));
            }
            let profile = fs::read_to_string(counts.path().join(format!("{process}.{dump}"))).unwrap();
            let total: f64 = profile.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap().parse().unwrap();
            Row::new(target.name).with("instructions", total / requests as f64)
        };
        let case = format!("{} by 64 clients", command.split(' ').next().unwrap());
        bench.report.compare(&case, servers.targets.iter().map(measure).collect());
    }
}
