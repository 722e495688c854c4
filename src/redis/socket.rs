//! Buffered reads and writes of one connection.
//!
//! Many libraries send a whole pipeline before they read a reply. So the socket keeps reading while replies wait, as
//! long as the memory budget allows. An idle connection holds only two short buffers.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use causeway_util::budget::Budget;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::clients::{ClientEntry, notices};
use crate::limits::memory::{ALLOWANCE_BYTES, has_pipeline_capacity, until_pipeline_capacity};
use crate::server::ServerState;
use crate::wire::byte_queue::ByteQueue;

const READ_BYTES: usize = 64 << 10;
/// After writing this many bytes of a large reply, the task yields to the other connections of its thread.
const WRITE_BYTES: usize = 128 << 10;
/// If neither the node nor the client reads for this long, the node suspects a deadlock: the client may read only after it has sent
/// its whole pipeline.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(5);

thread_local! {
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// A connection with or without TLS.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ClientStream for S {}

pub(crate) struct Socket<'a> {
    stream: &'a mut dyn ClientStream,
    server: &'a ServerState,
    client: &'a ClientEntry,
    pub(crate) input: ByteQueue,
    pub(crate) output: ByteQueue,
    /// Whether the stream, with its TLS layer, has flushed all that was written to it.
    is_flushed: bool,
    /// Whether the client will send nothing more.
    pub(crate) has_ended: bool,
    /// Whether the client is authenticated. Only then may its buffers use the memory budget, beyond the small
    /// [allowance](crate::limits::memory) that every buffer has.
    pub(crate) is_trusted: bool,
    /// Whether the output ends in the middle of a pub/sub message. Nothing but the rest of that message may follow.
    pub(crate) is_inside_message: bool,
}

impl<'a> Socket<'a> {
    pub(crate) fn new(server: &'a ServerState, client: &'a ClientEntry, stream: &'a mut dyn ClientStream) -> Self {
        let queue = |budget: &Arc<Budget>| ByteQueue::new(budget.new_reservation(ALLOWANCE_BYTES));
        let input = queue(&server.options.bodies);
        let output = queue(&server.options.answers);
        Self {
            stream,
            server,
            client,
            input,
            output,
            is_flushed: true,
            has_ended: false,
            is_trusted: false,
            is_inside_message: false,
        }
    }

    /// Whether the node is closing the connection. Closing wakes the connection's task, so [`until`](Self::until) can wait for it.
    pub(crate) fn is_closing(&self) -> bool {
        self.client.is_closing()
    }

    /// Waits until the client has read enough replies, or other connections have freed memory.
    pub(crate) async fn until_reply_capacity(&mut self) -> io::Result<()> {
        self.until(|_| true).await?;
        while !self.has_reply_capacity() {
            Box::pin(self.wait_for_reader()).await?;
        }
        Ok(())
    }

    async fn wait_for_reader(&mut self) -> io::Result<()> {
        let ServerState { options, slow_readers, clients, .. } = self.server;
        let unread = self.output.len();
        let may_run_ahead = self.is_trusted && self.output.large_reply_reservation.is_none();
        tokio::select! {
            biased;
            moved = self.until(Self::has_reply_capacity) => moved?,
            () = until_pipeline_capacity(&options.answers), if may_run_ahead => {}
            () = sleep(DEADLOCK_TIMEOUT) => {
                if may_run_ahead && self.output.len() == unread && !self.input.is_empty() && !self.may_read_ahead() {
                    slow_readers.relieve_pipeline(self.output.charged(), clients);
                }
            }
        }
        Ok(())
    }

    /// Waits for `other`, and keeps writing and reading the socket meanwhile.
    pub(crate) async fn drive_during<T>(&mut self, other: impl Future<Output = T>) -> io::Result<T> {
        tokio::select! {
            biased;
            result = other => Ok(result),
            Err(error) = self.until(|_| false) => Err(error),
        }
    }

    /// Returns whether the client has sent bytes that are not parsed yet. Neither waits nor writes.
    pub(crate) async fn has_input(&mut self) -> io::Result<bool> {
        if self.input.is_empty() && !self.has_ended {
            let _ = poll_fn(|context| Poll::Ready(self.poll_read(context))).await?;
        }
        Ok(!self.input.is_empty())
    }

