//! Background tasks. A [`Worker`] does its job in rounds; any other task that must last as long as the node runs in [`watched`].
//!
//! A node that kept running without one of its tasks or threads might acknowledge writes and send them to nobody. So `main` stops
//! the node at the first [`failure`].

use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// One failure message for each background task or thread that has ended. This is a global, because a panic on any thread must reach
/// `main`, and a process runs only one node.
static ENDS: LazyLock<watch::Sender<Vec<String>>> = LazyLock::new(watch::Sender::default);

/// A task that works in rounds for as long as the node runs.
pub trait Worker: Send + Sized + 'static {
    /// The worker's name, such as "the eviction from caches". The report of a failure begins with this name.
    const NAME: &str;
    /// The pause before the first round.
    const START_DELAY: Duration = Duration::ZERO;

    /// Does one round. A round that returns [`WorkerState::Busy`] must have awaited something: the next round begins at once, so the
    /// worker would otherwise never yield its thread to other tasks.
    fn work(&mut self) -> impl Future<Output = WorkerState> + Send;

    /// Returns the signal that ends the next pause early, if there is one.
    fn wakeup(&self) -> Option<&Notify> {
        None
    }

    /// Runs the worker on the current runtime.
    fn spawn(self) {
        tokio::spawn(watched(Self::NAME, run(self)));
    }
}

/// The state of a [`Worker`] after a round.
#[derive(Clone, Copy, Debug)]
pub enum WorkerState {
    /// The next round begins at once.
    Busy,
    /// The next round begins after this pause.
    Idle(Duration),
    /// The worker can't go on, so the node stops.
    Failed,
}

async fn run<W: Worker>(mut worker: W) {
    let mut state = if W::START_DELAY.is_zero() { WorkerState::Busy } else { WorkerState::Idle(W::START_DELAY) };
    loop {
        match (state, worker.wakeup()) {
            (WorkerState::Busy, _) => {}
            (WorkerState::Idle(pause), None) => sleep(pause).await,
            (WorkerState::Idle(pause), Some(wakeup)) => _ = timeout(pause, wakeup.notified()).await,
            (WorkerState::Failed, _) => return,
        }
        state = worker.work().await;
    }
}

/// Runs a task, and reports when it returns or panics. Dropping the task does not count as a failure. The report begins with
/// `name`.
pub async fn watched<T>(name: impl Into<String>, task: impl Future<Output = T>) -> T {
    let guard = PanicGuard::new(name);
    let output = task.await;
    guard.report("has ended");
    output
}

/// Reports a [`failure`] if the thread or task that holds this guard panics.
pub struct PanicGuard {
    name: String,
}

impl PanicGuard {
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into() }
    }

    fn report(&self, event: &str) {
        ENDS.send_modify(|ends| ends.push(format!("{} {event}", self.name)));
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            self.report("has panicked");
        }
    }
}

/// Waits for the first failure report that contains `text`, and returns that report. Pass an empty text to wait for any failure.
pub async fn failure(text: &str) -> String {
    let mut ends = ENDS.subscribe();
    loop {
        if let Some(end) = ends.borrow_and_update().iter().find(|end| end.contains(text)) {
            return end.clone();
        }
        ends.changed().await.expect("the sender is static");
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt;

    use super::*;

    /// Returns these states, the last one first.
    struct ScriptedWorker(Vec<WorkerState>, Notify);

    impl Worker for ScriptedWorker {
        const NAME: &str = "a scripted worker";

        async fn work(&mut self) -> WorkerState {
            self.1.notify_one();
            self.0.pop().expect("no round follows a failure")
        }

        fn wakeup(&self) -> Option<&Notify> {
            Some(&self.1)
        }
    }

    #[tokio::test]
    async fn wakeup_ends_a_pause_and_a_failure_is_reported() {
        let states = vec![WorkerState::Failed, WorkerState::Idle(Duration::MAX), WorkerState::Busy];
        ScriptedWorker(states, Notify::new()).spawn();
        assert_eq!(failure("a scripted worker").await, "a scripted worker has ended");
    }

    #[tokio::test]
    async fn return_and_panic_are_reported_but_a_drop_is_not() {
        watched("a short task", async {}).await;
        assert_eq!(failure("a short task").await, "a short task has ended");

        let thread = thread::spawn(|| {
            let _guard = PanicGuard::new("a faulty thread");
            panic!("the test asked for this panic");
        });
        assert!(thread.join().is_err());
        assert_eq!(failure("a faulty thread").await, "a faulty thread has panicked");

        assert_eq!(watched("a dropped task", pending::<()>()).now_or_never(), None);
        assert_eq!(failure("a dropped task").now_or_never(), None);
    }
}
