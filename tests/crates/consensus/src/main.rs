//! Simulates clusters with ordered databases: the real [`ConsensusGroup`](causeway_consensus::ConsensusGroup) with `openraft`, and the
//! real replica and keyspace, on a simulated network, disks and clocks. A seed decides everything.
//!
//! - [`schedule`] and [`episodes`] generate the faults, [`cluster`] plays them, and [`faults`] carries them out.
//! - A [`machine`] has a [`disk`] and a [`process`], whose [`owner`] feeds the replica. Processes meet on the [`network`].
//! - [`clients`] send [`commands`], and the [`history`] of their replies must be linearizable.
//! - [`availability`] judges how soon there is a primary, and [`edges`] judges removed nodes, writes without a quorum and clocks.
//! - [`links`] has the schedules for the default settings, and their oracle.
//! - [`power_cuts`] has the schedules that lose unsynced ops, and their oracle.
//! - [`returns`] has the schedules in which removed nodes are listed again.
//! - The [`recorder`] has the trace, the violation and the [`coverage`].
//!
//! This program must not use the machine's clock, a thread within a run, or the order of a hash map.
//!
//! # Properties
//! | property | what must hold |
//! |---|---|
//! | `linearizable` | the checker explains all replies, each client's read at its own node, and the final state |
//! | `one-line` | each op of the group follows all earlier ones, also where no reply would show a fork |
//! | `causal` | a command can read all local writes that its client has read. After the reply, the client's node shows all that the command could read |
//! | `ordered` | if the settings require a quorum, no batch runs without one. None runs as a local write once a group has answered |
//! | `durable` | a node grants a vote or takes an entry only when its journal has it, and its store has all that the journal depends on |
//! | `primary` | while a majority of [sound](availability) voters reach each other, a write is answered within 5.5 s of the last change of a fault |
//! | `no-doubt` | a node that stays with the majority leaves a write in doubt only after a snapshot, a lost large reply, or half of a command |
//! | `recovers`, `converges` | within 30 s of the last fault, the voters equal the list, each node answers a write, and all nodes have the same records |
//! | `no-panic` | no task panics. The debug assertions of `openraft` and of the product are on |
//!
//! The simulation decides from its own faults, calls and disks which promises apply:
//!
//! - `linearizable` skips the keys of a batch that ran without a quorum, or before the last node had the setting. Like `one-line`,
//!   it skips a whole schedule that rolls a directory back, removes the only voter, or loses or removes most nodes at once. Such a
//!   cluster must still recover and converge.
//! - After a directory is rolled back, `durable` is not checked, and Raft may end at a node. The operator then removes that
//!   node's journal.
//! - `no-doubt` is not checked while the members change, and while a replica is busy or its store stalls.

mod availability;
mod clients;
mod cluster;
mod commands;
mod coverage;
mod disk;
mod edges;
mod episodes;
mod faults;
mod history;
mod links;
mod machine;
mod network;
mod owner;
mod power_cuts;
mod process;
mod recorder;
mod returns;
mod schedule;

// These modules come from `tests/crates/simulation`. As a dependency, that whole crate would be built again with this package's flags.
#[allow(dead_code, unreachable_pub)]
#[path = "../../simulation/src/records.rs"]
mod records;
#[allow(unreachable_pub)]
#[path = "../../simulation/src/shrink.rs"]
mod shrink;
#[allow(dead_code, unreachable_pub)]
#[path = "../../simulation/src/volume.rs"]
mod volume;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::{Args, Parser, ValueEnum};
use parking_lot::Mutex;
use recorder::Record;
use schedule::{Action, ScheduleKind};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The unit of time in [`volume`].
type Micros = u64;

/// Each seed that is a multiple of this number is played twice, and both runs must be equal.
const REPEATED_SEEDS: u64 = 25;
/// One of so many schedules of [`links`] may miss a deadline.
const SCHEDULES_PER_LATE: u64 = 2_000;

/// Simulates clusters with ordered databases, each from one seed, and checks what their clients saw.
#[derive(Parser)]
enum Arguments {
    /// Plays many seeds. Fails at a violation, or if a rare situation never occurred.
    Run(RunOptions),
    /// Plays one seed, and prints all calls, replies and log lines.
    Show {
        /// The seed.
        seed: u64,
        /// The kind of schedule.
        #[arg(long, default_value = "faults")]
        kind: ScheduleKind,
        /// Play only the faults with these numbers, separated by commas. Default: all.
        #[arg(long, value_delimiter = ',', num_args = 0..)]
        only: Option<Vec<usize>>,
        /// Also print the log of openraft.
        #[arg(long)]
        library: bool,
    },
}

#[derive(Args)]
struct RunOptions {
    /// How many seeds to play.
    #[arg(default_value_t = 1_000)]
    schedules: u64,
    /// The kind of schedules.
    #[arg(long, default_value = "faults")]
    kind: ScheduleKind,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// How many threads to use.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Succeed even if some situations never occurred. Short runs don't contain them all.
    #[arg(long)]
    few: bool,
    /// Don't search for a smaller schedule if one fails.
    #[arg(long)]
    no_shrink: bool,
    /// Go on after a violation, and print a line for each.
    #[arg(long)]
    keep_going: bool,
}

