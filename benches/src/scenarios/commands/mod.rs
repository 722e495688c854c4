//! Each command of the Redis port on a thousand and on a million elements or keys, beside Valkey. `cases.txt` has the cases.
//!
//! The node is the primary of two, and has 1 GiB. A command is sent alone, so its CPU time includes waking the server, the
//! sync of a write, and the node's push to its peer. Refusals and times are only reported; a wrong answer fails the run.

mod cases;
mod data;
mod sample;
mod servers;
mod summary;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use causeway_testkit::usage::memory;

use self::cases::{AnswerCheck, CommandCase};
use self::sample::{Bystanders, CommandSample};
use self::servers::ComparedServers;
use self::summary::CaseResult;
use crate::bench::Bench;
use crate::systems::redis;
use crate::usage::reset_peak;

/// A case that has run for so long is not repeated, and may leave work in the background.
const LONG_CASE: Duration = Duration::from_millis(200);

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let all = CommandCase::all()?;
    let cases = Vec::from_iter(all.iter().filter(|case| bench.wants(case.name)));
    if cases.is_empty() {
        return Ok(());
    }
    let sizes = [bench.size(1_000, 100), bench.options.keys.clamp(1_000, 1_000_000)];
    let mut results = [Vec::new(), Vec::new()];
    let mut is_capped = true;
    let outcome = sizes.into_iter().zip(&mut results).try_for_each(|(size, results)| {
        let mut servers = ComparedServers::start(bench)?;
        is_capped &= servers.is_capped();
        check_coverage(&all, servers.node.port)?;
        data::load(&servers, &cases, size)?;
        for case in &cases {
            let result = measure(&mut servers, case, size, bench.options.rounds);
            results.push(result.with_context(|| format!("{} on {size}", case.name))?);
        }
        anyhow::Ok(())
    });
    // A node that ran out of memory must not cost the results so far.
    summary::report(&bench.report, &cases, sizes, &results, is_capped);
    outcome?;
    let wrong = Vec::from_iter(results.iter().flatten().filter_map(|result| result.difference.as_deref()));
    ensure!(wrong.is_empty(), "the answers differ:\n{}", wrong.join("\n"));
    Ok(())
}

fn check_coverage(cases: &[CommandCase], port: u16) -> Result<()> {
    let mut names: Vec<String> = serde_json::from_value(redis::call(port, "COMMAND LIST")?)?;
    names.retain(|name| !cases.iter().any(|case| case.begins_with(name)));
    ensure!(names.is_empty(), "cases.txt has no case for {}", names.join(", "));
    Ok(())
}

/// Runs a case on both servers in turn, so that their data stays the same.
fn measure(servers: &mut ComparedServers, case: &CommandCase, size: u64, rounds: usize) -> Result<CaseResult> {
    let mut result = CaseResult::default();
    let mut bystanders = Bystanders::connect(servers.node, servers.http_port())?;
    reset_peak(servers.node.process)?;
    let began = Instant::now();
    for _ in 0..if case.is_repeatable { rounds } else { 1 } {
        let commands = case.commands(size, servers.next_index(size));
        let ours = CommandSample::take(servers.node, &commands, &mut bystanders)?;
        result.cpu_micros.push(ours.cpu_micros);
        let Ok(answer) = ours.answer else {
            result.refusal = ours.answer.err().filter(|_| case.check != AnswerCheck::NodeOnly).map(|it| it.to_string());
            break;
        };
        if let Some(valkey) = servers.valkey().filter(|_| case.check != AnswerCheck::NodeOnly) {
            let theirs = CommandSample::take(valkey, &commands, &mut Bystanders::default())?;
            result.valkey_micros.push(theirs.cpu_micros);
            let expected = theirs.answer.context("Valkey refuses it")?;
            if !answer.iter().zip(&expected).all(|(ours, theirs)| ours.matches(theirs, case.check)) {
                result.difference = Some(format!("{} on {size}: {answer:?}, but Valkey has {expected:?}", case.name));
            }
        }
        if began.elapsed() > LONG_CASE {
            break;
        }
    }
    result.peak_bytes = memory(servers.node.process).context("the node has ended, maybe for lack of memory")?.peak;
    result.waits = bystanders.longest_waits();
    result.bystander_error = bystanders.error();
    if began.elapsed() > LONG_CASE || !case.is_repeatable {
        servers.settle()?;
        eprintln!("{} on {size}: {:.1?}", case.name, began.elapsed());
    }
    result.moved_primary = servers.restore_primary()?;
    if case.begins_with("flushdb") {
        data::load(servers, &[], size)?;
    }
    Ok(result)
}
