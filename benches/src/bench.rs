//! A run: its options, its directories, its rounds, and its measurements so far.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use causeway_testkit::build_directory;
use clap::Args;
use serde::Serialize;
use tempfile::TempDir;

use crate::load::{Amount, Pace, Workload};
use crate::process::output_of;
use crate::report::{Report, Row};
use crate::systems::Shape;
use crate::systems::causeway::{Launch, Node};
use crate::usage::until_idle;

/// The name of the other build in the tables.
pub const BASELINE: &str = "baseline";

#[derive(Args, Serialize)]
pub struct Options {
    /// Runs everything with tiny sizes: checks the answers, measures nothing useful.
    #[arg(long)]
    pub smoke: bool,
    /// Compares systems only in the cases whose name contains one of these texts.
    #[arg(long, value_delimiter = ',')]
    pub cases: Vec<String>,
    /// How often to measure each system.
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// The length of one measurement.
    #[arg(long, default_value_t = 3.0)]
    pub seconds: f64,
    /// How many ops a node misses in `catch-up`, and how many values expire in `expiry`.
    #[arg(long, default_value_t = 1_000_000)]
    pub ops: u64,
    /// The cluster sizes of `fan-out`.
    #[arg(long, value_delimiter = ',', default_value = "3,5,10,25,50")]
    pub nodes: Vec<usize>,
    /// The largest number of keys in `keys`, `copy` and `commands`.
    #[arg(long, default_value_t = 10_000_000)]
    pub keys: u64,
    /// The server to measure.
    #[arg(long, default_value_os_t = build_directory().join("causeway"))]
    pub binary: PathBuf,
    /// Another build of the server, which `reads`, `writes`, `many`, `mixed`, `values`, `redis`, `replicas`, `distance` and
    /// `forwarding` measure in turn with it.
    #[arg(long)]
    pub baseline: Option<PathBuf>,
}

pub struct Bench {
    pub options: Options,
    pub report: Report,
    work: TempDir,
    /// Data directories that a binary has filled with keys of a shape. They are made once and copied for each use.
    filled: RefCell<BTreeMap<(PathBuf, Shape), PathBuf>>,
}

impl Bench {
    /// Creates a run with its data below `directory`, which must be on a disk.
    pub fn new(mut options: Options, directory: &Path) -> Result<Self> {
        const TMPFS: i64 = 0x0102_1994;
        let kind = rustix::fs::statfs(directory)?.f_type;
        ensure!(kind != TMPFS, "{} is not on a disk: syncs would cost nothing", directory.display());
        for binary in options.baseline.iter().chain([&options.binary]) {
            ensure!(binary.exists(), "there is no {}: cargo build --release", binary.display());
        }
        if options.smoke {
            options = Options { rounds: 1, seconds: 0.1, ops: 2_000, nodes: vec![3, 5], keys: 1_000, ..options };
        }
        let work = tempfile::Builder::new().prefix("bench-").tempdir_in(directory)?;
        Ok(Self { options, report: Report::default(), work, filled: RefCell::default() })
    }

    pub fn wants(&self, case: &str) -> bool {
        self.options.cases.is_empty() || self.options.cases.iter().any(|part| case.contains(part))
    }

    /// The length of one measurement.
    pub fn slice(&self) -> Duration {
        Duration::from_secs_f64(self.options.seconds)
    }

    /// Returns `size`, or the small size in a smoke test.
    pub fn size(&self, size: u64, smoke: u64) -> u64 {
        if self.options.smoke { smoke } else { size }
    }

    /// The keys of scenarios that need many: 1,000,000.
    pub fn shape(&self) -> Shape {
        Shape::of(self.size(1_000_000, 2_000))
    }

    /// Creates a new, empty directory on the disk.
    pub fn directory(&self) -> Result<PathBuf> {
        Ok(tempfile::tempdir_in(&self.work)?.keep())
    }

