//! The kit for all tests and benchmarks that run processes.
//!
//! | subject | types and modules |
//! |---|---|
//! | nodes and commands of the real binary | [`Launch`], [`Process`], [`Cluster`], [`Group`], [`Run`], [`BackupAgent`], [`init`], [`usage`] |
//! | clients | [`Api`], [`Events`], [`raw`], [`redis`] |
//! | faults | [`Link`], [`Clocks`], [`Disk`], [`SlowDisk`], [`FragileDisk`], [`namespace`], [`network`] |
//! | inputs | [`Random`], [`corpus`], [`pages`] |
//! | credentials | [`Authority`], [`tokens`] |
//! | judges of what nodes answer and export | [`Document`], [`load`], [`history`], [`redis::histories`], [`otlp`] |
//!
//! A function panics if it fails, and says why. The kit sees a node from outside: of the product's crates it uses only
//! the protocol, to decode contexts.
#![allow(clippy::unwrap_used)]

mod api;
mod authority;
mod backup_agent;
mod clocks;
mod cluster;
mod command;
pub mod corpus;
mod disk;
mod document;
mod findings;
mod fragile_disk;
mod group;
pub mod history;
pub mod init;
mod link;
pub mod load;
pub mod namespace;
pub mod network;
pub mod otlp;
pub mod pages;
mod process;
mod random;
pub mod raw;
pub mod redis;
mod slow_disk;
mod sse;
pub mod tokens;
pub mod usage;

pub use self::api::*;
pub use self::authority::*;
pub use self::backup_agent::*;
pub use self::clocks::*;
pub use self::cluster::*;
pub use self::command::*;
pub use self::disk::*;
pub use self::document::*;
pub use self::fragile_disk::*;
pub use self::group::*;
pub use self::link::*;
pub use self::process::*;
pub use self::random::*;
pub use self::slow_disk::*;
pub use self::sse::*;

use std::fmt::Debug;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The time after which a test gives up on anything that hangs. No test measures speed with it.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which a test gives up on work that advances, but does not end.
pub const WORK_TIMEOUT: Duration = Duration::from_secs(600);

/// Waits until `condition` returns a value. After [`HANG_TIMEOUT`], panics with the text of `describe`.
pub async fn until<T>(condition: impl AsyncFnMut() -> Option<T>, describe: impl AsyncFnOnce() -> String) -> T {
    until_within(HANG_TIMEOUT, condition, describe).await
}

/// Does the same as [`until`], for something that takes long even if nothing hangs.
pub async fn until_within<T>(
    timeout: Duration,
    mut condition: impl AsyncFnMut() -> Option<T>,
    describe: impl AsyncFnOnce() -> String,
) -> T {
    let began = Instant::now();
    while began.elapsed() < timeout {
        if let Some(value) = condition().await {
            return value;
        }
        // Each poll costs the unoptimized node some milliseconds, so a long wait polls less often.
        tokio::time::sleep((began.elapsed() / 8).clamp(Duration::from_millis(10), Duration::from_millis(40))).await;
    }
    panic!("gave up after {timeout:?}: {}", describe().await)
}

/// Waits for work that takes as long as the machine needs, such as a backlog. Panics if the state that `observe` returns stays the
/// same for [`HANG_TIMEOUT`], or keeps changing for [`WORK_TIMEOUT`].
pub async fn until_done<T: Debug + PartialEq>(observe: impl AsyncFn() -> T, is_done: impl Fn(&T) -> bool) {
    let mut last_state = None;
    let mut last_change = Instant::now();
    let has_ended = async || {
        let state = observe().await;
        if is_done(&state) {
            return Some(());
        }
        if last_state.as_ref() != Some(&state) {
            last_change = Instant::now();
        }
        assert!(last_change.elapsed() < HANG_TIMEOUT, "no progress for {HANG_TIMEOUT:?}: {state:?}");
        last_state = Some(state);
        None
    };
    until_within(WORK_TIMEOUT, has_ended, async || format!("the work does not end: {:?}", observe().await)).await;
}

/// Waits until no other test of this process runs a heavy load. Hold the guard for the whole test.
///
/// On a busy machine, several such loads starve each other's nodes beyond the timeouts of Raft. The nodes then change their primary,
/// and close connections.
pub async fn turn_for_load() -> tokio::sync::MutexGuard<'static, ()> {
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    TURN.lock().await
}

pub fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| free_port())
}

/// Returns a free port that no other test gets, in any process. It is below the system's ephemeral ports: a connection
/// of another test could take one of those before the node listens on it.
pub fn free_port() -> u16 {
    const BLOCK: u16 = 50;
    static RESERVED: Mutex<Range<u16>> = Mutex::new(0..0);
    // A process owns a block of TCP ports as long as it holds the UDP port with the block's first number.
    let reserve = |first: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *first)).map(std::mem::forget).is_ok();
    let mut reserved = RESERVED.lock().unwrap();
    loop {
        if let Some(port) = reserved.find(|port| is_free(*port)) {
            return port;
        }
        let first = (20_000..30_000).step_by(BLOCK.into()).find(reserve).expect("a free block of ports");
        *reserved = first..first + BLOCK;
    }
}

/// Whether the port can be bound. The probe socket must not listen: a process that another test starts meanwhile has a copy of
/// the socket until its `exec`, and a listening copy would keep the node from binding the port.
fn is_free(port: u16) -> bool {
    let probe = tokio::net::TcpSocket::new_v4().unwrap();
    probe.set_reuseaddr(true).unwrap();
    probe.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

/// Returns a variable that a step of `tests/run` sets for the tests that it selects.
pub fn setting(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run this test with tests/run"))
}

/// Returns the revision that the tested binary names. Only the static binary has one.
pub fn revision() -> Option<String> {
    std::env::var("CAUSEWAY_TEST_REVISION").ok().filter(|revision| revision != "unknown")
}

/// Scales a size of a long test by `CAUSEWAY_TEST_PERCENT`, for a quick trial.
pub fn scaled(size: usize) -> usize {
    let percent = std::env::var("CAUSEWAY_TEST_PERCENT").map_or(100, |percent| percent.parse().unwrap());
    size * percent / 100
}

/// Returns the directory in which cargo has built the running program and the node, such as `target/debug`.
pub fn build_directory() -> PathBuf {
    let program = std::env::current_exe().unwrap();
    program.ancestors().skip(1).find(|directory| !directory.ends_with("deps")).unwrap().to_owned()
}

/// Returns `quick`, or `full` if `CAUSEWAY_TEST_FULL_SIZE` is set, as in a release. Both sizes must cross the same thresholds.
pub fn sized(quick: usize, full: usize) -> usize {
    if is_full_size() { full } else { quick }
}

fn is_full_size() -> bool {
    std::env::var_os("CAUSEWAY_TEST_FULL_SIZE").is_some()
}
