//! Ordered databases: the steps that may write to one run at the primary. `docs/redis/ordered.md` describes them for users.
//!
//! The executor asks which of its next steps are [such steps](split). A local batch that turns out to reach into an
//! ordered database, as `MOVE` can, is dropped and comes here, too. The steps and what they need of the session become a
//! [`message`], which the node takes to the [`primary`], even if it is the primary itself. There they write to a draft of the group's
//! next entry ([`drafted`]). A [`blocking`] command waits here, at its client's node.
//!
//! Invariants:
//! - A batch is sent again only if it is known that nothing of it has run.
//! - This node has room for the replies before it sends a batch. The primary never waits for such room.

mod blocking;
mod cancellation;
mod drafted;
mod message;
mod parts;
mod primary;

use std::io;
use std::ops::Range;
use std::pin::pin;

use causeway_node::{NodeHandle, OrderedSettings};
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ByteVec};
use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio::task::coop::unconstrained;

use self::cancellation::WriteCancellation;
pub(super) use self::drafted::write_to_draft;
use self::parts::PartsLock;
use super::ServerState;
use super::batch::{BatchOrder, BatchResult};
use super::call::{ClientSession, UnfinishedCommand};
use super::commands::CommandSpec;
use super::error::{ABANDONED, CommandError, IN_DOUBT, Need, refusal};
use super::executor::{Attempt, Submission};
use super::memory::{ALLOWANCE_BYTES, ReplyMemory};
use super::pipeline::Step;
use super::plan::Plan;
use super::socket::ClientStream;

/// Every batch has room for replies of this size.
const LEAST_REPLY_BYTES: usize = 2 * ALLOWANCE_BYTES;
/// So many batches at a time have this room in advance, which spares them a second round trip for a larger reply.
const ADVANCES: usize = 128;
const ADVANCE_BYTES: usize = 256 << 10;

pub(super) struct Forwarding {
    /// Has no databases if the node has no peers, because one node gives all writes an order by itself.
    pub(super) settings: OrderedSettings,
    /// The ordered databases of a node without peers. Their batches take the way of forwarded ones only for the [`parts`] lock.
    pub(super) unshared: OrderedSettings,
    advances: Semaphore,
    parts: PartsLock,
    /// A draft waits for as long as its primary is cut off. Writes apart must not wait with it.
    drafted_parts: PartsLock,
}

impl Forwarding {
    pub(super) fn new(node: &NodeHandle) -> Self {
        let ordered = node.ordering().settings();
        let is_shared = node.ordering().is_shared();
        Self {
            settings: ordered.filter(|_| is_shared).unwrap_or_default(),
            unshared: ordered.filter(|_| !is_shared).unwrap_or_default(),
            advances: Semaphore::new(ADVANCES),
            parts: PartsLock::default(),
            drafted_parts: PartsLock::default(),
        }
    }

    pub(super) fn parts_lock(&self, order: BatchOrder) -> &PartsLock {
        if order == BatchOrder::Drafted { &self.drafted_parts } else { &self.parts }
    }

    pub(super) fn is_on(&self) -> bool {
        self.settings.databases != 0
    }
}

/// Returns the first steps of a batch, and whether they run at the primary. Reads between two writes go along with them, so that
/// a pipeline takes one round trip.
pub(super) fn split(
    server: &ServerState,
    steps: &[Step],
    batch: Range<usize>,
    session: &ClientSession,
) -> (Range<usize>, bool) {
    if !server.forwarding.settings.has(session.database) || !session.is_authenticated {
        return (batch, false);
    }
    let writes = |index: &usize| steps[*index].has(CommandSpec::writes_keys);
    let can_travel = |index: &usize| match &steps[*index] {
        Step::Command(_) | Step::Exec(Ok(_)) => writes(index) || !steps[*index].has(CommandSpec::describes_node),
        Step::Queued => true,
        Step::Exec(Err(_)) | Step::Fail(_) => false,
    };
    match batch.clone().find(writes) {
        None => (batch, false),
        Some(first) if first > batch.start => (batch.start..first, false),
        Some(first) => (first..batch.take_while(can_travel).filter(writes).last().unwrap_or(first) + 1, true),
    }
}

