//! The Redis protocol, compared with Redis, Valkey and Kvrocks. The load generator is `redis-benchmark`.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::ranked::push;
use crate::bench::{BASELINE, Bench};
use crate::load::KEY;
use crate::process::output_of;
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

/// So many values that few of them come twice.
const WIDE_RANGE: u64 = 1_000_000_000;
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
struct RespLoad {
    name: String,
    command: String,
    /// Each [`RANDOM`] in the command is below this.
    range: u64,
    /// A command that writes the data.
    fill: String,
    /// The number of keys or elements to write with it.
    size: u64,
}

impl RespLoad {
    /// A command on the keys or elements that `fill` writes.
    fn new(name: &str, command: &str, fill: &str, size: u64) -> Self {
        Self { name: name.to_owned(), command: command.to_owned(), range: size, fill: fill.to_owned(), size }
    }

    fn with_range(self, range: u64) -> Self {
        Self { range, ..self }
    }
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    if installed(GENERATOR).is_none() {
        return Ok(());
    }
    let mut systems = bench.start_builds(|launch| Ok(launch.with_redis().start()?.into_redis()))?;
    systems.extend(redis::start_all(&["redis", "valkey", "kvrocks"], &bench.directory()?)?);

    let (many, few) = (bench.size(100_000, 100), bench.size(10_000, 100));
    for load in strings(1).iter().chain(&strings(many)) {
        for clients in [CLIENTS, RespClients { connections: 256, ..CLIENTS }, RespClients { pipeline: 16, ..CLIENTS }] {
            compare(bench, &systems, load, clients)?;
        }
    }
    for load in collections(few, many).iter().chain(&bits()) {
        compare(bench, &systems, load, CLIENTS)?;
    }
    compare_queues(bench, &systems)?;
    for (name, script) in LIMITERS {
        compare(bench, &systems, &limiter(&systems[0], name, script, few)?, CLIENTS)?;
    }
    Ok(())
}

/// A cache database beside Valkey with its default settings, which has no log.
pub(super) fn caches(bench: &Bench) -> Result<()> {
    if installed(GENERATOR).is_none() {
        return Ok(());
    }
    let start = |launch: Launch| Ok(launch.with_redis().with("CAUSEWAY_REDIS_CACHE", 0).start()?.into_redis());
    let mut systems = bench.start_builds(start)?;
    if let Some(valkey) = installed("valkey-server") {
        systems.push(redis::start_with("valkey", &valkey, &bench.directory()?.join("valkey"), &[])?);
    }
    let [writes, _] = strings(bench.size(100_000, 100));
    for connections in [1, 64] {
        compare(bench, &systems, &writes, RespClients { connections, ..CLIENTS })?;
    }
    let Some(strace) = installed("strace") else { return Ok(()) };
    let slow_disk = "-D -f -qq --seccomp-bpf -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=5ms";
    let under = Vec::from_iter(slow_disk.split(' ').map(str::to_owned));
    let systems = bench.start_builds(|mut launch| {
        launch.under = [vec![strace.display().to_string()], under.clone()].concat();
        start(launch)
    })?;
    let writes = RespLoad { name: format!("{} with syncs of 5 ms", writes.name), ..writes };
    compare(bench, &systems, &writes, RespClients { connections: 1, ..CLIENTS }).map(drop)
}

/// Returns a command with a hundred times these arguments.
fn batch(command: &str, arguments: &str) -> String {
    format!("{command}{}", format!(" {arguments}").repeat(100))
}

fn strings(keys: u64) -> [RespLoad; 2] {
    let value = "v".repeat(64);
    let fill = batch("MSET", &format!("key:000{KEY} {value}"));
    let target = if keys == 1 { "one string" } else { "many strings" };
    [
        RespLoad::new(&format!("SET on {target}"), &format!("SET key:{RANDOM} {value}"), &fill, keys),
        RespLoad::new(&format!("GET on {target}"), &format!("GET key:{RANDOM}"), &fill, keys),
    ]
}

/// A value of 32 bytes that differs in nearly every request. Kvrocks writes nothing for a field that stays the same.
fn changing_value() -> String {
    format!("{}{RANDOM}", "v".repeat(32 - RANDOM.len()))
}

/// Counters and collections: so many small `keys`, and single keys with so many `elements`.
///
/// Nearly every `SADD` adds a new member, because Redis writes nothing for one that exists. Nearly every `ZADD` changes
/// the score of an existing member.
fn collections(keys: u64, elements: u64) -> [RespLoad; 9] {
    let (value, changing) = (Shape::of(keys).value(), changing_value());
    let counters = format!("INCR counter:000{KEY}");
    let hashes = (0..10).fold(format!("HSET hash:000{KEY}"), |text, it| format!("{text} field{it} {value}"));
    let sets = format!("SADD set:000{KEY} first");
    let zsets = (0..10).fold(format!("ZADD zset:000{KEY}"), |text, it| format!("{text} {it} member{it}"));
    let hash = batch("HSET hash", &format!("000{KEY} {value}"));
    let set = batch("SADD set", &format!("000{KEY}"));
    let zset = batch("ZADD zset", &format!("0 000{KEY}"));
    [
        RespLoad::new("INCR on many counters", &format!("INCR counter:{RANDOM}"), &counters, keys),
        RespLoad::new("HSET on many hashes", &format!("HSET hash:{RANDOM} field3 {changing}"), &hashes, keys),
        RespLoad::new("HGETALL on many hashes", &format!("HGETALL hash:{RANDOM}"), &hashes, keys),
        RespLoad::new("SADD on many sets", &format!("SADD set:{RANDOM} {RANDOM}"), &sets, keys),
        RespLoad::new("INCR on one counter", "INCR counter", "INCR counter", 1),
        RespLoad::new("HSET on one large hash", &format!("HSET hash {RANDOM} {changing}"), &hash, elements),
        RespLoad::new("SADD on one large set", &format!("SADD set {RANDOM}"), &set, elements).with_range(WIDE_RANGE),
        RespLoad::new("ZADD on many sorted sets", &format!("ZADD zset:{RANDOM} {RANDOM} member3"), &zsets, keys),
        RespLoad::new("ZADD on one large sorted set", &format!("ZADD zset {RANDOM} {RANDOM}"), &zset, elements),
    ]
}

