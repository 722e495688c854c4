//! The shared state for ordered databases: which writes go to the primary, and the locks and permits for them.

use std::sync::Arc;

use causeway_node::{NodeHandle, OrderedSettings};
use causeway_util::budget::Budget;
use tokio::sync::Semaphore;

use crate::limits::multi_op::MultiOpLock;

/// How many forwarded batches at a time get extra memory for their replies in advance, on their first attempt. A batch whose
/// replies don't fit its memory needs a second round trip.
pub(crate) const PREPAID_BATCHES: usize = 128;

pub(crate) struct Forwarding {
    /// The databases whose writes go to the primary. Empty on a node without peers, which orders all writes by itself.
    pub(crate) settings: OrderedSettings,
    /// The ordered databases of a node without peers. Their batches run like any other local batch. They go through
    /// [forwarding](crate::forwarding) only if they must take or await the [multi-op lock](crate::limits::multi_op).
    pub(crate) standalone: OrderedSettings,
    pub(crate) prepaid_batches: Semaphore,
    /// Limits the total size of the batches that this node has forwarded, and that have no outcome yet. The primary holds a copy of
    /// each such batch, and allows an eighth of its memory pool for those of all members. So the limit is that eighth, divided by
    /// the number of members.
    pub(crate) in_flight: Arc<Budget>,
    pub(crate) multi_op: MultiOpLock,
    /// A separate multi-op lock for the batches that the primary runs for a Raft entry. These batches wait while the primary is
    /// partitioned, and must not block writes that bypass Raft.
    pub(crate) proposed_multi_op: MultiOpLock,
}

impl Forwarding {
    pub(crate) fn new(node: &NodeHandle) -> Self {
        let ordered = node.ordering().settings();
        let is_shared = node.ordering().is_shared();
        Self {
            settings: ordered.filter(|_| is_shared).unwrap_or_default(),
            standalone: ordered.filter(|_| !is_shared).unwrap_or_default(),
            prepaid_batches: Semaphore::new(PREPAID_BATCHES),
            in_flight: Budget::new(node.memory_pool().size() / 8 / node.members().count),
            multi_op: MultiOpLock::default(),
            proposed_multi_op: MultiOpLock::default(),
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.settings.databases != 0
    }
}
