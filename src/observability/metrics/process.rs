//! Metrics of the process, under the names that the official Prometheus client libraries use, and the number of tokio tasks.
//!
//! A value that the system does not provide is left out.

use std::fs;

use prometheus::Registry;
use tokio::runtime::Handle;

use super::scrape::{self, Scrape};
use crate::usage;

/// Registers the metrics. `runtimes` must include every tokio runtime of the process that runs tasks.
pub fn register(registry: &Registry, runtimes: Vec<Handle>) {
    scrape::register(registry, move |scrape| {
        let tasks: usize = runtimes.iter().map(|runtime| runtime.metrics().num_alive_tasks()).sum();
        scrape.gauge("causeway_tasks", "Running tasks of the server.", &[], tasks as f64);
        add_procfs(scrape);
    });
}

/// Adds what Linux reports about a process; other systems don't have these files.
fn add_procfs(scrape: &mut Scrape) {
    let status = usage::status();
    if let Some(bytes) = status.resident_bytes {
        scrape.gauge("process_resident_memory_bytes", "Resident memory.", &[], bytes as f64);
    }
    if let Some(time) = usage::cpu_time() {
        let seconds = (time.user + time.system).as_secs_f64();
        scrape.float_counter("process_cpu_seconds_total", "CPU time of all threads.", &[], seconds);
    }
    if let Some(threads) = status.threads {
        scrape.gauge("process_threads", "Threads.", &[], threads as f64);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        // Subtracts the descriptor that `read_dir` itself has opened.
        scrape.gauge("process_open_fds", "Open files and connections.", &[], open.count().saturating_sub(1) as f64);
    }
}
