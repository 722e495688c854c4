//! The Redis protocol, compared with Redis, Valkey and Kvrocks. The load generator is `redis-benchmark`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::bench::{BASELINE, Bench};
use crate::comparison::settle;
use crate::load::KEY;
use crate::process::own_cpu_seconds;
use crate::report::Row;
use crate::systems::causeway::Launch;
use crate::systems::{Shape, System, installed, redis};
use crate::usage::Usage;

const GENERATOR: &str = "redis-benchmark";
/// The generator replaces this with a random number of twelve digits.
const RANDOM: &str = "__rand_int__";
/// The generator takes a number of requests and no time. A trial with this many in each place of a pipeline gives the
/// number for a system's first round, and each round gives it for the next.
const TRIAL_REQUESTS: u64 = 2_000;

#[derive(Clone, Copy)]
struct RespClients {
    connections: u64,
    pipeline: u64,
}

const CLIENTS: RespClients = RespClients { connections: 64, pipeline: 1 };

/// Scripts that count hits in a fixed window, with the commands of Flask-Limiter and of rate-limit-redis.
const LIMITERS: [(&str, &str); 2] = [
    (
        "INCRBY",
        "local hits = redis.call('INCRBY', KEYS[1], 1)
         if hits == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
         return hits",
    ),
    (
        "PTTL and INCR",
        "local left = redis.call('PTTL', KEYS[1])
         if left > 0 then return {redis.call('INCR', KEYS[1]), left} end
         redis.call('SET', KEYS[1], 1, 'PX', ARGV[1])
         return {1, tonumber(ARGV[1])}",
    ),
];

/// A command to measure, and the data that it needs.
#[derive(Clone)]
struct RespLoad {
    name: String,
    command: String,
    /// Each [`RANDOM`] in the command is below this.
    range: u64,
    /// A command that writes the data, and the number of keys or elements to write with it.
    fill: (String, u64),
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    if installed(GENERATOR).is_none() {
        return Ok(());
    }
    let mut systems = vec![start_node("causeway", &bench.directory()?, &bench.options.binary)?];
    if let Some(binary) = bench.options.baseline.clone() {
        systems.push(start_node(BASELINE, &bench.directory()?, &binary)?);
    }
    systems.extend(redis::start_all(&bench.directory()?, Shape::of(100))?);
    systems.extend(redis::start_kvrocks(&bench.directory()?)?);

    let (many, few) = (bench.size(100_000, 100), bench.size(10_000, 100));
    for load in [strings(1), strings(many)].concat() {
        for clients in [CLIENTS, RespClients { connections: 256, ..CLIENTS }, RespClients { pipeline: 16, ..CLIENTS }] {
            compare(bench, &systems, &load, clients)?;
        }
    }
    for load in small_keys(few).iter().chain(&large_keys(many)) {
        compare(bench, &systems, load, CLIENTS)?;
    }
    for load in [sorted_sets(few, many), bitmaps()].into_iter().flatten().chain([hyperloglog()]) {
        compare(bench, &systems, &load, CLIENTS)?;
    }
    compare_queues(bench, &systems)?;
    for (name, script) in LIMITERS {
        compare(bench, &systems, &limiter(&systems[0], name, script, few)?, CLIENTS)?;
    }
    Ok(())
}

pub(super) fn start_node(name: &'static str, directory: &Path, binary: &Path) -> Result<System> {
    let (launch, port) = Launch::alone(directory)?.with_redis_port()?;
    Ok(System { name, processes: vec![launch.start(binary)?.process], ports: vec![port] })
}

fn strings(keys: u64) -> [RespLoad; 2] {
    let value = "v".repeat(64);
    let fill = (format!("MSET{}", format!(" key:000{KEY} {value}").repeat(100)), keys);
    let target = if keys == 1 { "one string" } else { "many strings" };
    [("SET", format!("SET key:{RANDOM} {value}")), ("GET", format!("GET key:{RANDOM}"))].map(|(name, command)| {
        RespLoad { name: format!("{name} on {target}"), command, range: keys, fill: fill.clone() }
    })
}

/// A value of 32 bytes that differs in nearly every request. Kvrocks writes nothing for a field that stays the same.
fn changing_value() -> String {
    format!("{}{RANDOM}", "v".repeat(32 - RANDOM.len()))
}

