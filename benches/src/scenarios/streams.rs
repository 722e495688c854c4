//! Producers of a capped stream and consumers of a group, compared with Valkey and Kvrocks.

use anyhow::Result;

use super::resp::start_node;
use crate::bench::Bench;
use crate::comparison::{Contender, measure, settle, side_by_side};
use crate::load::{Amount, KEY, Keys, Pace, Protocol, Workload};
use crate::process::PATIENCE;
use crate::report::Row;
use crate::resp_client::RespClient;
use crate::systems::{System, installed, redis};

const CLIENTS: usize = 64;
/// The entries of one transaction while a stream is filled.
const BATCH: u64 = 100;
/// A round of consumers takes so many entries for each of its nominal seconds.
const ENTRIES_PER_SECOND: f64 = 20_000.0;

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    let mut systems = vec![start_node("causeway", &bench.directory()?, &bench.options.binary)?];
    if let Some(program) = installed("valkey-server") {
        systems.push(redis::start_empty("valkey", &program, &bench.directory()?)?);
    }
    systems.extend(redis::start_kvrocks(&bench.directory()?)?);
    compare_producers(bench, &systems)?;
    compare_consumers(bench, &systems)
}

fn compare_producers(bench: &mut Bench, systems: &[System]) -> Result<()> {
    let cap = bench.size(10_000, 100);
    let case = format!("XADD MAXLEN ~ {cap} by {CLIENTS} clients");
    if !bench.wants(&case) {
        return Ok(());
    }
    let mut contenders = Vec::new();
    for system in systems {
        fill(system, "events", cap)?;
        // Kvrocks refuses `~`.
        let precision = if system.name == "kvrocks" { "=" } else { "~" };
        let command = format!("XADD events MAXLEN {precision} {cap} * {}", fields());
        contenders.push(contender(system, Protocol::Resp, &command));
    }
    side_by_side(bench, &case, CLIENTS, &contenders).map(drop)
}

/// An op is one entry: a client reads it, and then acknowledges it.
fn compare_consumers(bench: &mut Bench, systems: &[System]) -> Result<()> {
    let case = format!("XREADGROUP and XACK by {CLIENTS} clients");
    if !bench.wants(&case) {
        return Ok(());
    }
    let entries = bench.size((ENTRIES_PER_SECOND * bench.options.seconds) as u64, BATCH).next_multiple_of(BATCH);
    let command = format!("XREADGROUP GROUP workers c{KEY} COUNT 1 STREAMS jobs >");
    let mut rows = Vec::new();
    for system in systems {
        redis::call(system.ports[0], "XGROUP CREATE jobs workers 0 MKSTREAM")?;
        rows.push(Row::new(system.name));
    }
    for _ in 0..bench.options.rounds {
        for (system, row) in systems.iter().zip(&mut rows) {
            fill(system, "jobs", entries)?;
            settle(bench, &system.ids())?;
            let consumers = contender(system, Protocol::RespConsumer, &command);
            measure(&consumers, CLIENTS, Pace::Closed, Amount::Requests(entries), row)?;
            settle(bench, &system.ids())?;
        }
    }
    bench.report.compare(&case, rows);
    Ok(())
}

fn contender(system: &System, protocol: Protocol, command: &str) -> Contender {
    let requests = vec![redis::request(command, Keys::Uniform(CLIENTS as u64))];
    Contender::new(system.name, system.ids(), Workload { protocol, ports: system.ports.clone(), requests })
}

/// One field with a value of 32 bytes.
fn fields() -> String {
    format!("job {}", "v".repeat(32))
}

fn fill(system: &System, key: &str, entries: u64) -> Result<()> {
    let mut client = RespClient::connect(([127, 0, 0, 1], system.ports[0]).into(), PATIENCE)?;
    let mut transaction = vec!["MULTI".to_owned()];
    transaction.extend(vec![format!("XADD {key} * {}", fields()); BATCH as usize]);
    transaction.push("EXEC".to_owned());
    (0..entries / BATCH).try_for_each(|_| client.pipeline(&transaction).map(drop))
}
