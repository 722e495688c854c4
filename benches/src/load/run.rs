//! Plays a load against a system, and measures the answers.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fastrand::Rng;
use hdrhistogram::Histogram;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::{Connection, Protocol, Request, block_on, histogram};
use crate::report::Row;
use crate::usage::Usage;

/// With the same seeds, each round would ask for the keys of the round before, and find them in a cache.
static NEXT_SEED: AtomicU64 = AtomicU64::new(0);

/// When requests are sent.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// As soon as the last request of the connection is answered.
    Closed,
    /// This many a second, evenly spaced, even if answers are late.
    Open(f64),
}

/// When a load ends.
#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// After this time, only a connection's first request begins. On a busy machine, that can be late.
    Time(Duration),
    /// After this many requests.
    Requests(u64),
}

pub struct Outcome {
    /// How many requests were answered correctly.
    pub requests: u64,
    /// The time from the first request to the last answer.
    pub seconds: f64,
    /// In nanoseconds. In an open loop, it counts from when a request was due.
    pub latency: Histogram<u64>,
    /// Bytes sent and received.
    pub bytes: u64,
}

impl Outcome {
    pub fn per_second(&self) -> f64 {
        self.requests as f64 / self.seconds
    }
}

/// A load for one system.
#[derive(Clone)]
pub struct Workload {
    /// The name in the tables.
    pub name: String,
    /// The processes whose CPU time is measured.
    pub processes: Vec<u32>,
    pub protocol: Protocol,
    /// The load generator distributes its connections over these ports.
    pub ports: Vec<u16>,
    /// The kinds of requests, mixed by their shares.
    pub requests: Vec<Request>,
}

impl Workload {
    pub fn new(
        name: &str,
        processes: Vec<u32>,
        protocol: Protocol,
        ports: Vec<u16>,
        requests: impl Into<Vec<Request>>,
    ) -> Self {
        Self { name: name.to_owned(), processes, protocol, ports, requests: requests.into() }
    }

    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// Plays the load on this thread. The first wrong answer ends it.
    pub fn run(&self, connections: usize, pace: Pace, amount: Amount) -> Result<Outcome> {
        block_on(play(self, connections, pace, amount))
    }

    /// Plays a closed loop for a time.
    pub fn run_for(&self, connections: usize, time: Duration) -> Result<Outcome> {
        self.run(connections, Pace::Closed, Amount::Time(time))
    }

    /// Plays a closed loop of so many requests.
    pub fn run_times(&self, connections: usize, requests: u64) -> Result<Outcome> {
        self.run(connections, Pace::Closed, Amount::Requests(requests))
    }

    /// Like `run`, and adds the results to a row.
    pub fn measure(&self, connections: usize, pace: Pace, amount: Amount, row: &mut Row) -> Result<Outcome> {
        let before = Usage::of(&self.processes)?;
        let outcome = self.run(connections, pace, amount)?;
        row.add("ops/s", outcome.per_second());
        row.add_quantiles("", &outcome.latency);
        before.report_growth(outcome.requests, row)?;
        Ok(outcome)
    }
}

async fn play(load: &Workload, connections: usize, pace: Pace, amount: Amount) -> Result<Outcome> {
    let mut workers = Vec::new();
    let latency = Rc::new(RefCell::new(histogram()));
    let bytes = Rc::new(Cell::new(0));
    for index in 0..connections {
        let connection = Connection::open(load.ports[index % load.ports.len()], load.protocol).await?;
        let random = Rng::with_seed(NEXT_SEED.fetch_add(1, Ordering::Relaxed));
        let kinds = load.requests.clone();
        workers.push(Worker { connection, kinds, random, latency: latency.clone(), bytes: bytes.clone() });
    }
    let mut playing = JoinSet::new();
    let began = Instant::now();
    match pace {
        Pace::Closed => {
            let (end, left) = match amount {
                Amount::Time(time) => (Some(began + time), u64::MAX),
                Amount::Requests(count) => (None, count),
            };
            let left = Rc::new(Cell::new(left));
            for worker in workers {
                playing.spawn_local(worker.closed(end, left.clone()));
            }
        }
        Pace::Open(rate) => {
            let count = match amount {
                Amount::Time(time) => (time.as_secs_f64() * rate) as u64,
                Amount::Requests(count) => count,
            };
            let (due, arrivals) = mpsc::unbounded_channel();
            thread::spawn(move || say_when_due(rate, count, &due));
            let arrivals = Rc::new(Mutex::new(arrivals));
            for worker in workers {
                playing.spawn_local(worker.open(arrivals.clone()));
            }
        }
    }
    while let Some(ended) = playing.join_next().await {
        ended??;
    }
    let seconds = began.elapsed().as_secs_f64();
    let latency = latency.borrow().clone();
    ensure!(!latency.is_empty(), "not one request was made");
    Ok(Outcome { requests: latency.len(), seconds, latency, bytes: bytes.get() })
}

/// Sends the time of each request when it is due. This thread sleeps instead of spinning, so the kernel wakes it a
/// little late. That counts as latency.
fn say_when_due(rate: f64, count: u64, due: &mpsc::UnboundedSender<Instant>) {
    let began = Instant::now();
    for index in 0..count {
        let at = began + Duration::from_secs_f64(index as f64 / rate);
        thread::sleep(at.saturating_duration_since(Instant::now()));
        if due.send(at).is_err() {
            // The load has ended with an error, which its own code reports.
            return;
        }
    }
}

struct Worker {
    connection: Connection,
    kinds: Vec<Request>,
    random: Rng,
    latency: Rc<RefCell<Histogram<u64>>>,
    bytes: Rc<Cell<u64>>,
}

impl Worker {
    async fn closed(mut self, end: Option<Instant>, left: Rc<Cell<u64>>) -> Result<()> {
        let mut now = Instant::now();
        while left.get() > 0 {
            left.set(left.get() - 1);
            now = self.one(now).await?;
            if end.is_some_and(|end| now >= end) {
                break;
            }
        }
        Ok(())
    }

    async fn open(mut self, arrivals: Rc<Mutex<mpsc::UnboundedReceiver<Instant>>>) -> Result<()> {
        loop {
            // Any free connection takes the next due request.
            let due = arrivals.lock().await.recv().await;
            let Some(due) = due else { return Ok(()) };
            self.one(due).await?;
        }
    }

    /// Sends one request, whose latency counts from `since`. Returns when it was answered.
    async fn one(&mut self, since: Instant) -> Result<Instant> {
        let kind = choose(&mut self.kinds, &mut self.random);
        let right = kind.right;
        let request = kind.next(&mut self.random);
        let answer = self.connection.exchange(request).await?;
        let now = Instant::now();
        let is_right = answer.status == right.status && right.body.is_none_or(|body| body == answer.body);
        ensure!(is_right, "a wrong answer: {answer:?} instead of {right:?}");
        self.bytes.set(self.bytes.get() + (request.len() + answer.bytes()) as u64);
        self.latency.borrow_mut().saturating_record((now - since).as_nanos() as u64);
        Ok(now)
    }
}

/// Chooses a kind of request by its share.
fn choose<'a>(kinds: &'a mut [Request], random: &mut Rng) -> &'a mut Request {
    let mut point = random.u32(..kinds.iter().map(|kind| kind.share).sum::<u32>());
    let mut index = 0;
    while point >= kinds[index].share {
        point -= kinds[index].share;
        index += 1;
    }
    &mut kinds[index]
}
