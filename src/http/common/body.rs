//! Reads request bodies. Limits the size of each body, the time that it takes to arrive, and the memory of all bodies together.

use std::borrow::Cow;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, HeaderMap};
use causeway_util::budget::Reservation;
use causeway_util::text;
use futures_util::StreamExt;
use tokio::time::{Instant, timeout};

use super::headers;
use super::options::{HttpLimits, HttpOptions};
use super::problem::{Kind, Problem, shown};

/// The memory overhead of one parsed entry (a key, or a key with its value), in addition to its bytes.
const ENTRY_BYTES: usize = 96;

/// Before the node reads a body larger than this, it checks whether admission would accept the write. For a smaller body, an early
/// rejection would save little, because most of the body arrives together with the headers.
const SHORT_BYTES: usize = 32 << 10;

/// While more than half of the budget for bodies is in use, at least `MIN_PROGRESS_BYTES` of each body must arrive in this time.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const MIN_PROGRESS_BYTES: usize = 64 << 10;

impl HttpLimits {
    /// Returns the memory that the largest allowed request needs. The budget for bodies must be at least this large. Otherwise the
    /// node would always reject that request, as a temporary overload, and the client would retry in vain.
    pub fn largest_request_bytes(&self) -> usize {
        self.request_bytes + self.entries * ENTRY_BYTES
    }
}

/// Why a body can be rejected before it is parsed.
pub(crate) const REFUSALS: &[Kind] = &[
    Kind::UnsupportedContentType,
    Kind::UnsupportedContentEncoding,
    Kind::RequestTooLarge,
    Kind::BodyTooSlow,
    Kind::BadBody,
    Kind::BadUtf8,
    Kind::Overloaded,
];

/// Why a body that is the raw value of a key can be rejected.
pub(crate) const OF_VALUE: &[Kind] = &[
    Kind::NotSupported,
    Kind::UnsupportedContentEncoding,
    Kind::RequestTooLarge,
    Kind::ValueTooLong,
    Kind::BodyTooSlow,
    Kind::BadBody,
    Kind::Overloaded,
];

/// Why a body that is read as plain bytes, such as that of `POST /backup/keys`, can be rejected.
pub(crate) const OF_BYTES: &[Kind] = &[Kind::RequestTooLarge, Kind::BodyTooSlow, Kind::BadBody, Kind::Overloaded];

/// Reserves memory for the entries of a write that has no body, such as a delete. `bytes` is the total size of their keys.
pub(crate) fn hold_entries(options: &HttpOptions, entries: usize, bytes: usize) -> Result<Reservation, Problem> {
    let mut held = options.bodies.new_reservation(0);
    grow(&mut held, bytes + entries * ENTRY_BYTES, options)?;
    Ok(held)
}

/// The unparsed body of a request. Its memory is reserved until this value is dropped.
pub(crate) struct RequestBody<'a> {
    bytes: Bytes,
    held: Reservation,
    options: &'a HttpOptions,
}

impl RequestBody<'_> {
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Decodes the body as text.
    pub(crate) fn as_str(&self) -> Result<Cow<'_, str>, Problem> {
        decode(&self.bytes)
    }

    /// Drops the body after the caller has parsed `entries` entries from it. Returns the reservation for the memory of these
    /// entries.
    pub(crate) fn made_into(self, entries: usize) -> Result<Reservation, Problem> {
        let Self { bytes, mut held, options } = self;
        drop(bytes);
        grow(&mut held, entries * ENTRY_BYTES, options)?;
        Ok(held)
    }
}

/// Decodes a body as text, and strips any byte order mark.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    text::decode(bytes).map_err(|error| Problem::new(Kind::BadUtf8, format!("the body {error}")))
}

/// Reads a body that must be JSON, without parsing it.
pub(crate) async fn json(options: &HttpOptions, request: Request) -> Result<RequestBody<'_>, Problem> {
    let (parts, body) = request.into_parts();
    headers::json_body(&parts.method, &parts.headers)?;
    let limit = BodyLimit::Request(options.limits.request_bytes);
    read(options, &parts.headers, body, limit).await
}

/// Reads a body that is the value of `key`, whatever its content type.
pub(crate) async fn value<'a>(
    options: &'a HttpOptions,
    request: Request,
    key: &str,
) -> Result<RequestBody<'a>, Problem> {
    let (parts, body) = request.into_parts();
    headers::raw_body(&parts.headers)?;
    let HttpLimits { value_bytes, request_bytes, .. } = options.limits;
    let limit = if value_bytes <= request_bytes {
        BodyLimit::Value(value_bytes, key)
    } else {
        BodyLimit::Request(request_bytes)
    };
    read(options, &parts.headers, body, limit).await
}

/// Reads a body, whatever its content type.
pub(crate) async fn bytes<'a>(
    options: &'a HttpOptions,
    request: Request,
    limit: BodyLimit<'_>,
) -> Result<RequestBody<'a>, Problem> {
    let (parts, body) = request.into_parts();
    read(options, &parts.headers, body, limit).await
}

