//! System calls on a node's data that fail: the n-th of each kind, once or from then on.
//!
//! A node keeps every acknowledged write; of any other write it has all or nothing. If it can't write, it says so and
//! still answers reads; if it can't start, it says why. Nothing panics. `CAUSEWAY_TEST_DISK_FAULTS` sets how many
//! calls of each kind fail, each in its own run; the default is a sample.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

use causeway_testkit::{Disk, Process, Wrote, until};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, LocalSet};

/// The default number of failing calls of each kind, one in each run.
const SAMPLE: usize = 2;
/// The number of writes in each run.
const WRITES: usize = 5;
/// How many nodes run at the same time.
const AT_ONCE: usize = 4;

/// The system calls that a node uses for its data, and the errors that they return.
const CALLS: [(&str, &[Error]); 12] = [
    ("fdatasync", &[EIO, ENOSPC]),
    ("fsync", &[EIO]),
    ("write", &[EIO, ENOSPC]),
    ("pwrite64", &[EIO, ENOSPC]),
    ("pwritev", &[EIO, ENOSPC]),
    ("ftruncate", &[EIO]),
    ("openat", &[EIO, ENOSPC]),
    ("read", &[EIO]),
    ("pread64", &[EIO]),
    ("statx", &[EIO]),
    ("mkdir", &[ENOSPC]),
    ("rename", &[EIO]),
];

/// An error's name, and its text in messages.
type Error = (&'static str, &'static str);
const EIO: Error = ("EIO", "Input/output error");
const ENOSPC: Error = ("ENOSPC", "No space left on device");

/// A kind of fault.
#[derive(Clone, Copy, Debug)]
struct Kind {
    call: &'static str,
    error: Error,
    /// All later calls fail, too.
    for_good: bool,
    /// The data directory is empty at the start.
    first_start: bool,
}

#[tokio::test]
#[ignore = "needs strace"]
async fn failed_system_calls_are_reported_and_lose_nothing() {
    assert_strace_works();
    LocalSet::new().run_until(fail_all()).await;
}

async fn fail_all() {
    let most = std::env::var("CAUSEWAY_TEST_DISK_FAULTS").map_or(SAMPLE, |text| text.parse().unwrap());
    let at_once = Rc::new(Semaphore::new(AT_ONCE));
    let mut groups = JoinSet::new();
    for (call, errors) in CALLS {
        for error in errors {
            for (for_good, first_start) in [(false, false), (true, false), (false, true)] {
                let kind = Kind { call, error: *error, for_good, first_start };
                groups.spawn_local(fail_each(kind, most, at_once.clone()));
            }
        }
    }
    let (mut runs, mut without) = (0, Vec::new());
    while let Some(group) = groups.join_next().await {
        match group.unwrap() {
            (kind, 0) => without.push(format!("{}{}", kind.call, if kind.first_start { " (first start)" } else { "" })),
            (_, count) => runs += count,
        }
    }
    eprintln!("disk faults: {runs} runs with a call that failed; no such calls: {without:?}");
    for call in ["fdatasync", "pwrite64", "pwritev", "openat", "read"] {
        assert!(!without.contains(&call.to_owned()), "no {call} failed");
    }
}

/// Fails the first call of a kind, then the second, and so on, while there are that many. Returns how many there were.
async fn fail_each(kind: Kind, most: usize, at_once: Rc<Semaphore>) -> (Kind, usize) {
    let mut disk = prepared(&at_once).await;
    let mut paths = disk.paths();
    for number in 1..=most {
        let _permit = at_once.acquire().await.unwrap();
        if kind.first_start {
            let known = paths.iter().map(|path| path.strip_prefix(disk.data()).unwrap().to_owned());
            let known: Vec<PathBuf> = known.collect();
            disk = Disk::empty();
            // The node creates a store under another name first.
            let made =
                |path: &PathBuf| path.strip_prefix("store").ok().map(|inside| Path::new("store.new").join(inside));
            let unfinished = known.iter().filter_map(made);
            paths = known.iter().cloned().chain(unfinished).map(|path| disk.data().join(path)).collect();
            paths.sort();
            paths.dedup();
        }
        if !fails(&mut disk, kind, number, &paths).await {
            return (kind, number - 1);
        }
        disk.check().await;
    }
    (kind, most)
}

