//! Ordered databases: the steps that may write to one run at the primary. `docs/redis/ordered.md` describes them for users.
//!
//! The connection asks which of its next steps are [such steps](split). A local batch that turns out to reach into an
//! ordered database, as `MOVE` can, is dropped and comes here, too. The steps and what they need of the session become a
//! [`message`], which the node takes to the [`primary`], even if it is the primary itself. A [`blocking`] command waits here,
//! at its client's node.
//!
//! Invariants:
//! - A batch is sent again only if it is known that nothing of it has run.
//! - This node has room for the replies before it sends a batch. The primary never waits for such room.

mod blocking;
mod cancellation;
mod message;
mod primary;

use std::io;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;

use causeway_node::{NodeHandle, OrderRefusal, OrderedSettings, OrderedWrite};
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ForwardedBatch};
use futures_util::FutureExt;
use prometheus::{IntCounter, IntCounterVec};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::task::coop::unconstrained;

use self::cancellation::WriteCancellation;
use self::message::OutgoingSteps;
use super::ServerState;
use super::batch::BatchResult;
use super::call::{ClientSession, UnfinishedCommand};
use super::commands::CommandSpec;
use super::error::{CommandError, refusal};
use super::executor::{Outcome, Submission};
use super::memory::{ALLOWANCE_BYTES, ReplyMemory};
use super::pipeline::Step;
use super::reply::ReplyBuffer;
use super::socket::Socket;

/// Every batch has room for replies of this size.
const LEAST_REPLY_BYTES: usize = 2 * ALLOWANCE_BYTES;
/// So many batches at a time have this room in advance, which spares them a second round trip for a larger reply.
const ADVANCES: usize = 128;
const ADVANCE_BYTES: usize = 256 << 10;
/// A larger batch would delay the others of its bundle.
const MAX_SHARING_BYTES: usize = 256 << 10;

pub(super) struct Forwarding {
    /// Has no databases if the node has no peers, because one node gives all writes an order by itself.
    pub(super) settings: OrderedSettings,
    advances: Semaphore,
    ran_here: IntCounter,
    forwarded: IntCounter,
    in_doubt: IntCounter,
    refused: IntCounter,
}

impl Forwarding {
    pub(super) fn new(node: &NodeHandle, batches: &IntCounterVec) -> Self {
        let settings = node.ordering().settings().filter(|_| node.members().count > 1).unwrap_or_default();
        let [ran_here, forwarded, in_doubt, refused] =
            ["primary", "forwarded", "in-doubt", "refused"].map(|outcome| batches.with_label_values(&[outcome]));
        Self { settings, advances: Semaphore::new(ADVANCES), ran_here, forwarded, in_doubt, refused }
    }

    pub(super) fn is_on(&self) -> bool {
        self.settings.databases != 0
    }
}

/// The first steps of a batch.
pub(super) enum BatchPart {
    Local(Range<usize>),
    Ordered(Range<usize>),
}

/// Limits the steps of a pipeline's next batch. If replies are large, the primary runs only a few steps in each round trip,
/// and all others would travel again and again.
#[derive(Default)]
pub(super) struct StepWindow(Option<usize>);

impl StepWindow {
    pub(super) fn of<'a>(&self, steps: &'a [Step]) -> &'a [Step] {
        self.0.and_then(|limit| steps.get(..limit)).unwrap_or(steps)
    }

    pub(super) fn adapt(&mut self, sent: usize, outcome: &Outcome) {
        self.0 = match outcome {
            Outcome::Done(result) if result.finished < sent => Some(2 * (result.finished + 1)),
            _ => self.0.map(|limit| limit.max(2 * sent)),
        };
    }
}

/// Reads between two writes go along with them, so that a pipeline takes one round trip.
pub(super) fn split(server: &ServerState, steps: &[Step], batch: Range<usize>, session: &ClientSession) -> BatchPart {
    if !server.forwarding.settings.has(session.database) || !session.is_authenticated {
        return BatchPart::Local(batch);
    }
    let writes = |index: &usize| steps[*index].has(CommandSpec::writes_keys);
    let can_travel = |index: &usize| match &steps[*index] {
        Step::Command(_) | Step::Exec(Ok(_)) => writes(index) || !steps[*index].has(CommandSpec::describes_node),
        Step::Queued => true,
        Step::Exec(Err(_)) | Step::Fail(_) => false,
    };
    match batch.clone().find(writes) {
        None => BatchPart::Local(batch),
        Some(first) if first > batch.start => BatchPart::Local(batch.start..first),
        Some(first) => {
            BatchPart::Ordered(first..batch.take_while(can_travel).filter(writes).last().unwrap_or(first) + 1)
        }
    }
}

