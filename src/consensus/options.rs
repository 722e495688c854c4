//! A node's settings for the consensus group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_util::budget::MemoryPool;

#[derive(Clone, Debug)]
pub struct GroupOptions {
    pub node: NodeId,
    /// This node's URL. Another member uses it only if that member's configured list has no URL for this node.
    pub address: String,
    /// The other configured nodes, in order: the id if it is known, and the URL.
    pub peers: Vec<(Option<NodeId>, String)>,
    pub removed: BTreeSet<NodeId>,
    /// Whether ordered writes require a quorum. If so, a partitioned node rejects them.
    pub needs_majority: bool,
    /// The time between two compactions of the Raft log. A compaction comes earlier if `log_bytes` of new entries were appended.
    /// Each compaction purges the entries from before the previous one.
    ///
    /// To save memory, the log also drops the ops of its older applied entries. The newest applied entries keep their ops, up to a
    /// total size of a quarter of `log_bytes`.
    pub log_period: Duration,
    pub log_bytes: usize,
    /// The pool from which committed ops reserve their memory.
    pub memory_pool: Arc<MemoryPool>,
    /// Random bits, new for every start.
    pub seed: u64,
}

impl GroupOptions {
    /// Returns the defaults for a node without peers.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            node,
            address: String::new(),
            peers: Vec::new(),
            removed: BTreeSet::new(),
            needs_majority: false,
            log_period: Duration::from_secs(30),
            log_bytes: 32 << 20,
            memory_pool: MemoryPool::unlimited(),
            seed,
        }
    }
}
