//! The measured processes. They end with the driver.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use causeway_testkit::causeway_at;
use causeway_testkit::usage::memory;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::waiting::{WAIT_TIMEOUT, until};

/// A started process. Dropping it kills the process.
pub struct Process {
    child: Child,
    name: String,
    log: PathBuf,
}

impl Process {
    /// Starts a program, which writes its output to a file in `directory`.
    ///
    /// The program runs under `bench child`, which makes the kernel kill it when the driver ends for any reason. So the
    /// driver's main thread must call this. The program's input stays open and empty until then.
    pub fn start(name: &str, directory: &Path, command: &Command) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let log = directory.join(format!("{name}.log"));
        let output = File::options().create(true).append(true).open(&log)?;
        // The settings of the user's shell must not influence a measurement.
        let mut wrapped = causeway_at(&std::env::current_exe()?);
        wrapped.arg("child").arg(command.get_program()).args(command.get_args()).current_dir(directory);
        for (variable, value) in command.get_envs() {
            wrapped.env(variable, value.context("variables are only set")?);
        }
        let child = wrapped.stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(output).spawn();
        Ok(Self { child: child.with_context(|| format!("{name} can't be started"))?, name: name.to_owned(), log })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until `ready` returns true. Fails if the process ends before.
    pub fn until(&mut self, what: &str, mut ready: impl FnMut() -> bool) -> Result<()> {
        let began = Instant::now();
        while !ready() {
            if let Some(status) = self.child.try_wait()? {
                bail!("{} ended with {status}:\n{}", self.name, self.last_lines());
            }
            ensure!(began.elapsed() < WAIT_TIMEOUT, "{} is not {what} in time:\n{}", self.name, self.last_lines());
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Stops the process with SIGTERM.
    pub fn stop(mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        let what = format!("{} stops", self.name);
        until(&what, Duration::from_millis(5), || self.child.try_wait()?.map(drop).context("it still runs"))
    }

    /// Waits until the process has ended with success. Returns its peak of memory in bytes, as last seen before the end.
    pub fn finish(mut self, limit: Duration) -> Result<u64> {
        let (began, mut peak) = (Instant::now(), 0);
        loop {
            if let Some(status) = self.child.try_wait()? {
                ensure!(status.success(), "{} ended with {status}:\n{}", self.name, self.last_lines());
                return Ok(peak);
            }
            ensure!(began.elapsed() < limit, "{} doesn't end in time:\n{}", self.name, self.last_lines());
            peak = memory(self.id()).map_or(peak, |memory| memory.peak);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn last_lines(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors mean that the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Divides the processors between the measured system and its load, as if they were on two machines. If there is only
/// one processor, both use it.
pub struct Halves {
    all: CpuSet,
    first: CpuSet,
    second: CpuSet,
}

impl Halves {
    /// Divides the processors that this thread may use.
    pub fn of_all() -> Result<Self> {
        let all = sched_getaffinity(None)?;
        let mine: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|cpu| all.is_set(*cpu)).collect();
        let (first, second) = mine.split_at(mine.len() / 2);
        let set = |of: &[usize]| {
            let mut set = CpuSet::new();
            of.iter().for_each(|cpu| set.set(*cpu));
            set
        };
        Ok(Self { all, first: set(if first.is_empty() { second } else { first }), second: set(second) })
    }

    /// Starts something on the first half. Afterwards this thread, and all that it starts, uses the second half.
    pub fn start<T>(&self, start: impl FnOnce() -> Result<T>) -> Result<T> {
        sched_setaffinity(None, &self.first)?;
        let started = start();
        sched_setaffinity(None, &self.second)?;
        started
    }
}

impl Drop for Halves {
    fn drop(&mut self) {
        // This can't fail: the thread had these processors before.
        let _ = sched_setaffinity(None, &self.all);
    }
}

/// `bench child PROGRAM ARGUMENTS`: becomes that program, which the kernel kills when the parent ends.
pub fn become_child(command: &[String]) -> Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let (program, arguments) = command.split_first().context("no program")?;
    Err(Command::new(program).args(arguments).exec()).with_context(|| format!("{program} can't be started"))
}

/// Runs a program that must succeed, and returns its trimmed output.
pub fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?} can't be started"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
