//! The threads of the read pool. They start when they are needed, and end when they have been idle for some seconds.
//!
//! `tokio::task::spawn_blocking` would not limit their number. Each serving thread has its own runtime, and each runtime keeps its
//! own blocking threads. Together they can exceed a container's limit on threads, and then the node can't resolve the host names of
//! its peers.

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// A runtime of which only the blocking threads are used. It is `None` only while it is dropped.
pub(super) struct ReadPool(Option<Runtime>);

impl ReadPool {
    pub(super) fn new(threads: usize) -> Self {
        let runtime = Builder::new_current_thread().max_blocking_threads(threads).thread_name("read").build();
        Self(Some(runtime.expect("a runtime without I/O needs nothing from the system")))
    }

    pub(super) fn spawn<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        self.0.as_ref().expect("the pool is not dropped").spawn_blocking(read)
    }
}

impl Drop for ReadPool {
    /// Does not wait for the threads, because a read may hang.
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
