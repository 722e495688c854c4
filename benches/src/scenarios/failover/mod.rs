//! Valkey with Sentinel and Causeway at three sites, under the same clients: healthy, with a killed server, and in a
//! partition.
//!
//! Each phase has its own clients and keys, and the servers converge before the next one begins. Both faults hit the site
//! that has the primary at that moment; with `nearest`, that is site 0. At the end, every acknowledged write is read back.

mod deployment;
mod writer;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::network::SITES;

use self::deployment::{Deployment, Setup};
use self::writer::{Acknowledgement, write_until};
use crate::bench::Bench;
use crate::report::Row;

/// How long the clients write before a phase, and after the servers have their roles again.
const MARGIN: Duration = Duration::from_secs(1);

/// A primary refuses writes when no replica has answered for more than 2 s. Replicas answer once a second.
const BOUNDED_LOSS: &str = "min-replicas-to-write 1\nmin-replicas-max-lag 2\n";

const SETUPS: [(&str, Setup); 4] = [
    ("valkey", Setup::Valkey { settings: "" }),
    ("valkey, bounded", Setup::Valkey { settings: BOUNDED_LOSS }),
    ("causeway, nearest", Setup::Causeway { name: "nearest" }),
    ("causeway, primary", Setup::Causeway { name: "primary" }),
];

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Healthy,
    Kill,
    Partition,
}

const PHASES: [Phase; 3] = [Phase::Healthy, Phase::Kill, Phase::Partition];

impl Phase {
    fn title(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Kill => "the primary's server is killed",
            Self::Partition => "the primary's site is cut off",
        }
    }

    /// A fault lasts longer if the failover has not happened by then.
    fn length(self, bench: &Bench) -> Duration {
        match self {
            Self::Healthy => bench.round_time(),
            Self::Kill => Duration::from_secs(bench.size(4, 1)),
            Self::Partition => Duration::from_secs(bench.size(10, 3)),
        }
    }
}

/// What the driver did in a phase, and when.
struct Timeline {
    phase: Phase,
    /// The site that had the primary at the beginning.
    victim: usize,
    /// From the fault until its repair.
    period: Range<Instant>,
    /// When the clients stopped.
    end: Instant,
}

pub(super) fn run(bench: &Bench) {
    let wanted = SETUPS.into_iter().filter(|(name, _)| bench.wants(name));
    // Sentinel needs too long for a smoke test with both of Valkey's setups.
    let is_left_out = |setup: Setup| bench.options.smoke && matches!(setup, Setup::Valkey { settings: BOUNDED_LOSS });
    let setups = Vec::from_iter(wanted.filter(|(_, setup)| !is_left_out(*setup)));
    let mut tables = PHASES.map(|_| Vec::from_iter(setups.iter().map(|(name, _)| Row::new(name))));
    for _ in 0..bench.options.rounds {
        for (index, (name, setup)) in setups.iter().enumerate() {
            eprintln!("measuring {name}");
            let mut deployment = Deployment::start(*setup, bench.build());
            let results = PHASES.map(|phase| run_phase(bench, &mut deployment, phase));
            for ((timeline, writes), rows) in results.iter().zip(&mut tables) {
                timeline.report(writes, &deployment.lost(writes), &mut rows[index]);
            }
        }
    }
    for (phase, rows) in PHASES.iter().zip(tables) {
        bench.report.add(phase.title(), rows);
    }
}

/// Runs a phase while clients write at all sites. Returns their writes, ordered by time.
fn run_phase(bench: &Bench, deployment: &mut Deployment, phase: Phase) -> (Timeline, Vec<Acknowledgement>) {
    let stop = Arc::new(AtomicBool::new(false));
    let sentinels = deployment.sentinels();
    let mut clients = Vec::new();
    for client in 0..SITES * bench.size(8, 1) as usize {
        let site = client % SITES;
        let prefix = format!("{}:{client:02}", phase as u8);
        let stop = stop.clone();
        let _inside = deployment.network.enter(site);
        clients.push(thread::spawn(move || write_until(&stop, sentinels, site, &prefix)));
    }
    let timeline = Timeline::play(deployment, phase, phase.length(bench));
    stop.store(true, Ordering::Relaxed);
    let mut writes = Vec::from_iter(clients.into_iter().flat_map(|client| client.join().unwrap()));
    assert!(!writes.is_empty(), "no write was acknowledged");
    writes.sort_by_key(|write| write.at);
    deployment.until_converged();
    (timeline, writes)
}

impl Timeline {
    /// Causes the fault of a phase, repairs it, and waits until the system has recovered.
    fn play(deployment: &mut Deployment, phase: Phase, length: Duration) -> Self {
        thread::sleep(MARGIN);
        let victim = deployment.until("site 0 names the primary", async || deployment.primary_for(0));
        match phase {
            Phase::Healthy => {}
            Phase::Kill => deployment.kill_server(victim),
            Phase::Partition => deployment.network.isolate(victim),
        }
        let began = Instant::now();
        thread::sleep(length);
        if phase == Phase::Healthy {
            return Self { phase, victim, period: began..Instant::now(), end: Instant::now() };
        }
        let has_failed_over = |site| deployment.primary_for(site).is_some_and(|primary| primary != victim);
        deployment.until("the other sites fail over", async || other_sites(victim).all(has_failed_over).then_some(()));
        let period = began..Instant::now();
        if phase == Phase::Kill {
            deployment.start_server(victim);
        } else {
            deployment.network.heal(victim);
        }
        deployment.until("the servers have their roles again", async || deployment.has_roles().then_some(()));
        thread::sleep(MARGIN);
        Self { phase, victim, period, end: Instant::now() }
    }

    fn report(&self, writes: &[Acknowledgement], lost: &[&Acknowledgement], row: &mut Row) {
        let seconds = (self.period.end - self.period.start).as_secs_f64();
        row.add("writes/s", writes.iter().filter(|write| self.period.contains(&write.at)).count() as f64 / seconds);
        let at_victim = self.longest_gap_seconds(writes, self.victim);
        let elsewhere = other_sites(self.victim).map(|site| self.longest_gap_seconds(writes, site)).fold(0.0, f64::max);
        if self.phase == Phase::Partition {
            row.add("s without writes, cut-off site", at_victim);
            row.add("s without writes, other sites", elsewhere);
        } else {
            row.add("s without writes", at_victim.max(elsewhere));
        }
        row.add("acknowledged", writes.len() as f64);
        row.add("lost", lost.len() as f64);
        if self.phase != Phase::Healthy {
            row.add("lost after the repair", lost.iter().filter(|write| write.at >= self.period.end).count() as f64);
            row.add("fault s", seconds);
            row.add("recovery s", (self.end - self.period.end - MARGIN).as_secs_f64());
        }
    }

    /// The longest time in which no client of a site got an acknowledgement, from the fault until the clients stopped.
    fn longest_gap_seconds(&self, writes: &[Acknowledgement], site: usize) -> f64 {
        let times = writes.iter().filter(|write| write.site == site).map(|write| write.at);
        let times = times.filter(|at| (self.period.start..self.end).contains(at));
        let times = Vec::from_iter([self.period.start].into_iter().chain(times).chain([self.end]));
        times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64()).fold(0.0, f64::max)
    }
}

fn other_sites(site: usize) -> impl Iterator<Item = usize> {
    (0..SITES).filter(move |other| *other != site)
}