/// Takes steps to the primary. At least the first one runs, unless it blocks or is cancelled ([`cancellation`]).
pub(super) struct Forwarder<'a> {
    server: &'a ServerState,
    steps: &'a [Step],
    cancellation: WriteCancellation<'a>,
    lacking_scripts: Vec<ByteVec>,
    was_declined: bool,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(server: &'a ServerState, steps: &'a [Step], session: &'a ClientSession) -> Self {
        let cancellation = WriteCancellation::new(&steps[0], session);
        Self { server, steps, cancellation, lacking_scripts: Vec::new(), was_declined: false }
    }

    /// Makes one round trip.
    pub(super) async fn attempt(
        &mut self,
        plan: &mut Plan,
        client: &mut Submission<'_, '_, impl ClientStream>,
    ) -> io::Result<Attempt> {
        let Self { server, steps, ref mut cancellation, ref mut lacking_scripts, ref mut was_declined } = *self;
        let (forwarding, session, socket) = (&server.forwarding, client.session, &mut *client.socket);
        let counted = |outcome, attempt| {
            server.options.metrics.count_ordered(outcome);
            attempt
        };
        let refused = |error| counted("refused", Attempt::Refused(error));
        if let Some(error) = client.standing_refusal.clone().or_else(|| changes_connection(&steps[0])) {
            return Ok(refused(error));
        }
        if let (false, Some(UnfinishedCommand::Pop(pop))) = (plan.is_repeated, &session.unfinished)
            && !blocking::may_fetch(server, pop).await
        {
            return Ok(Attempt::Done(BatchResult::empty(session.clone())));
        }
        let advance = forwarding.advances.try_acquire().ok().filter(|_| server.options.answers.is_half_free());
        let reply_bytes = plan.reply_bytes.max(if advance.is_some() { ADVANCE_BYTES } else { LEAST_REPLY_BYTES });
        let mut reply_memory = ReplyMemory::default();
        if plan.reply_bytes > 0 {
            socket.until_room_for_replies().await?;
            tokio::select! {
                () = cancellation.until_given_up(socket) => {}
                memory = ReplyMemory::wait_for(plan.reply_bytes, server) => reply_memory = memory,
            }
        }
        // Compiling a script can take long, so it comes before the write is open.
        let mut batch = message::encode(server, steps, session, lacking_scripts).await;
        if cancellation.has_given_up(socket) {
            return Ok(Attempt::Refused(ABANDONED));
        }
        let mut opening = pin!(server.node.ordering().open());
        // A task that has used up its turn must not take that for the lack of a primary.
        let at_once = if *was_declined { None } else { unconstrained(&mut opening).now_or_never() };
        let opened = match at_once {
            Some(opened) => Ok(opened),
            None => cancellation.wait_for(opening, socket, client.closing.as_mut()).await?,
        };
        let write = match opened {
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
                counted(ran, Attempt::Done(BatchResult { reply_memory, ..self.result(session, replies) }))
            }
            BatchOutcome::InDoubt => counted("in-doubt", Attempt::Refused(IN_DOUBT)),
            BatchOutcome::Declined => Attempt::Needs(Need::Primary),
            BatchOutcome::NeedsScripts(scripts) => {
                *lacking_scripts = scripts;
                Attempt::Needs(Need::Primary)
            }
            // The replies of a transaction grow step by step. Twice the room spares many round trips.
            BatchOutcome::NeedsReplyRoom(bytes) => Attempt::Needs(Need::Replies(bytes.max(2 * reply_bytes))),
        })
    }

    fn result(&self, before: &ClientSession, replies: BatchReplies) -> BatchResult {
        let BatchReplies { finished, bytes, errors, dot, database, watches, mut awaited } = replies;
        if let (0, Some(awaited), Some(left)) = (finished, &mut awaited, self.cancellation.time_left()) {
            // The wait for the primary counts towards the timeout.
            awaited.timeout_ms = left.as_micros().div_ceil(1_000) as u64;
        }
        let watched = before.watched.clone().filter(|_| watches);
        let session = ClientSession { database: database.into(), watched, ..before.clone() };
        let mut result = BatchResult { finished, dot, ..BatchResult::empty(session) };
        (result.replies.bytes, result.replies.errors) = (bytes.into(), errors.into_iter().map(Into::into).collect());
        blocking::after_attempt(self.server, &mut result, awaited);
        result
    }
}

/// Returns the refusal of a transaction that would change a connection at the primary.
fn changes_connection(step: &Step) -> Option<CommandError> {
    let command = step.commands().iter().find(|command| command.spec.needs_connection())?;
    let name = command.spec.name.to_ascii_uppercase();
    let message = format!("Transaction discarded because it writes to an ordered database: send {name} outside of it");
    Some(refusal("EXECABORT", message))
}
