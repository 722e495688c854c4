//! Shared by tests of running nodes: processes and clusters ([`process`], [`cluster`]), their client ([`api`]),
//! certificates ([`authority`]), checks against the API description ([`document`]), event streams ([`sse`]), client
//! load and its history ([`load`], [`history`]), tokens ([`tokens`]), links that can be cut without root ([`link`]),
//! and Linux namespaces ([`namespace`]).

pub(crate) mod api;
pub(crate) mod authority;
pub(crate) mod cluster;
pub(crate) mod document;
pub(crate) mod history;
pub(crate) mod link;
pub(crate) mod load;
pub(crate) mod namespace;
pub(crate) mod process;
pub(crate) mod random;
pub(crate) mod sse;
pub(crate) mod tokens;

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use causeway_storage::OpenError;
use tokio::runtime::{Builder, Runtime};
use tracing::Dispatch;
use tracing::dispatcher::set_default;

/// The time after which a test gives up on anything that hangs. No test measures speed with it.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Waits until `condition` returns a value. After [`PATIENCE`], panics with the text of `describe`.
pub(crate) async fn until<T>(condition: impl AsyncFnMut() -> Option<T>, describe: impl AsyncFnOnce() -> String) -> T {
    until_within(PATIENCE, condition, describe).await
}

/// Does the same as [`until`], for something that takes long even if nothing hangs.
pub(crate) async fn until_within<T>(
    patience: Duration,
    mut condition: impl AsyncFnMut() -> Option<T>,
    describe: impl AsyncFnOnce() -> String,
) -> T {
    let began = Instant::now();
    while began.elapsed() < patience {
        if let Some(value) = condition().await {
            return value;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("gave up after {patience:?}: {}", describe().await)
}

pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| free_port())
}

/// Returns a free port that no other test gets, in any process. It is below the system's ephemeral ports: a connection
/// of another test could take one of those before the node listens on it.
fn free_port() -> u16 {
    const BLOCK: u16 = 50;
    static RESERVED: Mutex<Range<u16>> = Mutex::new(0..0);
    // A process owns a block of TCP ports as long as it holds the UDP port with the block's first number.
    let reserve = |first: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *first)).map(std::mem::forget).is_ok();
    let mut reserved = RESERVED.lock().unwrap();
    loop {
        if let Some(port) = reserved.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()) {
            return port;
        }
        let first = (20_000..30_000).step_by(BLOCK.into()).find(reserve).expect("a free block of ports");
        *reserved = first..first + BLOCK;
    }
}

/// Builds a runtime whose threads use this subscriber instead of the process's default.
pub(crate) fn runtime_with(subscriber: Dispatch) -> Runtime {
    // The guard must live as long as the thread.
    let begin = move || std::mem::forget(set_default(&subscriber));
    Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(begin).build().unwrap()
}

/// Returns a variable that a step of `tests/run` sets for the tests that it selects.
pub(crate) fn setting(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run this test with tests/run"))
}

/// Returns the revision that the tested binary names. Only the static binary has one.
pub(crate) fn revision() -> Option<String> {
    std::env::var("CAUSEWAY_TEST_REVISION").ok().filter(|revision| revision != "unknown")
}

/// Opens a data directory in this process. Tasks of a stopped node may still use it for a moment.
pub(crate) async fn until_opened<T>(open: impl Fn() -> Result<T, OpenError>) -> T {
    let attempt = async || match open() {
        Err(OpenError::InUse { .. }) => None,
        opened => Some(opened.unwrap()),
    };
    until(attempt, async || "the directory is in use".to_owned()).await
}

/// Scales a size of a long test by `CAUSEWAY_TEST_PERCENT`, for a quick trial.
pub(crate) fn scaled(size: usize) -> usize {
    let percent = std::env::var("CAUSEWAY_TEST_PERCENT").map_or(100, |percent| percent.parse().unwrap());
    size * percent / 100
}
