//! Limits how slowly a client may read its responses, since unread bytes hold memory here and in the kernel.
//!
//! When a write has to wait, a deadline starts. The connection must send [`MIN_PROGRESS_BYTES`] before that deadline. This
//! repeats until everything is written. The check must cost nothing while writes don't wait.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

/// How many bytes must be sent before each deadline. The node sees progress only in large steps, because the kernel reports a
/// socket as writable only when much of its buffer is free.
const MIN_PROGRESS_BYTES: usize = 64 * 1024;

/// A connection whose writes fail when they make too little progress.
pub(super) struct WriteDeadline {
    pub(super) stream: TcpStream,
    write_timeout: Duration,
    waiting: Option<StalledWrite>,
}

/// The deadline of a write that had to wait.
struct StalledWrite {
    deadline: Pin<Box<Sleep>>,
    /// The bytes that were sent since the write began to wait.
    sent: usize,
}

impl WriteDeadline {
    pub(super) fn new(stream: TcpStream, write_timeout: Duration) -> Self {
        Self { stream, write_timeout, waiting: None }
    }

    /// Whether a write waits for the client, or has failed because the client read too little.
    pub(super) fn is_stuck(&self) -> bool {
        self.waiting.is_some()
    }

    fn after_write(&mut self, context: &mut Context<'_>, wrote: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match &wrote {
            Poll::Ready(outcome) => {
                let bytes = outcome.as_ref().map_or(0, |bytes| *bytes);
                self.waiting.take_if(|waiting| {
                    waiting.sent += bytes;
                    waiting.sent >= MIN_PROGRESS_BYTES
                });
                wrote
            }
            Poll::Pending => {
                let write_timeout = self.write_timeout;
                let new = || StalledWrite { deadline: Box::pin(sleep(write_timeout)), sent: 0 };
                let waiting = self.waiting.get_or_insert_with(new);
                if waiting.deadline.as_mut().poll(context).is_pending() {
                    return Poll::Pending;
                }
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
        }
    }
}

impl AsyncRead for WriteDeadline {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, to)
    }
}

impl AsyncWrite for WriteDeadline {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.after_write(context, wrote)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// The caller flushes when it has written everything, so this cancels the deadline.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.waiting = None;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
