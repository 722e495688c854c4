//! Waits for the kit's futures, and for servers. The scenarios are blocking code.

use std::sync::LazyLock;
use std::time::Duration;

use causeway_testkit::usage::{cpu_time, thread_cpu_times};
use causeway_testkit::{Api, Process, send, until_within};
use reqwest::Method;
use tokio::runtime::Runtime;

/// How long a system with much data may take to answer, to recover or to come to rest.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a future on this thread. The tasks that it spawns, such as links, go on in the background.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    RUNTIME.block_on(future)
}

/// Waits until `condition` returns a value. After [`WAIT_TIMEOUT`], panics with the text of `describe`.
pub(crate) fn until<T>(condition: impl AsyncFnMut() -> Option<T>, describe: impl FnOnce() -> String) -> T {
    block_on(until_within(WAIT_TIMEOUT, condition, async || describe()))
}

/// Returns the CPU time that these processes have used so far.
pub(crate) fn total_cpu_time(processes: &[u32]) -> Duration {
    processes.iter().map(|process| cpu_time(*process).unwrap()).sum()
}

/// Runs `work`, and also returns the exact CPU time that a process has used meanwhile. Threads that have ended don't count.
pub(crate) fn with_cpu_time<T>(process: u32, work: impl FnOnce() -> T) -> (T, Duration) {
    /// The kernel updates the CPU time of a thread when it goes to sleep, which is a moment after its reply.
    const FALLING_ASLEEP: Duration = Duration::from_micros(500);
    let cpu_times = || {
        std::thread::sleep(FALLING_ASLEEP);
        thread_cpu_times(process).expect("the server has ended, maybe for lack of memory")
    };
    let before = cpu_times();
    let result = work();
    let growth = cpu_times().into_iter().map(|(id, time)| time - before.get(&id).copied().unwrap_or_default());
    (result, growth.sum())
}

/// Waits until processes are idle, for example until a node has finished its compactions.
pub(crate) fn until_idle(processes: &[u32]) {
    const PERIOD: Duration = Duration::from_millis(150);
    let is_idle = async || {
        let before = total_cpu_time(processes);
        tokio::time::sleep(PERIOD).await;
        (total_cpu_time(processes) - before < PERIOD / 10).then_some(())
    };
    until(is_idle, || format!("the processes {processes:?} don't come to rest"));
}

/// Waits until a node includes a causal context. The node answers at that moment, so no polling adds to the time.
pub(crate) fn until_included(node: &Api, context: &str) {
    let includes = async || {
        let read = node.request(Method::GET, "/read?key=nothing").header("causal-context", context);
        let answer = send(read.header("prefer", "wait=10")).await.unwrap();
        assert!(matches!(answer.status, 404 | 503), "{answer:?}");
        (answer.status == 404).then_some(())
    };
    until(includes, || format!("{} lacks the context {context}", node.url("")));
}

/// Waits until each node has everything that any node has now.
pub(crate) fn until_replicated(nodes: &[Process]) {
    let context = |node: &Process| block_on(node.api.get("/read?key=nothing")).context();
    let (first, others) = nodes.split_first().unwrap();
    others.iter().for_each(|node| until_included(&first.api, &context(node)));
    let everything = context(first);
    others.iter().for_each(|node| until_included(&node.api, &everything));
}
