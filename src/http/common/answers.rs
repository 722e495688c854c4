//! Limits the memory of all large responses, and the number of large responses that are built concurrently.
//!
//! A response stays in memory until its client has read it. Short responses are not counted, because the connection limit already
//! bounds their memory. A request over a limit is rejected within a bounded time. Requests for many keys never occupy all
//! threads.
//!
//! Don't use this module for the response to a write: a rejection would hide from the client that the write has happened.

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

/// Responses up to this size don't count against the budget.
const SHORT_BYTES: usize = 64 << 10;

/// The maximum number of responses that are built concurrently for requests that read many keys.
const MAX_RUNNING: usize = 8;

/// How many requests may wait for their turn to build a large response. Each waits for at most [`PERMIT_TIMEOUT`].
const MAX_WAITING: usize = 256;
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Tracks the memory of a node's large responses.
pub(crate) struct AnswerMemory {
    budget: Arc<Budget>,
    making: Arc<Semaphore>,
    /// Limits the total number of requests that are building a large response, or are waiting to build one. A request holds a
    /// permit from the start of its wait until its response is built.
    places: Arc<Semaphore>,
    metrics: HttpMetrics,
}

impl AnswerMemory {
    pub(crate) fn new(budget: Arc<Budget>, metrics: HttpMetrics) -> Self {
        let places = Arc::new(Semaphore::new(MAX_RUNNING + MAX_WAITING));
        Self { budget, making: Arc::new(Semaphore::new(MAX_RUNNING)), places, metrics }
    }

    /// Reserves memory for a response body until the returned bytes are dropped. Fails if the budget is exhausted.
    pub(crate) fn hold(&self, body: Bytes) -> Result<Bytes, Problem> {
        if body.len() <= SHORT_BYTES {
            return Ok(body);
        }
        let reservation = self.budget.try_reserve(body.len()).ok_or_else(|| self.full())?;
        Ok(Bytes::from_owner(CountedBody { body, _reservation: reservation }))
    }

    /// Like [`hold`](Self::hold), for a response whose body is completely in memory.
    pub(crate) async fn hold_response(&self, response: Response) -> Result<Response, Problem> {
        let (head, body) = response.into_parts();
        // The body is complete, so this neither waits nor copies.
        let body = to_bytes(body, usize::MAX).await;
        let body =
            body.map_err(|_| Problem::new(Kind::Internal, "the response could not be built; nothing was changed"))?;
        Ok(Response::from_parts(head, Body::from(self.hold(body)?)))
    }

    /// Builds a response that may be large or slow, on a blocking thread. `bytes` is the maximum size of the values in it.
    pub(crate) async fn make(
        self: Arc<Self>,
        bytes: usize,
        make: impl FnOnce() -> Result<Response, Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        self.hold_response(self.scan(bytes, make).await?).await
    }

    /// Runs `read`, which reads many keys, on a blocking thread. Waits for a permit first. `bytes` is the maximum size of the
    /// values that `read` returns.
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

    /// Reserves memory for a chunk of server-sent events. Returns `None` if the budget has no capacity within `max_wait`.
    pub(crate) async fn hold_in(&self, max_wait: Duration, piece: Bytes) -> Option<Bytes> {
        if piece.len() <= SHORT_BYTES {
            return Some(piece);
        }
        let mut reservation = self.budget.new_reservation(0);
        timeout(max_wait, reservation.take(piece.len())).await.ok()?;
        Some(Bytes::from_owner(CountedBody { body: piece, _reservation: reservation }))
    }

    /// Waits for the permits to build a response with up to `bytes` of values.
    async fn acquire_permits(&self, bytes: usize) -> Result<[OwnedSemaphorePermit; 2], Problem> {
        // Fails early, because the finished response would not fit into the budget.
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
        let detail = format!("responses that clients have not read yet have reached their limit of {limit} bytes");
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
