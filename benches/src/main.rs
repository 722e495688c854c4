//! The command `bench`: driver, load generator and reference servers.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use causeway_benches::bench::{Bench, Options};
use causeway_benches::scenarios::SCENARIOS;
use causeway_benches::{instructions, process, references, requests};
use clap::{Parser, Subcommand};

/// Compares Causeway with servers that show the limits of HTTP and the disk. See docs/internals/benchmarks.md.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// The scenarios to measure. Default: all.
    scenarios: Vec<String>,
    /// Lists the scenarios.
    #[arg(long)]
    list: bool,
    /// Runs everything with tiny sizes: checks the answers, measures nothing useful.
    #[arg(long)]
    smoke: bool,
    /// Compares systems only in the cases whose name contains one of these texts.
    #[arg(long, value_delimiter = ',')]
    cases: Vec<String>,
    /// How often to measure each system.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The length of one measurement.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// How many ops a node misses in `catch-up`, and how many values expire in `expiry`.
    #[arg(long, default_value_t = 1_000_000)]
    ops: u64,
    /// The cluster sizes of `fan-out`.
    #[arg(long, value_delimiter = ',', default_value = "3,5,10,25,50")]
    nodes: Vec<usize>,
    /// The largest number of keys in `keys`, `copy` and `commands`.
    #[arg(long, default_value_t = 10_000_000)]
    keys: u64,
    /// Writes all measurements to this file, as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// The server to measure [default: causeway, beside this binary].
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Another build of the server, which `reads`, `writes`, `many`, `mixed`, `values`, `redis`, `replicas`, `distance` and
    /// `forwarding` measure in turn with it.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The directory for the data; must be on a disk [default: where this binary is].
    #[arg(long)]
    directory: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Counts the instructions of single operations of the protocol with valgrind. Other load on the machine has no
    /// effect.
    Instructions {
        /// Only operations whose name contains this.
        #[arg(default_value = "")]
        filter: String,
    },
    /// Counts the instructions that the server needs for a request, with and without traces. Uses valgrind.
    Requests {
        /// The server [default: causeway, beside this binary].
        binary: Option<PathBuf>,
        /// Only these requests: read, write, write-with-ttl, touch, add.
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Runs one operation of the protocol several times.
    #[command(hide = true)]
    Piece { name: String, prepared: usize, times: usize },
    /// A reference server that gives every read the same answer.
    #[command(hide = true)]
    ServeBare { plan: PathBuf },
    /// A reference server that parses the body of a write and drops it.
    #[command(hide = true)]
    ServeParse { plan: PathBuf },
    /// A reference server that appends the body of a write to a file and syncs it.
    #[command(hide = true)]
    ServeDurable { plan: PathBuf },
    /// A collector that receives traces and drops them.
    #[command(hide = true)]
    ServeCollector { port: u16 },
    /// Runs a program that ends when the driver does.
    #[command(hide = true)]
    Child {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        command: Vec<String>,
    },
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<()> {
    match arguments.command {
        Some(Command::ServeBare { plan } | Command::ServeParse { plan } | Command::ServeDurable { plan }) => {
            references::serve(serde_json::from_slice(&std::fs::read(plan)?)?)
        }
        Some(Command::Instructions { filter }) => instructions::count_all(&filter),
        Some(Command::Requests { binary, only }) => requests::count_all(&binary.map_or_else(server, Ok)?, &only),
        Some(Command::Piece { name, prepared, times }) => instructions::play(&name, prepared, times),
        Some(Command::ServeCollector { port }) => references::collector::serve(port),
        Some(Command::Child { command }) => process::become_child(&command),
        None if arguments.list => {
            SCENARIOS.iter().for_each(|scenario| println!("{:12} {}", scenario.name, scenario.about));
            Ok(())
        }
        None => measure(arguments),
    }
}

/// The directory of this binary.
fn beside() -> Result<PathBuf> {
    Ok(std::env::current_exe()?.parent().context("a program without a directory")?.to_owned())
}

fn server() -> Result<PathBuf> {
    Ok(beside()?.join("causeway"))
}

fn measure(arguments: Arguments) -> Result<()> {
    let options = Options {
        smoke: arguments.smoke,
        cases: arguments.cases,
        rounds: if arguments.smoke { 1 } else { arguments.rounds },
        seconds: if arguments.smoke { 0.1 } else { arguments.seconds },
        ops: if arguments.smoke { 2_000 } else { arguments.ops },
        nodes: if arguments.smoke { vec![3, 5] } else { arguments.nodes },
        keys: if arguments.smoke { 1_000 } else { arguments.keys },
        binary: arguments.binary.map_or_else(server, Ok)?,
        baseline: arguments.baseline,
    };
    let chosen = arguments.scenarios.iter().map(|name| {
        let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
        found.with_context(|| format!("there is no scenario '{name}'; --list names them"))
    });
    let mut chosen = chosen.collect::<Result<Vec<_>>>()?;
    if chosen.is_empty() {
        chosen.extend(SCENARIOS);
    }
    let mut bench = Bench::new(options, &arguments.directory.map_or_else(beside, Ok)?)?;
    for scenario in chosen {
        bench.report.scenario = scenario.name.to_owned();
        (scenario.run)(&mut bench).with_context(|| scenario.name)?;
        bench.clear()?;
        if let Some(file) = &arguments.json {
            // Written after each scenario, so that an interrupted run keeps its results.
            bench.report.write(file, serde_json::to_value(&bench.options)?)?;
        }
    }
    Ok(())
}
