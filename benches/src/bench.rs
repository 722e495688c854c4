//! A run: its options, its directories, and its measurements so far.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;
use tempfile::TempDir;

use crate::load::{Amount, Keys, Outcome, Pace, run};
use crate::report::Report;
use crate::systems::Shape;
use crate::systems::causeway::{self, Launch, Node};

/// The name of the other build in the tables.
pub const BASELINE: &str = "baseline";

#[derive(Clone, Debug, Serialize)]
pub struct Options {
    /// Whether to use tiny sizes, which only check that everything works.
    pub smoke: bool,
    /// Parts of the names of the cases in which systems are compared; empty for all.
    pub cases: Vec<String>,
    /// How often each system is measured.
    pub rounds: usize,
    /// The length of one measurement.
    pub seconds: f64,
    /// How many ops a node misses while it is away, and how many values expire.
    pub ops: u64,
    pub nodes: Vec<usize>,
    /// The largest number of keys in `keys`, `copy` and `commands`.
    pub keys: u64,
    pub binary: PathBuf,
    /// Another build to compare with.
    pub baseline: Option<PathBuf>,
}

pub struct Bench {
    pub options: Options,
    pub report: Report,
    work: TempDir,
    directories: usize,
    /// Data directories that a binary has filled with keys of a shape. They are made once and copied for each use.
    filled: BTreeMap<(PathBuf, Shape), PathBuf>,
}

impl Bench {
    /// Creates a run with its data below `directory`, which must be on a disk.
    pub fn new(options: Options, directory: &Path) -> Result<Self> {
        const TMPFS: i64 = 0x0102_1994;
        let kind = rustix::fs::statfs(directory)?.f_type;
        ensure!(kind != TMPFS, "{} is not on a disk: syncs would cost nothing", directory.display());
        for binary in options.baseline.iter().chain([&options.binary]) {
            ensure!(binary.exists(), "there is no {}: cargo build --release", binary.display());
        }
        let work = tempfile::Builder::new().prefix("bench-").tempdir_in(directory)?;
        Ok(Self { options, report: Report::default(), work, directories: 0, filled: BTreeMap::new() })
    }

    /// Creates a new, empty directory on the disk.
    pub fn directory(&mut self) -> Result<PathBuf> {
        self.directories += 1;
        let directory = self.work.path().join(self.directories.to_string());
        std::fs::create_dir(&directory)?;
        Ok(directory)
    }

    /// Returns the names and binaries of the measured build and of the baseline, if there is one.
    pub fn builds(&self) -> Vec<(&'static str, PathBuf)> {
        let baseline = self.options.baseline.clone().map(|binary| (BASELINE, binary));
        [("causeway", self.options.binary.clone())].into_iter().chain(baseline).collect()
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

    /// The number of keys for scenarios that need many: 1,000,000.
    pub fn keys(&self) -> u64 {
        self.size(1_000_000, 2_000)
    }

    /// Starts a single node that already has these keys.
    pub fn filled_node(&mut self, shape: Shape) -> Result<Node> {
        self.filled_node_with(shape, &[])
    }

    /// Like `filled_node`, with settings.
    pub fn filled_node_with(&mut self, shape: Shape, settings: &[(&str, &str)]) -> Result<Node> {
        self.start_filled(&self.options.binary.clone(), shape, settings)
    }

    /// Like `filled_node`, with the baseline if there is one.
    pub fn filled_baseline(&mut self, shape: Shape) -> Result<Option<Node>> {
        self.options.baseline.clone().map(|binary| self.start_filled(&binary, shape, &[])).transpose()
    }

    fn start_filled(&mut self, binary: &Path, shape: Shape, settings: &[(&str, &str)]) -> Result<Node> {
        let filled = self.filled_directory(binary, shape)?;
        let directory = self.directory()?;
        copy(&filled, &directory)?;
        Launch::alone(&directory)?.with_all(settings).start(binary)
    }

    /// Removes the data of the last scenario, except the directories that later ones may copy.
    pub fn clear(&mut self) -> Result<()> {
        for entry in std::fs::read_dir(self.work.path())? {
            let directory = entry?.path();
            if !self.filled.values().any(|filled| *filled == directory) {
                std::fs::remove_dir_all(directory)?;
            }
        }
        Ok(())
    }

    fn filled_directory(&mut self, binary: &Path, shape: Shape) -> Result<PathBuf> {
        let id = (binary.to_owned(), shape);
        if let Some(directory) = self.filled.get(&id) {
            return Ok(directory.clone());
        }
        let directory = self.directory()?;
        let node = Launch::alone(&directory)?.start(binary)?;
        fill(&node, shape)?;
        node.process.stop()?;
        self.filled.insert(id, directory.clone());
        Ok(directory)
    }
}

/// Writes all keys of a shape, as many in each request as fit.
pub fn fill(node: &Node, shape: Shape) -> Result<Outcome> {
    let keys = shape.keys_a_request();
    let load = causeway::writes(&[node.port], shape, keys, Keys::fresh(0));
    let outcome = run(&load, 8, Pace::Closed, Amount::Requests(shape.keys.div_ceil(keys as u64)))?;
    ensure!(node.keys()? == shape.keys, "{} keys instead of {}", node.keys()?, shape.keys);
    Ok(outcome)
}

/// Copies a directory and syncs it, so that later measurements don't wait for that.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").args(["-a", "--reflink=auto"]).arg(from.join(".")).arg(to).status()?;
    ensure!(copied.success(), "{} can't be copied", from.display());
    let synced = Command::new("sync").arg("-f").arg(to).status()?;
    ensure!(synced.success(), "{} can't be synced", to.display());
    Ok(())
}
