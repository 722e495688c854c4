//! The thread for batches whose scripts can't write. Writes don't wait for this thread, and it keeps working while the
//! node refuses writes.

use std::sync::{OnceLock, mpsc};
use std::thread;

use causeway_node::TRANSACTION_STACK_BYTES;
use causeway_util::background::PanicGuard;
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// The thread starts with its first job, and ends when it is dropped. Each connection has at most one job in the queue.
#[derive(Default)]
pub(crate) struct ScriptThread(OnceLock<mpsc::Sender<Job>>);

impl ScriptThread {
    /// Returns `None` if the thread could not start, or has panicked.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (done, outcome) = oneshot::channel();
        self.0.get_or_init(start).send(Box::new(move || drop(done.send(job())))).ok()?;
        outcome.await.ok()
    }
}

fn start() -> mpsc::Sender<Job> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let builder = thread::Builder::new().name("scripts".to_owned()).stack_size(TRANSACTION_STACK_BYTES);
    let run = || {
        let _guard = PanicGuard::new("the thread for scripts");
        jobs.into_iter().for_each(|job| job());
    };
    if let Err(error) = builder.spawn(run) {
        tracing::error!(%error, "can't start the thread for scripts");
    }
    sender
}