#[derive(Default)]
struct Totals {
    coverage: BTreeMap<&'static str, u64>,
    simulated_ms: u64,
    late: u64,
    failing: BTreeMap<u64, causeway_checker::Violation>,
}

fn main() -> ExitCode {
    let succeeds = match Arguments::parse() {
        Arguments::Run(options) => {
            recorder::install(false);
            run(&options)
        }
        Arguments::Show { seed, kind, only, library } => {
            recorder::install(library);
            let Record { trace, violation, lateness, .. } = play(kind, seed, only.as_deref(), true);
            let violation = violation.or(lateness);
            print!("{}", trace.unwrap_or_default());
            violation.inspect(|violation| println!("breaks '{}': {}", violation.property, violation.message)).is_none()
        }
    };
    if succeeds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Plays one seed. `only` has the numbers of the faults to play. The operator's steps are always played, because the final checks
/// expect the operator's last configuration.
fn play(kind: ScheduleKind, seed: u64, only: Option<&[usize]>, is_traced: bool) -> Record {
    let mut schedule = schedule::generate(kind, seed);
    let mut numbers = 0..;
    schedule.steps.retain(|step| {
        let is_chosen = numbers.next().is_some_and(|number| only.is_none_or(|only| only.contains(&number)));
        is_chosen || matches!(step.action, Action::Reconfigure | Action::Retire)
    });
    cluster::play(&schedule, is_traced)
}

fn run(options: &RunOptions) -> bool {
    let (began, next, totals) = (std::time::Instant::now(), AtomicU64::new(options.first), Mutex::default());
    std::thread::scope(|scope| {
        for _ in 0..options.threads.max(1) {
            scope.spawn(|| play_some(options, &next, &totals));
        }
    });
    let Totals { coverage, simulated_ms, failing, .. } = totals.into_inner();
    if let Some((seed, violation)) = failing.first_key_value().filter(|_| !options.keep_going) {
        println!("seed {seed} breaks '{}': {}", violation.property, violation.message);
        if !options.no_shrink {
            print_fewer_steps(options.kind, *seed, violation.property);
        }
        return false;
    }
    let (hours, seconds) = (simulated_ms as f64 / 3.6e6, began.elapsed().as_secs_f64());
    let RunOptions { schedules, few, .. } = options;
    println!(
        "{schedules} schedules, {hours:.1} simulated cluster-hours, in {seconds:.1} s: {} violations",
        failing.len()
    );
    let situations = coverage::situations(options.kind);
    for situation in situations {
        println!("  {:>12}  {situation}", coverage.get(situation).unwrap_or(&0));
    }
    let missing = Vec::from_iter(situations.iter().copied().filter(|it| !few && !coverage.contains_key(it)));
    if !missing.is_empty() {
        println!("these never occurred: {}", missing.join(", "));
    }
    missing.is_empty() && failing.is_empty()
}

fn play_some(options: &RunOptions, next: &AtomicU64, totals: &Mutex<Totals>) {
    let end = options.first + options.schedules;
    for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < end) {
        let mut record = play(options.kind, seed, None, false);
        if seed.is_multiple_of(REPEATED_SEEDS)
            && play(options.kind, seed, None, true).fingerprint() != record.fingerprint()
        {
            let message = "a second run, with a trace, has other calls or other times".to_owned();
            record.violation =
                Some(causeway_checker::Violation { property: "repeatable", events: Vec::new(), message });
        }
        let mut totals = totals.lock();
        totals.simulated_ms += record.length;
        for (situation, count) in record.coverage {
            *totals.coverage.entry(situation).or_default() += count;
        }
        if totals.late < options.schedules / SCHEDULES_PER_LATE
            && let Some(lateness) = record.lateness.take()
        {
            totals.late += 1;
            println!("seed {seed} is late: {}", lateness.message);
        }
        let Some(violation) = record.violation.or(record.lateness) else { continue };
        if options.keep_going {
            println!("seed {seed} breaks '{}': {:.200}", violation.property, violation.message.replace('\n', " "));
        } else {
            next.store(end, Ordering::Relaxed);
        }
        totals.failing.insert(seed, violation);
    }
}

fn print_fewer_steps(kind: ScheduleKind, seed: u64, property: &str) {
    let steps = schedule::generate(kind, seed).steps.len();
    let fails = |only: &[usize]| {
        let Record { violation, lateness, .. } = play(kind, seed, Some(only), false);
        violation.or(lateness).is_some_and(|it| it.property == property)
    };
    let needed = Vec::from_iter(shrink::shrink(steps, fails).iter().map(usize::to_string));
    println!("{} of its {steps} steps are enough. To see it happen:", needed.len());
    println!(
        "  simulate-consensus show {seed} --kind {} --only {}",
        kind.to_possible_value().expect("no kind is hidden").get_name(),
        needed.join(",")
    );
}
