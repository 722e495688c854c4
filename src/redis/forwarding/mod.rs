//! Ordered databases: the steps that may write to one run at the primary. `docs/redis/ordered.md` describes them for users.
//!
//! The executor calls [`split`] to find these steps. A local batch that turns out to use an ordered database, as `MOVE` can,
//! is dropped and forwarded, too. The steps and a part of their session become a [`message`]. The [`forwarder`] takes it to
//! the [`primary`], even if this node is the primary. There the steps write to the group's tentative entry
//! ([`proposed`]). A [`blocking`] command waits at its client's node. `WATCH` notes the state of its keys at the client's node,
//! and the primary compares that state at `EXEC`.
//!
//! Invariants:
//! - A batch is sent again only if it is known that nothing of it has run.
//! - This node has room for the replies before it sends a batch. The primary never waits for such room.

mod blocking;
mod cancellation;
mod forwarder;
mod message;
mod multi_op;
mod primary;
mod proposed;

use std::ops::Range;

use causeway_node::{NodeHandle, OrderedSettings};
use tokio::sync::Semaphore;

pub(super) use self::forwarder::ClientRequester;
use self::multi_op::MultiOpLock;
pub(super) use self::multi_op::MultiOpRight;
pub(super) use self::proposed::write_to_entry;
use super::ServerState;
use super::call::ClientSession;
use super::commands::CommandSpec;
use super::pipeline::Step;

/// So many batches at a time have room for larger replies in advance, which spares them a second round trip.
const PREPAID_BATCHES: usize = 128;

pub(super) struct Forwarding {
    /// The databases whose writes go to the primary. Empty on a node without peers, which orders all writes by itself.
    pub(super) settings: OrderedSettings,
    /// The ordered databases of a node without peers. Their batches use the forwarder only if they must take or await the
    /// [`multi_op`] lock.
    standalone: OrderedSettings,
    prepaid_batches: Semaphore,
    multi_op: MultiOpLock,
    /// A separate lock for proposed batches. They wait while their primary is cut off, and must not block writes that bypass Raft.
    proposed_multi_op: MultiOpLock,
}

impl Forwarding {
    pub(super) fn new(node: &NodeHandle) -> Self {
        let ordered = node.ordering().settings();
        let is_shared = node.ordering().is_shared();
        Self {
            settings: ordered.filter(|_| is_shared).unwrap_or_default(),
            standalone: ordered.filter(|_| !is_shared).unwrap_or_default(),
            prepaid_batches: Semaphore::new(PREPAID_BATCHES),
            multi_op: MultiOpLock::default(),
            proposed_multi_op: MultiOpLock::default(),
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.settings.databases != 0
    }
}

/// Returns the first steps of a batch, and whether they run at the primary. Reads and `PUBLISH` between two writes go to the
/// primary with them, so that a pipeline takes one round trip.
pub(super) fn split(
    server: &ServerState,
    steps: &[Step],
    batch: Range<usize>,
    session: &ClientSession,
) -> (Range<usize>, bool) {
    if !server.forwarding.settings.has(session.database)
        || !session.is_authenticated
        || server.node.health().is_loading()
    {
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