/// Runs at least the first step at the primary, unless it blocks or is cancelled ([`cancellation`]).
pub(super) async fn execute(
    server: &Arc<ServerState>,
    steps: &[Step],
    submission: &mut Submission<'_, '_, impl AsyncRead + AsyncWrite + Unpin>,
    mut closing: Pin<&mut impl Future<Output = ()>>,
) -> io::Result<Outcome> {
    let Submission { socket, session, standing_refusal, trace } = submission;
    let forwarding = &server.forwarding;
    if let Some(error) = standing_refusal.clone().or_else(|| changes_connection(&steps[0])) {
        return Ok(refuse(forwarding, error));
    }
    if let Some(UnfinishedCommand::Pop(pop)) = &session.unfinished
        && !blocking::may_fetch(server, pop).await
    {
        return Ok(Outcome::Done(BatchResult::empty(session.clone())));
    }
    let advance = forwarding.advances.try_acquire().ok().filter(|_| server.options.answers.is_half_free());
    let mut reply_bytes = if advance.is_some() { ADVANCE_BYTES } else { LEAST_REPLY_BYTES };
    let mut reply_memory = ReplyMemory::default();
    let mut is_alone = false;
    let mut lacking_scripts = Vec::new();
    let mut was_declined = false;
    let outgoing = OutgoingSteps::new(server, steps, session).await;
    let mut cancellation = WriteCancellation::new(&steps[0], session);
    while !cancellation.has_given_up(socket) {
        let write = match open(server, &cancellation, was_declined, socket, closing.as_mut()).await? {
            Ok(write) => write,
            Err(outcome) => return Ok(outcome),
        };
        let mut batch = ForwardedBatch { reply_bytes, trace: *trace, ..outgoing.encode(&lacking_scripts) };
        batch.is_alone = is_alone || batch.size() > MAX_SHARING_BYTES;
        let ran = if write.is_forwarded() { &forwarding.forwarded } else { &forwarding.ran_here };
        let outcome = write.run(batch, cancellation.until_given_up(socket)).await;
        was_declined = outcome == BatchOutcome::Declined;
        match outcome {
            BatchOutcome::Ran(replies) => {
                ran.inc();
                let result = result(server, session, replies, &cancellation);
                return Ok(Outcome::Done(BatchResult { reply_memory, ..result }));
            }
            BatchOutcome::InDoubt => {
                forwarding.in_doubt.inc();
                return Ok(Outcome::InDoubt);
            }
            BatchOutcome::NoMajority => return Ok(refuse(forwarding, OrderRefusal::NoMajority.into())),
            BatchOutcome::Declined => {}
            BatchOutcome::NeedsScripts(scripts) => lacking_scripts = scripts,
            BatchOutcome::NeedsOwnBundle(bytes) if bytes <= reply_bytes => is_alone = true,
            BatchOutcome::NeedsOwnBundle(bytes) => {
                is_alone = true;
                // The replies of a transaction grow step by step. Twice the room spares many round trips.
                reply_bytes = bytes.max(2 * reply_bytes);
                drop(reply_memory);
                socket.until_room_for_replies().await?;
                let mut room = pin!(ReplyMemory::wait_for(reply_bytes, server));
                reply_memory = tokio::select! {
                    biased;
                    memory = &mut room => memory,
                    () = cancellation.listen(socket) => socket.beside(room).await?,
                };
            }
        }
    }
    Ok(Outcome::Abandoned)
}

/// Waits for a primary. The inner error is the outcome of a write that gets none.
async fn open<'a>(
    server: &'a ServerState,
    cancellation: &WriteCancellation<'_>,
    was_declined: bool,
    socket: &mut Socket<'_, impl AsyncRead + AsyncWrite + Unpin>,
    closing: Pin<&mut impl Future<Output = ()>>,
) -> io::Result<Result<OrderedWrite<'a>, Outcome>> {
    let mut opening = pin!(server.node.ordering().open());
    // A task that has used up its turn must not take that for the lack of a primary.
    let at_once = if was_declined { None } else { unconstrained(&mut opening).now_or_never() };
    let opened = match at_once {
        Some(opened) => Ok(opened),
        None => cancellation.wait_for(opening, socket, closing).await?,
    };
    Ok(match opened {
        Ok(Ok(write)) => Ok(write),
        Ok(Err(refusal)) => Err(refuse(&server.forwarding, refusal.into())),
        Err(outcome) => Err(outcome),
    })
}

/// Refuses only the first step, because the others may be reads.
fn refuse(forwarding: &Forwarding, error: CommandError) -> Outcome {
    forwarding.refused.inc();
    Outcome::Refused { steps: 1, error }
}

/// Returns the refusal of a transaction that would change a connection at the primary.
fn changes_connection(step: &Step) -> Option<CommandError> {
    let command = step.commands().iter().find(|command| command.spec.needs_connection())?;
    let name = command.spec.name.to_ascii_uppercase();
    let message = format!("Transaction discarded because it writes to an ordered database: send {name} outside of it");
    Some(refusal("EXECABORT", message))
}

fn result(
    server: &ServerState,
    before: &ClientSession,
    replies: BatchReplies,
    cancellation: &WriteCancellation<'_>,
) -> BatchResult {
    let BatchReplies { finished, bytes, errors, dot, database, watches, mut awaited } = replies;
    if let (0, Some(awaited), Some(left)) = (finished, &mut awaited, cancellation.time_left()) {
        // The wait for the primary counts towards the timeout.
        awaited.timeout_ms = left.as_micros().div_ceil(1_000) as u64;
    }
    let errors = errors.into_iter().map(Into::into).collect();
    let watched = before.watched.clone().filter(|_| watches);
    let mut result = BatchResult {
        finished,
        replies: ReplyBuffer { bytes: bytes.into(), errors, refusals: Vec::new() },
        reply_memory: ReplyMemory::default(),
        session: ClientSession { database: database.into(), watched, ..before.clone() },
        dot,
    };
    blocking::after_attempt(server, &mut result, awaited);
    result
}