/// Nearly every `SADD` adds a new member. Redis writes nothing for a member that exists.
fn small_keys(keys: u64) -> [RespLoad; 4] {
    let value = Shape::of(keys).value();
    let fields: String = (0..10).map(|field| format!(" field{field} {value}")).collect();
    let hashes = format!("HSET hash:000{KEY}{fields}");
    [
        ("INCR on many counters", format!("INCR counter:{RANDOM}"), format!("INCR counter:000{KEY}")),
        ("HSET on many hashes", format!("HSET hash:{RANDOM} field3 {}", changing_value()), hashes.clone()),
        ("HGETALL on many hashes", format!("HGETALL hash:{RANDOM}"), hashes),
        ("SADD on many sets", format!("SADD set:{RANDOM} {RANDOM}"), format!("SADD set:000{KEY} first")),
    ]
    .map(|(name, command, fill)| RespLoad { name: name.to_owned(), command, range: keys, fill: (fill, keys) })
}

fn large_keys(elements: u64) -> [RespLoad; 3] {
    let value = Shape::of(elements).value();
    [
        RespLoad {
            name: "INCR on one counter".to_owned(),
            command: "INCR counter".to_owned(),
            range: 1,
            fill: ("INCR counter".to_owned(), 1),
        },
        RespLoad {
            name: "HSET on one large hash".to_owned(),
            command: format!("HSET hash {RANDOM} {}", changing_value()),
            range: elements,
            fill: (format!("HSET hash{}", format!(" 000{KEY} {value}").repeat(100)), elements),
        },
        RespLoad {
            name: "SADD on one large set".to_owned(),
            command: format!("SADD set {RANDOM}"),
            range: 1_000_000_000,
            fill: (format!("SADD set{}", format!(" 000{KEY}").repeat(100)), elements),
        },
    ]
}

/// Nearly every `ZADD` changes the score of an existing member.
fn sorted_sets(keys: u64, members: u64) -> [RespLoad; 2] {
    [
        RespLoad {
            name: "ZADD on many sorted sets".to_owned(),
            command: format!("ZADD zset:{RANDOM} {RANDOM} member3"),
            range: keys,
            fill: ((0..10).fold(format!("ZADD zset:000{KEY}"), |text, it| format!("{text} {it} member{it}")), keys),
        },
        RespLoad {
            name: "ZADD on one large sorted set".to_owned(),
            command: format!("ZADD zset {RANDOM} {RANDOM}"),
            range: members,
            fill: (format!("ZADD zset{}", format!(" 0 000{KEY}").repeat(100)), members),
        },
    ]
}

/// Unlike `SETBIT`, each increment changes the string. The generator's numbers begin with zeros, which no offset may.
fn bitmaps() -> [RespLoad; 2] {
    [("1 KB", 1_000), ("1 MB", 1_000_000)].map(|(size, bytes)| RespLoad {
        name: format!("BITFIELD on one string of {size}"),
        command: format!("BITFIELD bits{bytes} INCRBY u16 0 1"),
        range: 1,
        fill: (format!("SETBIT bits{bytes} {} 1", 8 * bytes - 1), 1),
    })
}

/// The filled HyperLogLog is dense, and so has its full size.
fn hyperloglog() -> RespLoad {
    let command = format!("PFADD visitors {RANDOM}");
    RespLoad {
        name: "PFADD on one HyperLogLog of 12 KB".to_owned(),
        fill: (format!("PFADD visitors{}", format!(" {KEY}").repeat(100)), 5_000),
        command,
        range: 1_000_000_000,
    }
}

fn compare_queues(bench: &mut Bench, systems: &[System]) -> Result<()> {
    /// No system pops more in a second.
    const MAX_POPS: f64 = 200_000.0;
    let push = format!("LPUSH queue {}", changing_value());
    let load =
        RespLoad { name: "LPUSH on one list".to_owned(), command: push.clone(), range: 1_000_000, fill: (push, 1) };
    compare(bench, systems, &load, CLIENTS)?;
    let jobs = (MAX_POPS * bench.options.seconds) as u64 * bench.options.rounds as u64 + 10 * TRIAL_REQUESTS;
    let fill = (format!("LPUSH jobs{}", format!(" {}{KEY}", "v".repeat(32 - KEY.len())).repeat(100)), jobs);
    let load = RespLoad { name: "RPOP on one list".to_owned(), command: "RPOP jobs".to_owned(), range: 1, fill };
    // A pop from an empty list writes nothing.
    compare(bench, systems, &load, CLIENTS)?
        .into_iter()
        .try_for_each(|port| redis::expect_number(port, "EXISTS jobs", 1))
}

