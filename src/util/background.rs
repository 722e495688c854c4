//! Notices the end of a task or a thread that must last as long as the node. A node that kept running without one of them
//! might acknowledge writes and send them to nobody. So `main` stops the node at the first [`failure`].

use std::sync::LazyLock;
use std::thread;

use tokio::sync::watch;

/// One sentence for each end. A process runs one node, and a panic has no other way to `main` from every thread.
static ENDS: LazyLock<watch::Sender<Vec<String>>> = LazyLock::new(watch::Sender::default);

/// Runs a task, and reports when it returns or panics. To drop the task is no failure. `name` begins the report.
pub async fn watched<T>(name: impl Into<String>, task: impl Future<Output = T>) -> T {
    let guard = PanicGuard::new(name);
    let output = task.await;
    guard.report("has ended");
    output
}

/// Reports a panic of the thread that holds it.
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

/// Waits for the first report that contains `text`, and returns it. All reports contain the empty text.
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