async fn read<'a>(
    options: &'a HttpOptions,
    headers: &HeaderMap,
    body: Body,
    limit: BodyLimit<'_>,
) -> Result<RequestBody<'a>, Problem> {
    // Checks the announced length before the first read, so that a client with `Expect: 100-continue` need not send the body.
    if length(headers).is_some_and(|length| length > limit.bytes()) {
        return Err(limit.exceeded());
    }
    timeout(options.body_timeout, collect(options, body, limit)).await.map_err(|_| {
        let detail = format!("the body did not arrive within {} ms", options.body_timeout.as_millis());
        Problem::new(Kind::BodyTooSlow, detail).with("limit", options.body_timeout.as_secs_f64())
    })?
}

/// Returns the `Content-Length` of a large body. Returns `None` if the body is short or over the size limit, or has no such
/// header.
pub(crate) fn large_length(headers: &HeaderMap, limits: &HttpLimits) -> Option<usize> {
    length(headers).filter(|length| (SHORT_BYTES + 1..=limits.request_bytes).contains(length))
}

fn length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// The size limit of a body. The variant decides which setting the error names.
#[derive(Clone, Copy)]
pub(crate) enum BodyLimit<'a> {
    /// A limit that derives from the setting for the size of requests.
    Request(usize),
    /// The size limit of one value, and the key of that value.
    Value(usize, &'a str),
    /// A limit that no setting changes.
    Fixed(usize),
}

impl BodyLimit<'_> {
    fn bytes(self) -> usize {
        let (Self::Request(bytes) | Self::Value(bytes, _) | Self::Fixed(bytes)) = self;
        bytes
    }

    fn exceeded(self) -> Problem {
        let limit = self.bytes();
        let too_large = || Problem::new(Kind::RequestTooLarge, format!("a request has at most {limit} bytes"));
        let problem = match self {
            Self::Request(_) => too_large(),
            Self::Fixed(_) => too_large().without_setting(),
            Self::Value(_, key) => {
                let detail = format!("the value of the key '{}' is over the limit of {limit} bytes", shown(key));
                Problem::new(Kind::ValueTooLong, detail).about(key)
            }
        };
        problem.with("limit", limit)
    }
}

async fn collect<'a>(options: &'a HttpOptions, body: Body, limit: BodyLimit<'_>) -> Result<RequestBody<'a>, Problem> {
    let mut held = options.bodies.new_reservation(0);
    let announced = body.size_hint().exact().map_or(limit.bytes(), |bytes| bytes as usize);
    let mut frames = body.into_data_stream();
    let mut first = Bytes::new();
    let mut rest = Vec::new();
    let mut slow = BodyProgress::new();
    loop {
        let frame = match timeout(PROGRESS_INTERVAL, frames.next()).await {
            Ok(Some(frame)) => frame,
            Ok(None) => break,
            Err(_) => {
                slow.check(options, 0)?;
                continue;
            }
        };
        let frame = frame.map_err(|_| Problem::new(Kind::BadBody, "the body could not be read completely"))?;
        if held.counted() + frame.len() > limit.bytes() {
            return Err(limit.exceeded());
        }
        grow(&mut held, frame.len(), options)?;
        slow.check(options, frame.len())?;
        // Most bodies arrive in one piece. These are not copied.
        if first.is_empty() {
            first = frame;
        } else {
            // Each reallocation copies the body, so the buffer grows in large steps: to at most four times the bytes received.
            // Allocating the announced length at once would let a client occupy memory without sending anything.
            if rest.capacity() < held.counted() {
                rest.reserve_exact(announced.clamp(held.counted(), 4 * held.counted()) - rest.len());
            }
            if rest.is_empty() {
                rest.extend_from_slice(&first);
            }
            rest.extend_from_slice(&frame);
        }
    }
    let bytes = if rest.is_empty() { first } else { rest.into() };
    Ok(RequestBody { bytes, held, options })
}

/// Measures how fast a body arrives.
struct BodyProgress {
    since: Instant,
    bytes: usize,
}

impl BodyProgress {
    fn new() -> Self {
        Self { since: Instant::now(), bytes: 0 }
    }

    /// Counts bytes that have arrived. Rejects the request if memory is scarce and the body arrives too slowly, so that slow
    /// clients don't block others.
    fn check(&mut self, options: &HttpOptions, bytes: usize) -> Result<(), Problem> {
        self.bytes += bytes;
        if self.since.elapsed() < PROGRESS_INTERVAL {
            return Ok(());
        }
        let came = std::mem::replace(self, Self::new()).bytes;
        if came >= MIN_PROGRESS_BYTES || options.bodies.is_half_free() {
            return Ok(());
        }
        options.metrics.shared().refused_bodies.inc();
        let detail = format!(
            "only {came} bytes of the body arrived in {} s, and other requests need the memory",
            PROGRESS_INTERVAL.as_secs()
        );
        Err(Problem::new(Kind::BodyTooSlow, detail).with("limit", MIN_PROGRESS_BYTES))
    }
}

/// Grows the reservation of a body, or of the entries parsed from it. After an error, the caller must end the request.
fn grow(held: &mut Reservation, bytes: usize, options: &HttpOptions) -> Result<(), Problem> {
    if held.grow(bytes) <= options.bodies.capacity() {
        return Ok(());
    }
    options.metrics.shared().refused_bodies.inc();
    let limit = options.bodies.limit();
    let detail = format!("the bodies of requests in progress have reached their limit of {limit} bytes");
    Err(Problem::new(Kind::Overloaded, detail).with("limit", limit).set_by("CAUSEWAY_MAX_BODIES_BYTES"))
}
