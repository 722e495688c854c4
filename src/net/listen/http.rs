//! HTTP/1.1 on a connection.

use std::cell::RefCell;
use std::future::poll_fn;
use std::time::Instant;

use axum::Router;
use futures_util::TryFutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;

use super::endless::{CloseDetector, IsEndless};
use super::pauses::{AfterPause, LastRequest};
use super::{ConnectionRefusal, Endpoints, ListenOptions, ListenerEnd, WireProtocol, close_unread, serve_protocol};

/// The size of a connection's read buffer. It limits the memory for a client that sends faster than the handler reads.
const BUFFER_BYTES: usize = 64 * 1024;
/// The size limit of a request's head (request line and headers), which must fit into the buffer.
const MAX_HEAD_BYTES: usize = BUFFER_BYTES;

const TOO_MANY: &str = r#"{"type":"/problems/overloaded","title":"Too much at once","status":503,"detail":"this node has reached its connection limit (CAUSEWAY_MAX_CONNECTIONS)","setting":"CAUSEWAY_MAX_CONNECTIONS"}"#;
const TLS_NEEDED: &str = r#"{"type":"/problems/tls-needed","title":"This port speaks TLS","status":400,"detail":"use https:// instead of http:// here"}"#;

/// Serves a router over HTTP/1.1. See [`serve_protocol`].
pub async fn serve(
    listener: TcpListener,
    router: Router,
    options: ListenOptions,
    shutdown: impl Future<Output = ()>,
) -> ListenerEnd {
    let mut builder = http1::Builder::new();
    // A client that has half-closed its connection still gets its response. In exchange, hyper notices that a client is gone only
    // when it writes the response. Until then, the request counts as in flight, and its work continues.
    builder
        .half_close(true)
        .timer(TokioTimer::new())
        .header_read_timeout(options.idle_timeout)
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(BUFFER_BYTES);
    serve_protocol(listener, Http { builder, router }, options, shutdown).await
}

#[derive(Clone)]
struct Http {
    builder: http1::Builder,
    router: Router,
}

impl WireProtocol for Http {
    fn refusal(why: ConnectionRefusal) -> String {
        let (status, header, problem) = match why {
            ConnectionRefusal::TooMany => ("503 Service Unavailable", "retry-after: 1\r\n", TOO_MANY),
            ConnectionRefusal::TlsNeeded => ("400 Bad Request", "", TLS_NEEDED),
        };
        format!(
            "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\n{header}cache-control: no-store\r\n\
             connection: close\r\ncontent-length: {}\r\n\r\n{problem}\n",
            problem.len() + 1
        )
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        _: Endpoints,
        closing: impl Future<Output = ()> + Send,
    ) {
        let is_endless = &IsEndless::default();
        let last_request = RefCell::new(LastRequest::default());
        let service = service_fn(move |mut request: Request<Incoming>| {
            if last_request.borrow_mut().follows_pause(Instant::now()) {
                request.extensions_mut().insert(AfterPause);
            }
            close_unread::answer(self.router.clone(), request).map_ok(|response| is_endless.record(response))
        });
        let stream = CloseDetector { stream, is_endless };
        let mut connection = self.builder.serve_connection(TokioIo::new(stream), service);
        // An error means that the client does not speak HTTP, is too slow, or is gone. hyper has already sent an error response
        // if it could. The error is not logged, because a line for each client would flood the log.
        let _: Result<(), hyper::Error> = tokio::select! {
            biased;
            ended = poll_fn(|cx| connection.poll_without_shutdown(cx)) => ended,
            () = closing => {
                std::pin::Pin::new(&mut connection).graceful_shutdown();
                poll_fn(|cx| connection.poll_without_shutdown(cx)).await
            }
        };
    }
}
