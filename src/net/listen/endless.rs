//! Ends an endless response, such as a stream of events, as soon as its client closes the connection.
//!
//! hyper does not read during a response if it allows half-closed connections. So it would notice a closed connection only at the
//! second write after the close.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};

use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::response::Response;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The extension of a response that has no end of its own.
#[derive(Clone, Copy)]
pub struct EndlessResponse;

/// Whether a connection has begun an endless response.
#[derive(Default)]
pub(super) struct IsEndless(AtomicBool);

impl IsEndless {
    pub(super) fn record(&self, mut response: Response) -> Response {
        if response.extensions().get::<EndlessResponse>().is_some() {
            self.0.store(true, Relaxed);
            // The connection discards all further requests.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// A stream whose flushes fail if the client closes the connection during an endless response. hyper flushes whenever it is polled.
pub(super) struct CloseDetector<'a, S> {
    pub(super) stream: S,
    pub(super) is_endless: &'a IsEndless,
}

impl<S: AsyncRead + Unpin> CloseDetector<'_, S> {
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let mut discarded = [0; 1024];
        // The loop is bounded, because tokio makes a task yield after some reads.
        loop {
            let mut read = ReadBuf::new(&mut discarded);
            match Pin::new(&mut self.stream).poll_read(context, &mut read)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(()) if read.filled().is_empty() => return Err(io::ErrorKind::BrokenPipe.into()),
                Poll::Ready(()) => {}
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CloseDetector<'_, S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, to)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for CloseDetector<'_, S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if self.is_endless.0.load(Relaxed) {
            self.check_open(context)?;
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
