//! Compares systems: plays the same load against each in turn, round after round.

use anyhow::Result;

use crate::bench::{BASELINE, Bench};
use crate::load::{Amount, Outcome, Pace, Workload, run};
use crate::process::{own_cpu_seconds, until_idle};
use crate::report::Row;
use crate::systems::causeway::Node;
use crate::usage::Usage;

pub struct Contender {
    pub name: String,
    /// The processes whose CPU time is measured.
    pub processes: Vec<u32>,
    pub workload: Workload,
}

impl Contender {
    pub fn new(name: &str, processes: Vec<u32>, workload: Workload) -> Self {
        Self { name: name.to_owned(), processes, workload }
    }

    /// A node and the baseline, if there is one, with the load for their HTTP ports.
    pub fn builds(node: &Node, baseline: Option<&Node>, load: impl Fn(&[u16]) -> Workload) -> Vec<Self> {
        let contender = |name, node: &Node| Self::new(name, vec![node.process.id()], load(&[node.port]));
        [contender("causeway", node)].into_iter().chain(baseline.map(|node| contender(BASELINE, node))).collect()
    }
}

/// Measures all systems in turn, and compares the others with the first. Returns how many requests each has answered in
/// total.
pub fn side_by_side(bench: &mut Bench, case: &str, connections: usize, contenders: &[Contender]) -> Result<Vec<u64>> {
    let mut rows: Vec<Row> = contenders.iter().map(|contender| Row::new(&contender.name)).collect();
    let mut answered = vec![0; contenders.len()];
    if !bench.wants(case) {
        return Ok(answered);
    }
    for _ in 0..bench.options.rounds {
        for ((contender, row), answered) in contenders.iter().zip(&mut rows).zip(&mut answered) {
            let warm_up = run(&contender.workload, connections, Pace::Closed, Amount::Time(bench.slice() / 10))?;
            let measured = measure(contender, connections, Pace::Closed, Amount::Time(bench.slice()), row)?;
            *answered += warm_up.requests + measured.requests;
            settle(bench, &contender.processes)?;
        }
    }
    bench.report.compare(case, rows);
    Ok(answered)
}

/// Measures one system once, and adds the results to its row.
pub fn measure(
    contender: &Contender,
    connections: usize,
    pace: Pace,
    amount: Amount,
    row: &mut Row,
) -> Result<Outcome> {
    let (before, own) = (Usage::of(&contender.processes)?, own_cpu_seconds()?);
    let outcome = run(&contender.workload, connections, pace, amount)?;
    let per_request = 1e6 / outcome.requests as f64;

    row.add("ops/s", outcome.per_second());
    row.add("p50 ms", outcome.latency_ms(0.5));
    row.add("p99 ms", outcome.latency_ms(0.99));
    Usage::of(&contender.processes)?.report(&before, outcome.requests, row);
    row.add("load's CPU µs/op", (own_cpu_seconds()? - own) * per_request);
    Ok(outcome)
}

/// Waits for a system's background work, which would slow down the next system.
pub fn settle(bench: &Bench, processes: &[u32]) -> Result<()> {
    if bench.options.smoke { Ok(()) } else { until_idle(processes) }
}