    fn has_reply_capacity(&self) -> bool {
        let ByteQueue { reservation, large_reply_reservation, .. } = &self.output;
        large_reply_reservation.is_none()
            && (reservation.is_within_allowance() || (self.is_trusted && has_pipeline_capacity(&reservation.budget)))
    }

    fn may_read_ahead(&self) -> bool {
        self.is_trusted && has_pipeline_capacity(&self.input.reservation.budget)
    }

    /// Writes and reads until a condition holds. Is cancel safe.
    pub(crate) async fn until(&mut self, condition: impl Fn(&Self) -> bool) -> io::Result<()> {
        let mut capacity = None;
        poll_fn(|context| {
            let poll = self.poll_until(context, &condition, &mut capacity);
            let buffers = &mut self.client.activity().buffers;
            (buffers.input, buffers.charged_output) = (self.input.len(), self.output.charged());
            (buffers.output, buffers.output_chunks) = (self.output.bytes, self.output.chunks());
            poll
        })
        .await
    }

    /// One poll of [`until`](Self::until). If the socket needs memory to read more input, `capacity` stores the future that waits
    /// for that memory, from one poll to the next.
    fn poll_until(
        &mut self,
        context: &mut Context<'_>,
        condition: impl Fn(&Self) -> bool,
        capacity: &mut Option<BoxFuture<'a, ()>>,
    ) -> Poll<io::Result<()>> {
        if self.poll_write(context)?.is_ready() && self.send_notices()? {
            // Write the notices (invalidations and `MONITOR` lines) that were just added to the output. No loop is needed: a notice
            // that arrives later wakes the task again.
            let _ = self.poll_write(context)?;
        }
        while !condition(self) {
            if self.has_ended || !(self.is_trusted || self.input.is_empty()) {
                return Poll::Pending;
            }
            if !self.input.is_empty() && !self.may_read_ahead() {
                let bodies = &self.server.options.bodies;
                ready!(capacity.get_or_insert_with(|| until_pipeline_capacity(bodies).boxed()).poll_unpin(context));
            }
            *capacity = None;
            ready!(self.poll_read(context))?;
        }
        Poll::Ready(Ok(()))
    }

    /// Adds the client's queued notices (invalidations and `MONITOR` lines) to the output. Returns whether there were any.
    pub(crate) fn send_notices(&mut self) -> io::Result<bool> {
        let has_notices = !self.client.notices.is_empty() && !self.is_inside_message;
        if has_notices { self.push_notices().map(|()| true) } else { Ok(false) }
    }

    #[cold]
    fn push_notices(&mut self) -> io::Result<()> {
        let session = self.client.activity().session.clone();
        if session.grant.as_ref().is_some_and(|grant| !self.server.options.clients.stands(grant)) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if let Some((queued, reservation)) = self.client.notices.take() {
            self.output.push_notices(notices::encode(queued, &session), reservation);
        }
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        self.until(|socket| socket.is_flushed).await
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut left = WRITE_BYTES;
        while !self.output.is_empty() {
            self.is_flushed = false;
            if left == 0 {
                // Yield to the runtime. `yield_now` schedules this task again only after the runtime has polled the other sockets,
                // which calling the waker directly would not do.
                let _ = pin!(yield_now()).poll(context);
                return Poll::Pending;
            }
            let next = self.output.front();
            match ready!(Pin::new(&mut *self.stream).poll_write(context, &next[..next.len().min(left)]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => {
                    self.server.stats.sent_bytes.add(written as u64);
                    self.output.advance(written);
                    left -= written;
                }
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut *self.stream).poll_flush(context))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let most = if self.may_read_ahead() { READ_BYTES } else { ALLOWANCE_BYTES };
        READ_BUFFER.with_borrow_mut(|buffer| {
            let mut read = ReadBuf::new(&mut buffer[..most]);
            ready!(Pin::new(&mut *self.stream).poll_read(context, &mut read))?;
            self.server.stats.received_bytes.add(read.filled().len() as u64);
            self.has_ended = read.filled().is_empty();
            self.input.push_copy(read.filled());
            Poll::Ready(Ok(()))
        })
    }
}