fn bits() -> [RespLoad; 3] {
    // Unlike `SETBIT`, each increment changes the string. The generator's numbers begin with zeros, which no offset may.
    let bitmap = |size: &str, bytes: u64| {
        let command = format!("BITFIELD bits{bytes} INCRBY u16 0 1");
        let fill = format!("SETBIT bits{bytes} {} 1", 8 * bytes - 1);
        RespLoad::new(&format!("BITFIELD on one string of {size}"), &command, &fill, 1)
    };
    // The filled HyperLogLog is dense, and so has its full size.
    let dense = batch("PFADD visitors", KEY);
    let visits = RespLoad::new("PFADD on one HyperLogLog of 12 KB", &format!("PFADD visitors {RANDOM}"), &dense, 5_000);
    [bitmap("1 KB", 1_000), bitmap("1 MB", 1_000_000), visits.with_range(WIDE_RANGE)]
}

fn compare_queues(bench: &Bench, systems: &[System]) -> Result<()> {
    /// No system pops more in a second.
    const MAX_POPS: f64 = 200_000.0;
    let command = format!("LPUSH queue {}", changing_value());
    compare(bench, systems, &RespLoad::new("LPUSH on one list", &command, &command, 1).with_range(1_000_000), CLIENTS)?;
    let jobs = (MAX_POPS * bench.options.seconds) as u64 * bench.options.rounds as u64 + 10 * TRIAL_REQUESTS;
    let pops = RespLoad::new("RPOP on one list", "RPOP jobs", &push("jobs", 100), jobs);
    let ports = compare(bench, systems, &pops, CLIENTS)?;
    // A pop from an empty list writes nothing.
    ports.into_iter().try_for_each(|port| redis::expect_number(port, "EXISTS jobs", 1))
}

/// `node` tells the script's hash, which is the same on all systems.
fn limiter(node: &System, name: &str, script: &str, keys: u64) -> Result<RespLoad> {
    // Spaces would separate the words of the command.
    let load = format!("SCRIPT LOAD {}", script.replace(' ', "\t"));
    let hash: String = serde_json::from_value(redis::call(node.ports[0], &load)?)?;
    let name = format!("a limiter's script with {name} on many counters");
    Ok(RespLoad::new(&name, &format!("EVALSHA {hash} 1 {hash:.4}:{RANDOM} 3600000"), &load, 1).with_range(keys))
}

/// Returns the ports of the systems that took part.
fn compare(bench: &Bench, systems: &[System], load: &RespLoad, clients: RespClients) -> Result<Vec<u16>> {
    let case = match clients {
        RespClients { connections, pipeline: 1 } => format!("{} by {connections} clients", load.name),
        RespClients { connections, pipeline } => format!("{} by {connections} pipelines of {pipeline}", load.name),
    };
    if !bench.wants(&case) {
        return Ok(Vec::new());
    }
    let mut entrants = Vec::new();
    for system in systems {
        match redis::fill(system.ports[0], &load.fill, load.size) {
            // An older build may lack the command, or have a lower limit.
            Err(error) if system.name == BASELINE => eprintln!("skipped: the baseline in {case}: {error:#}"),
            filled => {
                filled.with_context(|| format!("{} in {case}", system.name))?;
                let requests = bench.size(TRIAL_REQUESTS, 100) * clients.pipeline;
                let per_second = measure(system, load, clients, requests, &mut Row::default())?;
                bench.settle(&system.ids())?;
                entrants.push((system.name, (system, per_second)));
            }
        }
    }
    let ports = entrants.iter().map(|(_, (system, _))| system.ports[0]).collect();
    bench.compare(&case, entrants, |(system, per_second), row| {
        *per_second = measure(system, load, clients, (*per_second * bench.options.seconds) as u64, row)?;
        bench.settle(&system.ids())
    })?;
    Ok(ports)
}

/// Adds one round to a row, and returns the requests per second.
fn measure(system: &System, load: &RespLoad, clients: RespClients, requests: u64, row: &mut Row) -> Result<f64> {
    let (RespLoad { command, range, .. }, RespClients { connections, pipeline }) = (load, clients);
    // The generator counts in milliseconds, so it can't measure a very short run.
    let (port, requests) = (system.ports[0], requests.max(10 * connections * pipeline));
    let line = format!("-p {port} -c {connections} -r {range} -P {pipeline} -n {requests} --csv {command}");
    let before = Usage::of(&system.ids())?;
    // The generator ends at the first error reply.
    let table = output_of(Command::new(GENERATOR).args(line.split(' ')))?.replace('"', "");
    let (names, values) = table.split_once('\n').context("no result")?;
    let column = |column: &'static str| -> Result<f64> {
        let (_, value) = names.split(',').zip(values.split(',')).find(|(name, _)| *name == column).context(column)?;
        Ok(value.parse()?)
    };
    let per_second = column("rps")?;
    ensure!(per_second.is_finite(), "{GENERATOR} {line} measured no time");
    row.add("ops/s", per_second);
    row.add("p50 ms", column("p50_latency_ms")?);
    row.add("p99 ms", column("p99_latency_ms")?);
    before.report_growth(requests, row)?;
    Ok(per_second)
}
