//! What the group needs of its node, and of the network.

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
    /// Returns the views of the replica. They show only durable ops, except for [writes to caches](View::synced).
    fn views(&self) -> watch::Receiver<Arc<View>>;

    /// Begins a sync of the visible ops.
    fn sync(&self);

    /// Returns the ops that a client may have read. The store shows a commit a moment before the view does.
    fn readable(&self) -> VersionVector;

    /// Sets the replica's time and calls `task`, between two inputs. Drops the task if the node stops.
    fn with_replica(&self, task: ReplicaTask);

    /// Loads the records that these ops will change, so that the replica need not wait for the disk.
    fn load(&self, ops: Vec<Arc<Op>>) -> BoxFuture<'_, ()>;

    /// Feeds committed ops to the replica. Returns `false` if the disk can't take them at present.
    fn deliver(&self, primary: NodeId, ops: Vec<Arc<Op>>) -> bool;

    /// Lets the replica push its ops at once, because a write waits until other nodes have them.
    fn hurry(&self);

    /// Lets the replica [forward](causeway_protocol::replica::Input::Relaying) the ops of third nodes without a delay.
    fn forward_ops(&self);

    fn condition(&self) -> HostCondition;

    /// Runs a batch. Unless the mode is [`RunMode::Proposed`], it returns when all that the batch has read or written is durable.
    fn run(&self, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome>;

    /// Writes to the journal, and resolves when the write is durable. The group makes one write at a time. Its first write, and
    /// the one after a failure, replace the file.
    fn write_journal(&self, write: JournalWrite) -> BoxFuture<'static, io::Result<()>>;
}

#[derive(Clone, Copy, Debug, Default)]
pub struct HostCondition {
    /// Whether the node has caught up, has room for writes, and is not being drained.
    pub is_serving: bool,
    /// Whether the node has never caught up, and a peer that answers has ops that it lacks.
    pub is_joining: bool,
    pub is_receiving_state: bool,
    /// Whether the disk is too full to take the ops of peers.
    pub refuses_ops: bool,
}

/// How a batch writes.
pub enum RunMode {
    /// Only to tentative entries, which the primary proposes to the group.
    Proposed(Proposal),
    /// As this node's own ops, which are marked as ordered.
    Direct,
    /// As this node's own ops, like the writes of a local database.
    Unordered,
}

/// A record of the journal, in pieces.
pub enum JournalWrite {
    Append(Vec<Bytes>),
    /// Replaces the whole file atomically.
    Replace(Vec<Bytes>),
}

pub trait GroupNetwork: Send + Sync + 'static {
    /// Brings the pieces of a request to [`ConsensusGroup::answer`](crate::ConsensusGroup::answer) of the node at `url`, at most
    /// once, and returns the answer. Fails if nothing moves for `timeout`. Calls may overtake each other.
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
    /// The peer may have got the request, or may still get it.
    Unanswered,
}