/// `node` tells the script's hash, which is the same on all systems.
fn limiter(node: &System, name: &str, script: &str, keys: u64) -> Result<RespLoad> {
    // Spaces would separate the words of the command.
    let load = format!("SCRIPT LOAD {}", script.replace(' ', "\t"));
    let hash: String = serde_json::from_value(redis::call(node.ports[0], &load)?)?;
    Ok(RespLoad {
        name: format!("a limiter's script with {name} on many counters"),
        command: format!("EVALSHA {hash} 1 {hash:.4}:{RANDOM} 3600000"),
        range: keys,
        fill: (load, 1),
    })
}

/// Returns the ports of the systems that took part.
fn compare(bench: &mut Bench, systems: &[System], load: &RespLoad, clients: RespClients) -> Result<Vec<u16>> {
    let case = match clients {
        RespClients { connections, pipeline: 1 } => format!("{} by {connections} clients", load.name),
        RespClients { connections, pipeline } => format!("{} by {connections} pipelines of {pipeline}", load.name),
    };
    if !bench.wants(&case) {
        return Ok(Vec::new());
    }
    let mut entrants = Vec::new();
    for system in systems {
        match redis::fill(system.ports[0], &load.fill.0, load.fill.1) {
            // An older build may lack the command, or have a lower limit.
            Err(error) if system.name == BASELINE => eprintln!("skipped: the baseline in {case}: {error:#}"),
            filled => {
                filled.with_context(|| format!("{} in {case}", system.name))?;
                let requests = bench.size(TRIAL_REQUESTS, 100) * clients.pipeline;
                let per_second = measure(system, load, clients, requests, &mut Row::default())?;
                settle(bench, &system.ids())?;
                entrants.push((system, per_second, Row::new(system.name)));
            }
        }
    }
    for _ in 0..bench.options.rounds {
        for (system, per_second, row) in &mut entrants {
            let requests = (*per_second * bench.options.seconds) as u64;
            *per_second = measure(system, load, clients, requests, row)?;
            settle(bench, &system.ids())?;
        }
    }
    let (ports, rows) = entrants.into_iter().map(|(system, _, row)| (system.ports[0], row)).unzip();
    bench.report.compare(&case, rows);
    Ok(ports)
}

/// Adds one round to a row, and returns the requests per second.
fn measure(system: &System, load: &RespLoad, clients: RespClients, requests: u64, row: &mut Row) -> Result<f64> {
    let (RespLoad { command, range, .. }, RespClients { connections, pipeline }) = (load, clients);
    // The generator counts in milliseconds, so it can't measure a very short run.
    let (port, requests) = (system.ports[0], requests.max(10 * connections * pipeline));
    let line = format!("-p {port} -c {connections} -r {range} -P {pipeline} -n {requests} --csv {command}");
    let (before, own) = (Usage::of(&system.ids())?, own_cpu_seconds()?);
    let output = Command::new(GENERATOR).args(line.split(' ')).output()?;
    // The generator ends at the first error reply.
    ensure!(output.status.success(), "{GENERATOR} {line}: {}", String::from_utf8_lossy(&output.stderr));
    let table = String::from_utf8(output.stdout)?.replace('"', "");
    let (names, values) = table.trim().split_once('\n').context("no result")?;
    let column = |column: &'static str| -> Result<f64> {
        let (_, value) = names.split(',').zip(values.split(',')).find(|(name, _)| *name == column).context(column)?;
        Ok(value.parse()?)
    };
    let per_second = column("rps")?;
    ensure!(per_second.is_finite(), "{GENERATOR} {line} measured no time");
    row.add("ops/s", per_second);
    row.add("p50 ms", column("p50_latency_ms")?);
    row.add("p99 ms", column("p99_latency_ms")?);
    Usage::of(&system.ids())?.report(&before, requests, row);
    row.add("load's CPU µs/op", (own_cpu_seconds()? - own) * 1e6 / requests as f64);
    Ok(per_second)
}
