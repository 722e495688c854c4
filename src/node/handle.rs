//! [`NodeHandle`]: everything that other modules can ask of a node.

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::sync::watch::{self, error::RecvError};
use tokio::time::{Instant, sleep, timeout_at};

use super::admission::{Admission, Overloaded, Permit};
use super::disk_reserve::{DiskReserve, DiskReserveReached};
use super::draining::{Draining, OpenWrite, WriteGate};
use super::history::History;
use super::peer_reports::PeerReports;
use super::progress::{TransferProgress, TransferTotals, Transfers};
use super::replies::{ReplyBatches, ReplySender};
use super::state_receiver::{ReceiveStep, TransferReceiver};
use crate::causality::{Dot, NodeId, VersionVector, WallMs};
use crate::format::state::{ChunkAnswer, ChunkOutcome, TransferChunk};
use crate::replica::{
    AcceptedWrite, InstalledState, Key, LinkId, OpRange, Push, PushAnswer, Rejection, Value, View, Write, WriteError,
};
use crate::storage::{
    BatchLimit, Damage, DiskSpace, LogHold, LogId, LogSize, Snapshot, StateBuilder, Storage, StorageError, StoredOp,
};

/// A task that waits for a condition on the view checks it at each of the first commits, then at most once in
/// [`LOOK_AGAIN`]. Thousands of tasks whose condition never comes true must not slow down every commit.
const MAX_LOOKS_IN_A_ROW: u32 = 64;
const LOOK_AGAIN: Duration = Duration::from_millis(10);

pub(super) enum Command {
    Write(Write, AdmittedRequest<Result<AcceptedWrite, WriteError>>),
    Push(Push, AdmittedRequest<Result<PushAnswer, Rejection>>),
    Answered {
        link: LinkId,
        carried: Vec<Dot>,
        answer: PushAnswer,
    },
    ChunkAnswered {
        link: LinkId,
        answer: PushAnswer,
        taken: bool,
    },
    SendFailed {
        link: LinkId,
        rejection: Option<Rejection>,
    },
    /// A peer's whole state was received and can be installed.
    Install {
        builder: Box<dyn StateBuilder>,
        progress: TransferProgress,
        reply: oneshot::Sender<Result<(), StorageError>>,
    },
    Installed {
        outcome: Result<Box<InstalledState>, StorageError>,
    },
    Trimmed {
        outcome: Result<VersionVector, StorageError>,
    },
    Committed {
        through: u64,
        outcome: Result<(), StorageError>,
    },
    Stop,
}

/// A request on its way through the owner, with its permit. It keeps the permit until it is answered, even if the
/// requester has gone, because it uses memory until then.
pub(super) struct AdmittedRequest<T> {
    reply: ReplySender<T>,
    permit: Permit,
    /// `None` for a push.
    under_way: Option<OpenWrite>,
}

impl<T: Send + 'static> AdmittedRequest<T> {
    pub(super) fn answer(self, outcome: T, batches: &mut ReplyBatches) {
        self.permit.answered(std::time::Instant::now());
        drop(self.under_way);
        self.reply.give(outcome, batches);
    }
}

/// The members of the cluster by this node's configuration.
#[derive(Clone, Debug)]
pub struct ConfiguredMembers {
    pub cluster: Arc<str>,
    pub own: NodeId,
    /// The number of configured nodes, including this one.
    pub count: usize,
    /// The addresses of the other nodes, in the configured order.
    pub addresses: Arc<[String]>,
    pub removed: Arc<BTreeSet<NodeId>>,
}

/// The interface of a running node. Cheap to clone.
#[derive(Clone)]
pub struct NodeHandle {
    pub(super) shared: Arc<HandleShared>,
}

