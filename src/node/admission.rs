//! Admission: why a write or a push waits, and why it is rejected.
//!
//! Each request states its [`Demand`], and [`Admission::admit`] returns a [`Permit`] or an error. A rejected request changes
//! nothing. The request first [waits](Admission::prepare) for the following, from top to bottom:
//!
//! | it waits for | which request | longest wait | after that wait |
//! |---|---|---|---|
//! | the versions of the peers | a write that needs a newer protocol | 2 s after the start | it goes on |
//! | capacity in the [caches](Caches) | a write or a push that adds to a cache | 10 s; a push 0.5 s | [`CacheFull`]; a push goes on |
//! | the [read pool](DiskReads) | writes, pushes, committed ops, if reads are slow | until the disk counts as stalled | [`ReadPoolFull`] |
//! | [memory](MemoryPool) | a large write, and the last chunk of a state transfer | 2 s | it goes on |
//! | a slot in the [queue](RequestQueue) | a transaction | no limit | |
//!
//! It then [passes](Admission::grant) these checks, in this order:
//!
//! | check | who | rejection |
//! |---|---|---|
//! | all peers can read the op | each write; a transaction after it has run | [`OlderPeer`] |
//! | the node is [writable](Admission::check_writable) | clients | [`Draining`], [`WriteBlock`], [`NodeRemoved`], read-only, [`DiskReserveReached`] |
//! | no commit has failed | committed ops, chunks | read-only |
//! | the queue has capacity for the request and its bytes | clients and pushes, in separate queues | [`Overloaded`] |
//! | the [disk reserve](DiskReserve) stays free | every request that carries data | [`DiskReserveReached`] |
//!
//! A transaction is checked twice: before it runs, and again with the write that it has produced. The owner can't wait between the
//! two checks. So the transaction's caller must itself load the records, reserve the memory and wait for the caches.
//!
//! The node's workers write like clients, with two exceptions that only free space. The clean-up of stale values in caches is never
//! rejected. When the primary reaps expired values, its ops are checked only after the group has committed them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use causeway_protocol::replica::{Op, Write, WriteError};
use causeway_protocol::types::OpSize;
use causeway_util::budget::MemoryPool;

use crate::caches::{CacheFull, Caches};
use crate::channels::views::Views;
use crate::limits::disk_reads::{DiskReads, ReadPoolFull};
use crate::limits::disk_reserve::{DiskReserve, DiskReserveReached, Growth, SpaceDemand, Spender};
use crate::limits::permits::{Overloaded, Permit, RequestQueue};
use crate::peers::removed_nodes::NodeRemoved;
use crate::peers::versions::{OlderPeer, VersionCheck};

/// This node takes no client writes because it is being drained. Nothing changed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this node is being drained: it rejects writes, and is about to be stopped; write to another node")]
pub struct Draining;

