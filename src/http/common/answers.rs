//! Bounds the memory of all large answers, and how many of them are made at once.
//!
//! An answer stays in memory until its client has taken it. The number of connections bounds the short ones, so they
//! don't count. A request over a limit is refused within a bounded time. Requests for many keys never take all threads.
//!
//! Must not be used for answers that report a change: a refusal would hide it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::response::Response;
use causeway_util::budget::{Budget, Reservation};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::blocking;
use super::metrics::HttpMetrics;
use super::problem::{Kind, Problem};

/// Answers up to this size don't count.
const SHORT_BYTES: usize = 64 << 10;

/// How many answers about many keys are made at once.
const MAX_RUNNING: usize = 8;

/// How many more may wait for their turn, and for how long.
const MAX_WAITING: usize = 256;
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Counts the large answers of a node.
pub(crate) struct AnswerMemory {
    budget: Arc<Budget>,
    making: Arc<Semaphore>,
    /// Permits for requests that wait and for those that are being answered.
    places: Arc<Semaphore>,
    metrics: HttpMetrics,
}

impl AnswerMemory {
    pub(crate) fn new(budget: Arc<Budget>, metrics: HttpMetrics) -> Self {
        let places = Arc::new(Semaphore::new(MAX_RUNNING + MAX_WAITING));
        Self { budget, making: Arc::new(Semaphore::new(MAX_RUNNING)), places, metrics }
    }

    /// Counts the memory of a body until the body is dropped.
    pub(crate) fn hold(&self, body: Bytes) -> Result<Bytes, Problem> {
        if body.len() <= SHORT_BYTES {
            return Ok(body);
        }
        let reservation = self.budget.try_reserve(body.len()).ok_or_else(|| self.full())?;
        Ok(Bytes::from_owner(CountedBody { body, _reservation: reservation }))
    }

    /// Counts the memory of a complete answer until the answer is dropped.
    pub(crate) async fn hold_response(&self, response: Response) -> Result<Response, Problem> {
        let (head, body) = response.into_parts();
        // The body is complete, so this neither waits nor copies.
        let body = to_bytes(body, usize::MAX).await;
        let body =
            body.map_err(|_| Problem::new(Kind::Internal, "the answer could not be made; nothing was changed"))?;
        Ok(Response::from_parts(head, Body::from(self.hold(body)?)))
    }

    /// Makes an answer that may be large or slow, on a blocking thread. Its values take at most `bytes`.
    pub(crate) async fn make(
        self: Arc<Self>,
        bytes: usize,
        make: impl FnOnce() -> Result<Response, Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        self.hold_response(self.scan(bytes, make).await?).await
    }

    /// Reads many keys on a blocking thread, in turn with other such requests. The values that are kept take at most `bytes`.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        bytes: usize,
        read: impl FnOnce() -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let permit = self.acquire_permits(bytes).await?;
        blocking(move || {
            let _permit = permit;
            read()
        })
        .await
    }

    /// Counts the memory of a piece of a stream. Waits up to `max_wait` for room.
    pub(crate) async fn hold_in(&self, max_wait: Duration, piece: Bytes) -> Option<Bytes> {
        if piece.len() <= SHORT_BYTES {
            return Some(piece);
        }
        let mut reservation = self.budget.new_reservation(0);
        timeout(max_wait, reservation.take(piece.len())).await.ok()?;
        Some(Bytes::from_owner(CountedBody { body: piece, _reservation: reservation }))
    }

    /// Waits for permission to make an answer with up to `bytes` of values.
    async fn acquire_permits(&self, bytes: usize) -> Result<[OwnedSemaphorePermit; 2], Problem> {
        // The finished answer would be refused.
        if bytes > 0 && !self.budget.has_capacity_for(bytes) {
            return Err(self.full());
        }
        let busy =
            || self.refusal(format!("{} requests for many keys are running or waiting", MAX_RUNNING + MAX_WAITING));
        let place = self.places.clone().try_acquire_owned().map_err(|_| busy())?;
        match timeout(PERMIT_TIMEOUT, self.making.clone().acquire_owned()).await {
            Ok(Ok(permit)) => Ok([permit, place]),
            _ => Err(busy()),
        }
    }

    fn full(&self) -> Problem {
        let limit = self.budget.limit();
        let detail = format!("answers that clients have not read yet have reached their limit of {limit} bytes");
        self.refusal(detail).with("limit", limit).set_by("CAUSEWAY_MAX_ANSWERS_BYTES")
    }

    fn refusal(&self, detail: String) -> Problem {
        self.metrics.shared().refused_answers.inc();
        Problem::new(Kind::Overloaded, detail)
    }
}

struct CountedBody {
    body: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}
