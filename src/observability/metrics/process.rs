//! Metrics of the process, under the names that Prometheus's own clients use, and the number of its tasks.
//!
//! Promises: values that the system does not provide are left out.

use std::fs;

use prometheus::Registry;
use tokio::runtime::Handle;

use super::scrape::{self, Scrape};

/// Registers the metrics. `runtimes` must be all that have tasks.
pub fn register(registry: &Registry, runtimes: Vec<Handle>) {
    scrape::register(registry, move |scrape| {
        let tasks: usize = runtimes.iter().map(|runtime| runtime.metrics().num_alive_tasks()).sum();
        scrape.gauge("causeway_tasks", "Running tasks of the server.", &[], tasks as f64);
        add_procfs(scrape);
    });
}

/// Adds what Linux reports about a process; other systems don't have these files.
fn add_procfs(scrape: &mut Scrape) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(kibibytes) = number_of(&status, "VmRSS:") {
        scrape.gauge("process_resident_memory_bytes", "Memory that is in RAM.", &[], kibibytes * 1024.0);
    }
    if let Some(threads) = number_of(&status, "Threads:") {
        scrape.gauge("process_threads", "Threads.", &[], threads);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        // One of them is this directory.
        scrape.gauge("process_open_fds", "Open files and connections.", &[], open.count().saturating_sub(1) as f64);
    }
}

fn number_of(status: &str, field: &str) -> Option<f64> {
    let value = status.lines().find_map(|line| line.strip_prefix(field))?;
    value.split_whitespace().next()?.parse().ok()
}
