//! Streams of server-sent events: their format, and how they end.
//!
//! Each stream has a task that produces its events, one *piece* at a time. A piece consists of one or more whole events. At most
//! one piece is queued, in addition to the connection's buffer.
//!
//! A stream ends if its client closes the connection or reads nothing for too long, if the node stops, or if the client's token was
//! revoked. The last event, `closed` or `reset`, gives the reason. A stream that ends without such an event was aborted by an error.
//! This module does not know what the events are about.

use std::convert::Infallible;
use std::fmt::{self, Display};
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderName, HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use causeway_net::listen::EndlessResponse;
use futures_util::{Stream, stream};
use serde::Serialize;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::access::KeyAccess;
use super::answers::AnswerMemory;
use super::options::HttpOptions;
use super::view::NO_STORE;

/// Tells nginx, and proxies that know this header, to pass events on at once.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");
const NO: HeaderValue = HeaderValue::from_static("no");
const EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");

/// Why a stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    /// The events no longer describe the node's state: the client must start again.
    Reset,
    /// The client does not keep up.
    TooSlow,
    Stopping,
    /// The client closed the connection.
    Gone,
    /// This node had an error, which was logged.
    Failed,
}

/// A server-sent event. `data` is JSON in one line.
#[derive(ToSchema)]
#[expect(dead_code, reason = "for the document")]
#[schema(as = Event)]
pub(crate) struct ServerSentEvent {
    #[schema(inline)]
    event: EventName,
    #[schema(nullable = false)]
    id: Option<String>,
    data: String,
}

/// The name of an event.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EventName {
    Start,
    Change,
    Cursor,
    Cluster,
    Closed,
    Reset,
}

impl Display for EventName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// Formats an event, with an `id` if clients can resume after it. `data` becomes JSON, which has no line breaks.
pub(crate) fn event(name: EventName, id: Option<&dyn Display>, data: &impl Serialize) -> Bytes {
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    let mut text = format!("event: {name}\n{id}data: ").into_bytes();
    serde_json::to_writer(&mut text, data).expect("text, numbers, lists and maps by text become JSON");
    text.extend_from_slice(b"\n\n");
    text.into()
}

/// Sends the events of a stream.
pub(crate) struct EventSender {
    pieces: mpsc::Sender<Bytes>,
    max_wait: Duration,
    answers: Arc<AnswerMemory>,
}

impl EventSender {
    /// Sends a piece: one or more whole events. Waits until the connection has taken the previous piece from the queue.
    pub(crate) async fn send(&self, piece: Bytes) -> Result<(), StreamEnd> {
        // A large chunk of events waits until the budget for large responses has capacity.
        let piece = self.answers.hold_in(self.max_wait, piece).await.ok_or(StreamEnd::TooSlow)?;
        match timeout(self.max_wait, self.pieces.send(piece)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(StreamEnd::Gone),
            Err(_) => Err(StreamEnd::TooSlow),
        }
    }
}

/// Returns a response that streams `first`, and then the events that `write` sends. `held`, such as a permit, is dropped together
/// with the response body.
pub(crate) fn answer<F>(
    request: &Request,
    options: &Arc<HttpOptions>,
    answers: &Arc<AnswerMemory>,
    first: Bytes,
    held: impl Send + Unpin + 'static,
    write: impl FnOnce(EventSender) -> F,
) -> Response
where
    F: Future<Output = Result<Infallible, StreamEnd>> + Send + 'static,
{
    if request.method() == Method::HEAD {
        return of_body(Body::from_stream(stream::empty::<io::Result<Bytes>>()));
    }
    let (pieces, from) = mpsc::channel(1);
    let ended = Arc::new(OnceLock::new());
    pieces.try_send(first).expect("there is room for the first");
    let writing =
        write(EventSender { pieces: pieces.clone(), max_wait: options.watch_timeout, answers: answers.clone() });
    let access = KeyAccess::of(request.extensions());
    let body = EventBody { options: options.clone(), access, from, ended: ended.clone(), is_over: false, _held: held };
    let stopping = options.stopping.clone();
    tokio::spawn(async move {
        let why = tokio::select! {
            biased;
            () = stopped(stopping) => StreamEnd::Stopping,
            () = pieces.closed() => StreamEnd::Gone,
            Err(why) = writing => why,
        };
        // Sets the reason before it drops `pieces`, the last sender, because the body reads the reason when the channel closes.
        // After a panic, the reason stays unset.
        ended.set(why).expect("it is set nowhere else");
        drop(pieces);
    });
    (Extension(EndlessResponse), of_body(Body::from_stream(body))).into_response()
}

fn of_body(body: Body) -> Response {
    ([(CONTENT_TYPE, EVENT_STREAM), (CACHE_CONTROL, NO_STORE), (X_ACCEL_BUFFERING, NO)], body).into_response()
}

/// Waits until the node is stopping.
pub(crate) async fn stopped(stopping: Option<watch::Receiver<bool>>) {
    match stopping {
        // If the sender is gone, the node has stopped, too.
        Some(mut stopping) => drop(stopping.wait_for(|stop| *stop).await),
        None => pending().await,
    }
}

/// The body of a stream.
struct EventBody<H> {
    options: Arc<HttpOptions>,
    access: KeyAccess,
    from: mpsc::Receiver<Bytes>,
    ended: Arc<OnceLock<StreamEnd>>,
    is_over: bool,
    _held: H,
}

impl<H: Unpin> Stream for EventBody<H> {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let last = |name: EventName, data: &str| Some(Ok(Bytes::from(format!("event: {name}\ndata: {{{data}}}\n\n"))));
        let closed = |reason: &str| last(EventName::Closed, &format!("\"reason\":\"{reason}\""));
        let piece = ready!(self.from.poll_recv(context));
        // Checks the token here, because it may have been revoked while these events waited for a slow client.
        let stands = self.access.stands(&self.options.clients);
        if let (Some(piece), true) = (piece, stands) {
            return Poll::Ready(Some(Ok(piece)));
        }
        self.is_over = true;
        Poll::Ready(match self.ended.get() {
            _ if !stands => closed("token-withdrawn"),
            Some(StreamEnd::Reset) => last(EventName::Reset, ""),
            Some(StreamEnd::TooSlow) => closed("too-slow"),
            Some(StreamEnd::Stopping) => closed("stopping"),
            Some(StreamEnd::Gone) => None,
            Some(StreamEnd::Failed) | None => Some(Err(io::Error::other("the stream can't continue"))),
        })
    }
}
