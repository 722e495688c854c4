//! The traits through which the group reaches its node and the network.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::replica::{KeyStates, Op, Replica, View};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::proposal::Proposal;

/// A function that the host calls with the replica and its store.
pub type ReplicaTask = Box<dyn FnOnce(&mut Replica, &dyn KeyStates) + Send>;

/// The node on which the group runs: its replica, its store and its journal file. No method may block.
pub trait GroupHost: Send + Sync + 'static {
    /// Returns the views of the replica. They can show ops that are [not synced yet](View::synced).
    fn views(&self) -> watch::Receiver<Arc<View>>;

    /// Starts to sync the visible ops to the disk, and does not wait for the sync.
    fn sync(&self);

    /// Returns the ops that a client of this node may have read. These can be more than the replica's view has, because readers see
    /// a commit just before the view is published.
    fn readable(&self) -> VersionVector;

    /// Calls `task` with the replica, at a moment when the replica is not processing an input. Updates the replica's time first.
    /// Drops the task if the node stops.
    fn with_replica(&self, task: ReplicaTask);

    /// Loads the records that these ops will change, so that the replica need not wait for the disk.
    fn load(&self, ops: Vec<Arc<Op>>) -> BoxFuture<'_, ()>;

    /// Feeds [committed ops](causeway_protocol::replica::Input::Committed) to the replica. Returns `false` if the disk can't take
    /// them at present.
    fn deliver(&self, primary: NodeId, ops: Vec<Arc<Op>>, may_skip_sync: bool) -> bool;

    /// Makes the replica push its ops at once, because a write waits until other nodes have them.
    fn hurry(&self);

    /// Makes the replica [forward](causeway_protocol::replica::Input::Relaying) the ops of one peer to the other peers at once,
    /// without the usual delay.
    fn forward_ops(&self);

    fn condition(&self) -> HostCondition;

    /// Runs a batch. Unless the mode is [`RunMode::Proposed`], the future resolves only when everything that the batch has read
    /// or written is durable.
    fn run(&self, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome>;

    /// Writes to the journal file. The future resolves when the write is durable. The group never makes two writes at once. Its
    /// first write is a [`JournalWrite::Replace`], and so is the write after a failed one.
    fn write_journal(&self, write: JournalWrite) -> BoxFuture<'static, io::Result<()>>;
}

#[derive(Clone, Copy, Debug, Default)]
pub struct HostCondition {
    /// Whether the node has caught up, has capacity for writes, and is not being drained.
    pub is_serving: bool,
    /// Whether the node has never caught up with its peers, and still lacks ops that a reachable peer has.
    pub is_joining: bool,
    pub is_receiving_state: bool,
    /// Whether the disk is too full to take the ops of peers.
    pub refuses_ops: bool,
}

/// Where the writes of a batch go.
pub enum RunMode {
    /// The batch writes only to tentative entries, which the primary proposes to the group.
    Proposed(Proposal),
    /// The batch runs without a quorum. Its writes become this node's own ops, but are marked as ops of an ordered database
    /// (`Op::is_ordered`).
    Direct,
    /// The node needs no group, or none can form yet. The batch's writes become this node's own ops, like the writes to an
    /// active-active database.
    Unordered,
}

/// A write of one encoded journal record. The record consists of the concatenated byte slices.
pub enum JournalWrite {
    Append(Vec<Bytes>),
    /// Replaces the whole file atomically.
    Replace(Vec<Bytes>),
}

pub trait GroupNetwork: Send + Sync + 'static {
    /// Delivers the concatenated `request` at most once to [`ConsensusGroup::answer`](crate::ConsensusGroup::answer) of the node
    /// at `url`, and returns the response. Fails if the call makes no progress for `timeout`. Calls may arrive out of order.
    fn call(
        &self,
        url: &str,
        request: Vec<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, CallFailure>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallFailure {
    NotDelivered,
    /// The peer may have received the request, or may still receive it.
    Unanswered,
}
