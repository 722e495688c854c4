//! The replication endpoint: takes pushes, chunks of state transfers, and calls of the group.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use causeway_net::security::guard::{self, PeerGuard};
use causeway_node::{NodeHandle, PushError};
use causeway_protocol::format::group::calls;
use causeway_protocol::format::{FormatError, message, state_transfer};
use causeway_protocol::replica::{Op, Rejection};
use causeway_status::Inspector;
use causeway_util::budget::{Budget, Reservation};
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::reports::{self, ReportEndpoint};
use super::{CALL, GROUP_CALL, HELLO_CALL, REPORT_CALL, ROLE_CALL, TRANSFER_CALL, compression, roles, traffic};

/// The bytes by which a push may exceed the size limit of one op.
const ENVELOPE_BYTES: usize = 1 << 20;

/// A call of the group may exceed the size limit of one op by this much. Besides its largest op, the call can carry earlier Raft
/// entries, and the earlier ops and the replies of that op's own entry.
const ENTRY_ENVELOPE_BYTES: usize = 64 << 20;

/// Every node accepts a chunk of a state transfer up to this size, whatever its settings. The limit is high because a chunk has
/// at least one key with all its siblings.
const COMMON_BODY_BYTES: usize = 128 << 20;

/// The memory that a push or a chunk needs, as a multiple of its length: the node holds it as a body, decoded, and encoded again.
const COPIES: usize = 4;

/// How long a push may wait for the memory to read its body, and for more bytes of that body. This is longer than the sender's
/// timeout, so that the sender gives up first and reports it.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which the endpoint tells the node that a push is still in progress.
const SLOW_PUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The size limit of a short body. A longer body is decoded on a blocking thread. A short body does not count against the budget,
/// so digests, heartbeats and votes never wait behind large ops. The limit of connections bounds the memory of short bodies.
const SHORT_BYTES: usize = 32 << 10;

/// How many kinds of refusals are remembered and logged. Unknown senders must not be able to use up memory or fill the log.
const MAX_LOGGED: usize = 64;

#[derive(Clone)]
struct Endpoint {
    node: NodeHandle,
    max_push_bytes: usize,
    max_body_bytes: usize,
    /// The memory budget for all bodies. A body counts against it from the start of the read until the response.
    budget: Arc<Budget>,
    /// The errors about messages of another version that are logged already. Each is logged only once.
    logged: Arc<Mutex<BTreeSet<String>>>,
}

/// The routes of the replication endpoint.
pub fn router(node: NodeHandle, inspector: Inspector, guard: PeerGuard, max_op_bytes: usize) -> Router {
    let max_push_bytes = max_op_bytes + ENVELOPE_BYTES;
    let max_body_bytes = max_push_bytes.max(COMMON_BODY_BYTES);
    // The calls of the group have a budget of their own. Such a call may wait for ops that arrive in a push, so it must not hold
    // the memory that the push needs.
    let [budget, group_budget] = [(); 2].map(|()| node.memory_pool().budget(node.memory_pool().size() / 4));
    let report = Router::new().route(REPORT_CALL, post(reports::answer)).with_state(ReportEndpoint::new(inspector));
    let role = Router::new().route(ROLE_CALL, post(roles::answer)).with_state(node.clone());
    let calls = Router::new().route(CALL, post(push)).route(TRANSFER_CALL, post(chunk));
    let calls = calls.route_layer(from_fn_with_state(node.clone(), report_if_slow));
    let counting = from_fn_with_state(node.clone(), traffic::count_call);
    let endpoint = Endpoint { node, max_push_bytes, max_body_bytes, budget, logged: Arc::default() };
    let group_endpoint = Endpoint { budget: group_budget, ..endpoint.clone() };
    let group = Router::new().route(GROUP_CALL, post(group_call)).with_state(group_endpoint);
    let calls = calls.with_state(endpoint).merge(report).merge(role).merge(group);
    // The guard checks the request signature of every call.
    calls
        .route(HELLO_CALL, post(guard::hello))
        .route_layer(from_fn_with_state(guard, guard::guard))
        .route_layer(counting)
}

/// Tells the node at intervals that a call is still in progress, so that the node does not count the sender as stalled. On a slow
/// link, or while this node installs a state transfer, one call can take minutes, and its sender sends nothing else meanwhile.
async fn report_if_slow(State(node): State<NodeHandle>, request: Request, next: Next) -> Response {
    let mut call = pin!(next.run(request));
    loop {
        match timeout(SLOW_PUSH_INTERVAL, &mut call).await {
            Ok(response) => return response,
            Err(_) => node.record_slow_push(),
        }
    }
}

