//! One node with the Redis protocol, beside Valkey. The load generator is `redis-benchmark`.

use std::process::Command;
use std::time::Duration;

use causeway_testkit::redis::{Client, RealRedis};
use causeway_testkit::{Launch, succeed};

use crate::bench::{BASELINE, Bench};
use crate::load::{KEY, Target, batch};
use crate::report::Row;
use crate::servers::{RespServers, VALKEY, durable_valkey, strace};
use crate::waiting::{block_on, total_cpu_time};

pub(super) const GENERATOR: &str = "redis-benchmark";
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
const ONE_CLIENT: RespClients = RespClients { connections: 1, pipeline: 1 };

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

pub(super) fn run(bench: &Bench) {
    let servers = RespServers::start(bench, |launch| launch, Some(durable_valkey()));
    let targets = &servers.targets;
    let many = bench.size(100_000, 100);
    let few = bench.size(10_000, 100);
    let crowd = RespClients { connections: 256, ..CLIENTS };
    let pipelines = RespClients { pipeline: 16, ..CLIENTS };
    for load in strings(1).iter().chain(&strings(many)) {
        for clients in [ONE_CLIENT, CLIENTS, crowd, pipelines] {
            compare(bench, targets, load, clients);
        }
    }
    for load in collections(few, many).iter().chain(&bits()) {
        compare(bench, targets, load, CLIENTS);
    }
    compare_queues(bench, targets);
    for (name, script) in LIMITERS {
        compare(bench, targets, &limiter(&targets[0], name, script, few), CLIENTS);
    }
}

