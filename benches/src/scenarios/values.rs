//! Reads and writes of small and large values.

use anyhow::Result;

use super::writes::Field;
use crate::bench::Bench;
use crate::comparison::{Contender, settle, side_by_side};
use crate::load::{Amount, Keys, Pace, run};
use crate::process::disk_bytes;
use crate::report::Row;
use crate::systems::Shape;
use crate::systems::causeway::{Launch, reads, writes};
use crate::usage::Usage;

const CLIENTS: usize = 32;

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    for (name, value_bytes) in [("16 B", 16), ("1 KiB", 1 << 10), ("64 KiB", 64 << 10), ("1 MiB", 1 << 20)] {
        let field = Field::start(bench, Shape { value_bytes, ..Shape::of(100) })?;
        let choice = Keys::Uniform(field.shape.keys);
        let load = |ports: &[u16]| reads(ports, field.shape, choice.clone());
        let mut contenders = Contender::builds(&field.node, field.baseline.as_ref(), load);
        // The `durable` server answers reads without looking.
        contenders.push(Contender::new("bare", field.durable.ids(), load(&field.durable.ports)));
        side_by_side(bench, &format!("reads of {name}"), CLIENTS, &contenders)?;
        let writers = field.writers(1, &choice);
        field.measure_writes(bench, &format!("writes of {name}"), CLIENTS, &writers)?;
        if value_bytes >= 64 << 10 {
            stored(bench, &format!("new keys of {name}"), value_bytes)?;
        }
    }
    Ok(())
}

/// Writes a gigabyte to new keys in random order, and counts the bytes that reach the disk until compaction has ended.
fn stored(bench: &mut Bench, case: &str, value_bytes: usize) -> Result<()> {
    if !bench.wants(case) {
        return Ok(());
    }
    let launch = Launch::alone(&bench.directory()?)?;
    let node = launch.start(&bench.options.binary)?;
    let (processes, bytes) = ([node.process.id()], bench.size(1 << 30, 4 << 20));
    let shape = Shape { value_bytes, ..Shape::of(bytes / value_bytes as u64) };
    let load = writes(&[node.port], shape, 1, Keys::Uniform(1_000_000_000));
    let outcome = run(&load, CLIENTS, Pace::Closed, Amount::Requests(shape.keys))?;
    settle(bench, &processes)?;
    let row = Row::new("causeway")
        .with("ops/s", outcome.per_second())
        .with("bytes written / stored", Usage::of(&processes)?.written_bytes as f64 / bytes as f64)
        .with("bytes on disk / stored", disk_bytes(&launch.data())? as f64 / bytes as f64);
    bench.report.add(case, vec![row]);
    Ok(())
}
