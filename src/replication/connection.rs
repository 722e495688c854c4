//! Sends one HTTP request and reads its response. The caller can see whether the exchange still makes progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use bytes::Bytes;
use causeway_net::security::auth;
use causeway_node::PeerTraffic;
use causeway_protocol::format::message;
use futures_util::stream;
use reqwest::{Body, Client, Response};
use tokio::time::{Instant, timeout_at};

use super::GROUP_CALL;
use super::compression::WORK_TIME_HEADER;
use super::failure::PushFailure;
use super::traffic::{ADDED_HEADER_BYTES, REQUEST_LINE_BYTES, STATUS_LINE_BYTES, header_bytes};

/// The connect timeout, which includes the DNS lookup.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(400);

/// A request's body is passed to the connection in chunks of this size. Each chunk that the connection accepts counts as
/// progress.
const CHUNK_BYTES: usize = 64 << 10;

/// The size limit of a response. Responses contain version vectors, with tens of bytes per entry.
const MAX_ANSWER_BYTES: usize = 1 << 20;
/// The size limit of the response to a call of the group. Such a response may carry the replies to Redis commands, so this limit
/// covers the largest replies that the settings can allow.
const MAX_REPLIES_BYTES: usize = 2 << 30;

/// How much of an unexpected response's body appears in error messages.
const MAX_SHOWN_BYTES: usize = 200;

/// The body of a request, in pieces that other bodies may share.
#[derive(Clone)]
pub(super) struct CallBody(pub(super) Vec<Bytes>);

impl CallBody {
    pub(super) fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

impl<T: Into<Bytes>> From<T> for CallBody {
    fn from(whole: T) -> Self {
        Self(vec![whole.into()])
    }
}

/// Returns how long connecting to this address may take. TLS needs up to two more round trips.
pub(super) fn connect_timeout(url: &str) -> Duration {
    if url.starts_with("https:") { CONNECT_TIMEOUT * 3 } else { CONNECT_TIMEOUT }
}

pub(super) struct PeerConnection<'a> {
    pub(super) client: &'a Client,
    pub(super) url: &'a str,
    pub(super) progress: Arc<LastProgress>,
    pub(super) traffic: &'a PeerTraffic,
}

pub(super) struct PeerReply {
    pub(super) status: StatusCode,
    pub(super) content_type: Vec<u8>,
    /// The signature of the response.
    pub(super) proof: Option<String>,
    /// Why the peer rejected the request's signature.
    pub(super) wanted: Option<String>,
    pub(super) body: Vec<u8>,
    /// The time of the exchange minus the peer's processing time, if the peer has [reported](super::compression) that time.
    pub(super) network_time: Option<Duration>,
}

impl PeerConnection<'_> {
    /// Posts `body` with the request signature `proof`.
    pub(super) async fn post(&self, path: &str, body: CallBody, proof: &str) -> Result<PeerReply, PushFailure> {
        let failed = |error| PushFailure::of_request(error, connect_timeout(self.url));
        let request = self.client.post(format!("{}{path}", self.url)).header(auth::HEADER, proof);
        let request = request.header(CONTENT_TYPE, message::CONTENT_TYPE).header(CONTENT_LENGTH, body.len());
        let length = body.len();
        let request = request.body(in_chunks(body, self.progress.clone())).build().map_err(failed)?;
        let sent = REQUEST_LINE_BYTES + ADDED_HEADER_BYTES + header_bytes(request.headers()) + length;
        let began = Instant::now();
        let response = self.client.execute(request).await.map_err(failed)?;
        self.progress.record();
        let status = response.status();
        let headers = response.headers();
        let content_type = headers.get(CONTENT_TYPE).map_or_else(Vec::new, |found| found.as_bytes().to_vec());
        let proof = text(headers, &HeaderName::from_static(auth::HEADER));
        let wanted = text(headers, &WWW_AUTHENTICATE);
        let work = text(headers, &HeaderName::from_static(WORK_TIME_HEADER)).and_then(|micros| micros.parse().ok());
        let network_time = work.map(|micros| began.elapsed().saturating_sub(Duration::from_micros(micros)));
        let head = STATUS_LINE_BYTES + header_bytes(headers);
        let body = self.read(response, if path == GROUP_CALL { MAX_REPLIES_BYTES } else { MAX_ANSWER_BYTES }).await?;
        self.traffic.add(sent, head + body.len());
        Ok(PeerReply { status, content_type, proof, wanted, body, network_time })
    }

    async fn read(&self, mut response: Response, most_bytes: usize) -> Result<Vec<u8>, PushFailure> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(PushFailure::of_answer)? {
            self.progress.record();
            if body.len() + chunk.len() > most_bytes {
                return Err(PushFailure::AnswerTooLarge(most_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

impl PeerReply {
    /// Returns the body if the peer accepted the request, and otherwise the failure.
    pub(super) fn accepted(self) -> Result<Vec<u8>, PushFailure> {
        let is_ours = self.content_type == message::CONTENT_TYPE.as_bytes();
        match self.status {
            StatusCode::OK if is_ours => Ok(self.body),
            status if is_ours && !status.is_success() => {
                Err(PushFailure::Rejected(message::decode_rejection(&self.body)?))
            }
            status => Err(PushFailure::of_status(status, self.shown())),
        }
    }

    /// Returns the beginning of the body as printable text, for error messages.
    pub(super) fn shown(&self) -> String {
        let text = String::from_utf8_lossy(&self.body[..self.body.len().min(MAX_SHOWN_BYTES)]);
        text.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
    }
}

/// Returns a body that records progress each time the connection takes a chunk.
fn in_chunks(CallBody(pieces): CallBody, progress: Arc<LastProgress>) -> Body {
    if let [only] = &pieces[..]
        && only.len() <= CHUNK_BYTES
    {
        return Body::from(only.clone());
    }
    let chunks_of = |mut rest: Bytes| {
        std::iter::from_fn(move || (!rest.is_empty()).then(|| rest.split_to(rest.len().min(CHUNK_BYTES))))
    };
    Body::wrap_stream(stream::iter(pieces.into_iter().flat_map(chunks_of).map(move |chunk| {
        progress.record();
        Ok::<_, std::io::Error>(chunk)
    })))
}

/// The time at which an exchange last sent or received data.
pub(super) struct LastProgress {
    started: Instant,
    last_ms: AtomicU64,
}

impl LastProgress {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { started: Instant::now(), last_ms: AtomicU64::new(0) })
    }

    fn record(&self) {
        self.last_ms.store(self.started.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    fn last(&self) -> Instant {
        self.started + Duration::from_millis(self.last_ms.load(Ordering::Relaxed))
    }

    /// Runs `exchange`, and aborts it once it has made no progress for `limit`.
    pub(super) async fn or_stalled<T>(
        &self,
        limit: Duration,
        exchange: impl Future<Output = Result<T, PushFailure>>,
    ) -> Result<T, PushFailure> {
        let mut exchange = std::pin::pin!(exchange);
        loop {
            let deadline = self.last() + limit;
            match timeout_at(deadline, &mut exchange).await {
                Ok(outcome) => return outcome,
                Err(_) if self.last() + limit > deadline => {}
                Err(_) => return Err(PushFailure::Stalled(limit)),
            }
        }
    }
}
