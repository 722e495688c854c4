//! A run: its options, its rounds, and its measurements so far.

use std::path::{Path, PathBuf};
use std::time::Duration;

use causeway_testkit::build_directory;
use clap::Args;
use serde::Serialize;
use tempfile::TempDir;

use crate::load::{Pace, Target, Workload};
use crate::report::{Report, Row};
use crate::scenarios::Dataset;
use crate::servers::Build;
use crate::waiting::until_idle;

/// The name of the other build in the tables.
pub(crate) const BASELINE: &str = "baseline";

#[derive(Args, Serialize)]
pub(crate) struct Options {
    /// Runs everything with tiny sizes: checks the answers, measures nothing useful.
    #[arg(long)]
    pub(crate) smoke: bool,
    /// Compares systems only in the cases whose name contains one of these texts.
    #[arg(long, value_delimiter = ',')]
    cases: Vec<String>,
    /// How often to measure each system.
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// The length of one measurement.
    #[arg(long, default_value_t = 3.0)]
    pub(crate) seconds: f64,
    /// The largest number of keys in `keys` and `commands`.
    #[arg(long, default_value_t = 10_000_000)]
    pub(crate) keys: u64,
    /// The server to measure.
    #[arg(long, default_value_os_t = build_directory().join("causeway"))]
    pub(crate) binary: PathBuf,
    /// Another build of the server, measured in turn with it. `failover`, `keys`, `shards`, `rejoin`, `restarts`, `archive`, `python` and `commands` ignore it.
    #[arg(long)]
    pub(crate) baseline: Option<PathBuf>,
    /// The directory for the data; must be on a disk.
    #[arg(long, default_value_os_t = build_directory())]
    directory: PathBuf,
    #[command(flatten)]
    pub(crate) dataset: Dataset,
}

pub(crate) struct Bench {
    pub(crate) options: Options,
    pub(crate) report: Report,
    _directory: TempDir,
}

impl Bench {
    /// Creates the only run of this process. All temporary directories, also the kit's, are then on the disk of `--directory`.
    pub(crate) fn new(mut options: Options) -> Self {
        const TMPFS: i64 = 0x0102_1994;
        let disk = options.directory.canonicalize().expect("--directory must exist");
        let is_in_memory = rustix::fs::statfs(&disk).unwrap().f_type == TMPFS;
        assert!(!is_in_memory, "{} is not on a disk: syncs would cost nothing", disk.display());
        let directory = TempDir::with_prefix_in("bench-", disk).unwrap();
        tempfile::env::override_temp_dir(directory.path()).unwrap();
        if options.smoke {
            options = Options { rounds: 1, seconds: 0.1, keys: 1_000, ..options };
            options.dataset.percent = 2;
        }
        Self { options, report: Report::default(), _directory: directory }
    }

    pub(crate) fn wants(&self, case: &str) -> bool {
        self.options.cases.is_empty() || self.options.cases.iter().any(|part| case.contains(part))
    }

    /// Returns the length of one measurement.
    pub(crate) fn round_time(&self) -> Duration {
        Duration::from_secs_f64(self.options.seconds)
    }

    /// Returns `size`, or the small size in a smoke test.
    pub(crate) fn size(&self, size: u64, smoke: u64) -> u64 {
        if self.options.smoke { smoke } else { size }
    }

    /// Returns the measured build.
    pub(crate) fn build(&self) -> Build {
        build("causeway", &self.options.binary)
    }

    pub(crate) fn baseline(&self) -> Option<Build> {
        self.options.baseline.as_ref().map(|binary| build(BASELINE, binary))
    }

    /// Returns the measured build, and then the baseline if there is one.
    pub(crate) fn builds(&self) -> impl Iterator<Item = Build> {
        [self.build()].into_iter().chain(self.baseline())
    }

    /// If the case is wanted, measures the named systems one after the other, round after round. Compares the others with
    /// the first.
    pub(crate) fn compare<T>(
        &self,
        case: &str,
        systems: impl IntoIterator<Item = (&'static str, T)>,
        mut measure: impl FnMut(&mut T, &mut Row),
    ) {
        if !self.wants(case) {
            return;
        }
        eprintln!("measuring {case}");
        let (mut rows, mut systems): (Vec<_>, Vec<_>) =
            systems.into_iter().map(|(name, system)| (Row::new(name), system)).unzip();
        for _ in 0..self.options.rounds {
            systems.iter_mut().zip(&mut rows).for_each(|(system, row)| measure(system, row));
        }
        self.report.compare(case, rows);
    }

    /// Compares closed loops, each after a warm-up. Returns how many requests the first system has answered in total.
    pub(crate) fn side_by_side(&self, case: &str, clients: usize, loads: &[Workload]) -> u64 {
        let mut answered = vec![0; loads.len()];
        let systems = loads.iter().zip(&mut answered).map(|(load, answered)| (load.target.name, (load, answered)));
        self.compare(case, systems, |(load, answered), row| {
            **answered += load.run(clients, Pace::For(self.round_time() / 10)).requests();
            **answered += load.measure(clients, self.round_time(), row).requests();
            self.settle(&load.target);
        });
        answered[0]
    }

    /// Waits for a system's background work, which would slow down the next system.
    pub(crate) fn settle(&self, target: &Target) {
        if !self.options.smoke {
            until_idle(&target.processes);
        }
    }
}

fn build(name: &'static str, binary: &Path) -> Build {
    // The path must be absolute, because a node runs in another working directory.
    Build { name, binary: binary.canonicalize().unwrap() }
}