/// This node rejects client writes because of a [marker](causeway_storage::Marker) in its data directory. Nothing changed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum WriteBlock {
    #[error("this node is fenced, and rejects all writes: write to the new cluster, or run 'causeway fence --undo'")]
    Fenced,
    #[error("this node has a new data directory, and a peer owns other slots: correct CAUSEWAY_REDIS_SHARDS")]
    SlotsDiffer,
}

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    #[error(transparent)]
    Blocked(#[from] WriteBlock),
    #[error(transparent)]
    Draining(#[from] Draining),
    #[error(transparent)]
    Removed(#[from] NodeRemoved),
    /// The write would use the disk reserve.
    #[error(transparent)]
    DiskFull(#[from] DiskReserveReached),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error(transparent)]
    ReadPoolFull(#[from] ReadPoolFull),
    #[error(transparent)]
    CacheFull(#[from] CacheFull),
    #[error(transparent)]
    Refused(#[from] WriteError),
    #[error(transparent)]
    OlderPeer(#[from] OlderPeer),
    /// The node is stopping. The outcome is unknown if the request was in flight.
    #[error("this node is stopping")]
    Stopping,
}

/// The kind and the size of a request, from which admission derives the resources that the request needs.
#[derive(Clone, Copy)]
pub(crate) struct Demand<'a> {
    pub(crate) kind: RequestKind<'a>,
    /// The size of the request's keys and values. This is an estimate as long as the changes are not known.
    pub(crate) bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum RequestKind<'a> {
    /// A client's write whose body is not read yet.
    Announced,
    /// A client's write whose changes are known in advance, unlike those of a transaction.
    Write(&'a Write),
    /// A transaction that has not run yet.
    Transaction,
    /// The write that a transaction has produced. The transaction was admitted with an estimate of `expected` bytes. The write can
    /// be larger than that, because a short command may rewrite a large value.
    Decided { write: &'a Write, growth: Growth, expected: usize },
    /// A write that the primary adds to the Raft entry that it will propose next. The write needs no slot in the queue for the
    /// disk, because only one entry is in flight.
    Proposed { write: &'a Write, growth: Growth },
    /// The ops of a peer. A push without ops only asks what this node has.
    Push(&'a [Arc<Op>]),
    /// Ops that the group has committed. The group limits how many are in flight.
    Committed(&'a [Arc<Op>]),
    /// A chunk of an incoming state transfer.
    Chunk { is_last: bool },
}

impl<'a> Demand<'a> {
    pub(crate) fn of_push(ops: &'a [Arc<Op>]) -> Self {
        Self { kind: RequestKind::Push(ops), bytes: ops.iter().map(|op| op.size()).sum() }
    }

    pub(crate) fn of_committed(ops: &'a [Arc<Op>]) -> Self {
        Self { kind: RequestKind::Committed(ops), ..Self::of_push(ops) }
    }

    fn write(self) -> Option<&'a Write> {
        match self.kind {
            RequestKind::Write(write) | RequestKind::Decided { write, .. } | RequestKind::Proposed { write, .. } => {
                Some(write)
            }
            _ => None,
        }
    }

    /// Whether this is a client's write at its first admission. `false` for the second check of a transaction, and for the requests
    /// of peers and of the group.
    fn is_new_write(self) -> bool {
        matches!(self.kind, RequestKind::Announced | RequestKind::Write(_) | RequestKind::Transaction)
    }

    fn disk_space(self) -> Option<SpaceDemand> {
        let Self { kind, bytes } = self;
        match kind {
            RequestKind::Announced | RequestKind::Transaction | RequestKind::Push([]) => None,
            RequestKind::Write(write) => Some(SpaceDemand::new(bytes, Spender::of_write(write))),
            RequestKind::Decided { write, growth, .. } | RequestKind::Proposed { write, growth } => {
                Some(SpaceDemand::of_write(write, growth, bytes))
            }
            RequestKind::Push(ops) | RequestKind::Committed(ops) => Some(SpaceDemand::of_ops(ops, bytes)),
            RequestKind::Chunk { .. } => Some(SpaceDemand::new(bytes, Spender::TransferredState)),
        }
    }
}

/// All limits on the requests of one node.
pub(crate) struct Admission {
    pub(crate) views: Arc<Views>,
    pub(crate) versions: VersionCheck,
    pub(crate) caches: Arc<Caches>,
    pub(crate) disk_reads: DiskReads,
    pub(crate) memory_pool: Arc<MemoryPool>,
    pub(crate) writes: Arc<RequestQueue>,
    pub(crate) pushes: Arc<RequestQueue>,
    pub(crate) disk_reserve: Arc<DiskReserve>,
    pub(crate) is_draining: AtomicBool,
    pub(crate) is_fenced: AtomicBool,
    pub(crate) slots_differ: AtomicBool,
}

impl Admission {
    /// Waits for what the request needs, and then checks it.
    pub(crate) async fn admit(&self, demand: Demand<'_>) -> Result<Permit, SubmitError> {
        let mut permit = Permit::default();
        self.prepare(demand, &mut permit).await?;
        self.grant(demand, &mut permit)?;
        Ok(permit)
    }

    /// Like [`admit`](Self::admit), for a caller that can't wait.
    pub(crate) fn admit_now(&self, demand: Demand<'_>) -> Result<Permit, SubmitError> {
        let mut permit = Permit::default();
        self.grant(demand, &mut permit)?;
        Ok(permit)
    }

    /// Waits for the resources that the request needs. The futures of the rare waits are boxed, because they would enlarge this
    /// function's future for every request.
    pub(crate) async fn prepare(&self, demand: Demand<'_>, permit: &mut Permit) -> Result<(), SubmitError> {
        match demand.kind {
            RequestKind::Write(write) => {
                self.versions.wait_for_versions(write).await;
                if self.caches.holds_back(write) {
                    Box::pin(self.caches.until_capacity()).await?;
                }
                self.disk_reads.load_for_write(write).await?;
                let weight = OpSize { bytes: demand.bytes, keys: write.entries.len(), elements: 0 }.weight();
                permit.memory = self.memory_pool.reserve_for_write(weight, demand.bytes).await;
            }
            RequestKind::Transaction => {
                self.check_not_draining()?;
                permit.slot = Some(self.writes.wait_for_slot(demand.bytes).await);
            }
            RequestKind::Push(ops) => {
                self.caches.pace(ops).await;
                self.disk_reads.load_for_ops(ops).await?;
            }
            RequestKind::Committed(ops) => self.disk_reads.load_for_ops(ops).await?,
            // After the last chunk of a state transfer, the node replays its recent ops on the new copy of its keys. Any of these
            // ops may be a large write.
            RequestKind::Chunk { is_last: true } => {
                permit.memory = Some(Box::pin(self.memory_pool.reserve_for_unknown_write()).await);
            }
            RequestKind::Chunk { is_last: false }
            | RequestKind::Announced
            | RequestKind::Decided { .. }
            | RequestKind::Proposed { .. } => {}
        }
        Ok(())
    }

    /// Runs all checks, and adds the request's queue slot to the permit. Never waits.
    pub(crate) fn grant(&self, demand: Demand<'_>, permit: &mut Permit) -> Result<(), SubmitError> {
        let Demand { kind, bytes } = demand;
        if let Some(write) = demand.write() {
            self.versions.check_peers_can_read(write)?;
        }
        if demand.is_new_write() {
            self.check_writable()?;
        }
        if matches!(kind, RequestKind::Committed(_) | RequestKind::Chunk { .. }) && self.views.latest().read_only {
            return Err(WriteError::ReadOnly.into());
        }
        match (kind, &mut permit.slot) {
            (RequestKind::Announced | RequestKind::Write(_), slot) => *slot = Some(self.writes.reserve(bytes)?),
            (RequestKind::Push(_), slot) => *slot = Some(self.pushes.reserve(bytes)?),
            (RequestKind::Decided { expected, .. }, Some(slot)) if bytes > expected => slot.grow(bytes - expected)?,
            _ => {}
        }
        if demand.is_new_write() {
            // Check for a drain again, now that the write has its queue slot. A drain waits until the queue is empty, so this check
            // ensures that no write is admitted after the drain has seen an empty queue. The first check, in `check_writable`, only
            // keeps rejected writes from occupying a slot.
            self.check_not_draining()?;
        }
        // Takes the disk space last, because nothing would give the space back if a later check failed.
        if let Some(space) = demand.disk_space() {
            self.disk_reserve.take_for(space)?;
        }
        Ok(())
    }

    /// Fails if the node currently rejects all client writes, even deletes. Deletes may use a part of the disk reserve, so this
    /// check counts that part as free space.
    pub(crate) fn check_writable(&self) -> Result<(), SubmitError> {
        self.check_not_draining()?;
        self.check_not_blocked()?;
        match &**self.views.latest() {
            view if view.read_only => return Err(WriteError::ReadOnly.into()),
            view if view.agreed_removals.has_this_node() => return Err(NodeRemoved.into()),
            _ => {}
        }
        Ok(self.disk_reserve.take(0, Spender::Delete)?)
    }

    pub(crate) fn check_not_blocked(&self) -> Result<(), WriteBlock> {
        if self.slots_differ.load(SeqCst) {
            Err(WriteBlock::SlotsDiffer)
        } else if self.is_fenced.load(SeqCst) {
            Err(WriteBlock::Fenced)
        } else {
            Ok(())
        }
    }

    pub(crate) fn check_not_draining(&self) -> Result<(), Draining> {
        if self.is_draining.load(SeqCst) { Err(Draining) } else { Ok(()) }
    }
}
