//! Forwarding at the client's node: sends steps to the primary, and turns the outcome into an [`Attempt`].

use std::io;
use std::pin::pin;

use causeway_node::{OrderRefusal, OrderedWrite};
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ByteVec};
use futures_util::FutureExt;
use tokio::task::coop::unconstrained;

use super::cancellation::WriteCancellation;
use super::{blocking, message};
use crate::clients::session::{SharedSession, UnfinishedCommand};
use crate::commands::Step;
use crate::error::{ABANDONED, CommandError, IN_DOUBT, refusal};
use crate::exec::Requester;
use crate::exec::admission::{wait_for_reply_memory, wait_to_forward};
use crate::exec::batch::{Attempt, BatchResult};
use crate::exec::plan::Plan;
use crate::limits::memory::{ALLOWANCE_BYTES, ReplyMemory};
use crate::retry::{BatchDemand, RetryReason};
use crate::server::ServerState;
use crate::socket::Socket;

/// The replies of a forwarded batch need no memory reservation up to this size.
const MIN_REPLY_BYTES: usize = 2 * ALLOWANCE_BYTES;
/// The memory that a forwarded batch may get for its replies on its first attempt, before their size is known. This avoids a second
/// round trip if the replies exceed `MIN_REPLY_BYTES`. At most [`PREPAID_BATCHES`](crate::server::forwarding::PREPAID_BATCHES)
/// batches have that memory at a time.
const PREPAID_REPLY_BYTES: usize = 256 << 10;

/// A connection that waits for one batch, local or forwarded. It keeps reading and writing while it waits for memory or
/// for the primary.
pub(crate) struct ClientRequester<'c, 'a> {
    server: &'a ServerState,
    socket: &'c mut Socket<'a>,
    forwarder: Option<Box<Forwarder>>,
}

impl<'c, 'a> ClientRequester<'c, 'a> {
    pub(crate) fn new(server: &'a ServerState, socket: &'c mut Socket<'a>) -> Self {
        Self { server, socket, forwarder: None }
    }

    async fn wait_for_capacity(&mut self, bytes: usize) -> io::Result<ReplyMemory> {
        // Send the earlier replies first. Otherwise the connection could deadlock: it could be first in the queue for memory, while
        // its own unsent replies hold the memory that it waits for.
        self.socket.until_reply_capacity().await?;
        self.socket.drive_during(wait_for_reply_memory(self.server, bytes)).await
    }
}

impl Requester for ClientRequester<'_, '_> {
    type End = io::Error;

    async fn reserve_replies(&mut self, bytes: usize) -> io::Result<ReplyMemory> {
        if bytes == 0 { Ok(ReplyMemory::default()) } else { Box::pin(self.wait_for_capacity(bytes)).await }
    }

    async fn forward(&mut self, steps: &[Step], plan: &mut Plan, session: &SharedSession) -> io::Result<Attempt> {
        if self.forwarder.is_none()
            && let Some(UnfinishedCommand::Pop(pop)) = &session.unfinished
            && !blocking::may_fetch(self.server, pop).await
        {
            return Ok(Attempt::Done(BatchResult::empty(session.clone())));
        }
        let forwarder = self.forwarder.get_or_insert_with(|| Box::new(Forwarder::new(&steps[0], session)));
        forwarder.attempt(self.server, self.socket, steps, plan, session).await
    }
}

/// Sends steps to the primary. At least the first one runs, unless it blocks or is cancelled ([`super::cancellation`]).
struct Forwarder {
    cancellation: WriteCancellation,
    missing_scripts: Vec<ByteVec>,
    was_declined: bool,
}

impl Forwarder {
    fn new(first: &Step, session: &SharedSession) -> Self {
        Self { cancellation: WriteCancellation::new(first, session), missing_scripts: Vec::new(), was_declined: false }
    }

