//! The command `bench`: driver, load generator and reference servers.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use causeway_benches::bench::{Bench, Options};
use causeway_benches::scenarios::SCENARIOS;
use causeway_benches::{instructions, process, references};
use causeway_testkit::build_directory;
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
    #[command(flatten)]
    options: Options,
    /// Writes all measurements to this file, as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// The directory for the data; must be on a disk.
    #[arg(long, default_value_os_t = build_directory())]
    directory: PathBuf,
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
        /// The server.
        #[arg(default_value_os_t = build_directory().join("causeway"))]
        binary: PathBuf,
        /// Only these requests: read, write, write-with-ttl, touch, add.
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Runs one operation of the protocol several times.
    #[command(hide = true)]
    Piece { name: String, prepared: usize, times: usize },
    /// A reference server.
    #[command(hide = true)]
    Serve { plan: PathBuf },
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
        Some(Command::Serve { plan }) => references::serve(&plan),
        Some(Command::Instructions { filter }) => instructions::count_pieces(&filter),
        Some(Command::Requests { binary, only }) => instructions::count_requests(&binary, &only),
        Some(Command::Piece { name, prepared, times }) => instructions::play(&name, prepared, times),
        Some(Command::ServeCollector { port }) => references::serve_collector(port),
        Some(Command::Child { command }) => process::become_child(&command),
        None if arguments.list => {
            SCENARIOS.iter().for_each(|scenario| println!("{:12} {}", scenario.name, scenario.about));
            Ok(())
        }
        None => measure(arguments),
    }
}

fn measure(arguments: Arguments) -> Result<()> {
    let chosen = arguments.scenarios.iter().map(|name| {
        let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
        found.with_context(|| format!("there is no scenario '{name}'; --list names them"))
    });
    let mut chosen = chosen.collect::<Result<Vec<_>>>()?;
    if chosen.is_empty() {
        chosen.extend(SCENARIOS);
    }
    let mut bench = Bench::new(arguments.options, &arguments.directory)?;
    for scenario in chosen {
        bench.report.scenario = scenario.name.to_owned();
        (scenario.run)(&bench).with_context(|| scenario.name)?;
        bench.clear()?;
        if let Some(file) = &arguments.json {
            // Written after each scenario, so that an interrupted run keeps its results.
            bench.report.write(file, &bench.options)?;
        }
    }
    Ok(())
}