async fn push(State(endpoint): State<Endpoint>, request: Request) -> Result<Response, CallRefusal> {
    let ReceivedCall { body, reservation, arrived } = endpoint.receive(request, endpoint.max_push_bytes).await?;
    let length = body.len();
    to_its_end(length, async move {
        let memory_pool = endpoint.node.memory_pool();
        // The node stages only one large op at a time, so the push waits for the lock for large work before it is decoded.
        let _guard = if length > Op::LONG_ENCODING_BYTES {
            Some(memory_pool.large_work_lock().lock_owned().await)
        } else {
            None
        };
        let push = decode(body, message::decode_push).await?.inspect_err(|error| endpoint.log_refusal(error))?;
        let weight = push.ops.iter().map(|op| op.weight()).max().unwrap_or(0);
        if weight > memory_pool.largest_write() {
            let limit =
                format!("a write may have at most {} bytes (CAUSEWAY_MEMORY_BYTES)", memory_pool.largest_write());
            return Err(CallRefusal::Bad(StatusCode::PAYLOAD_TOO_LARGE, limit));
        }
        let _large_reservation = memory_pool.reserve_for_write(weight, reservation.charged()).await;
        Ok(respond_with_work_time(arrived, message::encode_answer(&endpoint.node.push(push).await?)))
    })
    .await
}

async fn chunk(State(endpoint): State<Endpoint>, request: Request) -> Result<Response, CallRefusal> {
    let ReceivedCall { body, reservation, arrived } = endpoint.receive(request, endpoint.max_body_bytes).await?;
    let length = body.len();
    to_its_end(length, async move {
        let _reservation = reservation;
        let chunk =
            decode(body, state_transfer::decode_chunk).await?.inspect_err(|error| endpoint.log_refusal(error))?;
        Ok(respond_with_work_time(
            arrived,
            state_transfer::encode_answer(&endpoint.node.receive_chunk(chunk, length).await?),
        ))
    })
    .await
}

/// Runs `work`, which handles a request body of `length` bytes. For a long body, `work` runs in a task of its own, so that a
/// disconnect of the sender does not cancel it. Cancelling would release the body's reservation while the node still has the
/// decoded body in memory.
async fn to_its_end(
    length: usize,
    work: impl Future<Output = Result<Response, CallRefusal>> + Send + 'static,
) -> Result<Response, CallRefusal> {
    if length <= SHORT_BYTES { work.await } else { tokio::spawn(work).await.map_err(CallRefusal::internal)? }
}

async fn group_call(State(endpoint): State<Endpoint>, request: Request) -> Result<Response, CallRefusal> {
    let length = check(request.headers(), endpoint.max_body_bytes + ENTRY_ENVELOPE_BYTES)?;
    let (Some(group), Some(_reservation)) = (endpoint.node.ordering().group(), endpoint.try_reserve(length)) else {
        skip(request.into_body()).await;
        return Ok(respond(calls::encode_answer(&calls::GroupAnswer::Declined)));
    };
    Ok(respond(group.answer(read(request.into_body(), length).await?).await?))
}

/// Reads and discards the body of a rejected call, so that the sender receives the rejection. An unread body could break the
/// connection, and the sender would then not know whether its call has run.
async fn skip(body: Body) {
    let mut chunks = body.into_data_stream();
    while let Ok(Some(Ok(_))) = timeout(PUSH_TIMEOUT, chunks.next()).await {}
}

/// The decompressed body of a push or a chunk, with its memory reservation.
struct ReceivedCall {
    body: Vec<u8>,
    reservation: Reservation,
    arrived: Instant,
}

impl Endpoint {
    fn try_reserve(&self, length: usize) -> Option<Reservation> {
        let mut reservation = self.budget.new_reservation(SHORT_BYTES);
        (reservation.try_take(length) || reservation.try_overdraw(length)).then_some(reservation)
    }

    /// Reads a body, and only then waits for the memory to decode it. If it waited for that memory first, the upload would stall,
    /// and the sender would assume a network partition.
    async fn receive(&self, request: Request, most_bytes: usize) -> Result<ReceivedCall, CallRefusal> {
        let length = check(request.headers(), most_bytes)?;
        let mut reservation = self.budget.new_reservation(COPIES * SHORT_BYTES);
        let busy = |_| CallRefusal::Busy("other pushes use all the memory for pushes".to_owned());
        timeout(PUSH_TIMEOUT, reservation.take(length)).await.map_err(busy)?;
        // The read fails unless the body matches its signature.
        let body = read(request.into_body(), length).await?;
        let arrived = Instant::now();
        let Some(size) = compression::unpacked_size(&body) else {
            reservation.take(COPIES * length).await;
            return Ok(ReceivedCall { body, reservation, arrived });
        };
        check_length(size, most_bytes.min(compression::MAX_BYTES))?;
        reservation.take(COPIES * size.max(length)).await;
        // The closure owns the reservation, so the memory stays counted while the blocking thread runs, even if the sender gives
        // up.
        let unpack = move || compression::unpack(&body, size).map(|body| ReceivedCall { body, reservation, arrived });
        let unpacked = tokio::task::spawn_blocking(unpack).await.map_err(CallRefusal::internal)?;
        unpacked
            .map_err(|error| CallRefusal::Bad(StatusCode::BAD_REQUEST, format!("the body can't be unpacked: {error}")))
    }

