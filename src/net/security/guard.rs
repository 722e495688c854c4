//! The middleware that guards the replication endpoint. If the cluster has a secret, the guard rejects requests without a valid
//! signature, and signs the responses.
//!
//! Guarantees: a request without a valid signature costs no more than reading its headers. A handler reaches the end of a body
//! only if the body matches the signature. For each node and reason, at most one rejection is logged in [`LOG_INTERVAL`]. This
//! module must not know what the calls do.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Extension, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use causeway_util::throttle::Throttle;
use futures_util::StreamExt;
use futures_util::stream;
use prometheus::{IntCounterVec, Registry, register_int_counter_vec_with_registry};

use super::auth::{
    self, Challenge, RejectReason, RejectedRequest, RequestVerifier, SharedKeyring, VerifiedHead, VerifiedRequest,
};

/// The path of the *hello* call, with which a peer asks for the [`Challenge`] that its signatures must include.
pub const HELLO_CALL: &str = "/replication/v1/hello";

/// After a rejection is logged, the same node and reason are not logged again for this long.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

/// The beginning of the `WWW-Authenticate` header, before the reason.
const SCHEME: &str = "Causeway-Peer reason=";

/// The state of the middleware that authenticates the peers' requests to this node. Cheap to clone.
#[derive(Clone)]
pub struct PeerGuard(Arc<GuardInner>);

struct GuardInner {
    gate: RequestVerifier,
    /// The number of rejected requests, by reason.
    refusals: IntCounterVec,
    lines: Throttle<(Option<u32>, &'static str)>,
}

impl PeerGuard {
    /// `boot` is a random number that identifies this process. Each node needs a registry of its own.
    pub fn new(keys: SharedKeyring, boot: u64, registry: &Registry) -> Self {
        let refusals = register_int_counter_vec_with_registry!(
            "causeway_peer_refusals_total",
            "Peer requests rejected because they lack a valid signature, by reason.",
            &["reason"],
            registry
        );
        let refusals = refusals.expect("this is valid, and each node has a registry of its own");
        // Creates the series of each reason now, so that scrapes show 0 before the first rejection.
        RejectReason::ALL.iter().for_each(|why| drop(refusals.with_label_values(&[why.reason()])));
        Self(Arc::new(GuardInner {
            gate: RequestVerifier::new(keys, boot),
            refusals,
            lines: Throttle::new(LOG_INTERVAL),
        }))
    }

    /// Returns the counts of rejected requests, by [reason](RejectReason::reason).
    pub fn refusals(&self) -> IntCounterVec {
        self.0.refusals.clone()
    }

    fn admit(&self, request: &Request) -> Result<(VerifiedRequest, Option<Challenge>), RejectedRequest> {
        let header = match request.headers().get(auth::HEADER).map(HeaderValue::to_str) {
            None => None,
            Some(Ok(header)) => Some(header),
            Some(Err(_)) => return Err(RejectedRequest { from: None, why: RejectReason::Malformed }),
        };
        let path = request.uri().path_and_query().map_or("", |path| path.as_str());
        let method = request.method().as_str();
        match path {
            HELLO_CALL => {
                let (pass, challenge) = self.0.gate.admit_hello(method, path, header)?;
                Ok((pass, Some(challenge)))
            }
            _ => Ok((self.0.gate.admit(method, path, header)?, None)),
        }
    }

    fn refuse(&self, refused: RejectedRequest) -> Response {
        self.0.refusals.with_label_values(&[refused.why.reason()]).inc();
        self.log(refused);
        let reason = refused.why.reason();
        let why = refused.why;
        let problem = format!(
            r#"{{"type":"/problems/peer-not-authenticated","title":"Not proven to come from this cluster","status":401,"detail":"{why}","reason":"{reason}"}}"#
        );
        ([(WWW_AUTHENTICATE, wanted(reason))], as_problem(StatusCode::UNAUTHORIZED, problem)).into_response()
    }

