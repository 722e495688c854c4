//! The measured processes. They end with the driver, and their CPU time and memory can be read.

use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Linux counts the CPU time of processes in hundredths of a second, whatever the frequency of its timer.
const TICKS_PER_SECOND: f64 = 100.0;

/// How long a system may take to start or to stop.
pub const PATIENCE: Duration = Duration::from_secs(120);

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
        let mut wrapped = Command::new(std::env::current_exe()?);
        wrapped.arg("child").arg(command.get_program()).args(command.get_args()).current_dir(directory);
        for (variable, _) in std::env::vars_os() {
            // The settings of the user's shell must not influence a measurement.
            if variable.to_string_lossy().starts_with("CAUSEWAY_") || variable.to_string_lossy().starts_with("OTEL_") {
                wrapped.env_remove(variable);
            }
        }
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
            ensure!(began.elapsed() < PATIENCE, "{} is not {what} in time:\n{}", self.name, self.last_lines());
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Stops the process with SIGTERM.
    pub fn stop(mut self) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM)?;
        let began = Instant::now();
        while self.child.try_wait()?.is_none() {
            ensure!(began.elapsed() < PATIENCE, "{} doesn't stop", self.name);
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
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

/// The CPU time that these processes have used so far, in seconds.
pub fn cpu_seconds(processes: &[u32]) -> Result<f64> {
    processes.iter().map(|id| cpu_seconds_of(&id.to_string())).sum()
}

/// Waits until processes are idle, for example until a node has merged its tables.
pub fn until_idle(processes: &[u32]) -> Result<()> {
    const LOOK: Duration = Duration::from_millis(150);
    let began = Instant::now();
    loop {
        let before = cpu_seconds(processes)?;
        std::thread::sleep(LOOK);
        if cpu_seconds(processes)? - before < 0.1 * LOOK.as_secs_f64() {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "the processes {processes:?} don't come to rest");
    }
}

/// The CPU time that the driver, with its load generator, has used so far, in seconds.
pub fn own_cpu_seconds() -> Result<f64> {
    cpu_seconds_of("self")
}

fn cpu_seconds_of(process: &str) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The process name stands in parentheses and can contain anything. `utime` and `stime` are the 12th and 13th field
    // after it. The next two are those of the children that have ended, such as `redis-benchmark`.
    let (_, fields) = stat.rsplit_once(')').context("/proc/PID/stat has another shape")?;
    let ticks = fields.split_whitespace().skip(11).take(4).map(str::parse::<u64>);
    Ok(ticks.sum::<Result<u64, _>>()? as f64 / TICKS_PER_SECOND)
}

/// The memory of a process, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// All resident memory, including mapped files.
    pub resident: u64,
    /// Resident memory that the process allocated.
    pub anonymous: u64,
    /// The most resident memory since the process started.
    pub peak: u64,
}

pub fn memory(process: u32) -> Result<Memory> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let field = |name: &str| -> Result<u64> {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).context("/proc/PID/status lacks a field")?;
        Ok(line.trim_start_matches(':').trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
    };
    Ok(Memory { resident: field("VmRSS")?, anonymous: field("RssAnon")?, peak: field("VmHWM")? })
}

/// Lets the [peak](Memory::peak) of a process begin again.
pub fn reset_peak(process: u32) -> io::Result<()> {
    fs::write(format!("/proc/{process}/clear_refs"), "5")
}

/// The disk space of all files below a directory. Files that disappear meanwhile don't count.
pub fn disk_bytes(directory: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let of_entry = entry.metadata().and_then(|metadata| {
            if metadata.is_dir() { disk_bytes(&entry.path()) } else { Ok(metadata.blocks() * 512) }
        });
        bytes += match of_entry {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            other => other?,
        };
    }
    Ok(bytes)
}

/// Finds free ports.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    // Keeps all listeners open until the end, so that no port is returned twice.
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind(("127.0.0.1", 0))).collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}
