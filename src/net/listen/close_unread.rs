//! Closes a connection if a response was sent before the request body was read to its end, because the start of the next request
//! can't be found then. The response must announce this with `connection: close`. Otherwise the client would send its next
//! request on a closing connection.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Poll, ready};

use axum::Router;
use axum::body::{Bytes, HttpBody};
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::response::Response;
use futures_util::TryFutureExt;
use hyper::Request;
use hyper::body::{Frame, Incoming, SizeHint};
use tower::Service;

/// Passes a request to the router. Adds `connection: close` to the response if the handler did not read the body to its end.
pub(super) fn answer(
    mut router: Router,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response, Infallible>> {
    // Most requests have no body.
    let unread = (!request.body().is_end_stream()).then(|| Arc::new(AtomicBool::new(true)));
    let request = request.map(|body| TrackedBody { body, unread: unread.clone() });
    // A router is always ready, so it needs no `poll_ready`.
    router.call(request).map_ok(|mut response| {
        if unread.is_some_and(|unread| unread.load(Ordering::Relaxed)) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    })
}

/// A body that records when it was read to its end.
struct TrackedBody {
    body: Incoming,
    unread: Option<Arc<AtomicBool>>,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        if let Some(unread) = &this.unread
            && (frame.is_none() || this.body.is_end_stream())
        {
            unread.store(false, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