    /// Makes one round trip.
    async fn attempt(
        &mut self,
        server: &ServerState,
        socket: &mut Socket<'_>,
        steps: &[Step],
        plan: &mut Plan,
        session: &SharedSession,
    ) -> io::Result<Attempt> {
        let Self { cancellation, missing_scripts, was_declined } = self;
        let counted = |outcome, attempt| {
            server.options.metrics.count_ordered(outcome);
            attempt
        };
        let refused = |error| counted("refused", Attempt::Refused(error));
        if let Some(error) = changes_connection(&steps[0]) {
            return Ok(refused(error));
        }
        let prepaid =
            server.forwarding.prepaid_batches.try_acquire().ok().filter(|_| server.options.answers.is_half_free());
        let demanded_bytes = plan.demand.reply_bytes as usize;
        let reply_bytes = demanded_bytes.max(if prepaid.is_some() { PREPAID_REPLY_BYTES } else { MIN_REPLY_BYTES });
        let mut reply_memory = ReplyMemory::default();
        if demanded_bytes > 0 {
            socket.until_reply_capacity().await?;
            tokio::select! {
                () = cancellation.until_given_up(socket) => {}
                memory = wait_for_reply_memory(server, demanded_bytes) => reply_memory = memory,
            }
        }
        let _in_flight = tokio::select! {
            biased;
            reservation = wait_to_forward(server, steps) => reservation,
            () = cancellation.until_given_up(socket) => return Ok(Attempt::Refused(ABANDONED)),
        };
        // Encoding may compile a script, which can take long. So encode before `open` chooses the route to the primary, or that
        // route could be outdated when the batch is sent.
        let mut batch = message::encode(server, steps, session, missing_scripts).await;
        if cancellation.has_given_up(socket) {
            return Ok(Attempt::Refused(ABANDONED));
        }
        let write = match open(server, socket, cancellation, *was_declined).await? {
            Ok(Ok(write)) => write,
            Ok(Err(refusal)) => return Ok(refused(refusal.into())),
            Err(end) => return Ok(end),
        };
        (batch.reply_bytes, batch.trace) = (reply_bytes, plan.trace);
        let ran = if write.is_forwarded() { "forwarded" } else { "primary" };
        let outcome = write.run(batch, cancellation.until_given_up(socket)).await;
        *was_declined = outcome == BatchOutcome::Declined;
        Ok(match outcome {
            BatchOutcome::Ran(replies) => {
                plan.adapt_window(replies.finished);
                counted(ran, Attempt::Done(BatchResult { reply_memory, ..self.result(server, session, replies) }))
            }
            BatchOutcome::InDoubt => counted("in-doubt", Attempt::Refused(IN_DOUBT)),
            BatchOutcome::Declined => Attempt::Retry(RetryReason::Primary),
            BatchOutcome::NeedsScripts(scripts) => {
                *missing_scripts = scripts;
                Attempt::Retry(RetryReason::Primary)
            }
            // The replies did not fit their reservation. The primary reports only their size at the moment when it stopped, and the
            // remaining commands of a transaction would add more. So at least double the reservation, which saves many round trips.
            BatchOutcome::NeedsReplyCapacity(bytes) => {
                Attempt::Retry(RetryReason::Resources(BatchDemand::for_replies(bytes.max(2 * reply_bytes))))
            }
        })
    }

    fn result(&self, server: &ServerState, before: &SharedSession, replies: BatchReplies) -> BatchResult {
        let BatchReplies { finished, bytes, errors, dot, database, watches, mut awaited } = replies;
        if let (0, Some(awaited), Some(left)) = (finished, &mut awaited, self.cancellation.time_left()) {
            // The blocking command has found nothing. The time that it has spent waiting for the primary counts towards its
            // timeout.
            awaited.timeout_ms = left.as_micros().div_ceil(1_000) as u64;
        }
        let mut session = before.clone();
        session.database = database.into();
        session.watched.take_if(|_| !watches);
        let mut result = BatchResult { finished, dot, ..BatchResult::empty(session) };
        (result.replies.bytes, result.replies.errors) = (bytes.into(), errors.into_iter().map(Into::into).collect());
        blocking::after_attempt(server, &mut result, awaited);
        result
    }
}

/// Waits until the node has a route for a write, or rejects the write. If the write is cancelled first, returns the
/// [`Attempt`] that ends it.
async fn open<'s>(
    server: &'s ServerState,
    socket: &mut Socket<'_>,
    cancellation: &WriteCancellation,
    was_declined: bool,
) -> io::Result<Result<Result<OrderedWrite<'s>, OrderRefusal>, Attempt>> {
    let mut opening = pin!(server.node.ordering().open());
    // Without `unconstrained`, a task that has used up its tokio budget would get `Pending`, as if there were no primary.
    let at_once = if was_declined { None } else { unconstrained(&mut opening).now_or_never() };
    match at_once {
        Some(opened) => Ok(Ok(opened)),
        None => cancellation.wait_for(opening, socket).await,
    }
}

/// Returns an `EXECABORT` error if the transaction has a command that works on a connection, such as `CLIENT`. That command can't
/// run at the primary, because the connection is at the client's node.
fn changes_connection(step: &Step) -> Option<CommandError> {
    let command = step.commands().iter().find(|command| command.spec.needs_connection())?;
    let name = command.spec.name.to_ascii_uppercase();
    let message = format!("Transaction discarded because it writes to an ordered database: send {name} outside of it");
    Some(refusal("EXECABORT", message))
}
