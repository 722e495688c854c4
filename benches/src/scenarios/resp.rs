//! The Redis protocol, compared with Redis and Valkey. The load generator is `redis-benchmark`.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::bench::Bench;
use crate::comparison::settle;
use crate::process::{free_ports, own_cpu_seconds};
use crate::report::Row;
use crate::systems::causeway::Launch;
use crate::systems::{Shape, System, installed, redis};
use crate::usage::Usage;

const GENERATOR: &str = "redis-benchmark";
/// The generator takes a number of requests and no time. A measurement has about so many a second without a pipeline.
const REQUESTS_PER_SECOND: f64 = 50_000.0;

#[derive(Clone, Copy)]
struct RespLoad {
    command: &'static str,
    keys: u64,
    clients: u64,
    pipeline: u64,
    requests: u64,
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    if installed(GENERATOR).is_none() {
        return Ok(());
    }
    let (directory, port) = (bench.directory()?, free_ports(1)?[0]);
    let launch = Launch::alone(&directory)?.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}"));
    let node = launch.start(&bench.options.binary)?;
    let mut systems = vec![System { name: "causeway", processes: vec![node.process], ports: vec![port] }];
    systems.extend(redis::start_all(&directory, Shape::of(100))?);
    for keys in [1, bench.size(100_000, 100)] {
        for command in ["SET", "GET"] {
            // Reaches all but 0.1 % of the keys.
            let warm_up = RespLoad { command, keys, clients: 64, pipeline: 16, requests: 7 * keys };
            systems.iter().try_for_each(|system| measure(system, warm_up, &mut Row::default()))?;
            for (clients, pipeline, speed_up) in [(64, 1, 1.0), (256, 1, 1.0), (64, 16, 8.0)] {
                let requests = (REQUESTS_PER_SECOND * speed_up * bench.options.seconds) as u64;
                compare(bench, &systems, RespLoad { command, keys, clients, pipeline, requests })?;
            }
        }
    }
    Ok(())
}

fn compare(bench: &mut Bench, systems: &[System], load: RespLoad) -> Result<()> {
    let RespLoad { command, keys, clients, pipeline, .. } = load;
    let case = format!("{command} of {keys} keys by {clients} clients in pipelines of {pipeline}");
    if !bench.wants(&case) {
        return Ok(());
    }
    let mut rows: Vec<Row> = systems.iter().map(|system| Row::new(system.name)).collect();
    for _ in 0..bench.options.rounds {
        for (system, row) in systems.iter().zip(&mut rows) {
            measure(system, load, row)?;
            settle(bench, &system.ids())?;
        }
    }
    bench.report.compare(&case, rows);
    Ok(())
}

fn measure(system: &System, load: RespLoad, row: &mut Row) -> Result<()> {
    let (RespLoad { command, keys, clients, pipeline, requests }, port) = (load, system.ports[0]);
    let line = format!("-p {port} -c {clients} -d 64 -t {command} -r {keys} -P {pipeline} -n {requests} --csv");
    let (before, own) = (Usage::of(&system.ids())?, own_cpu_seconds()?);
    let output = Command::new(GENERATOR).args(line.split(' ')).output()?;
    // The generator ends at the first error reply.
    ensure!(output.status.success(), "{GENERATOR} {line}: {}", String::from_utf8_lossy(&output.stderr));
    let table = String::from_utf8(output.stdout)?.replace('"', "");
    let (names, values) = table.trim().split_once('\n').context("no result")?;
    for (metric, column) in [("ops/s", "rps"), ("p50 ms", "p50_latency_ms"), ("p99 ms", "p99_latency_ms")] {
        let (_, value) = names.split(',').zip(values.split(',')).find(|(name, _)| *name == column).context(column)?;
        row.add(metric, value.parse()?);
    }
    Usage::of(&system.ids())?.report(&before, requests, row);
    row.add("load's CPU µs/op", (own_cpu_seconds()? - own) * 1e6 / requests as f64);
    Ok(())
}