    /// Removes the data of the last scenario, except the directories that later ones may copy.
    pub fn clear(&self) -> Result<()> {
        for entry in std::fs::read_dir(&self.work)? {
            let directory = entry?.path();
            if !self.filled.borrow().values().any(|filled| *filled == directory) {
                std::fs::remove_dir_all(directory)?;
            }
        }
        Ok(())
    }

    /// Configures a new node of the measured build.
    pub fn launch(&self) -> Result<Launch> {
        Launch::alone("causeway", &self.options.binary, &self.directory()?)
    }

    /// Configures a new node of the baseline, if there is one.
    pub fn baseline(&self) -> Result<Option<Launch>> {
        self.options.baseline.as_ref().map(|binary| Launch::alone(BASELINE, binary, &self.directory()?)).transpose()
    }

    /// Starts a system of the measured build, and one of the baseline if there is one.
    pub fn start_builds<T>(&self, start: impl FnMut(Launch) -> Result<T>) -> Result<Vec<T>> {
        [self.launch()?].into_iter().chain(self.baseline()?).map(start).collect()
    }

    /// Starts a node on the data of an earlier process, which has written these keys.
    pub fn restarted_node(&self, launch: Launch, shape: Shape) -> Result<Node> {
        let mut filled = self.filled.borrow_mut();
        let id = (launch.binary.clone(), shape);
        if !filled.contains_key(&id) {
            let earlier = Launch::alone(launch.name, &launch.binary, &self.directory()?)?;
            earlier.start_filled(shape)?.process.stop()?;
            filled.insert(id.clone(), earlier.directory);
        }
        output_of(Command::new("cp").args(["-a", "--reflink=auto"]).arg(filled[&id].join(".")).arg(&launch.directory))?;
        // Otherwise, later measurements would wait for the copy to reach the disk.
        output_of(Command::new("sync").arg("-f").arg(&launch.directory))?;
        launch.start()
    }

    /// Measures the named systems one after the other, round after round. Returns a row for each.
    pub fn in_turns<T>(
        &self,
        systems: impl IntoIterator<Item = (impl AsRef<str>, T)>,
        mut measure: impl FnMut(&mut T, &mut Row) -> Result<()>,
    ) -> Result<Vec<Row>> {
        let mut turns = Vec::from_iter(systems.into_iter().map(|(name, system)| (system, Row::new(name.as_ref()))));
        for _ in 0..self.options.rounds {
            for (system, row) in &mut turns {
                measure(system, row).with_context(|| row.system.clone())?;
            }
        }
        Ok(turns.into_iter().map(|(_, row)| row).collect())
    }

    /// If the case is wanted, measures the systems [in turns](Self::in_turns), and compares the others with the first.
    pub fn compare<T>(
        &self,
        case: &str,
        systems: impl IntoIterator<Item = (impl AsRef<str>, T)>,
        measure: impl FnMut(&mut T, &mut Row) -> Result<()>,
    ) -> Result<()> {
        if self.wants(case) {
            self.report.compare(case, self.in_turns(systems, measure).with_context(|| case.to_owned())?);
        }
        Ok(())
    }

    /// Compares closed loops, each after a warm-up. Returns how many requests each load has had answered in total.
    pub fn side_by_side(&self, case: &str, clients: usize, loads: &[Workload]) -> Result<Vec<u64>> {
        let mut answered = vec![0; loads.len()];
        let systems = loads.iter().zip(&mut answered).map(|(load, answered)| (&load.name, (load, answered)));
        self.compare(case, systems, |(load, answered), row| {
            **answered += load.run_for(clients, self.slice() / 10)?.requests;
            **answered += load.measure(clients, Pace::Closed, Amount::Time(self.slice()), row)?.requests;
            self.settle(&load.processes)
        })?;
        Ok(answered)
    }

    /// Waits for a system's background work, which would slow down the next system.
    pub fn settle(&self, processes: &[u32]) -> Result<()> {
        if self.options.smoke { Ok(()) } else { until_idle(processes) }
    }
}
