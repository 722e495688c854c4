//! What processes and their threads have used, from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::process::cpu_seconds;
use crate::report::Row;

/// How the names of a node's busy threads begin.
const NODE_THREADS: [&str; 4] = ["serve", "write", "flush", "merge"];

pub struct Usage {
    cpu_seconds: f64,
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
        let mut usage = Self { cpu_seconds: cpu_seconds(processes)?, written_bytes: 0, threads: BTreeMap::new() };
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

    /// Adds to a row what each request has used since `before`.
    pub fn report(&self, before: &Self, requests: u64, row: &mut Row) {
        let mut add = |metric: &str, all: f64| row.add(metric, all / requests as f64);
        let growth = |prefix: &str, field: fn(&ThreadUsage) -> f64| {
            let threads = self.threads.iter().filter(|(_, used)| used.name.starts_with(prefix));
            threads
                .map(|(id, used)| field(used) - before.threads.get(id).map_or(0.0, field))
                .reduce(|sum, one| sum + one)
        };
        add("CPU µs/op", (self.cpu_seconds - before.cpu_seconds) * 1e6);
        add("disk B/op", (self.written_bytes - before.written_bytes) as f64);
        if let Some((switches, queued)) = growth("", |used| used.switches).zip(growth("", |used| used.queued_ns)) {
            add("switches/op", switches);
            add("queued µs/op", queued / 1e3);
        }
        for name in NODE_THREADS {
            if let Some(running) = growth(name, |used| used.running_ns) {
                add(&format!("{name} µs/op"), running / 1e3);
            }
        }
    }
}
