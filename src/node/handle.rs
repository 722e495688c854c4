//! [`NodeHandle`]: how other modules write to a node and read from it. `waiting`, `draining`, `expiry`,
//! `messages`, `keyspace_events`, `roles`, `ordering`, `transaction` and `state_transfer` add the methods for their subjects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::{Duration, Instant};

use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::replica::{
    AcceptedWrite, Input, LinkId, MonoMs, OpRange, Push, PushAnswer, Rejection, View, Write, WriteError,
};
use causeway_storage::{BatchLimit, LogHold, LogId, Snapshot, Storage, StorageError, StoredOp};
use tokio::sync::{oneshot, watch};

use super::admission::{Admission, Overloaded, Permit};
use super::catch_up::CatchUp;
use super::command::{AdmittedRequest, Command, WriteReply};
use super::disk_reserve::{DiskReserve, DiskReserveReached, SpaceDemand, Spender};
use super::draining::{Draining, WriteGate};
use super::history::History;
use super::inbox::Inbox;
use super::keyspace_events::KeyspaceEvents;
use super::messages::SinkSlot;
use super::ordering::OrderedWrites;
use super::peer_reports::PeerReports;
use super::replies::ReplySender;
use super::roles::Roles;
use super::state_transfer::{TransferReceiver, Transfers};
use super::versions::OlderPeer;
use super::waiters::KeyWaiters;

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
    pub(super) commands: Arc<Inbox>,
    pub(super) view: watch::Receiver<Arc<View>>,
    pub(super) catch_up: watch::Receiver<CatchUp>,
    /// Whether the node had never caught up before this start.
    pub(super) began_new: bool,
    pub(super) storage: Arc<dyn Storage>,
    pub(super) writes: Arc<Admission>,
    pub(super) pushes: Arc<Admission>,
    pub(super) disk_reserve: Arc<DiskReserve>,
    pub(super) gate: Arc<WriteGate>,
    pub(super) history: Arc<History>,
    pub(super) peers: PeerReports,
    pub(super) roles: Roles,
    pub(super) ordering: OrderedWrites,
    pub(super) transfers: Arc<Transfers>,
    pub(super) transfer_receiver: Arc<TransferReceiver>,
    pub(super) sink: SinkSlot,
    pub(super) events: Arc<KeyspaceEvents>,
    pub(super) waiters: Arc<KeyWaiters>,
    pub(super) started: WallMs,
    /// The zero of the replica's monotonic time.
    pub(super) epoch: Instant,
    /// The number of the beat in which the replica last got [`Input::Hurry`].
    pub(super) hurried_beat: AtomicU64,
    /// A lower bound of [`StoredVersions::held`](causeway_storage::StoredVersions), which saves a lock.
    pub(super) held_protocol: AtomicU32,
}

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    /// The node is being drained.
    #[error(transparent)]
    Draining(#[from] Draining),
    /// The write would use the disk reserve.
    #[error(transparent)]
    DiskFull(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    Refused(#[from] WriteError),
    #[error(transparent)]
    OlderPeer(#[from] OlderPeer),
    /// The node is stopping. The outcome is unknown if the request was under way.
    #[error("this node is stopping")]
    Stopping,
}

#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// Its ops would use the disk reserve.
    #[error(transparent)]
    DiskFull(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("this node is stopping")]
    Stopping,
}

impl NodeHandle {
    pub fn members(&self) -> &ConfiguredMembers {
        &self.shared.members
    }

    /// Returns a permit for a write of `bytes`, or the reason why the node takes no such write now. [`Self::write`]
    /// calls this itself; call it earlier and drop the permit to refuse a write before its body is read. The write
    /// may be a delete, so a part of the disk reserve counts as room.
    pub fn reserve(&self, bytes: usize) -> Result<Permit, SubmitError> {
        self.check_writable()?;
        Ok(self.shared.writes.reserve(bytes)?)
    }

    /// Returns the reason why the node takes no write at all, if there is one.
    pub fn check_writable(&self) -> Result<(), SubmitError> {
        if self.is_draining() {
            return Err(Draining.into());
        }
        if self.shared.view.borrow().read_only {
            return Err(WriteError::ReadOnly.into());
        }
        Ok(self.take_disk_space(0, Spender::Delete)?)
    }

    /// Writes, and returns once the write is durable and visible on this node.
    pub async fn write(&self, write: Write) -> Result<AcceptedWrite, SubmitError> {
        self.wait_for_versions(&write).await;
        self.check_peers_can_read(&write)?;
        let bytes = write.size();
        let permit = self.reserve(bytes)?;
        self.take_disk_space(bytes, Spender::of_write(&write))?;
        let outcome = self.submit(bytes, permit, |request| Command::Write(write, request))?;
        Ok(outcome.await.map_err(|_| SubmitError::Stopping)??)
    }

    /// Sends a write of `bytes` to the owner.
    pub(super) fn submit(
        &self,
        bytes: usize,
        permit: Permit,
        command: impl FnOnce(AdmittedRequest<WriteReply>) -> Command,
    ) -> Result<oneshot::Receiver<WriteReply>, SubmitError> {
        let under_way = Some(self.shared.gate.enter()?);
        let (reply, outcome) = ReplySender::here();
        let command = command(AdmittedRequest { reply, permit, under_way });
        self.shared.commands.send_write(command, bytes).map_err(|_| SubmitError::Stopping)?;
        Ok(outcome)
    }

    /// Takes a peer's push. Returns once all of its ops that could be delivered are durable and visible.
    pub async fn push(&self, push: Push) -> Result<PushAnswer, PushError> {
        let bytes = push.ops.iter().map(|op| op.size()).sum();
        let permit = self.shared.pushes.reserve(bytes)?;
        // A push without ops only asks what this node has.
        if !push.ops.is_empty() {
            self.shared.disk_reserve.take_for(SpaceDemand::of_ops(&push.ops, bytes))?;
        }
        let (reply, outcome) = ReplySender::here();
        let waiting = AdmittedRequest { reply, permit, under_way: None };
        self.shared.commands.send(Command::Push(push, waiting)).map_err(|_| PushError::Stopping)?;
        Ok(outcome.await.map_err(|_| PushError::Stopping)??)
    }

    /// Passes on a peer's answer to a [`SendOrder`](causeway_protocol::replica::SendOrder).
    pub fn answered(&self, link: LinkId, carried: Vec<Dot>, answer: PushAnswer) {
        self.shared.peers.boots.note_answer(link, answer.receiver.boot);
        self.feed(Input::Answered { link, carried, answer });
    }

    /// Reports how long the answer to a digest took.
    pub fn note_round_trip(&self, link: LinkId, took: Duration) {
        self.feed(Input::RoundTrip { link, took_ms: took.as_millis() as u64 });
    }

    /// Reports that a [`SendOrder`](causeway_protocol::replica::SendOrder) failed.
    pub fn send_failed(&self, link: LinkId, rejection: Option<Rejection>) {
        self.feed(Input::SendFailed { link, rejection });
    }

    /// Returns the replica's monotonic time.
    pub(super) fn mono_time(&self) -> MonoMs {
        MonoMs(self.shared.epoch.elapsed().as_millis() as u64)
    }

    pub(super) fn feed(&self, input: Input) {
        // A stopping node does not need the input.
        let _ = self.shared.commands.send(Command::Input(input));
    }

    /// Keeps all ops from now on in the log until the hold is dropped.
    pub fn hold_log(&self) -> LogHold {
        self.shared.storage.disk().hold_log()
    }

    /// The whole state as of the last commit. Taking the snapshot is cheap; reading from it may wait for the disk.
    pub fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.shared.storage.snapshot()
    }

    /// Ops of the log, in order of their positions.
    pub fn ops(&self, ranges: &[OpRange], limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.storage.disk().ops(ranges, limit)
    }

    /// Whether [`Self::ops`] needs no read from the disk.
    pub fn has_ops_in_memory(&self, ranges: &[OpRange]) -> bool {
        self.shared.storage.disk().has_ops_in_memory(ranges)
    }

    /// All ops after a position of the log, in order and without a gap. May read from the disk.
    pub fn ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.storage.disk().ops_after(position, limit)
    }

    /// The position after which the log can be read without a gap.
    pub fn log_start(&self) -> u64 {
        self.shared.storage.disk().log_start()
    }

    pub fn log_id(&self) -> LogId {
        self.shared.storage.disk().log_id()
    }

    /// Checks whether the disk has space for writes.
    pub fn has_room(&self) -> Result<(), DiskReserveReached> {
        self.take_disk_space(0, Spender::ClientWrite)
    }

    pub(super) fn take_disk_space(&self, bytes: usize, spender: Spender) -> Result<(), DiskReserveReached> {
        self.shared.disk_reserve.take(bytes, spender)
    }

    /// What the replica knew at its last commit or message.
    pub fn view(&self) -> Arc<View> {
        self.shared.view.borrow().clone()
    }
}
