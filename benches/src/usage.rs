//! What processes and their threads have used, from `/proc`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use causeway_testkit::usage::cpu_time;

use crate::report::Row;
use crate::waiting::WAIT_TIMEOUT;

/// How the names of a node's busy threads begin.
const NODE_THREADS: [&str; 4] = ["serve", "write", "flush", "merge"];

pub struct Usage {
    processes: Vec<u32>,
    cpu_seconds: f64,
    /// The CPU time of the driver, with its load generator and children such as `redis-benchmark`.
    own_cpu_seconds: f64,
    /// The bytes of the page cache that they made dirty.
    pub written_bytes: u64,
    threads: BTreeMap<PathBuf, ThreadUsage>,
}

struct ThreadUsage {
    name: String,
    running_ns: f64,
    /// How long the thread was ready, but had no processor.
    queued_ns: f64,
    switches: f64,
}

impl ThreadUsage {
    /// Returns `None` if the thread has ended, or the kernel keeps no such statistics.
    fn of(thread: &Path) -> Option<Self> {
        let [name, numbers] = ["comm", "schedstat"].map(|file| fs::read_to_string(thread.join(file)).ok());
        let numbers: Vec<f64> = numbers?.split_whitespace().filter_map(|number| number.parse().ok()).collect();
        let [running_ns, queued_ns, switches] = *numbers.first_chunk()?;
        Some(Self { name: name?, running_ns, queued_ns, switches })
    }
}

impl Usage {
    pub fn of(processes: &[u32]) -> Result<Self> {
        let mut usage = Self {
            processes: processes.to_vec(),
            cpu_seconds: cpu_seconds(processes)?,
            own_cpu_seconds: cpu_seconds(&[std::process::id()])?,
            written_bytes: 0,
            threads: BTreeMap::new(),
        };
        for process in processes {
            let io = fs::read_to_string(format!("/proc/{process}/io"))?;
            let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
            usage.written_bytes += written.context("/proc/PID/io lacks a field")?.parse::<u64>()?;
            for thread in fs::read_dir(format!("/proc/{process}/task"))? {
                let thread = thread?.path();
                usage.threads.extend(ThreadUsage::of(&thread).map(|used| (thread, used)));
            }
        }
        Ok(usage)
    }

    /// Returns the microseconds of CPU that the present threads have used since `before`.
    pub fn cpu_micros_since(&self, before: &Self) -> f64 {
        let earlier = |id| before.threads.get(id).map_or(0.0, |used| used.running_ns);
        self.threads.iter().map(|(id, used)| used.running_ns - earlier(id)).sum::<f64>() / 1e3
    }

    /// Adds to a row what each request has used from this sample until now.
    pub fn report_growth(&self, requests: u64, row: &mut Row) -> Result<()> {
        let now = Self::of(&self.processes)?;
        let mut add = |metric: &str, all: f64| row.add(metric, all / requests as f64);
        let growth = |prefix: &str, field: fn(&ThreadUsage) -> f64| {
            let threads = now.threads.iter().filter(|(_, used)| used.name.starts_with(prefix));
            threads.map(|(id, used)| field(used) - self.threads.get(id).map_or(0.0, field)).reduce(|sum, one| sum + one)
        };
        add("CPU µs/op", (now.cpu_seconds - self.cpu_seconds) * 1e6);
        add("disk B/op", (now.written_bytes - self.written_bytes) as f64);
        if let Some((switches, queued)) = growth("", |used| used.switches).zip(growth("", |used| used.queued_ns)) {
            add("switches/op", switches);
            add("queued µs/op", queued / 1e3);
        }
        for name in NODE_THREADS {
            if let Some(running) = growth(name, |used| used.running_ns) {
                add(&format!("{name} µs/op"), running / 1e3);
            }
        }
        add("load's CPU µs/op", (now.own_cpu_seconds - self.own_cpu_seconds) * 1e6);
        Ok(())
    }
}

/// The CPU time that these processes have used so far, in seconds.
pub fn cpu_seconds(processes: &[u32]) -> Result<f64> {
    processes.iter().map(|id| Ok(cpu_time(*id)?.as_secs_f64())).sum()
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
        ensure!(began.elapsed() < WAIT_TIMEOUT, "the processes {processes:?} don't come to rest");
    }
}

/// Lets the peak of memory of a process begin again.
pub fn reset_peak(process: u32) -> io::Result<()> {
    fs::write(format!("/proc/{process}/clear_refs"), "5")
}

/// The disk space of all files below a directory. Files that disappear meanwhile don't count.
pub fn disk_bytes(directory: &Path) -> io::Result<u64> {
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
