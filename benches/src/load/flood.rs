//! Floods a system with more requests than it can handle. Refusals are expected here, and are measured.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use fastrand::Rng;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::{Answer, Connection, Pace, Protocol, Request, block_on, histogram};

/// Accepted requests are counted in steps of this length.
pub const STEP: Duration = Duration::from_millis(100);

/// Clients that request more than the system can do.
#[derive(Clone)]
pub struct Flood {
    pub port: u16,
    /// It counts as accepted if its answer has the expected status.
    pub request: Request,
    /// Whether to send the headers first, and the body when the server asks for it. The request must contain `Expect:
    /// 100-continue`.
    pub asks_first: bool,
    /// How many clients, each with one connection. They ignore `Retry-After`.
    pub clients: usize,
    pub pace: Pace,
}

/// The result of a flood. Latencies are in nanoseconds, from when a request was sent.
#[derive(Clone)]
pub struct Flooded {
    /// The latencies of accepted requests.
    pub accepted: Histogram<u64>,
    /// The latencies of refusals.
    pub refused: Histogram<u64>,
    /// How many requests got no answer because the connection broke.
    pub lost: u64,
    /// The time from the first request to the last answer.
    pub seconds: f64,
    /// How many requests were accepted in each step.
    pub steps: Vec<u64>,
}

impl Flooded {
    pub fn accepted_per_second(&self) -> f64 {
        self.accepted.len() as f64 / self.seconds
    }

    /// Requests sent a second, with any result.
    pub fn came_per_second(&self) -> f64 {
        (self.accepted.len() + self.refused.len() + self.lost) as f64 / self.seconds
    }

    fn note(&mut self, began: Instant, sent: Instant, answer: io::Result<Answer>, expected: u16) -> Result<()> {
        let now = Instant::now();
        let took = (now - sent).as_nanos() as u64;
        match answer {
            Ok(answer) if answer.status == expected => {
                self.accepted.saturating_record(took);
                let step = ((now - began).as_nanos() / STEP.as_nanos()) as usize;
                self.steps.resize(self.steps.len().max(step + 1), 0);
                self.steps[step] += 1;
            }
            // 408 means that the client sent the body too late.
            Ok(Answer { status: 408 | 429 | 503, .. }) => self.refused.saturating_record(took),
            Ok(wrong) => bail!("a wrong answer: {wrong:?}"),
            Err(_) => self.lost += 1,
        }
        Ok(())
    }
}

impl Flood {
    /// Plays the flood on this thread. An answer that is neither correct nor a refusal ends it.
    pub fn run_for(&self, time: Duration) -> Result<Flooded> {
        block_on(self.play(|| (), move |due| due >= time))
    }

    /// Like `run_for`, until the flag is set. Calls `on_ready` when all clients have connected.
    pub fn run_until(&self, on_ready: impl FnOnce(), is_done: Arc<AtomicBool>) -> Result<Flooded> {
        block_on(self.play(on_ready, move |_| is_done.load(Ordering::Relaxed)))
    }

    /// `is_over` gets the time from the flood's beginning until a client's next request.
    async fn play(
        &self,
        on_ready: impl FnOnce(),
        is_over: impl Fn(Duration) -> bool + Clone + 'static,
    ) -> Result<Flooded> {
        let flooded = Flooded { accepted: histogram(), refused: histogram(), lost: 0, seconds: 0.0, steps: Vec::new() };
        let flooded = Rc::new(RefCell::new(flooded));
        let mut clients = Vec::new();
        for index in 0..self.clients {
            let connection = Some(Connection::open(self.port, Protocol::Http).await?);
            let random = Rng::with_seed(index as u64);
            clients.push(Client { flood: self.clone(), connection, random, flooded: flooded.clone() });
        }
        let every = match self.pace {
            Pace::Closed => Duration::ZERO,
            Pace::Open(rate) => Duration::from_secs_f64(self.clients as f64 / rate),
        };
        on_ready();
        let (began, mut playing) = (Instant::now(), JoinSet::new());
        for (index, client) in clients.into_iter().enumerate() {
            // Each client begins at its own time, so that all requests together are evenly spaced.
            let first = began + every.mul_f64(index as f64 / self.clients as f64);
            playing.spawn_local(client.play(began, first, every, is_over.clone()));
        }
        while let Some(ended) = playing.join_next().await {
            ended??;
        }
        Ok(Flooded { seconds: began.elapsed().as_secs_f64(), ..flooded.borrow().clone() })
    }
}

struct Client {
    flood: Flood,
    connection: Option<Connection>,
    random: Rng,
    flooded: Rc<RefCell<Flooded>>,
}

impl Client {
    /// Sends requests when they are due. A request that became due while the client waited for an answer is sent at
    /// once.
    async fn play(
        mut self,
        began: Instant,
        mut due: Instant,
        every: Duration,
        is_over: impl Fn(Duration) -> bool,
    ) -> Result<()> {
        loop {
            let now = Instant::now();
            if is_over(now.max(due) - began) {
                return Ok(());
            }
            if due > now {
                tokio::time::sleep_until(due.into()).await;
            }
            let sent = Instant::now();
            let answer = self.exchange().await;
            self.flooded.borrow_mut().note(began, sent, answer, self.flood.request.right.status)?;
            // At most one missed request is sent later: one connection can't catch up with more.
            due = (due + every).max(Instant::now().checked_sub(every).unwrap_or(due));
        }
    }

    async fn exchange(&mut self) -> io::Result<Answer> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.flood.port, Protocol::Http).await?,
        };
        let request = self.flood.request.next(&mut self.random);
        let answer = match self.flood.asks_first {
            true => connection.exchange_asking(request).await?,
            false => connection.exchange(request).await?,
        };
        let closes = connection.header("connection").is_some_and(|value| value.eq_ignore_ascii_case("close"));
        self.connection = (!closes).then_some(connection);
        Ok(answer)
    }
}