pub(super) struct HandleShared {
    pub(super) members: ConfiguredMembers,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) view: watch::Receiver<Arc<View>>,
    pub(super) storage: Arc<dyn Storage>,
    pub(super) writes: Arc<Admission>,
    pub(super) pushes: Arc<Admission>,
    pub(super) room: DiskReserve,
    pub(super) gate: Arc<WriteGate>,
    pub(super) history: Arc<History>,
    pub(super) peers: PeerReports,
    pub(super) transfers: Arc<Transfers>,
    pub(super) state_receiver: Arc<TransferReceiver>,
    pub(super) started: WallMs,
}

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    /// The node is being drained.
    #[error(transparent)]
    Draining(#[from] Draining),
    /// The write would use the disk reserve.
    #[error(transparent)]
    NoRoom(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    Refused(#[from] WriteError),
    /// The node is stopping. The outcome is unknown if the request was under way.
    #[error("this node is stopping")]
    Stopping,
}

#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// Its ops would use the disk reserve.
    #[error(transparent)]
    NoRoom(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("this node is stopping")]
    Stopping,
}

/// This node did not reach a causal context in time.
#[derive(Debug, Clone, thiserror::Error)]
#[error("this node lacks ops that the context includes")]
pub struct NotReached {
    /// What the node lacks, in one entry per origin.
    pub lacking: Vec<OriginGap>,
}

/// The ops of one origin that a node lacks.
#[derive(Debug, Clone)]
pub struct OriginGap {
    /// The last op that the context includes.
    pub wanted: Dot,
    /// The counter up to which this node has the origin's ops.
    pub have: u64,
    /// Whether another member may still supply the op: it is known to have the op, or it has not been heard of.
    /// `false`: every member was heard and none has it, because the node that wrote it restarted without it.
    pub obtainable: bool,
}

/// The state of a node at one instant.
#[derive(Clone)]
pub struct NodeStatus {
    pub view: Arc<View>,
    /// Writes and pushes waiting for the disk.
    pub waiting_requests: usize,
    /// Bytes of their keys and values.
    pub waiting_bytes: usize,
    /// How many writes may wait at the disk's present speed.
    pub may_wait: usize,
    /// Requests refused because too many were waiting.
    pub refused_requests: u64,
    /// State transfers to peers, in the configured order.
    pub sending: Vec<Option<TransferProgress>>,
    /// The state transfer to this node.
    pub incoming: Option<TransferProgress>,
    /// Totals of all state transfers since the process started.
    pub moved: TransferTotals,
}

impl NodeHandle {
    pub fn members(&self) -> &ConfiguredMembers {
        &self.shared.members
    }

    /// Returns a permit for a write of `bytes`, or the reason why the node takes no such write now. [`Self::write`] calls
    /// this itself; call it earlier and drop the permit to refuse a write before its body is read.
    pub fn reserve(&self, bytes: usize) -> Result<Permit, SubmitError> {
        if self.is_draining() {
            return Err(Draining.into());
        }
        if self.shared.view.borrow().read_only {
            return Err(WriteError::ReadOnly.into());
        }
        self.has_room()?;
        Ok(self.shared.writes.reserve(bytes)?)
    }

    /// Writes, and returns once the write is durable and visible on this node.
    pub async fn write(&self, write: Write) -> Result<AcceptedWrite, SubmitError> {
        let bytes = write.entries.iter().map(|(key, value)| size(key, value.as_ref())).sum();
        let permit = self.reserve(bytes)?;
        let under_way = Some(self.shared.gate.enter()?);
        self.take_room(bytes)?;
        let (reply, outcome) = ReplySender::here();
        self.shared
            .commands
            .send(Command::Write(write, AdmittedRequest { reply, permit, under_way }))
            .map_err(|_| SubmitError::Stopping)?;
        Ok(outcome.await.map_err(|_| SubmitError::Stopping)??)
    }

    /// Takes a peer's push. Returns once all of its ops that could be delivered are durable and visible.
    pub async fn push(&self, push: Push) -> Result<PushAnswer, PushError> {
        let entries = push.ops.iter().flat_map(|op| &op.entries);
        let bytes = entries.map(|entry| size(&entry.key, entry.value.as_ref())).sum();
        let permit = self.shared.pushes.reserve(bytes)?;
        // A push without ops only asks what this node has.
        if !push.ops.is_empty() {
            self.take_room(bytes)?;
        }
        let (reply, outcome) = ReplySender::here();
        let waiting = AdmittedRequest { reply, permit, under_way: None };
        self.shared.commands.send(Command::Push(push, waiting)).map_err(|_| PushError::Stopping)?;
        Ok(outcome.await.map_err(|_| PushError::Stopping)??)
    }

    /// Passes on a peer's answer to a [`SendOrder`](crate::replica::SendOrder).
    pub fn answered(&self, link: LinkId, carried: Vec<Dot>, answer: PushAnswer) {
        // A stopping node does not need the answer.
        let _ = self.shared.commands.send(Command::Answered { link, carried, answer });
    }

    /// Reports that a [`SendOrder`](crate::replica::SendOrder) failed.
    pub fn send_failed(&self, link: LinkId, rejection: Option<Rejection>) {
        let _ = self.shared.commands.send(Command::SendFailed { link, rejection });
    }

    /// Passes on a peer's answer to a chunk of this node's state.
    pub fn chunk_answered(&self, link: LinkId, answer: PushAnswer, taken: bool) {
        let _ = self.shared.commands.send(Command::ChunkAnswered { link, answer, taken });
    }

    /// Sets the progress of this node's state transfer to a peer; `None` if there is none.
    pub fn sending_state(&self, link: LinkId, progress: Option<TransferProgress>) {
        self.shared.transfers.set_sending(link.0, progress);
    }

    /// Counts a chunk of this node's state that a peer took.
    pub fn state_sent(&self, keys: u64, bytes: u64) {
        self.shared.transfers.note_sent(keys, bytes);
    }

    /// Whether a state transfer to this node is under way. Costs nothing.
    pub fn is_receiving_state(&self) -> bool {
        self.shared.transfers.is_receiving_state()
    }

    /// Keeps all ops from now on in the log until the hold is dropped.
    pub fn hold_log(&self) -> LogHold {
        self.shared.storage.hold_log()
    }

    /// Takes a chunk of a peer's state, encoded in `bytes`. Returns when the peer may send the next chunk; after the
    /// last one, when the state is installed. Continues even if the caller stops waiting.
    pub async fn receive_chunk(&self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let node = self.clone();
        tokio::spawn(async move { node.take_chunk(chunk, bytes).await }).await.map_err(|_| PushError::Stopping)?
    }

    async fn take_chunk(self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let push = chunk.push.clone();
        let answer = self.push(push.clone()).await?;
        if self.status().view.read_only {
            return Err(Rejection::ReadOnly.into());
        }
        self.take_room(bytes)?;
        let shared = self.shared.clone();
        let step = tokio::task::spawn_blocking(move || {
            let view = shared.view.borrow().clone();
            let (own, storage) = (shared.members.own, &*shared.storage);
            shared.state_receiver.take(chunk, bytes as u64, own, &view, storage)
        });
        let failed = |error: StorageError| PushError::Rejected(Rejection::Unreadable(error.to_string()));
        match step.await.map_err(|_| PushError::Stopping)?.map_err(failed)? {
            ReceiveStep::Answer(taken) => Ok(ChunkAnswer { answer, taken }),
            ReceiveStep::Filled(builder, progress) => {
                let (reply, outcome) = oneshot::channel();
                let install = Command::Install { builder, progress, reply };
                self.shared.commands.send(install).map_err(|_| PushError::Stopping)?;
                let outcome = outcome.await;
                self.shared.state_receiver.installed();
                outcome.map_err(|_| PushError::Stopping)?.map_err(failed)?;
                Ok(ChunkAnswer { answer: self.push(push).await?, taken: ChunkOutcome::All })
            }
        }
    }

    /// The whole state as of the last commit. Taking the snapshot is cheap; reading from it may touch the disk.
    pub fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.shared.storage.snapshot()
    }

    /// Ops of the log, in order of their positions.
    pub fn ops(&self, ranges: &[OpRange], limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.storage.ops(ranges, limit)
    }

    /// All ops behind a position of the log, in order and without a gap. May touch the disk.
    pub fn ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.storage.ops_after(position, limit)
    }

    /// The position behind which the log can be read without a gap.
    pub fn log_start(&self) -> u64 {
        self.shared.storage.log_start()
    }

    pub fn log_id(&self) -> LogId {
        self.shared.storage.log_id()
    }

    /// The encoded bytes of the ops of these ranges that are in the log.
    pub fn op_bytes(&self, ranges: &[OpRange]) -> Result<u64, StorageError> {
        self.shared.storage.op_bytes(ranges)
    }

    pub fn log_size(&self) -> Result<LogSize, StorageError> {
        self.shared.storage.log_size()
    }

    pub fn disk_bytes(&self) -> Result<u64, StorageError> {
        self.shared.storage.disk_bytes()
    }

    pub fn damage(&self) -> Damage {
        self.shared.storage.damage()
    }

    pub fn disk_space(&self) -> Result<DiskSpace, StorageError> {
        self.shared.storage.disk_space()
    }

    /// The disk reserve in bytes; 0 if there is none.
    pub fn min_free_bytes(&self) -> u64 {
        self.shared.room.min_free()
    }

    /// Checks whether the disk has space for writes.
    pub fn has_room(&self) -> Result<(), DiskReserveReached> {
        self.take_room(0)
    }

    fn take_room(&self, bytes: usize) -> Result<(), DiskReserveReached> {
        self.shared.room.take(bytes, self.shared.writes.bytes() + self.shared.pushes.bytes())
    }

    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            view: self.shared.view.borrow().clone(),
            sending: self.shared.transfers.sending(),
            incoming: self.shared.transfers.incoming(),
            moved: self.shared.transfers.totals(),
            waiting_requests: self.shared.writes.requests() + self.shared.pushes.requests(),
            waiting_bytes: self.shared.writes.bytes() + self.shared.pushes.bytes(),
            may_wait: self.shared.writes.may_wait(),
            refused_requests: self.shared.writes.refused() + self.shared.pushes.refused(),
        }
    }

    /// Whether the owner thread has ended: nothing changes any more.
    pub fn has_ended(&self) -> bool {
        self.shared.view.has_changed().is_err()
    }

    /// Waits until an op behind this position of the log is visible; `None` if the node has ended.
    pub async fn advanced(&self, position: u64) -> Option<Arc<View>> {
        let mut view = self.shared.view.clone();
        let advanced = view.wait_for(|view| view.position > position).await;
        advanced.ok().map(|view| view.clone())
    }

    /// Waits until this node includes all of `vector`.
    pub async fn reached(&self, vector: &VersionVector, wait: Duration) -> Result<(), NotReached> {
        let includes = |view: &View| view.ancestry.includes(&view.vector, vector);
        let asked = self.shared.view.borrow().clone();
        if self.until(wait, includes).await {
            return Ok(());
        }
        let view = self.shared.view.borrow().clone();
        let lacking = vector.entries().filter(|wanted| !view.ancestry.covers(&view.vector, *wanted));
        Err(NotReached {
            lacking: lacking
                .map(|wanted| OriginGap {
                    wanted,
                    have: view.ancestry.covered_up_to(&view.vector, wanted.origin),
                    obtainable: obtainable(&asked, &view, wanted),
                })
                .collect(),
        })
    }

    /// Waits until `count` nodes have the op on disk. Returns all nodes that have it when the wait ends.
    pub async fn durable_on(&self, dot: Dot, count: usize, wait: Duration) -> BTreeSet<NodeId> {
        let own = self.shared.members.own;
        self.until(wait, |view| holders(view, own, dot).len() >= count).await;
        holders(&self.shared.view.borrow(), own, dot)
    }

    /// Waits for a condition on the view. Returns whether it came true in time.
    pub async fn until(&self, wait: Duration, condition: impl Fn(&View) -> bool) -> bool {
        let deadline = Instant::now() + wait;
        let mut view = self.shared.view.clone();
        let reached = async {
            let mut looks = 0;
            while !condition(&view.borrow_and_update()) {
                looks += 1;
                if looks > MAX_LOOKS_IN_A_ROW {
                    sleep(LOOK_AGAIN).await;
                }
                view.changed().await?;
            }
            Ok::<(), RecvError>(())
        };
        matches!(timeout_at(deadline, reached).await, Ok(Ok(())))
    }
}

