//! Three nodes as the cache of a program whose keys have a Zipf distribution, beside Valkey.

use std::path::Path;

use causeway_testkit::redis::caches::{CACHE, connect, size, until_size};
use causeway_testkit::redis::{Client, RealRedis, SHORT_LOG, SHORT_LOG_BYTES, cluster, info};
use causeway_testkit::usage::memory;
use causeway_testkit::{Random, scaled, tree, until_done};
use itertools::Itertools;

const VALUE_BYTES: usize = 8_000;
/// The program has so many times the keys that the cache holds.
const KEYS_FACTOR: f64 = 100.0;
const KEYS_PER_REQUEST: usize = 16;
/// About what a counter with its key counts in the size of a cache.
const COUNTER_BYTES: usize = 150;
const COUNTERS_PER_PIPELINE: usize = 500;

/// Returns a key whose chance is inverse to its rank. Its name says nothing of that rank.
fn zipf_key(random: &mut Random, cached_keys: usize) -> String {
    let rank = (cached_keys as f64 * KEYS_FACTOR).powf(random.number() as f64 / u64::MAX as f64) as u64;
    format!("{:016x}", Random::new(rank).number())
}

/// Reads some keys, and writes those that are missing. Returns their number.
fn request(client: &mut Client, random: &mut Random, cached_keys: usize, value: &str) -> usize {
    let keys = Vec::from_iter((0..KEYS_PER_REQUEST).map(|_| zipf_key(random, cached_keys)));
    let lengths = client.pipeline(&keys.iter().map(|key| format!("STRLEN {key}")).join("; "));
    let missing = keys.iter().zip(lengths).filter(|(_, length)| *length == 0);
    let writes = Vec::from_iter(missing.map(|(key, _)| format!("SET {key} {value}")));
    if !writes.is_empty() {
        client.call(&writes.join("; "));
    }
    writes.len()
}

/// Returns the misses of Valkey for the same requests.
async fn misses_of_valkey(requests: usize, cached_keys: usize) -> usize {
    let valkey = RealRedis::start_program("valkey-server", &["--maxmemory-policy", "allkeys-lru"]).await;
    let (mut client, mut random, value) = (valkey.client(), Random::new(64), "v".repeat(1_000));
    let (mut misses, mut is_full) = (0, false);
    for _ in 0..requests {
        misses += request(&mut client, &mut random, cached_keys, &value);
        if !is_full && client.call("DBSIZE").as_u64().unwrap() >= cached_keys as u64 {
            let used = &info(&mut client, "INFO memory")["used_memory"];
            is_full = client.call(&format!("CONFIG SET maxmemory {used}")) == "+OK";
        }
    }
    let keys = client.call("DBSIZE").as_u64().unwrap() as usize;
    assert!(keys.abs_diff(cached_keys) < cached_keys / 20, "Valkey holds {keys} keys, and not {cached_keys}");
    misses
}

