//! The CPU time, the writes and the memory of any process, from `/proc`. The readers fail if the process has ended.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;
use std::{fs, io};

/// Linux counts the CPU time of processes in hundredths of a second, whatever the frequency of its timer.
const TICK: Duration = Duration::from_millis(10);

/// Returns the CPU time of all threads so far, and of the children that have ended.
pub fn cpu_time(process: u32) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The process name stands in parentheses and can contain anything. `utime` and `stime` are the 12th and 13th field
    // after it. The next two are those of the children.
    let (_, fields) = stat.rsplit_once(')').unwrap();
    Ok(fields.split_whitespace().skip(11).take(4).map(|ticks| TICK * ticks.parse().unwrap()).sum())
}

/// Returns the exact CPU time of each running thread, by its id. The kernel updates it when the thread goes to sleep.
pub fn thread_cpu_times(process: u32) -> io::Result<BTreeMap<OsString, Duration>> {
    let time_of = |thread: fs::DirEntry| {
        let statistics = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        Some((thread.file_name(), Duration::from_nanos(statistics.split(' ').next()?.parse().ok()?)))
    };
    Ok(fs::read_dir(format!("/proc/{process}/task"))?.flatten().filter_map(time_of).collect())
}

/// Returns the bytes that a process has written so far, to files and sockets.
pub fn written_bytes(process: u32) -> io::Result<u64> {
    let counts = fs::read_to_string(format!("/proc/{process}/io"))?;
    Ok(counts.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap())
}

/// The memory of a process, in bytes.
pub struct Memory {
    /// All resident memory, including mapped files.
    pub resident: u64,
    /// Resident memory that the process allocated.
    pub anonymous: u64,
    /// The most resident memory since the process started.
    pub peak: u64,
}

pub fn memory(process: u32) -> io::Result<Memory> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    // A zombie has none of these fields.
    let field = |name: &str| -> io::Result<u64> {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).ok_or(io::ErrorKind::NotFound)?;
        Ok(line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024)
    };
    Ok(Memory { resident: field("VmRSS:")?, anonymous: field("RssAnon:")?, peak: field("VmHWM:")? })
}