/// Measures a cache database beside Valkey with its default settings, which has no log.
pub(super) fn run_caches(bench: &Bench) {
    /// The kit turns Valkey's snapshots off.
    const DEFAULT_SNAPSHOTS: [&str; 7] = ["--save", "3600", "1", "300", "100", "60", "10000"];
    let cache = |launch: Launch| launch.with("CAUSEWAY_REDIS_CACHE", "0");
    let valkey = block_on(RealRedis::start_program(VALKEY, &DEFAULT_SNAPSHOTS));
    let servers = RespServers::start(bench, cache, Some(valkey));
    let [writes, _] = strings(bench.size(100_000, 100));
    for clients in [ONE_CLIENT, CLIENTS] {
        compare(bench, &servers.targets, &writes, clients);
    }
    let slow_disk = strace("fdatasync", "fdatasync", Duration::from_millis(5));
    let slowed = RespServers::start(bench, |launch| cache(launch).under(slow_disk.clone()), None);
    let writes = RespLoad { name: format!("{} with syncs of 5 ms", writes.name), ..writes };
    compare(bench, &slowed.targets, &writes, ONE_CLIENT);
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

/// A value of 32 bytes that differs in nearly every request.
fn changing_value() -> String {
    format!("{}{RANDOM}", "v".repeat(32 - RANDOM.len()))
}

/// Counters and collections: so many small `keys`, and single keys with so many `elements`.
///
/// Nearly every `SADD` adds a new member, because Valkey writes nothing for one that exists. Nearly every `ZADD` changes
/// the score of an existing member.
fn collections(keys: u64, elements: u64) -> [RespLoad; 9] {
    let value = "v".repeat(32);
    let changing = changing_value();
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

fn compare_queues(bench: &Bench, targets: &[Target]) {
    /// No system pops more in a second.
    const MAX_POPS: f64 = 200_000.0;
    let command = format!("LPUSH queue {}", changing_value());
    compare(bench, targets, &RespLoad::new("LPUSH on one list", &command, &command, 1).with_range(1_000_000), CLIENTS);
    let jobs = (MAX_POPS * bench.options.seconds) as u64 * bench.options.rounds as u64 + 10 * TRIAL_REQUESTS;
    let pushes = batch("LPUSH jobs", &format!("{}{KEY}", "v".repeat(32 - KEY.len())));
    for target in compare(bench, targets, &RespLoad::new("RPOP on one list", "RPOP jobs", &pushes, jobs), CLIENTS) {
        // A pop from an empty list writes nothing.
        assert_eq!(Client::connect(target.ports[0]).call("EXISTS jobs"), 1, "{} has run out of jobs", target.name);
    }
}

/// `node` tells the script's hash, which is the same on all systems.
fn limiter(node: &Target, name: &str, script: &str, keys: u64) -> RespLoad {
    // Spaces would separate the words of the command.
    let load = format!("SCRIPT LOAD {}", script.replace(' ', "\t"));
    let reply = Client::connect(node.ports[0]).call(&load);
    let hash = reply.as_str().unwrap();
    let name = format!("a limiter's script with {name} on many counters");
    RespLoad::new(&name, &format!("EVALSHA {hash} 1 {hash:.4}:{RANDOM} 3600000"), &load, 1).with_range(keys)
}

/// Returns the systems that took part.
fn compare<'a>(bench: &Bench, targets: &'a [Target], load: &RespLoad, clients: RespClients) -> Vec<&'a Target> {
    let case = match clients {
        RespClients { connections: 1, pipeline: 1 } => format!("{} by 1 client", load.name),
        RespClients { connections, pipeline: 1 } => format!("{} by {connections} clients", load.name),
        RespClients { connections, pipeline } => format!("{} by {connections} pipelines of {pipeline}", load.name),
    };
    if !bench.wants(&case) {
        return Vec::new();
    }
    let mut entrants = Vec::new();
    for target in targets {
        match target.fill(&load.fill, load.size) {
            // An older build may lack the command, or have a lower limit.
            Err(error) if target.name == BASELINE => eprintln!("the baseline is left out of {case}: {error}"),
            Err(error) => panic!("{} in {case}: {error}", target.name),
            Ok(()) => {
                let requests = bench.size(TRIAL_REQUESTS, 100) * clients.pipeline;
                entrants.push((target, measure(target, load, clients, requests, &mut Row::default())));
                bench.settle(target);
            }
        }
    }
    bench.compare(&case, entrants.iter().map(|entrant| (entrant.0.name, *entrant)), |(target, per_second), row| {
        *per_second = measure(target, load, clients, (*per_second * bench.options.seconds) as u64, row);
        bench.settle(target);
    });
    entrants.into_iter().map(|(target, _)| target).collect()
}

/// Adds one round to a row, and returns the requests per second.
fn measure(target: &Target, load: &RespLoad, clients: RespClients, requests: u64, row: &mut Row) -> f64 {
    let RespLoad { command, range, .. } = load;
    let RespClients { connections, pipeline } = clients;
    // The generator counts in milliseconds, so it can't measure a very short run.
    let requests = requests.max(10 * connections * pipeline).max(100);
    let port = target.ports[0];
    let line = format!("-p {port} -c {connections} -r {range} -P {pipeline} -n {requests} --csv {command}");
    let cpu_before = total_cpu_time(&target.processes);
    // The generator ends at the first error reply.
    let output = succeed(Command::new(GENERATOR).args(line.split(' ')));
    let table = String::from_utf8(output.stdout).unwrap().replace('"', "");
    let (names, values) = table.trim().split_once('\n').expect(&table);
    let column = |column: &str| -> f64 {
        let (_, value) = names.split(',').zip(values.split(',')).find(|(name, _)| *name == column).expect(&table);
        value.parse().unwrap()
    };
    let per_second = column("rps");
    assert!(per_second.is_finite(), "{GENERATOR} {line} measured no time");
    row.add("ops/s", per_second);
    row.add("p50 ms", column("p50_latency_ms"));
    row.add("p99 ms", column("p99_latency_ms"));
    row.add_cpu_time(total_cpu_time(&target.processes) - cpu_before, requests);
    per_second
}
