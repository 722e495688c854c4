//! State transfer, receiving side: takes a peer's state chunk by chunk, until it can be installed.
//!
//! Promises: there is one transfer at a time. A chunk that is repeated or comes too early changes nothing; the response says up to
//! which record this node has the state. A sender may stop at any time: nothing of its state is visible before the installation,
//! and another sender can take over. A transfer that is no longer needed or has stalled takes no disk space, and does not pin the
//! log. The owner must not process chunks, because that writes to the disk. The owner may end a transfer, because that does not
//! wait for the disk.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::backup::count_keys;
use causeway_protocol::format::state_transfer::{ChunkOutcome, StateHead, TransferChunk};
use causeway_protocol::replica::View;
use causeway_protocol::types::Address;
use causeway_storage::{MergeBase, ReplayedOps, StateBuilder, Storage, StorageError, TransferredState};
use causeway_util::budget::{MemoryPool, Reservation};
use parking_lot::Mutex;

use super::progress::{TransferProgress, Transfers};
use crate::channels::backlog::StagingPause;
use crate::channels::inbox::Inbox;
use crate::clock::wall_now;

/// After a sender has been silent for this long, another sender may take over.
const SILENT: Duration = Duration::from_secs(10);

/// A transfer without a new chunk for this long is dropped.
const ABANDONED: Duration = Duration::from_secs(60);

/// A node whose disk is too full for its peers' ops keeps asking for a state transfer, until one fits on the disk. It pauses this
/// long between two transfers.
const LOW_DISK_PAUSE: Duration = Duration::from_secs(10);

/// Before the node installs the keys from a state transfer, it replays the ops of its own log onto them. It does so in rounds,
/// because new ops keep arriving. The keys are ready once a round has replayed at most this many ops and bytes. The installation
/// then replays the ops that arrived during that round, and blocks all commits meanwhile.
const FEW_OPS: ReplayedOps = ReplayedOps { count: 1_000, bytes: 4 << 20 };

/// The most rounds of replay before the installation. The limit is needed because new ops may arrive faster than a round replays
/// them.
const MAX_ROUNDS: usize = 32;

/// An incoming state transfer needs memory for its own write buffers, caches and compactions. For these, the node reserves the size
/// of the memory pool divided by this number. A large write may hold a reservation at the same time; the budgets then share what
/// both leave of the pool.
const POOL_DIVISOR: usize = 6;

/// Receives one state transfer at a time.
pub(crate) struct TransferReceiver {
    /// Publishes the progress of the incoming transfer, from its first chunk until it is installed or dropped.
    transfers: Arc<Transfers>,
    /// The open transfer. If this mutex is poisoned, a panic has left a chunk half written.
    open: std::sync::Mutex<Option<OpenTransfer>>,
    /// A complete state is being installed. No other transfer can begin meanwhile.
    is_installing: AtomicBool,
    /// When the node last ended its work on a chunk of the open transfer; `None` during that work, and during the installation.
    idle_since: Mutex<Option<Instant>>,
    /// Peers already logged as unfit: their state can't replace this node's damaged keys.
    unfit: Mutex<BTreeSet<NodeId>>,
    /// When a chunk last used the disk reserve.
    used_reserve: Mutex<Option<Instant>>,
    /// The reservation for the memory of the state that is being received. It is empty between transfers.
    memory: Mutex<Reservation>,
}

/// The components of the node that are needed to process a chunk.
pub(crate) struct ReceivingNode<'a> {
    pub(crate) own: NodeId,
    pub(crate) storage: &'a dyn Storage,
    pub(crate) inbox: &'a Inbox,
    pub(crate) memory_pool: &'a MemoryPool,
}

/// Whether the disk has free space for a chunk: above the disk reserve, only within the reserve, or not at all.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChunkSpace {
    Ample,
    InReserve,
    Lacking,
}

struct OpenTransfer {
    transfer: u64,
    /// Identifies the sending process. A node id is not enough, because two processes may have the same id.
    boot: u64,
    builder: Box<StateBuilder>,
    /// The version vector of the keys that the peer is sending. If this node gets all these ops in another way, it drops the
    /// transfer. `None` if the transfer replaces damaged keys, and so is needed in any case.
    lacked: Option<VersionVector>,
    /// The address of the last record that was received. Records arrive in order, so all earlier ones were received, too.
    through: Option<Address>,
    progress: TransferProgress,
}

pub(crate) enum ReceiveAction {
    /// Send this response to the sender.
    Answer(ChunkOutcome),
    /// The chunk was the last: the state can be installed.
    Complete(Box<StateBuilder>, TransferProgress),
}

impl TransferReceiver {
    pub(crate) fn new(transfers: Arc<Transfers>, memory_pool: &Arc<MemoryPool>) -> Self {
        let (open, is_installing, idle_since, unfit, used_reserve) = Default::default();
        let memory = memory_pool.budget(memory_pool.size() / POOL_DIVISOR).new_reservation(0).into();
        Self { transfers, open, is_installing, idle_since, unfit, used_reserve, memory }
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.transfers.is_receiving_state()
    }

