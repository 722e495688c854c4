//! Producers of a capped stream and consumers of a group, compared with Valkey and Kvrocks.

use anyhow::Result;

use crate::bench::Bench;
use crate::load::{Amount, KEY, Keys, Pace, Protocol, Workload};
use crate::systems::{System, redis};

const CLIENTS: usize = 64;
/// The entries of one transaction while a stream is filled.
const BATCH: u64 = 100;
/// A round of consumers takes so many entries for each of its nominal seconds.
const ENTRIES_PER_SECOND: f64 = 20_000.0;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let mut systems = vec![bench.launch()?.with_redis().start()?.into_redis()];
    systems.extend(redis::start_all(&["valkey", "kvrocks"], &bench.directory()?)?);
    compare_producers(bench, &systems)?;
    compare_consumers(bench, &systems)
}

fn compare_producers(bench: &Bench, systems: &[System]) -> Result<()> {
    let cap = bench.size(10_000, 100);
    let case = format!("XADD MAXLEN ~ {cap} by {CLIENTS} clients");
    if !bench.wants(&case) {
        return Ok(());
    }
    let mut loads = Vec::new();
    for system in systems {
        fill(system, "events", cap)?;
        // Kvrocks refuses `~`.
        let precision = if system.name == "kvrocks" { "=" } else { "~" };
        let command = format!("XADD events MAXLEN {precision} {cap} * {}", fields());
        loads.push(load(system, &command));
    }
    bench.side_by_side(&case, CLIENTS, &loads).map(drop)
}

/// An op is one entry: a client reads it, and then acknowledges it.
fn compare_consumers(bench: &Bench, systems: &[System]) -> Result<()> {
    let case = format!("XREADGROUP and XACK by {CLIENTS} clients");
    let entries = bench.size((ENTRIES_PER_SECOND * bench.options.seconds) as u64, BATCH).next_multiple_of(BATCH);
    let command = format!("XREADGROUP GROUP workers c{KEY} COUNT 1 STREAMS jobs >");
    for system in systems {
        redis::call(system.ports[0], "XGROUP CREATE jobs workers 0 MKSTREAM")?;
    }
    bench.compare(&case, systems.iter().map(|system| (system.name, system)), |system, row| {
        fill(system, "jobs", entries)?;
        bench.settle(&system.ids())?;
        let consumers = Workload { protocol: Protocol::RespConsumer, ..load(system, &command) };
        consumers.measure(CLIENTS, Pace::Closed, Amount::Requests(entries), row)?;
        bench.settle(&system.ids())
    })
}

fn load(system: &System, command: &str) -> Workload {
    system.load([redis::request(command, Keys::Uniform(CLIENTS as u64))])
}

/// One field with a value of 32 bytes.
fn fields() -> String {
    format!("job {}", "v".repeat(32))
}

fn fill(system: &System, key: &str, entries: u64) -> Result<()> {
    let mut client = redis::connect(system.ports[0])?;
    let mut transaction = vec!["MULTI".to_owned()];
    transaction.extend(vec![format!("XADD {key} * {}", fields()); BATCH as usize]);
    transaction.push("EXEC".to_owned());
    (0..entries / BATCH).try_for_each(|_| client.pipeline(&transaction).map(drop))
}