fn size(key: &Key, value: Option<&Value>) -> usize {
    key.len() + value.map_or(0, |value| value.len())
}

fn holders(view: &View, own: NodeId, dot: Dot) -> BTreeSet<NodeId> {
    let has = |vector: &VersionVector| view.ancestry.covers(vector, dot);
    let peers = view.links.iter().filter(|link| link.vector.as_ref().is_some_and(has)).filter_map(|link| link.node);
    peers.chain(has(&view.vector).then_some(own)).collect()
}

/// Whether some member may still supply the op. A peer is known to lack it only if it was heard after the request
/// began, when the view was `asked`: older knowledge may be older than the op. A peer with an incarnation that this
/// node lacks may have the op by implication.
fn obtainable(asked: &View, view: &View, dot: Dot) -> bool {
    asked.links.iter().zip(&view.links).any(|(before, link)| match &link.vector {
        Some(vector) => {
            let unheard = link.away_since.is_some() || link.heard == before.heard;
            let mut lives = vector.entries_of(dot.origin.node);
            unheard || lives.any(|last| !view.ancestry.covers(&view.vector, last)) || view.ancestry.covers(vector, dot)
        }
        None => true,
    })
}

#[cfg(test)]
#[path = "obtainable_tests.rs"]
mod obtainable_tests;