    /// Whether a transfer is making progress: the node is processing it, or its last chunk ended less than [`SILENT`] ago.
    pub(crate) fn is_advancing(&self) -> bool {
        self.is_receiving() && self.idle_time() < SILENT
    }

    fn idle_time(&self) -> Duration {
        self.idle_since.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Whether the node declines a chunk. The usual reason is a lack of disk space. Also drops the open transfer if it does not fit
    /// on the disk.
    pub(crate) fn declines(
        &self,
        chunk: &TransferChunk,
        space: ChunkSpace,
        view: &View,
        storage: &dyn Storage,
    ) -> bool {
        // A state transfer is useless if this node already has all ops that it covers, and has no damaged keys to replace. Normally
        // the node just responds that the transfer is complete. But a node that lacks disk space, or memory for an op, keeps asking
        // for a state transfer. The peer would then repeat the same transfer at once, so such a node declines it instead.
        let is_useless =
            |head: &StateHead| !storage.damage().keys && view.ancestry.includes(&view.vector, &head.vector);
        match space {
            ChunkSpace::Ample => view.has_oversized_op && chunk.head.as_ref().is_some_and(is_useless),
            ChunkSpace::InReserve => {
                let mut used = self.used_reserve.lock();
                let is_early = used.is_some_and(|used| used.elapsed() < LOW_DISK_PAUSE);
                let declines = chunk.head.as_ref().is_some_and(|head| is_early || is_useless(head));
                *used = if declines { *used } else { Some(Instant::now()) };
                declines
            }
            ChunkSpace::Lacking => {
                if let Some(mut open) = self.try_open()
                    && let Some(OpenTransfer { progress: TransferProgress { peer, keys, .. }, .. }) = *open
                {
                    tracing::warn!(%peer, keys, "a state transfer was aborted: the disk has no space for it");
                    self.close(&mut open);
                }
                true
            }
        }
    }

    /// Takes a chunk. The replica has already accepted its sender.
    pub(crate) fn take(
        &self,
        chunk: TransferChunk,
        bytes: u64,
        view: &View,
        node: &ReceivingNode<'_>,
    ) -> Result<ReceiveAction, StorageError> {
        let sender = chunk.push.sender.node;
        let open = self.try_open().filter(|_| !self.is_installing.load(Ordering::SeqCst));
        let Some(mut open) = open else {
            // The node is still writing a chunk (perhaps this same one, if the sender has repeated it), or is installing a
            // completed transfer.
            let with = self.transfers.incoming().map_or(sender, |progress| progress.peer);
            return Ok(ReceiveAction::Answer(ChunkOutcome::Busy { with }));
        };
        if let Some(outcome) = self.begin(&mut open, &chunk, node.own, view, node.storage)? {
            return Ok(ReceiveAction::Answer(outcome));
        }
        let Some(incoming) = open.as_mut() else { return Ok(ReceiveAction::Answer(ChunkOutcome::UpTo(None))) };
        if chunk.after != incoming.through {
            *self.idle_since.lock() = Some(Instant::now());
            return Ok(ReceiveAction::Answer(ChunkOutcome::UpTo(incoming.through.clone())));
        }
        let keys = count_keys(&chunk.keys);
        *self.idle_since.lock() = None;
        let is_last = incoming.put(chunk, bytes, node);
        *self.idle_since.lock() = matches!(is_last, Ok(false)).then(Instant::now);
        if is_last.is_ok() {
            self.transfers.record_received(keys, bytes);
            self.transfers.set_incoming(Some(incoming.progress));
            self.transfers.set_unflushed_bytes(incoming.builder.unflushed_bytes());
        }
        match is_last {
            Ok(false) => Ok(ReceiveAction::Answer(ChunkOutcome::UpTo(incoming.through.clone()))),
            Ok(true) => {
                let OpenTransfer { builder, progress, .. } = open.take().expect("it was there a moment ago");
                self.is_installing.store(true, Ordering::SeqCst);
                Ok(ReceiveAction::Complete(builder, progress))
            }
            Err(error) => {
                self.close(&mut open);
                Err(error)
            }
        }
    }

    /// Ends the installation, whether it succeeded or not.
    pub(crate) fn installed(&self) {
        self.transfers.set_incoming(None);
        self.memory.lock().resize(0);
        self.is_installing.store(false, Ordering::SeqCst);
    }

    /// Locks the open transfer, if there is one, without waiting. Returns `None` while a chunk is being written.
    fn try_open(&self) -> Option<MutexGuard<'_, Option<OpenTransfer>>> {
        match self.open.try_lock() {
            Ok(open) => Some(open),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(error)) => {
                // A panic left a chunk half written, so the transfer is dropped.
                let mut open = error.into_inner();
                self.close(&mut open);
                self.open.clear_poison();
                Some(open)
            }
        }
    }

    fn close(&self, open: &mut Option<OpenTransfer>) {
        *open = None;
        self.memory.lock().resize(0);
        self.transfers.set_incoming(None);
    }

    /// Makes sure that the chunk belongs to the open transfer; a first chunk begins one. Returns the response for the sender if the
    /// chunk must be skipped.
    fn begin(
        &self,
        open: &mut Option<OpenTransfer>,
        chunk: &TransferChunk,
        own: NodeId,
        view: &View,
        storage: &dyn Storage,
    ) -> Result<Option<ChunkOutcome>, StorageError> {
        let sender = chunk.push.sender.node;
        let boot = chunk.push.sender.boot;
        match open {
            Some(incoming) if incoming.transfer == chunk.transfer => return Ok(None),
            Some(incoming) if incoming.boot != boot && self.idle_time() < SILENT => {
                return Ok(Some(ChunkOutcome::Busy { with: incoming.progress.peer }));
            }
            _ => {}
        }
        let (Some(StateHead { vector, ancestry, keys }), None) = (&chunk.head, &chunk.after) else {
            return Ok(Some(ChunkOutcome::UpTo(None)));
        };
        let basis = if storage.damage().keys { MergeBase::Log } else { MergeBase::State };
        if basis == MergeBase::State && view.ancestry.includes(&view.vector, vector) {
            return Ok(Some(ChunkOutcome::All));
        }
        // The earlier transfer is dropped first: two would take twice the disk space.
        self.close(open);
        let progress = TransferProgress { peer: sender, began: wall_now(), keys: 0, bytes: 0, all_keys: *keys };
        self.transfers.set_incoming(Some(progress));
        let peer = TransferredState { vector: vector.clone(), ancestry: ancestry.clone() };
        let begun = storage.begin_state_transfer(peer, basis).inspect_err(|_| self.transfers.set_incoming(None));
        let builder = match begun {
            Err(StorageError::Unfit(why)) => {
                self.log_unfit(sender, &why);
                // The sender's state lacks ops that this node needs to replace its damaged keys. Another peer may have these ops,
                // or the sender may get them later.
                return Ok(Some(ChunkOutcome::Busy { with: own }));
            }
            other => other?,
        };
        match basis {
            MergeBase::Log => {
                tracing::info!(peer = %sender, keys, "a state transfer begins, to replace damaged keys");
            }
            MergeBase::State => {
                tracing::info!(peer = %sender, keys, "a state transfer begins: this node lacks ops that are not in the peer's log, or that don't fit on its own disk or in its memory");
            }
        }
        self.count_memory();
        let lacked = (basis == MergeBase::State).then(|| vector.clone());
        let transfer = chunk.transfer;
        *open = Some(OpenTransfer { transfer, boot, builder, lacked, through: None, progress });
        Ok(None)
    }

    fn count_memory(&self) {
        let mut memory = self.memory.lock();
        let bytes = memory.budget.limit();
        memory.resize(bytes);
    }

    /// Logs, once for each peer, that the peer's state can't replace this node's damaged keys.
    fn log_unfit(&self, peer: NodeId, why: &str) {
        if self.unfit.lock().insert(peer) {
            tracing::warn!(%peer, "the state of node{peer} can't replace the damaged keys; waiting for another peer: {why}");
        }
    }

    /// Drops the incoming state transfer and its files if no chunk has arrived for [`ABANDONED`], or if this node has meanwhile
    /// received all ops that the transfer covers in another way.
    pub(crate) fn end_if_over(&self, view: &View) {
        let Some(mut open) = self.try_open() else { return };
        let Some(incoming) = &*open else { return };
        let peer = incoming.progress.peer;
        let keys = incoming.progress.keys;
        if incoming.lacked.as_ref().is_some_and(|lacked| view.ancestry.includes(&view.vector, lacked)) {
            tracing::info!(%peer, keys, "a state transfer is not needed any more: its ops arrived in another way");
        } else if self.idle_time() >= ABANDONED {
            tracing::warn!(%peer, keys, "a state transfer stalled and was aborted");
        } else {
            return;
        }
        self.close(&mut open);
    }
}

impl OpenTransfer {
    /// Takes the next chunk. Returns whether it was the last.
    fn put(&mut self, chunk: TransferChunk, bytes: u64, node: &ReceivingNode<'_>) -> Result<bool, StorageError> {
        let TransferChunk { keys, is_last, .. } = chunk;
        let count = count_keys(&keys);
        let through = keys.last().map(|(key, _)| key.clone()).or_else(|| self.through.clone());
        self.builder.put(keys, through.as_ref().filter(|_| !is_last))?;
        self.through = through;
        self.progress.keys += count;
        self.progress.bytes += bytes;
        if !is_last {
            return Ok(false);
        }
        let free_memory =
            || (StagingPause::begin(node.inbox, node.memory_pool), node.storage.disk().free_write_buffers());
        for _ in 0..MAX_ROUNDS {
            let replayed = self.builder.replay_log(free_memory)?;
            if replayed.count <= FEW_OPS.count && replayed.bytes <= FEW_OPS.bytes {
                break;
            }
        }
        Ok(true)
    }
}