/// A disk with some data.
async fn prepared(at_once: &Semaphore) -> Disk {
    let _permit = at_once.acquire().await.unwrap();
    let mut disk = Disk::empty();
    disk.check().await;
    disk.check().await;
    disk
}

/// Runs a node whose `number`-th call of a kind on these paths fails. Returns whether there was such a call.
async fn fails(disk: &mut Disk, kind: Kind, number: usize, paths: &[PathBuf]) -> bool {
    let trace = disk.beside("trace");
    let mut node = disk.launch.clone().under(strace(kind, number, paths, &trace)).start();
    let mut wrote = Vec::new();
    match node.until_ready_or_ended().await {
        Some(status) => {
            let log = node.log_of_this_start();
            assert_eq!(status.code(), Some(1), "{kind:?} {number}: {log}");
            // If `statx` fails, a library may believe that a file does not exist. The node then fails later, with
            // another error.
            let why = log.contains(kind.error.1) || kind.call == "statx";
            assert!(
                log.contains("this node did not start") && why,
                "{kind:?} {number}: why it ended is not said: {log}"
            );
        }
        None => {
            for _ in 0..WRITES {
                wrote.push(disk.write(&node.api, 1).await);
            }
            told(disk, &node, kind, &wrote).await;
        }
    }
    let log = node.log_of_this_start();
    let id = node.id();
    node.kill();
    assert!(!log.contains("panicked"), "{kind:?} {number}: {log}");
    let traced = until(
        async || fs::read_to_string(&trace).ok().filter(|text| ended(text, id)),
        async || format!("strace did not end: {}", fs::read_to_string(&trace).unwrap()),
    );
    let injected = traced.await.contains("(INJECTED)");
    let all_is_well = wrote.len() == WRITES && wrote.iter().all(|wrote| *wrote == Wrote::Acknowledged);
    assert!(injected || all_is_well, "{kind:?} {number}: no call failed, yet {wrote:?}: {log}");
    injected
}

/// A node whose writes fail must say so everywhere, and still answer reads.
async fn told(disk: &Disk, node: &Process, kind: Kind, wrote: &[Wrote]) {
    let reads = disk.reads(&node.api).await;
    assert!(reads || kind.call == "pread64", "{kind:?}: a read failed");
    let failed = wrote.iter().position(|wrote| *wrote == Wrote::Unknown);
    let read_only = wrote.iter().position(|wrote| *wrote == Wrote::ReadOnly);
    let ready = node.api.get("/readyz").await;
    match failed {
        None => assert_eq!((ready.status, read_only), (200, None), "{kind:?}: {wrote:?}"),
        Some(failed) => {
            assert!(wrote[failed + 1..].iter().all(|wrote| *wrote == Wrote::ReadOnly), "{kind:?}: {wrote:?}");
            assert_eq!((ready.status, &ready.json()["type"]), (503, &"/problems/read-only".into()), "{kind:?}");
            let log = node.log();
            assert!(log.contains("READ-ONLY") && log.contains(kind.error.1), "{kind:?}: {log}");
        }
    }
}

/// The command that injects the errors. The process started becomes the node, and `strace` runs beside it.
fn strace(kind: Kind, number: usize, paths: &[PathBuf], trace: &Path) -> Vec<String> {
    let Kind { call, error: (error, _), for_good, .. } = kind;
    let when = if for_good { format!("{number}+") } else { number.to_string() };
    let mut command: Vec<String> = ["strace", "-D", "-f", "-q", "--seccomp-bpf", "-o"].map(str::to_owned).into();
    command.push(trace.to_str().unwrap().to_owned());
    command.extend(["-e".to_owned(), format!("trace={call}")]);
    command.extend(["-e".to_owned(), format!("inject={call}:error={error}:when={when}")]);
    command.extend(paths.iter().flat_map(|path| ["-P".to_owned(), path.to_str().unwrap().to_owned()]));
    command
}

/// Whether the trace contains the end of this process.
fn ended(trace: &str, process: u32) -> bool {
    let last =
        |line: &str| line.split_once(' ').is_some_and(|(id, rest)| id == process.to_string() && rest.contains("+++"));
    trace.lines().any(last)
}

fn assert_strace_works() {
    let output = Command::new("strace").args(["-f", "-q", "--seccomp-bpf", "-e", "trace=fsync", "true"]).output();
    let works = output.as_ref().is_ok_and(|output| output.status.success());
    assert!(works, "this test needs strace, and the right to trace: {output:?}");
}
