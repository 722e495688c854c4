//! Plays a load against a system, and measures the answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use fastrand::Rng;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::connection::Connection;
use super::{Request, Target};
use crate::report::{Row, ms};
use crate::waiting::{WAIT_TIMEOUT, total_cpu_time};

/// When a load sends its requests, and when it ends.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// A closed loop: each connection sends its next request when the last one is answered, and at least one.
    For(Duration),
    /// A closed loop of so many requests.
    Times(u64),
    /// An open loop: requests are due at a fixed rate, even if answers are late. Latency counts from when a request was
    /// due, so a server that stalls can't hide the requests that would have come meanwhile ("coordinated omission").
    Fixed { per_second: f64, time: Duration },
}

pub(crate) struct Outcome {
    /// The time from the first request to the last answer.
    pub(crate) seconds: f64,
    pub(crate) latencies_ms: Vec<f64>,
}

impl Outcome {
    pub(crate) fn requests(&self) -> u64 {
        self.latencies_ms.len() as u64
    }

    pub(crate) fn per_second(&self) -> f64 {
        self.requests() as f64 / self.seconds
    }
}

/// A load for one system.
pub(crate) struct Workload {
    pub(crate) target: Target,
    pub(super) requests: Vec<Request>,
}

impl Workload {
    /// Plays the load on this thread. The first wrong answer ends it.
    pub(crate) fn run(&self, connections: usize, pace: Pace) -> Outcome {
        self.try_run(connections, pace).expect(self.target.name)
    }

    pub(super) fn try_run(&self, connections: usize, pace: Pace) -> io::Result<Outcome> {
        runtime().block_on(self.play(connections, pace))
    }

    /// Plays a closed loop, and adds the results to a row.
    pub(crate) fn measure(&self, connections: usize, time: Duration, row: &mut Row) -> Outcome {
        let cpu_before = total_cpu_time(&self.target.processes);
        let outcome = self.run(connections, Pace::For(time));
        row.add("ops/s", outcome.per_second());
        row.add_quantiles("", &outcome.latencies_ms);
        row.add_cpu_time(total_cpu_time(&self.target.processes) - cpu_before, outcome.requests());
        outcome
    }

    async fn play(&self, connections: usize, pace: Pace) -> io::Result<Outcome> {
        let mut opened = Vec::new();
        for port in self.target.ports.iter().cycle().take(connections) {
            opened.push(Connection::open(*port).await?);
        }
        let began = Instant::now();
        let schedule = Arc::new(Schedule::start(pace));
        let mut clients =
            JoinSet::from_iter(opened.into_iter().map(|it| send_all(it, self.requests.clone(), schedule.clone())));
        let limit = match pace {
            Pace::For(time) | Pace::Fixed { time, .. } => time + WAIT_TIMEOUT,
            // Filling the largest store takes minutes.
            Pace::Times(_) => 30 * WAIT_TIMEOUT,
        };
        let mut latencies_ms = Vec::new();
        while let Some(client) = tokio::time::timeout_at((began + limit).into(), clients.join_next()).await? {
            latencies_ms.extend(client??);
        }
        Ok(Outcome { seconds: began.elapsed().as_secs_f64(), latencies_ms })
    }
}

/// Plays two loads at once on this thread, each with its number of connections.
pub(crate) fn run_together(loads: [(&Workload, usize); 2], pace: Pace) -> [Outcome; 2] {
    let [first, second] =
        loads.map(|(load, connections)| async move { load.play(connections, pace).await.expect(load.target.name) });
    runtime().block_on(async { tokio::join!(first, second) }).into()
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Hands out the requests of a running load to its connections.
enum Schedule {
    Until(Instant),
    Counted { total: u64, started: AtomicU64 },
    Due(Mutex<mpsc::UnboundedReceiver<Instant>>),
}

impl Schedule {
    fn start(pace: Pace) -> Self {
        match pace {
            Pace::For(time) => Self::Until(Instant::now() + time),
            Pace::Times(total) => Self::Counted { total, started: AtomicU64::new(0) },
            Pace::Fixed { per_second, time } => {
                let (sender, receiver) = mpsc::unbounded_channel();
                thread::spawn(move || announce_due_requests(per_second, time, &sender));
                Self::Due(Mutex::new(receiver))
            }
        }
    }

    /// Waits until a connection must send its next request, and returns when that was due. `None` ends the connection.
    async fn next(&self, is_first: bool) -> Option<Instant> {
        match self {
            Self::Until(end) => Some(Instant::now()).filter(|now| is_first || now < end),
            Self::Counted { total, started } => (started.fetch_add(1, Ordering::Relaxed) < *total).then(Instant::now),
            Self::Due(receiver) => receiver.lock().await.recv().await,
        }
    }
}

/// Sleeps instead of spinning, so the kernel wakes this thread a little late. That counts as latency.
fn announce_due_requests(per_second: f64, time: Duration, sender: &mpsc::UnboundedSender<Instant>) {
    let began = Instant::now();
    for index in 0..(time.as_secs_f64() * per_second) as u64 {
        let due = began + Duration::from_secs_f64(index as f64 / per_second);
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if sender.send(due).is_err() {
            // The load has ended with an error, which its own code reports.
            return;
        }
    }
}

/// Returns the latency of each request in milliseconds.
async fn send_all(
    mut connection: Connection,
    mut kinds: Vec<Request>,
    schedule: Arc<Schedule>,
) -> io::Result<Vec<f64>> {
    /// With the same seeds, each round would ask for the keys of the round before, and find them in a cache.
    static NEXT_SEED: AtomicU64 = AtomicU64::new(0);
    let mut random = Rng::with_seed(NEXT_SEED.fetch_add(1, Ordering::Relaxed));
    let mut latencies_ms = Vec::new();
    while let Some(due) = schedule.next(latencies_ms.is_empty()).await {
        let kind = random.usize(..kinds.len());
        let request = &mut kinds[kind];
        let answer = connection.exchange(request.protocol, request.next(&mut random)).await?;
        latencies_ms.push(ms(due.elapsed()));
        if !request.accepts(answer) {
            return Err(io::Error::other(format!("a wrong answer: {answer:?}")));
        }
    }
    Ok(latencies_ms)
}
