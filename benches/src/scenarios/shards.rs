//! The same commands on one, two and four shards of one node each.

use std::time::Duration;

use causeway_testkit::redis::Client;
use causeway_testkit::redis::shards::{ShardSet, owner_of};

use crate::bench::Bench;
use crate::report::Row;
use crate::waiting::block_on;

const VALUE_BYTES: usize = 200;
/// A client of Redis Cluster splits its pipeline among the shards.
const PIPELINE_KEYS: usize = 1_000;

pub(super) fn run(bench: &Bench) {
    let keys = bench.size(1_000_000, 2_000) as usize;
    let rows = [("4 shards", 4), ("2 shards", 2), ("1 shard", 1)].map(|(name, count)| {
        let set = block_on(ShardSet::start_with(count, || bench.build().launch()));
        write_and_read(&set.ports, keys);
        let cpu_time = set.nodes.iter().map(|node| node.process.cpu_time()).max().unwrap_or(Duration::ZERO);
        let disk_bytes = set.nodes.iter().filter_map(|node| block_on(node.process.api.metric("causeway_disk_bytes")));
        Row::new(name).with("CPU s", cpu_time.as_secs_f64()).with("disk MB", disk_bytes.fold(0.0, f64::max) / 1e6)
    });
    bench.report.compare(&format!("the busiest node after SET and GET of {keys} keys"), rows.into());
}

fn write_and_read(ports: &[u16], keys: usize) {
    let mut clients = Vec::from_iter(ports.iter().copied().map(Client::connect));
    let mut random = fastrand::Rng::with_seed(0);
    for first in (0..keys).step_by(PIPELINE_KEYS) {
        let mut pipelines = vec![Vec::new(); ports.len()];
        for key in (first..first + PIPELINE_KEYS).map(|at| format!("key:{at}")) {
            let value = String::from_iter((0..VALUE_BYTES).map(|_| random.alphanumeric()));
            pipelines[owner_of(key.as_bytes(), ports.len())].push(format!("SET {key} {value}; GET {key}"));
        }
        for (client, commands) in clients.iter_mut().zip(pipelines) {
            client.call(&commands.join("; "));
        }
    }
}
