//! The bytes of a connection, in both directions.
//!
//! Many libraries send a whole pipeline before they read a reply. So the socket goes on reading while replies wait, as long
//! as the budget has room. An idle connection holds no buffer.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use causeway_util::budget::{Budget, Lease};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::ServerState;
use super::clients::ClientEntry;
use super::memory::{ALLOWANCE_BYTES, compact};
use super::stats::ServerStats;

const READ_BYTES: usize = 64 << 10;
/// After so many bytes of a large reply, the other connections of the thread get their turn.
const WRITE_BYTES: usize = 128 << 10;
/// Shorter chunks are joined, which saves system calls and bounds their number.
const MIN_CHUNK_BYTES: usize = 4 << 10;
/// How long a connection that lacks memory waits until it looks at the budgets again.
const BUDGET_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

pub(super) struct Socket<'a, S> {
    stream: S,
    stats: &'a ServerStats,
    client: &'a ClientEntry,
    pub(super) input: ByteQueue,
    pub(super) output: ByteQueue,
    /// Whether the stream, with its TLS layer, has passed on all that was written.
    is_flushed: bool,
    /// Whether the client will send nothing more.
    pub(super) has_ended: bool,
    /// Whether the client may use more memory than its allowance.
    pub(super) is_trusted: bool,
}

impl<'a, S: AsyncRead + AsyncWrite + Unpin> Socket<'a, S> {
    pub(super) fn new(server: &'a ServerState, client: &'a ClientEntry, stream: S) -> Self {
        let queue = |budget: &Arc<Budget>| ByteQueue::new(budget.lease(ALLOWANCE_BYTES));
        let (input, output) = (queue(&server.options.bodies), queue(&server.options.answers));
        Self {
            stream,
            stats: &server.stats,
            client,
            input,
            output,
            is_flushed: true,
            has_ended: false,
            is_trusted: false,
        }
    }

    /// Waits until the client has read enough replies, or other connections have freed memory.
    pub(super) async fn until_room_for_replies(&mut self) -> io::Result<()> {
        self.until(|_| true).await?;
        while !self.has_room_for_replies() {
            timeout(BUDGET_INTERVAL, self.until(Self::has_room_for_replies)).await.unwrap_or(Ok(()))?;
        }
        Ok(())
    }

    /// Writes and reads while it waits for something else.
    pub(super) async fn beside<T>(&mut self, other: impl Future<Output = T>) -> io::Result<T> {
        let mut other = pin!(other);
        loop {
            tokio::select! {
                biased;
                result = &mut other => return Ok(result),
                // The pause lets a socket that has stopped reading look at its budget again.
                moved = timeout(BUDGET_INTERVAL, self.until(|_| false)) => moved.unwrap_or(Ok(()))?,
            }
        }
    }

    /// Returns whether the client has sent bytes that are not parsed yet. Neither waits nor writes.
    pub(super) async fn has_input(&mut self) -> io::Result<bool> {
        if self.input.is_empty() {
            let _ = poll_fn(|context| Poll::Ready(self.poll_read(context))).await?;
        }
        Ok(!self.input.is_empty())
    }

    fn has_room_for_replies(&self) -> bool {
        let ByteQueue { lease, large_lease, .. } = &self.output;
        large_lease.is_none() && (lease.is_within_allowance() || (self.is_trusted && lease.budget.is_half_free()))
    }

    /// Writes and reads until a condition holds. Can be cancelled without loss.
    pub(super) async fn until(&mut self, condition: impl Fn(&Self) -> bool) -> io::Result<()> {
        poll_fn(|context| {
            let poll = self.poll_until(context, &condition);
            let buffers = &mut self.client.activity().buffers;
            buffers.input = self.input.bytes - self.input.offset;
            (buffers.output, buffers.output_chunks) = (self.output.bytes, self.output.chunks.len());
            poll
        })
        .await
    }

    fn poll_until(&mut self, context: &mut Context<'_>, condition: impl Fn(&Self) -> bool) -> Poll<io::Result<()>> {
        let _ = self.poll_write(context)?;
        while !condition(self) {
            ready!(self.poll_read(context))?;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.until(|socket| socket.is_flushed).await
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut left = WRITE_BYTES;
        while !self.output.is_empty() {
            self.is_flushed = false;
            if left == 0 {
                // Unlike a plain wake-up, this lets the runtime look at the other sockets first.
                let _ = pin!(yield_now()).poll(context);
                return Poll::Pending;
            }
            let next = self.output.front();
            match ready!(Pin::new(&mut self.stream).poll_write(context, &next[..next.len().min(left)]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => {
                    self.stats.sent_bytes.add(written as u64);
                    self.output.advance(written);
                    left -= written;
                }
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let has_room = self.is_trusted && self.input.lease.budget.is_half_free();
        if self.has_ended || !(has_room || self.input.is_empty()) {
            return Poll::Pending;
        }
        READ_BUFFER.with_borrow_mut(|buffer| {
            let mut read = ReadBuf::new(&mut buffer[..if has_room { READ_BYTES } else { ALLOWANCE_BYTES }]);
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut read))?;
            self.stats.received_bytes.add(read.filled().len() as u64);
            self.has_ended = read.filled().is_empty();
            self.input.push(read.filled().to_vec());
            Poll::Ready(Ok(()))
        })
    }
}

pub(super) struct ByteQueue {
    /// None is empty.
    chunks: VecDeque<Vec<u8>>,
    /// How much of the first chunk was taken.
    offset: usize,
    bytes: usize,
    lease: Lease,
    /// Counts a part of the bytes in another budget, until the queue is empty.
    pub(super) large_lease: Option<Lease>,
}

impl ByteQueue {
    fn new(lease: Lease) -> Self {
        Self { chunks: VecDeque::new(), offset: 0, bytes: 0, lease, large_lease: None }
    }

    fn count(&mut self) {
        self.large_lease.take_if(|_| self.bytes == 0);
        self.lease.resize(self.bytes.saturating_sub(self.large_lease.as_ref().map_or(0, Lease::counted)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(super) fn push(&mut self, chunk: Vec<u8>) {
        self.bytes += chunk.len();
        self.count();
        match self.chunks.back_mut() {
            _ if chunk.is_empty() => {}
            Some(last) if last.len() + chunk.len() <= MIN_CHUNK_BYTES => last.extend(chunk),
            // Most short chunks leave an empty queue at once.
            None if chunk.capacity() <= 2 * ALLOWANCE_BYTES => self.chunks.push_back(chunk),
            // The lease has counted the spare capacity.
            _ if self.large_lease.is_some() => self.chunks.push_back(chunk),
            _ => self.chunks.push_back(compact(chunk)),
        }
    }

    /// Returns some of the next bytes; none only if the queue is empty.
    pub(super) fn front(&self) -> &[u8] {
        self.chunks.front().map_or(&[], |chunk| &chunk[self.offset..])
    }

    /// Removes bytes that [`front`](Self::front) returned.
    pub(super) fn advance(&mut self, bytes: usize) {
        self.offset += bytes;
        if self.chunks.pop_front_if(|chunk| chunk.len() == self.offset).is_some() {
            self.bytes -= std::mem::take(&mut self.offset);
            self.count();
            if self.chunks.is_empty() {
                self.chunks.shrink_to(4);
            }
        }
    }
}
