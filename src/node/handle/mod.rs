//! [`NodeHandle`]: how other crates write to a node, read from it, and reach its components. [`transaction`] adds the writes that
//! depend on current values, [`chunks`] the state transfers from peers, and [`backups`] the calls of backup agents.

pub(crate) mod backups;
mod chunks;
pub(crate) mod key_counts;
mod ordering_setup;
pub(crate) mod transaction;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::format::state_transfer::StateHead;
use causeway_protocol::replica::{
    AcceptedWrite, Input, LinkId, LinkView, Push, PushAnswer, Rejection, View, Write, WriteError,
};
use causeway_storage::{Damage, DiskSpace, DiskStorage, Marker, Snapshot, Storage, StorageError};
use causeway_util::budget::MemoryPool;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use self::key_counts::KeyCounter;
use crate::admission::{Admission, Demand, RequestKind, SubmitError};
use crate::caches::Caches;
use crate::channels::command::{AdmittedRequest, Command, WriteReply};
use crate::channels::inbox::Inbox;
use crate::channels::replies::ReplySender;
use crate::channels::views::Views;
use crate::events::keyspace_events::KeyspaceEvents;
use crate::events::messages::MessageOutlet;
use crate::events::recent_deletes::RecentDeletes;
use crate::events::tombstone_queue::TombstoneQueue;
use crate::events::waiters::KeyWaiters;
use crate::limits::disk_reads::{DiskReads, ReadPoolFull};
use crate::limits::disk_reserve::DiskReserveReached;
use crate::limits::permits::{Overloaded, Permit, RequestQueue};
use crate::peers::contacts::{Contacts, peer_name};
use crate::peers::state_transfer::{TransferReceiver, Transfers};
use crate::service::draining::{Drain, DrainProgress};
use crate::service::health::NodeHealth;
use crate::service::ordering::OrderedWrites;
use crate::service::roles::Roles;

/// How long a call waits for the owner to publish a view that includes the latest change.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);

/// The members of the cluster according to this node's configuration.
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
    pub(crate) shared: Arc<NodeComponents>,
}

pub(crate) struct NodeComponents {
    pub(crate) members: ConfiguredMembers,
    pub(crate) max_log_bytes: u64,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) drain: Drain,
    pub(crate) views: Arc<Views>,
    pub(crate) health: Arc<NodeHealth>,
    pub(crate) roles: Arc<Roles>,
    pub(crate) ordering: OrderedWrites,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) transfer_receiver: Arc<TransferReceiver>,
    pub(crate) messages: Arc<MessageOutlet>,
    pub(crate) events: Arc<KeyspaceEvents>,
    pub(crate) waiters: Arc<KeyWaiters>,
    pub(crate) tombstones: Arc<TombstoneQueue>,
    pub(crate) key_counter: KeyCounter,
    pub(crate) contacts: Contacts,
    pub(crate) recent_deletes: Arc<RecentDeletes>,
}

