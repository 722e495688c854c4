//! Measures how many bytes a node reads from its disk.

use std::fs;
use std::path::{Path, PathBuf};

use crate::process::Process;

/// No cache is large enough for a large value, or for many keys.
pub const SMALL_CACHE: (&str, &str) = ("CAUSEWAY_CACHE_BYTES", "1048576");

/// Returns the bytes that a node has read, without those of compactions.
fn read_bytes(node: &Process) -> usize {
    let of = |task: &Path| -> Option<usize> {
        fs::read_to_string(task.join("io")).ok()?.lines().next()?.strip_prefix("rchar: ")?.parse().ok()
    };
    let process = PathBuf::from(format!("/proc/{}", node.id()));
    let tasks = || fs::read_dir(process.join("task")).unwrap().map(|task| task.unwrap().path());
    let compacts = |task: &PathBuf| fs::read_to_string(task.join("comm")).is_ok_and(|name| name == "merge\n");
    let compacted = || tasks().filter(compacts).filter_map(|task| of(&task)).sum::<usize>();
    // The sum of the process also has the threads that have ended.
    let consistent = (0..10_000).map(|_| (compacted(), of(&process).unwrap(), compacted())).find(|it| it.0 == it.2);
    consistent.map(|(compacted, all, _)| all - compacted).expect("a compaction pauses now and then")
}

/// Returns a result, and how many bytes the node read meanwhile.
pub async fn measured<T>(node: &Process, work: impl AsyncFnOnce() -> T) -> (T, usize) {
    let before = read_bytes(node);
    let result = work().await;
    (result, read_bytes(node).saturating_sub(before))
}