    fn log(&self, RejectedRequest { from, why }: RejectedRequest) {
        // A signature includes a *challenge*, a value that changes when this node restarts. So after each restart, peers first sign
        // with the old challenge. They retry at once with the new one, so this rejection needs no log line.
        if why == RejectReason::OtherChallenge {
            return;
        }
        if !self.0.lines.allows_for((from, why.reason())) {
            return;
        }
        let unknown = || "an unidentified peer".to_owned();
        let who = from.map_or_else(unknown, |from| format!("a sender that claims to be node {from}"));
        tracing::warn!(from, reason = why.reason(), "rejecting a request from {who}: {why}");
    }
}

fn wanted(reason: &'static str) -> HeaderValue {
    HeaderValue::try_from(format!("{SCHEME}{reason}")).unwrap_or(HeaderValue::from_static("Causeway-Peer"))
}

/// Extracts the reason for a rejection from the `WWW-Authenticate` header that a peer's guard has sent.
pub fn reason_of(wanted: &str) -> Option<&str> {
    wanted.strip_prefix(SCHEME)
}

/// Returns the rejection of a request with an `Origin` header. Peers never send that header, but browsers send it for web pages.
fn from_a_page() -> Response {
    const PROBLEM: &str = r#"{"type":"/problems/cross-origin","title":"From a page of another origin","status":403,"detail":"web pages may not make this request"}"#;
    as_problem(StatusCode::FORBIDDEN, PROBLEM)
}

fn as_problem(status: StatusCode, problem: impl Into<String>) -> Response {
    let headers = [(CONTENT_TYPE, "application/problem+json"), (CACHE_CONTROL, "no-store")];
    (status, headers, problem.into() + "\n").into_response()
}

/// Passes a request on or rejects it, and signs the response.
pub async fn guard(State(guard): State<PeerGuard>, mut request: Request, next: Next) -> Response {
    if request.headers().contains_key(ORIGIN) {
        return from_a_page();
    }
    let (pass, challenge) = match guard.admit(&request) {
        Ok(admitted) => admitted,
        Err(refused) => return guard.refuse(refused),
    };
    let from = match pass {
        VerifiedRequest::Unsigned => return next.run(request).await,
        VerifiedRequest::Signed(proven) => proven,
    };
    if let Some(challenge) = challenge {
        request.extensions_mut().insert(challenge);
    }
    let is_altered = Arc::new(AtomicBool::new(false));
    let request = request.map(|body| checked(body, &from, is_altered.clone()));
    let response = next.run(request).await;
    if is_altered.load(Ordering::Relaxed) {
        return guard.refuse(RejectedRequest { from: Some(from.from()), why: RejectReason::BodyAltered });
    }
    signed(&from, response).await
}

/// Wraps a body in a check of its signed digest. On a mismatch, the returned body ends with an error and sets `is_altered`.
fn checked(body: Body, from: &VerifiedHead, is_altered: Arc<AtomicBool>) -> Body {
    let chunks = body.into_data_stream().map(|chunk| chunk.map_err(io::Error::other));
    let state = (chunks, Some(from.body_check()), is_altered);
    Body::from_stream(stream::unfold(state, |(mut chunks, mut check, is_altered)| async move {
        let chunk = match chunks.next().await {
            Some(Ok(chunk)) => {
                if let Some(check) = &mut check {
                    check.update(&chunk);
                }
                Ok(chunk)
            }
            Some(Err(error)) => {
                check = None;
                Err(error)
            }
            None if check.take().is_none_or(|check| check.is_whole()) => return None,
            None => {
                is_altered.store(true, Ordering::Relaxed);
                Err(io::Error::other("the body differs from the signed one"))
            }
        };
        Some((chunk, (chunks, check, is_altered)))
    }))
}

async fn signed(from: &VerifiedHead, response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    // The body is in memory already, and handlers limit its size.
    let Ok(body) = to_bytes(body, usize::MAX).await else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    let content_type = parts.headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    let proof = from.sign_answer(parts.status.as_u16(), content_type, &body);
    if let Ok(proof) = HeaderValue::try_from(proof) {
        parts.headers.insert(auth::HEADER, proof);
    }
    Response::from_parts(parts, Body::from(body))
}

pub async fn hello(challenge: Option<Extension<Challenge>>) -> Result<String, StatusCode> {
    challenge.map(|Extension(challenge)| challenge.to_string()).ok_or(StatusCode::NOT_FOUND)
}
