//! Each command of the Redis port on a thousand and on a million elements or keys, beside Valkey. `cases.txt` has the cases.
//!
//! The node is the primary of two, and has 1 GiB. A command is sent alone, so its CPU time includes waking the server, the
//! sync of a write, and the node's push to its peer. Refusals and times are only reported; a wrong answer fails the run.

mod cases;
mod container;
mod data;
mod sample;
mod servers;
mod summary;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use causeway_testkit::redis::strings;
use causeway_testkit::usage::memory;
use fastrand::Rng;

use self::cases::CommandCase;
use self::sample::{Bystanders, CommandSample};
use self::servers::{ComparedServers, RespServer};
use self::summary::CaseResult;
use crate::bench::Bench;

/// A case that has run for this long is not repeated, and may leave work in the background.
const LONG_CASE: Duration = Duration::from_millis(200);

pub(super) fn run(bench: &Bench) {
    let all = CommandCase::all();
    let cases = Vec::from_iter(all.iter().filter(|case| bench.wants(case.name)));
    if cases.is_empty() {
        return;
    }
    let sizes = [bench.size(1_000, 100), bench.options.keys.clamp(1_000, 1_000_000)];
    let mut results = [Vec::new(), Vec::new()];
    // Catches a panic, so that the results so far are reported even if a node runs out of memory.
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        for (size, results) in sizes.into_iter().zip(&mut results) {
            let mut servers = ComparedServers::start(&bench.build());
            let mut random = Rng::with_seed(0);
            check_coverage(&all, servers.node);
            data::load(&servers, &cases, size);
            for case in &cases {
                eprintln!("measuring {} on {size}", case.name);
                results.push(measure(&mut servers, case, size, bench.options.rounds, &mut random));
            }
        }
    }));
    summary::report(&bench.report, &cases, sizes, &results);
    outcome.unwrap_or_else(|panic| resume_unwind(panic));
    let wrong = Vec::from_iter(results.iter().flatten().filter_map(|result| result.difference.as_deref()));
    assert!(wrong.is_empty(), "the answers differ:\n{}", wrong.join("\n"));
}

fn check_coverage(cases: &[CommandCase], node: RespServer) {
    let mut names = strings(&node.connect().call("COMMAND LIST"));
    names.retain(|name| !cases.iter().any(|case| case.measures(name)));
    assert!(names.is_empty(), "cases.txt has no case for {}", names.join(", "));
}

/// Runs a case on both servers in turn, so that their data stays the same.
fn measure(
    servers: &mut ComparedServers,
    case: &CommandCase,
    size: u64,
    rounds: usize,
    random: &mut Rng,
) -> CaseResult {
    let mut result = CaseResult::default();
    let mut bystanders = Bystanders::connect(servers.node, servers.api().clone());
    // Resets the kernel's record of the node's peak resident memory.
    std::fs::write(format!("/proc/{}/clear_refs", servers.node.process), "5").unwrap();
    let began = Instant::now();
    for _ in 0..if case.is_repeatable { rounds } else { 1 } {
        // The index varies, so that a repeated case finds its element in no cache.
        let commands = case.commands(size, random.u64(size * 45 / 100..size * 55 / 100));
        let ours = CommandSample::take(servers.node, &commands, &mut bystanders);
        result.cpu_micros.push(ours.cpu_micros);
        let Ok(answer) = ours.answer else {
            result.refusal = ours.answer.err().filter(|_| !case.may_fail).map(|it| it.to_string());
            break;
        };
        if case.runs_at_valkey {
            let theirs = CommandSample::take(servers.valkey, &commands, &mut Bystanders::default());
            result.valkey_micros.push(theirs.cpu_micros);
            let expected = theirs.answer.expect("Valkey must accept the case");
            if !answer.iter().zip(&expected).all(|(ours, theirs)| ours.matches(theirs, case.check)) {
                result.difference = Some(format!("{} on {size}: {answer:?}, but Valkey has {expected:?}", case.name));
            }
        }
        if began.elapsed() > LONG_CASE {
            break;
        }
    }
    result.peak_bytes = memory(servers.node.process).expect("the node has ended, maybe for lack of memory").peak;
    result.waits = bystanders.longest_waits();
    result.bystander_error = bystanders.error();
    if began.elapsed() > LONG_CASE || !case.is_repeatable {
        servers.settle();
    }
    result.moved_primary = servers.restore_primary();
    if case.begins_with("flushdb") {
        data::load(servers, &[], size);
    }
    result
}
