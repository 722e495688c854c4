//! What this process uses, as Linux reports it. On other systems, all values are `None`.

use std::fs;
use std::time::Duration;

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

pub struct ProcessStatus {
    pub resident_bytes: Option<u64>,
    pub peak_resident_bytes: Option<u64>,
    pub threads: Option<u64>,
}

pub fn status() -> ProcessStatus {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let number = |field: &str| -> Option<u64> {
        status.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?.parse().ok()
    };
    let bytes = |field| number(field).map(|kibibytes| kibibytes << 10);
    ProcessStatus { resident_bytes: bytes("VmRSS:"), peak_resident_bytes: bytes("VmHWM:"), threads: number("Threads:") }
}

/// The CPU time of all threads.
pub struct CpuTime {
    pub user: Duration,
    pub system: Duration,
}

pub fn cpu_time() -> Option<CpuTime> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The times are the fields 14 and 15. Field 2 is the program's name in parentheses, which may contain anything.
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(|ticks| ticks.parse::<f64>().ok());
    let mut next = || Some(TICK.mul_f64(times.next()??));
    Some(CpuTime { user: next()?, system: next()? })
}