    /// Logs `error` if it says that a peer's message has another version of the protocol, and ignores all other errors. Logs each
    /// distinct text only once.
    fn log_refusal(&self, error: &FormatError) {
        if !error.is_of_another_version() {
            return;
        }
        let mut logged = self.logged.lock();
        if logged.len() < MAX_LOGGED && logged.insert(error.to_string()) {
            tracing::warn!(%error, "rejecting a message from a peer of another version: {error}");
        }
    }
}

/// Why a call was refused. Nothing changed, unless the node was stopping.
pub(super) enum CallRefusal {
    Rejected(Rejection),
    /// The sender should retry later.
    Busy(String),
    /// The request is invalid, or this node failed.
    Bad(StatusCode, String),
}

impl CallRefusal {
    pub(super) fn late(_: Elapsed) -> Self {
        Self::Bad(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time".to_owned())
    }

    pub(super) fn internal(error: impl ToString) -> Self {
        Self::Bad(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}

impl From<FormatError> for CallRefusal {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::IllFormedOp { dot, problem } => {
                Self::Rejected(Rejection::Malformed { dot, problem: problem.into() })
            }
            other => Self::Bad(StatusCode::BAD_REQUEST, other.to_string()),
        }
    }
}

impl From<PushError> for CallRefusal {
    fn from(error: PushError) -> Self {
        match error {
            PushError::Rejected(rejection) => Self::Rejected(rejection),
            PushError::DiskFull(_) | PushError::Overloaded(_) | PushError::ReadPoolFull(_) | PushError::Stopping => {
                Self::Busy(error.to_string())
            }
        }
    }
}

impl IntoResponse for CallRefusal {
    fn into_response(self) -> Response {
        let mut response = match self {
            Self::Rejected(rejection) => {
                (status(&rejection), respond(message::encode_rejection(&rejection))).into_response()
            }
            Self::Busy(why) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
            Self::Bad(status, why) => (status, why).into_response(),
        };
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, 1.into());
        }
        response
    }
}

fn status(rejection: &Rejection) -> StatusCode {
    match rejection {
        Rejection::Misdirected { .. } => StatusCode::MISDIRECTED_REQUEST,
        Rejection::WrongCluster { .. } | Rejection::OtherCluster(_) | Rejection::Removed { .. } => {
            StatusCode::FORBIDDEN
        }
        Rejection::ReadOnly => StatusCode::SERVICE_UNAVAILABLE,
        Rejection::Malformed { .. } => StatusCode::BAD_REQUEST,
        Rejection::Unreadable(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Returns a response whose body is a message of the protocol.
pub(super) fn respond(body: Vec<u8>) -> Response {
    ([(CONTENT_TYPE, message::CONTENT_TYPE)], body).into_response()
}

fn respond_with_work_time(arrived: Instant, body: Vec<u8>) -> Response {
    ([(compression::WORK_TIME_HEADER, arrived.elapsed().as_micros() as u64)], respond(body)).into_response()
}

pub(super) fn check_content_type(headers: &HeaderMap) -> Result<(), CallRefusal> {
    if headers.get(CONTENT_TYPE).is_none_or(|found| found != message::CONTENT_TYPE) {
        let expected = format!("expected content of type {}", message::CONTENT_TYPE);
        return Err(CallRefusal::Bad(StatusCode::UNSUPPORTED_MEDIA_TYPE, expected));
    }
    Ok(())
}

/// Checks the headers of a request. Returns the length of its body.
fn check(headers: &HeaderMap, most_bytes: usize) -> Result<usize, CallRefusal> {
    check_content_type(headers)?;
    let length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    match length {
        None => Err(CallRefusal::Bad(StatusCode::LENGTH_REQUIRED, "expected a Content-Length".to_owned())),
        Some(length) => check_length(length, most_bytes),
    }
}

fn check_length(length: usize, most_bytes: usize) -> Result<usize, CallRefusal> {
    if length > most_bytes {
        return Err(CallRefusal::Bad(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the body may have at most {most_bytes} bytes"),
        ));
    }
    Ok(length)
}

/// Reads a body of a known length. Fails if no bytes arrive for [`PUSH_TIMEOUT`], as in a network partition.
async fn read(body: Body, length: usize) -> Result<Vec<u8>, CallRefusal> {
    let incomplete = |why: String| CallRefusal::Bad(StatusCode::BAD_REQUEST, format!("the body is incomplete: {why}"));
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    loop {
        let Some(chunk) = timeout(PUSH_TIMEOUT, chunks.next()).await.map_err(CallRefusal::late)? else {
            return Ok(bytes);
        };
        let chunk = chunk.map_err(|error| incomplete(error.to_string()))?;
        // Allocate only when the first bytes arrive, because it costs a sender nothing to announce a large length.
        bytes.reserve_exact(length.saturating_sub(bytes.len()));
        bytes.extend_from_slice(&chunk);
    }
}

async fn decode<T: Send + 'static>(
    body: Vec<u8>,
    decode: fn(&[u8]) -> Result<T, FormatError>,
) -> Result<Result<T, FormatError>, CallRefusal> {
    if body.len() <= SHORT_BYTES {
        return Ok(decode(&body));
    }
    tokio::task::spawn_blocking(move || decode(&body)).await.map_err(CallRefusal::internal)
}
