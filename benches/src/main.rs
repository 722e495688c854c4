//! `bench` measures Causeway beside Valkey. `docs/internals/benchmarks.md` explains how to run it.
//!
//! It starts each system through the test kit, and plays the same load against one after the other, round after round. It
//! reports medians, and the ratios within each round: on a shared machine, the ratio of two neighbouring measurements
//! says more than a single number. It never judges a time. As in the kit, a wrong answer or any other failure is a panic.
#![allow(clippy::unwrap_used)]

mod answers;
mod bare;
mod bench;
mod compared;
mod load;
mod report;
mod scenarios;
mod servers;
mod waiting;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::{Parser, Subcommand, ValueEnum};

use crate::bench::{Bench, Options};
use crate::scenarios::Scenario;
use crate::servers::is_installed;

/// Measures Causeway beside Valkey. See docs/internals/benchmarks.md.
#[derive(Parser)]
#[command(name = "bench", args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    helper: Option<Helper>,
    /// The scenarios to measure. Default: all.
    scenarios: Vec<Scenario>,
    /// A scenario to leave out.
    #[arg(long, value_name = "SCENARIO")]
    skip: Vec<Scenario>,
    #[command(flatten)]
    options: Options,
    /// Writes all measurements to this file, as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// A process that the bench starts from its own program.
#[derive(Subcommand)]
enum Helper {
    #[command(hide = true)]
    Bare { port: u16, node_port: u16, path: String },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(Helper::Bare { port, node_port, path }) = arguments.helper {
        bare::serve(port, node_port, &path);
        return ExitCode::SUCCESS;
    }
    let named = if arguments.scenarios.is_empty() { Scenario::value_variants() } else { &arguments.scenarios };
    let scenarios = Vec::from_iter(named.iter().copied().filter(|scenario| !arguments.skip.contains(scenario)));
    let mut problems = missing_programs(&scenarios, &arguments.options);
    if problems.is_empty()
        && scenarios.iter().any(|scenario| matches!(scenario, Scenario::ColdReads | Scenario::Rejoin))
    {
        problems = static_binaries(&arguments.options);
    }
    if !problems.is_empty() {
        problems.iter().for_each(|problem| eprintln!("bench: {problem}"));
        return ExitCode::FAILURE;
    }
    let mut bench = Bench::new(arguments.options);
    for scenario in scenarios {
        bench.report.scenario = scenario.name();
        scenario.run(&bench);
        if let Some(file) = &arguments.json {
            // Written after each scenario, so that an interrupted run keeps its results.
            bench.report.write(file, &bench.options);
        }
    }
    ExitCode::SUCCESS
}

/// Returns a message for each program that the run needs, and that is missing.
fn missing_programs(scenarios: &[Scenario], options: &Options) -> Vec<String> {
    let tools = BTreeSet::from_iter(scenarios.iter().flat_map(|scenario| scenario.tools()));
    let tools = tools.into_iter().filter(|tool| !is_installed(tool)).map(|tool| format!("{tool} is not in PATH"));
    let missing = binaries(options).filter(|binary| !binary.exists());
    missing.map(|binary| format!("{} does not exist", binary.display())).chain(tools).collect()
}

fn binaries(options: &Options) -> impl Iterator<Item = &PathBuf> {
    options.baseline.iter().chain([&options.binary])
}

/// Returns a message for each build that would ignore the library which delays its reads.
fn static_binaries(options: &Options) -> Vec<String> {
    let is_static = |binary: &&PathBuf| {
        let libraries = Command::new("ldd").arg(binary).output().expect("ldd comes with the C library").stdout;
        !String::from_utf8_lossy(&libraries).contains("libc.so")
    };
    let remedy = "measure a binary of 'cargo build', or add --skip cold-reads --skip rejoin";
    binaries(options)
        .filter(is_static)
        .map(|binary| {
            format!("cold-reads and rejoin can't delay the reads of the static {}: {remedy}", binary.display())
        })
        .collect()
}