fn disk_mib(directory: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let files = tree(directory).into_iter().filter_map(|path| path.metadata().ok()).unique_by(MetadataExt::ino);
    files.map(|file| file.blocks() * 512).sum::<u64>() >> 20
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 640 MiB to three nodes, and needs valkey-server"]
async fn long_cache_stays_flat_through_faults_and_hits_like_valkey() {
    check_cache(64 << 20).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 2.5 GiB to three nodes, and needs valkey-server"]
async fn endurance_cache_stays_flat_through_faults_and_hits_like_valkey() {
    check_cache(scaled(256 << 20)).await;
}

async fn check_cache(limit: usize) {
    let (mut cluster, ports) = cluster(&[CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", &limit.to_string())]).await;
    let (cached_keys, mut random) = (limit / (VALUE_BYTES + 20), Random::new(64));
    let value = String::from_iter((0..VALUE_BYTES / 16).map(|it| format!("{:016x}", Random::new(it as u64).number())));
    let sessions = (0..1_000).map(|number| format!("session{number} 1")).join(" ");
    Client::connect(ports[0]).call(&format!("MSET {sessions}; SELECT 2; MSET {sessions}; WAIT 2 0"));
    let (mut requests, mut misses, mut usage) = (0, 0, Vec::new());
    for half in 1..=20 {
        match half {
            7 => cluster.isolate(2),
            8 => cluster.heal(),
            11 => {
                cluster.nodes[0].crash();
                cluster.restart(0).await;
            }
            _ => {}
        }
        let mut clients = ports.map(connect);
        while misses < half * cached_keys / 2 {
            misses += request(&mut clients[requests % 3], &mut random, cached_keys, &value);
            requests += 1;
        }
        let sizes = clients.each_mut().map(|client| size(client) * 100 / limit);
        let disk = (0..3).map(|id| disk_mib(&cluster.launches[id].data_dir(id as u32))).max().unwrap();
        let resident = cluster.nodes.iter().map(|node| memory(node.id()).unwrap().resident >> 20).max().unwrap();
        println!("{half} halves of the limit written: {sizes:?} % full, {disk} MiB of disk, {resident} MiB of memory");
        assert!(sizes.iter().all(|percent| *percent <= 110) || (8..=9).contains(&half));
        usage.push([disk, resident]);
    }
    cluster.until_converged().await;
    for port in ports {
        until_size(port, |bytes| (limit / 10 * 9..=limit).contains(&bytes)).await;
        Client::connect(port).expect("DBSIZE; SELECT 2; DBSIZE", serde_json::json!([1_000, "+OK", 1_000]));
    }
    cluster.until_converged().await;
    for kind in 0..2 {
        let [earlier, last] = [&usage[..14], &usage[14..]].map(|part| part.iter().map(|it| it[kind]).max().unwrap());
        assert!(last <= earlier + earlier / 4, "{usage:?}");
    }
    let hit_rate = |misses| 1.0 - misses as f64 / (requests * KEYS_PER_REQUEST) as f64;
    let (ours, theirs) = (hit_rate(misses), hit_rate(misses_of_valkey(requests, cached_keys).await));
    println!("hit rate: {ours:.3}, and Valkey's {theirs:.3}");
    assert!(ours >= 0.95 * theirs);
}

/// Node 0 evicts, so each eviction leaves a reset for the counter shard of node 1.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes a million counters to three nodes"]
async fn long_stream_of_counters_leaves_disk_and_memory_flat() {
    let limit = scaled(4 << 20);
    let limit_text = limit.to_string();
    let settings = [CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", &limit_text), SHORT_LOG];
    let (cluster, ports) = cluster(&settings).await;
    let empty = cluster.api(0).get("/fingerprint").await.json()["fingerprint"].clone();
    let mut client = connect(ports[1]);
    let mut counters = 0..;
    let mut residents = Vec::new();
    let disk = || (0..3).map(|id| disk_mib(&cluster.launches[id].data_dir(id as u32))).max().unwrap();
    for fills in 1..=30 {
        for _ in 0..limit / COUNTER_BYTES / COUNTERS_PER_PIPELINE {
            let numbers = counters.by_ref().take(COUNTERS_PER_PIPELINE);
            client.call(&numbers.map(|number| format!("INCR counter{number:09}")).join("; "));
        }
        let bytes = size(&mut client);
        assert!(bytes <= limit / 10 * 11 + COUNTERS_PER_PIPELINE * COUNTER_BYTES, "the caches have {bytes} bytes");
        let resident = cluster.nodes.iter().map(|node| memory(node.id()).unwrap().resident >> 20).max().unwrap();
        println!("{fills} times the limit written: {} MiB of disk, {resident} MiB of memory", disk());
        residents.push(resident);
    }
    let [earlier, last] = [&residents[10..20], &residents[20..]].map(|part| part.iter().sum::<u64>());
    assert!(last <= earlier + earlier / 4, "{residents:?}");
    // Under load, the disk also has the garbage of the last seconds, which grows with the machine's speed. So this checks the
    // disk at rest. Resets that stayed would take twenty times the limit.
    until_done(async || disk(), |mib| *mib <= (2 * (limit as u64 + SHORT_LOG_BYTES)) >> 20).await;
    client.expect("FLUSHDB; DBSIZE", serde_json::json!(["+OK", 0]));
    // The fingerprint covers tombstones, so it changes for as long as the node reaps them.
    let fingerprint = async || cluster.api(0).get("/fingerprint").await.json()["fingerprint"].clone();
    until_done(fingerprint, |fingerprint| *fingerprint == empty).await;
}