#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// The ops of the push would use the disk reserve.
    #[error(transparent)]
    DiskFull(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    ReadPoolFull(#[from] ReadPoolFull),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("this node is stopping")]
    Stopping,
}

impl From<SubmitError> for PushError {
    fn from(refusal: SubmitError) -> Self {
        match refusal {
            SubmitError::DiskFull(refusal) => refusal.into(),
            SubmitError::Overloaded(refusal) => refusal.into(),
            SubmitError::ReadPoolFull(refusal) => refusal.into(),
            SubmitError::Refused(WriteError::ReadOnly) => Rejection::ReadOnly.into(),
            other => unreachable!("admission gives this refusal only to clients: {other}"),
        }
    }
}

impl NodeHandle {
    pub fn members(&self) -> &ConfiguredMembers {
        &self.shared.members
    }

    pub fn memory_pool(&self) -> &Arc<MemoryPool> {
        &self.shared.admission.memory_pool
    }

    pub fn views(&self) -> &Views {
        &self.shared.views
    }

    pub fn caches(&self) -> &Caches {
        &self.shared.admission.caches
    }

    pub fn disk_reads(&self) -> &DiskReads {
        &self.shared.admission.disk_reads
    }

    pub fn health(&self) -> &NodeHealth {
        &self.shared.health
    }

    pub fn roles(&self) -> &Roles {
        &self.shared.roles
    }

    pub fn ordering(&self) -> &OrderedWrites {
        &self.shared.ordering
    }

    pub fn transfers(&self) -> &Transfers {
        &self.shared.transfers
    }

    pub fn messages(&self) -> &MessageOutlet {
        &self.shared.messages
    }

    pub fn events(&self) -> &Arc<KeyspaceEvents> {
        &self.shared.events
    }

    pub fn waiters(&self) -> &Arc<KeyWaiters> {
        &self.shared.waiters
    }

    pub fn key_counter(&self) -> &KeyCounter {
        &self.shared.key_counter
    }

    pub fn contacts(&self) -> &Contacts {
        &self.shared.contacts
    }

    /// The clients' writes that wait for the disk.
    pub fn write_queue(&self) -> &RequestQueue {
        &self.shared.admission.writes
    }

    /// The peers' pushes that wait for the disk.
    pub fn push_queue(&self) -> &RequestQueue {
        &self.shared.admission.pushes
    }

    /// Returns a permit for a write of `bytes`, or the reason why the node takes no such write now. [`Self::write`] takes its own
    /// permit. Call this earlier, and drop the permit, to reject a write before its body is read.
    pub fn reserve(&self, bytes: usize) -> Result<Permit, SubmitError> {
        self.shared.admission.admit_now(Demand { kind: RequestKind::Announced, bytes })
    }

    /// Performs a write, and returns once it is visible on this node. The write is durable by then, unless its commit may skip the
    /// sync, as for cache databases.
    pub async fn write(&self, write: Write) -> Result<AcceptedWrite, SubmitError> {
        let bytes = write.size();
        let permit = self.shared.admission.admit(Demand { kind: RequestKind::Write(&write), bytes }).await?;
        let outcome = self.submit(bytes, permit, |request| Command::Write(write, request))?;
        Ok(outcome.await.map_err(|_| SubmitError::Stopping)??)
    }

    /// Sends a write to the owner. `bytes` is the size of its keys and values.
    pub(crate) fn submit(
        &self,
        bytes: usize,
        permit: Permit,
        command: impl FnOnce(AdmittedRequest<WriteReply>) -> Command,
    ) -> Result<oneshot::Receiver<WriteReply>, SubmitError> {
        let (reply, outcome) = ReplySender::here();
        let command = command(AdmittedRequest { reply, permit });
        self.shared.inbox.send_write(command, bytes).map_err(|_| SubmitError::Stopping)?;
        Ok(outcome)
    }

    /// Takes a peer's push. Returns once its ops are durable and visible, except those that the node can't apply yet.
    pub async fn push(&self, push: Push) -> Result<PushAnswer, PushError> {
        if self.members().removed.contains(&push.sender.node) && push.cluster == self.members().cluster {
            self.contacts().record_removed_sender(push.sender.node);
        }
        let permit = self.shared.admission.admit(Demand::of_push(&push.ops)).await?;
        let (reply, outcome) = ReplySender::here();
        let waiting = AdmittedRequest { reply, permit };
        self.shared.inbox.send(Command::Push(push, waiting)).map_err(|_| PushError::Stopping)?;
        Ok(outcome.await.map_err(|_| PushError::Stopping)??)
    }

    /// Passes on a peer's response to a [`SendOrder`](causeway_protocol::replica::SendOrder).
    pub fn answered(&self, link: LinkId, carried: Vec<Dot>, answer: PushAnswer) {
        self.contacts().record_answer(link, answer.receiver.boot);
        self.shared.inbox.feed(Input::Answered { link, carried, answer });
    }

    /// Passes a peer's response to a chunk of an outgoing state transfer on to the replica.
    pub fn chunk_answered(&self, link: LinkId, answer: PushAnswer, accepted: bool) {
        self.shared.inbox.feed(Input::ChunkAnswered { link, answer, accepted });
    }

    /// Reports the round-trip time of a digest, which is a push without ops.
    pub fn record_round_trip(&self, link: LinkId, took: Duration) {
        self.shared.inbox.feed(Input::RoundTrip { link, took_ms: took.as_millis() as u64 });
    }

    /// Reports that a [`SendOrder`](causeway_protocol::replica::SendOrder) failed.
    pub fn send_failed(&self, link: LinkId, rejection: Option<Rejection>) {
        self.shared.inbox.feed(Input::SendFailed { link, rejection });
    }

    /// Whether the disk has enough free space to let the log exceed its size limit for a peer that is catching up.
    pub fn has_capacity_for_backlogs(&self) -> bool {
        self.shared.admission.disk_reserve.has_capacity_for_backlogs()
    }

    /// Reports that the body of a push or of a state transfer's chunk has been arriving for a while. Its sender is not known yet,
    /// so the replica assumes that any peer may still be sending ops.
    pub fn record_slow_push(&self) {
        self.shared.inbox.feed(Input::SlowPush);
    }

    /// Begins or ends the draining of this node. If the node is already draining, `true` restarts the drain, which then also waits
    /// until the peers have the ops that this node has received meanwhile.
    pub fn set_draining(&self, draining: bool) {
        self.shared.drain.set(&self.shared.admission, draining);
        self.roles().choose(|_| {});
    }

    /// Sets or removes a marker, with which this node rejects client writes. If the marker can't be stored, the node rejects them
    /// anyway, until its restart.
    pub async fn set_marker(&self, marker: Marker, is_set: bool) -> Result<(), StorageError> {
        let flag = match marker {
            Marker::Fenced => &self.shared.admission.is_fenced,
            Marker::SlotsDiffer => &self.shared.admission.slots_differ,
        };
        flag.fetch_or(is_set, SeqCst);
        let storage = self.shared.storage.clone();
        let stored = spawn_blocking(move || storage.disk().set_marker(marker, is_set)).await;
        stored.map_err(|error| StorageError::Engine(error.to_string()))??;
        flag.store(is_set, SeqCst);
        self.roles().choose(|_| {});
        Ok(())
    }

    /// Returns `None` if this node is not being drained.
    pub fn drain_progress(&self) -> Option<DrainProgress> {
        self.shared.drain.progress(&self.shared.admission, &self.members().addresses, self.contacts())
    }

    /// Returns the names of the peers that have delayed the reaping of expired values for at least [`View::expiry_wait_ms`]. If
    /// this node's disk is low, it reaps without waiting for these peers any longer.
    pub fn peers_that_delay_reaping(&self, view: &View) -> Vec<String> {
        let now = self.views().mono_time();
        let is_overdue = |link: &LinkView| now.since(link.contact.shared.unwrap_or_default()) >= view.expiry_wait_ms;
        let peers = view.links.iter().zip(self.members().addresses.iter()).filter(|(link, _)| is_overdue(link));
        peers.map(|(link, address)| peer_name(link, address)).collect()
    }

    /// Ends the loading of this node, durably. Returns whether it was loading.
    pub async fn end_loading(&self) -> Result<bool, StorageError> {
        if !self.health().is_loading() {
            return Ok(false);
        }
        let storage = self.shared.storage.clone();
        let stored = spawn_blocking(move || storage.disk().record_loaded()).await;
        stored.map_err(|error| StorageError::Engine(error.to_string()))??;
        self.shared.inbox.feed(Input::EndLoading);
        if !self.views().until(PUBLISH_TIMEOUT, |view| !view.is_loading).await {
            return Err(StorageError::Engine("the node is too busy to end its loading".to_owned()));
        }
        self.roles().choose(|_| {});
        Ok(true)
    }

    /// Waits until the owner's inbox is closed, so that the node takes no more requests.
    pub async fn ended(&self) {
        self.shared.inbox.closed().await;
    }

    /// Returns the store, for reads of its log and its sizes. Only the node may change the store.
    pub fn disk(&self) -> &DiskStorage {
        self.shared.storage.disk()
    }

    pub fn damage(&self) -> Damage {
        self.shared.storage.damage()
    }

    /// Returns `None` if the query for the disk's space fails. A stalled disk is not queried, because the call might hang.
    pub fn disk_space(&self) -> Option<DiskSpace> {
        if self.health().disk_stall().is_some() { None } else { self.shared.storage.disk_space().ok() }
    }

    /// The disk reserve in bytes; 0 if there is none.
    pub fn min_free_bytes(&self) -> u64 {
        self.shared.admission.disk_reserve.min_free()
    }

    /// Returns the approximate size limit of the log.
    pub fn max_log_bytes(&self) -> u64 {
        self.shared.max_log_bytes
    }

    /// Returns *cluster time*: the time on which the members' clocks agree, which one wrong clock can't move. It decides whether a
    /// value has expired; see [`Siblings::show`](causeway_protocol::types::Siblings::show).
    pub fn cluster_time(&self) -> WallMs {
        self.views().cluster_time()
    }

    /// Returns a snapshot of all keys as of the last commit. Taking the snapshot is cheap; reading from it may wait for the disk.
    pub fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.shared.storage.snapshot()
    }

    /// Like [`snapshot`](Self::snapshot), for a reader that may take minutes. First flushes the full write buffers, so that the
    /// snapshot pins little memory.
    pub async fn lasting_snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        let storage = self.shared.storage.clone();
        let taking = spawn_blocking(move || {
            // Ignores a failed flush, because a store whose commits have failed can still be read.
            let _ = storage.disk().flush_full_buffers();
            storage.snapshot()
        });
        taking.await.map_err(|error| StorageError::Engine(error.to_string()))?
    }

    /// Returns the header that describes a snapshot in a backup or a state transfer. Waits until the owner publishes a view that
    /// includes the snapshot's last commit, and returns `None` if that wait times out.
    pub async fn state_head(&self, snapshot: &dyn Snapshot) -> Option<StateHead> {
        // A snapshot can include a commit a moment before the published view does. That commit may have the first op of a new
        // incarnation. The header must say which earlier incarnations the new one follows (its *ancestry*), and only the view knows
        // that. So this waits for the view.
        let includes = |view: &View| view.ancestry.includes(&view.vector, snapshot.vector());
        let view = self.views().until(PUBLISH_TIMEOUT, includes).await.then(|| self.view())?;
        Some(StateHead {
            vector: snapshot.vector().clone(),
            ancestry: (*view.ancestry).clone(),
            keys: view.totals.keys,
        })
    }

    /// Returns the latest published view: the replica's state after its last commit or message.
    pub fn view(&self) -> Arc<View> {
        self.views().latest().clone()
    }
}
