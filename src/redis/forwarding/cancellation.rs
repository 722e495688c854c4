//! Decides when the node cancels an ordered write that has not reached the primary yet.
//!
//! The write of a client that has timed out should not run: it could take a job or a lock that the client never learns of, and the
//! client may have sent it again. But the node sees only that the client's input has ended. The same happens if a client such as `nc`
//! half-closes its connection right after sending, and Redis does run that client's writes. So the rule depends on what the write
//! waits for:
//!
//! | the write waits | the node cancels it |
//! |---|---|
//! | for a primary, or after one has declined it | when the input ends, when the connection closes, or at the timeout of a blocking command that has found nothing before |
//! | for a bundle, or for memory | if its client *gives up*: it waits silently for a while, and then half-closes its connection |
//!
//! A *bundle* is one request that carries several batches to the primary.

use std::future::pending;
use std::io;
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::clients::session::{SharedSession, UnfinishedCommand};
use crate::commands::Step;
use crate::error::ABANDONED;
use crate::exec::batch::{Attempt, BatchResult};
use crate::socket::Socket;

/// If a client stays connected and sends nothing for this long, the node assumes that it waits for its reply.
const SILENCE: Duration = Duration::from_millis(100);

pub(super) struct WriteCancellation {
    session: SharedSession,
    began: Instant,
    /// When the first step times out, if it is a blocking command.
    deadline: Option<Instant>,
    awaits_reply: bool,
}

impl WriteCancellation {
    pub(super) fn new(first: &Step, session: &SharedSession) -> Self {
        let began = Instant::now();
        let deadline = match (&session.unfinished, first) {
            (Some(UnfinishedCommand::Pop(pop)), _) => Some(pop.deadline),
            (_, Step::Command(command)) => command.spec.timeout(command.raw.words()).map(|timeout| began + timeout),
            _ => None,
        };
        let awaits_reply = matches!(session.unfinished, Some(UnfinishedCommand::Pop(_)));
        Self { session: session.clone(), began, deadline, awaits_reply }
    }

    /// Returns what is left of the first step's timeout.
    pub(super) fn time_left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Waits for the future `primary`. If the write is cancelled first, returns `Ok(Err(attempt))`, where `attempt` is the result
    /// that the caller should report.
    pub(super) async fn wait_for<T>(
        &self,
        primary: impl Future<Output = T>,
        socket: &mut Socket<'_>,
    ) -> io::Result<Result<T, Attempt>> {
        // A blocking command may time out only after an attempt has found no element. Before that, a null reply would falsely tell
        // the client that the queue is empty.
        let deadline = self.deadline.filter(|_| matches!(self.session.unfinished, Some(UnfinishedCommand::Pop(_))));
        tokio::select! {
            biased;
            gone = socket.until(|socket| socket.has_ended || socket.is_closing()) => gone.and(Ok(Err(Attempt::Refused(ABANDONED)))),
            // Return a result without finished steps. The connection then notices the timeout itself, and sends the reply.
            Some(()) = OptionFuture::from(deadline.map(sleep_until)) => Ok(Err(Attempt::Done(BatchResult::empty(self.session.clone())))),
            primary = primary => Ok(Ok(primary)),
        }
    }

    pub(super) fn has_given_up(&self, socket: &Socket<'_>) -> bool {
        self.awaits_reply && socket.has_ended && socket.input.is_empty()
    }

    /// Keeps reading and writing the socket until the client has given up: it has sent nothing for a while, as if waiting for its
    /// reply, and has then half-closed its connection. Is cancel safe.
    pub(super) async fn until_given_up(&mut self, socket: &mut Socket<'_>) {
        if timeout_at(self.began + SILENCE, until_input(socket)).await.is_err() {
            self.awaits_reply = true;
            until_input(socket).await;
        }
        if !self.has_given_up(socket) {
            // Ignore an I/O error: the connection gets it again when it next uses the socket.
            let _ = socket.until(|_| false).await;
            pending().await
        }
    }
}

/// Waits until input arrives or ends. An I/O error counts as the end of the input.
async fn until_input(socket: &mut Socket<'_>) {
    if socket.until(|socket| socket.has_ended || !socket.input.is_empty()).await.is_err() {
        socket.has_ended = true;
    }
}
