//! Threads that serve connections, each with its own runtime.
//!
//! Each connection stays on one thread: no task moves to another thread, and no thread is woken for work that the
//! current one is about to do. This serves more requests per second than one runtime with all threads.

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use causeway_util::background::PanicGuard;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How many I/O events a thread takes from the kernel at a time. Without a limit, an overloaded thread would process the events
/// of all its connections before it sends the first response. With the limit, finished responses go out before further events are
/// taken.
const EVENTS_PER_TICK: usize = 32;

/// The serving threads. Dropping this value stops the threads and all their tasks.
#[derive(Debug)]
pub struct Workers {
    workers: Vec<WorkerThread>,
    next: AtomicUsize,
}

#[derive(Debug)]
struct WorkerThread {
    runtime: Handle,
    /// Dropping this ends the thread.
    _alive: oneshot::Sender<()>,
}

impl Workers {
    /// Starts this many threads, but at least one. Each also runs the task that `background` returns.
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        name: &str,
        count: usize,
        background: impl Fn() -> F,
    ) -> io::Result<Self> {
        let worker = |index| WorkerThread::start(&format!("{name}-{index}"), background());
        let workers = (0..count.max(1)).map(worker).collect::<Result<_, _>>()?;
        Ok(Self { workers, next: AtomicUsize::new(0) })
    }

    pub fn runtimes(&self) -> impl Iterator<Item = Handle> {
        self.workers.iter().map(|worker| worker.runtime.clone())
    }

    /// Returns the runtime for the next connection, round-robin.
    pub(super) fn next(&self) -> &Handle {
        let index = self.next.fetch_add(1, Ordering::Relaxed) % self.workers.len();
        &self.workers[index].runtime
    }
}

impl WorkerThread {
    fn start(name: &str, background: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_io_events_per_tick(EVENTS_PER_TICK)
            .event_interval(EVENTS_PER_TICK as u32)
            .build()?;
        let handle = runtime.handle().clone();
        let (alive, ended) = oneshot::channel::<()>();
        let guard = PanicGuard::new(format!("the thread {name}"));
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _guard = guard;
            // `block_on` polls this future first, so `background` starts before any task that is spawned on the runtime.
            runtime.block_on(async {
                tokio::select! {
                    // Nothing is ever sent: this ends when the sender is dropped.
                    _ = ended => {}
                    () = async { background.await; pending().await } => {}
                }
            });
            runtime.shutdown_background();
        })?;
        Ok(Self { runtime: handle, _alive: alive })
    }
}

const SEARCHED_BYTES: usize = 1024;
/// How long to wait for a connection's first bytes, which decide whether the [`ExpressThread`] serves it. After this time, an
/// ordinary thread serves the connection.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(1);

/// A separate thread for the few connections whose requests must not wait behind those of clients.
///
/// Such a connection may share its port with clients, but must not use their threads, not even for its TLS handshake. So its
/// first packet contains the text `mark`. The mark only selects the thread, and grants no permission.
#[derive(Clone, Debug)]
pub struct ExpressThread {
    pub mark: &'static str,
    pub workers: Arc<Workers>,
}

impl ExpressThread {
    pub(super) async fn takes(&self, stream: &TcpStream) -> bool {
        let mut first = vec![0; SEARCHED_BYTES];
        let Ok(Ok(length)) = timeout(FIRST_BYTES_TIMEOUT, stream.peek(&mut first)).await else { return false };
        first[..length].windows(self.mark.len()).any(|bytes| bytes == self.mark.as_bytes())
    }
}
