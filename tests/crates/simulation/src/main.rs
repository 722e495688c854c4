//! The command-line interface: plays many seeds, or prints everything that happens in one.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use causeway_simulation::coverage::Coverage;
use causeway_simulation::{Suite, shrink};
use clap::{Parser, Subcommand};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates whole clusters, each from one seed, and checks what their clients saw.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Play schedules with bytes, expiries and counters, wrong clocks and long stretches of time.
    #[arg(long, global = true)]
    extended: bool,
    /// Play short schedules with counters and collections, and judge what each node shows.
    #[arg(long, global = true, conflicts_with = "extended")]
    types: bool,
    /// Play extended schedules whose clients also publish messages.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types"])]
    messages: bool,
    /// Play short schedules with HyperLogLogs, and judge what each node shows.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages"])]
    hyperloglogs: bool,
    /// Play short schedules with a stream and its consumer groups, and judge what each node shows.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages", "hyperloglogs"])]
    streams: bool,
    /// Play schedules with a cache database and power cuts.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages", "hyperloglogs", "streams"])]
    caches: bool,
    /// Play short schedules with deletes, flushes and evictions in a cache, and judge what stays.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages", "hyperloglogs", "streams", "caches"])]
    invalidations: bool,
    /// Play short schedules that mix data types, a cache, sessions, power cuts, differing settings and replaced disks.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages", "hyperloglogs", "streams", "caches", "invalidations"])]
    mixed: bool,
    /// Play short schedules with new, wiped and restored nodes, and with the data of another cluster.
    #[arg(long, global = true, conflicts_with_all = ["extended", "types", "messages", "hyperloglogs", "streams", "caches", "invalidations", "mixed"])]
    membership: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Plays many seeds. Fails if the checker finds a violation, or if a kind of fault never occurred.
    Run {
        /// How many seeds to play.
        #[arg(default_value_t = 1_000)]
        schedules: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// How many threads to use.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        /// Succeed even if some faults never occurred. Short runs don't contain them all.
        #[arg(long)]
        few: bool,
        /// Don't search for a smaller schedule if one fails.
        #[arg(long)]
        no_shrink: bool,
    },
    /// Plays one seed and prints all messages, and when each op becomes visible on which node.
    Show {
        /// The seed.
        seed: u64,
        /// Play only the steps with these numbers, separated by commas. Default: all.
        #[arg(long, value_delimiter = ',')]
        only: Option<Vec<usize>>,
    },
}

fn main() -> ExitCode {
    let Arguments {
        command,
        extended,
        types,
        messages,
        hyperloglogs,
        streams,
        caches,
        invalidations,
        mixed,
        membership,
    } = Arguments::parse();
    let suite = match (extended, types, messages) {
        (true, ..) => Suite::Extended,
        (_, true, _) => Suite::Types,
        (.., true) => Suite::Messages,
        _ if caches => Suite::Caches,
        _ if invalidations => Suite::Invalidations,
        _ if mixed => Suite::Mixed,
        _ if membership => Suite::Membership,
        _ if streams => Suite::Streams,
        _ if hyperloglogs => Suite::HyperLogLogs,
        _ => Suite::Plain,
    };
    match command {
        Command::Run { schedules, first, threads, few, no_shrink } => {
            let totals = play_all(suite, first, schedules, threads);
            if let Some(seed) = totals.failing {
                explain(suite, seed, !no_shrink);
                return ExitCode::FAILURE;
            }
            succeed(&totals, schedules, few, suite)
        }
        Command::Show { seed, only } => show(suite, seed, only.as_deref()),
    }
}

/// The sums over all schedules of a run.
#[derive(Default)]
struct Totals {
    coverage: Coverage,
    checked: std::collections::BTreeMap<&'static str, u64>,
    events: u64,
    requests: u64,
    faults: u64,
    simulated_micros: u64,
    seconds: f64,
    failing: Option<u64>,
}

/// Plays seeds on several threads until one fails.
fn play_all(suite: Suite, first: u64, schedules: u64, threads: usize) -> Totals {
    let began = std::time::Instant::now();
    let next = AtomicU64::new(first);
    let totals = Mutex::new(Totals::default());
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| play_some(suite, &next, first + schedules, &totals));
        }
    });
    let mut totals = totals.into_inner().expect("no thread panicked");
    totals.seconds = began.elapsed().as_secs_f64();
    totals
}

fn play_some(suite: Suite, next: &AtomicU64, end: u64, totals: &Mutex<Totals>) {
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            break;
        }
        let (record, report) = suite.play(seed, None, false);
        let mut totals = totals.lock().expect("no thread panicked");
        totals.coverage.add(&record.coverage);
        for (property, count) in &report.checked {
            *totals.checked.entry(property).or_default() += count;
        }
        totals.events += record.events;
        totals.requests += record.requests;
        totals.faults += record.faults;
        totals.simulated_micros += record.length;
        if !report.violations.is_empty() {
            totals.failing = Some(totals.failing.map_or(seed, |other| other.min(seed)));
            // All threads stop before their next seed.
            next.store(end, Ordering::Relaxed);
        }
    }
}

/// Prints the totals. The run fails if a kind of fault never occurred.
fn succeed(totals: &Totals, schedules: u64, few: bool, suite: Suite) -> ExitCode {
    print_totals(totals, schedules, suite);
    let missing = totals.coverage.missing(suite);
    if !missing.is_empty() && !few {
        println!("these never occurred: {}", missing.join(", "));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn print_totals(totals: &Totals, schedules: u64, suite: Suite) {
    let seconds = totals.seconds;
    let hours = totals.simulated_micros as f64 / 3.6e9;
    println!("{schedules} schedules, {hours:.1} simulated cluster-hours, in {seconds:.1} s: no violation");
    println!(
        "{} client requests, {} faults, {} events ({:.0} a second)",
        totals.requests,
        totals.faults,
        totals.events,
        totals.events as f64 / seconds
    );
    println!("checked:");
    for (property, count) in &totals.checked {
        println!("  {count:>12}  {property}");
    }
    println!("occurred:");
    for (what, count) in totals.coverage.iter(suite) {
        println!("  {count:>12}  {what}");
    }
}

/// Prints what a failing seed violates, and the command that shows it with as few steps as possible.
fn explain(suite: Suite, seed: u64, shrinks: bool) {
    let violations = |only: Option<&[usize]>| suite.play(seed, only, false).1.violations;
    let found = violations(None);
    let Some(first) = found.first() else {
        println!("seed {seed} failed once and not again: the simulation is not deterministic");
        return;
    };
    println!("seed {seed} breaks '{}': {}", first.property, first.message);
    if !shrinks {
        return;
    }
    // Shrinking would print the same panic for each attempt.
    std::panic::set_hook(Box::new(|_| {}));
    let fails = |fewer: &[usize]| violations(Some(fewer)).iter().any(|other| other.property == first.property);
    let places = shrink::shrink(suite.steps(seed), fails);
    let list: Vec<String> = places.iter().map(usize::to_string).collect();
    println!("{} of its {} steps are enough. To see it happen:", places.len(), suite.steps(seed));
    let flag = if suite == Suite::Plain { String::new() } else { format!(" --{suite:?}").to_lowercase() };
    println!("  target/debug/simulate show {seed}{flag} --only {}", list.join(","));
}

fn show(suite: Suite, seed: u64, places: Option<&[usize]>) -> ExitCode {
    let (record, report) = suite.play(seed, places, true);
    print!("{}", record.trace);
    for violation in &report.violations {
        println!("breaks '{}': {}", violation.property, violation.message);
    }
    if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
