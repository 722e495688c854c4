//! The memory, threads and CPU time of this process, as Linux reports them. On other systems, all values are `None`.

use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::{Stat, Status};

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct ProcessStatus {
    pub resident_bytes: Option<u64>,
    pub peak_resident_bytes: Option<u64>,
    pub threads: Option<u64>,
}

pub fn status() -> ProcessStatus {
    let Ok(status) = Status::from_file("/proc/self/status") else { return ProcessStatus::default() };
    ProcessStatus {
        resident_bytes: status.vmrss.map(|kibibytes| kibibytes << 10),
        peak_resident_bytes: status.vmhwm.map(|kibibytes| kibibytes << 10),
        threads: Some(status.threads),
    }
}

/// The CPU time of all threads.
pub struct CpuTime {
    pub user: Duration,
    pub system: Duration,
}

pub fn cpu_time() -> Option<CpuTime> {
    let stat = Stat::from_file("/proc/self/stat").ok()?;
    Some(CpuTime { user: TICK.mul_f64(stat.utime as f64), system: TICK.mul_f64(stat.stime as f64) })
}
