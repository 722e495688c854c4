//! Sends requests with reqwest, and classifies its errors.

use std::convert::Infallible;
use std::error::Error as _;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use reqwest::redirect::Policy;
use reqwest::{Body, ClientBuilder, Method, Response};
use tokio::time::{timeout, timeout_at};

use crate::error::Error;
use crate::logic::io::{Answer, Failure, Io, MAX_ANSWER_BYTES, Outcome, Request};

/// How long an idle connection is kept. This is less than the default idle timeout of any release of the node.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The trusted certificates: by default those that the system trusts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    #[cfg(feature = "rustls")]
    pub(crate) roots: Option<Vec<u8>>,
    #[cfg(feature = "rustls")]
    pub(crate) config: Option<rustls::ClientConfig>,
}

impl Tls {
    /// Applies the TLS settings to `builder`. If no node uses TLS, the system's certificates are not loaded,
    /// because there may be none.
    #[cfg(feature = "rustls")]
    fn apply(&self, builder: ClientBuilder, is_spoken: bool) -> Result<ClientBuilder, Error> {
        use reqwest::Certificate;
        use rustls::crypto::{CryptoProvider, ring};
        if let Some(config) = &self.config {
            return Ok(builder.tls_backend_preconfigured(config.clone()));
        }
        // An error means that the application has installed a crypto provider meanwhile, which works as well.
        if CryptoProvider::get_default().is_none() {
            let _ = ring::default_provider().install_default();
        }
        let Some(pem) = &self.roots else {
            return Ok(if is_spoken { builder } else { builder.tls_certs_only([]) });
        };
        match Certificate::from_pem_bundle(pem) {
            Ok(roots) if !roots.is_empty() => Ok(builder.tls_certs_only(roots)),
            _ => Err(Error::Unusable("the root certificates are not in PEM".to_owned())),
        }
    }

    #[cfg(not(feature = "rustls"))]
    fn apply(&self, builder: ClientBuilder, _: bool) -> Result<ClientBuilder, Error> {
        Ok(builder)
    }
}

/// Sends requests to nodes.
#[derive(Clone, Debug)]
pub(crate) struct Wire {
    http: reqwest::Client,
    follows_redirects: bool,
}

impl Wire {
    /// Creates the HTTP client. It ignores proxy settings in the environment, because this crate chooses the node. It disables
    /// reqwest's retries, because this crate must know which requests were sent.
    pub(crate) fn new(
        connect_timeout: Duration,
        tls: &Tls,
        is_tls_spoken: bool,
        follows_redirects: bool,
    ) -> Result<Self, Error> {
        let builder = reqwest::Client::builder()
            .no_proxy()
            .redirect(if follows_redirects { Policy::default() } else { Policy::none() })
            .retry(reqwest::retry::never())
            .connect_timeout(connect_timeout)
            .pool_idle_timeout(IDLE_TIMEOUT);
        tls.apply(builder, is_tls_spoken)?
            .build()
            .map(|http| Self { http, follows_redirects })
            .map_err(|error| Error::Unusable(format!("no HTTP client: {}", cause(&error))))
    }

    async fn start(&self, request: Request) -> Result<Response, Failure> {
        let method = Method::from_bytes(request.method.as_bytes());
        let method =
            method.map_err(|error| Failure { sent: false, silent: false, reason: error.to_string(), cause: None })?;
        let is_taken = Arc::new(AtomicBool::new(request.body.is_empty() || self.follows_redirects));
        let body = match self.follows_redirects {
            // To follow a redirect, reqwest needs a plain body that it can send again. Such a body can't record when sending begins,
            // so the request counts as sent from the start.
            true => Body::from(request.body),
            false => Body::wrap(Sending { body: request.body.into(), is_taken: is_taken.clone() }),
        };
        let mut building = self.http.request(method, request.url).body(body);
        for (name, text) in request.headers {
            building = building.header(name, text);
        }
        match timeout(request.answer_within, building.send()).await {
            Ok(sent) => sent.map_err(failure),
            Err(_) => {
                let sent = is_taken.load(Ordering::SeqCst);
                let lacking = if sent { "response" } else { "connection" };
                Err(Failure { sent, silent: true, reason: format!("no {lacking} in time"), cause: None })
            }
        }
    }
}

impl Io for Wire {
    type Body = Response;

    fn now(&self) -> Instant {
        Instant::now()
    }

    async fn sleep(&self, pause: Duration) {
        tokio::time::sleep(pause).await;
    }

    async fn send(&self, request: Request) -> Outcome {
        let deadline = request.deadline;
        let response = self.start(request).await?;
        whole(response, deadline).await
    }

    async fn open(&self, request: Request) -> Result<(Answer, Option<Response>), Failure> {
        let deadline = request.deadline;
        let response = self.start(request).await?;
        match response.status().is_success() {
            true => Ok((head(&response), Some(response))),
            false => Ok((whole(response, deadline).await?, None)),
        }
    }

    async fn receive(&self, body: &mut Response, within: Duration) -> Option<Bytes> {
        timeout(within, body.chunk()).await.ok()?.ok()?
    }
}

/// A request body that records whether reqwest has begun to send it. If not, the node can't have received the request.
struct Sending {
    body: Bytes,
    is_taken: Arc<AtomicBool>,
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.is_taken.store(true, Ordering::SeqCst);
        let body = std::mem::take(&mut self.body);
        Poll::Ready((!body.is_empty()).then(|| Ok(Frame::data(body))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.body.len() as u64)
    }
}

async fn whole(mut response: Response, deadline: Instant) -> Outcome {
    let mut answer = head(&response);
    while answer.body.len() <= MAX_ANSWER_BYTES {
        match timeout_at(deadline.into(), response.chunk()).await {
            Ok(Ok(Some(piece))) => answer.body.extend_from_slice(&piece),
            Ok(Ok(None)) => return Ok(answer),
            Ok(Err(error)) => return Err(failure(error)),
            Err(_) => {
                let reason = "timed out while reading the response".to_owned();
                return Err(Failure { sent: true, silent: true, reason, cause: None });
            }
        }
    }
    Err(Failure::bad_answer(format_args!("the response has more than {MAX_ANSWER_BYTES} bytes")))
}

fn head(response: &Response) -> Answer {
    let text = |value: &reqwest::header::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let headers = response.headers().iter().map(|(name, value)| (name.as_str().to_owned(), text(value))).collect();
    Answer { status: response.status().as_u16(), headers, body: Vec::new() }
}

/// Converts an error of reqwest. The request counts as not sent only if the connection failed or the request could not be built.
pub(crate) fn failure(error: reqwest::Error) -> Failure {
    Failure {
        sent: !error.is_connect() && !error.is_builder(),
        silent: error.is_timeout(),
        reason: cause(&error),
        cause: Some(Arc::new(AssertUnwindSafe(error.without_url()))),
    }
}

/// Returns the innermost cause: reqwest's own messages only say that a request failed.
fn cause(error: &reqwest::Error) -> String {
    let innermost = std::iter::successors(error.source(), |&cause| cause.source()).last();
    innermost.unwrap_or(error).to_string()
}
