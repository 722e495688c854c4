//! Options, times, ops and messages with ordinary contents. A test overrides the fields that it is about.

use std::sync::Arc;

use causeway_protocol::causality::{Dot, Hlc, Incarnation, NodeId, Origin, WallMs};
use causeway_protocol::replica::{MonoMs, Now, Op, PeerState, Push, PushAnswer, ReplicaOptions};
use causeway_protocol::types::Entry;

const CLUSTER: &str = "test";

/// Returns the options of one of so many nodes.
pub(crate) fn options(id: u32, nodes: u32) -> ReplicaOptions {
    let peers = (0..nodes).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer))).collect();
    ReplicaOptions::new(CLUSTER, NodeId(id), peers)
}

pub(crate) fn at(ms: u64) -> Now {
    Now { mono: MonoMs(ms), wall: WallMs(ms) }
}

pub(crate) fn origin(node: u32, incarnation: u64) -> Origin {
    Origin::new(NodeId(node), Incarnation(incarnation))
}

/// Returns an op that writes one key.
pub(crate) fn op(dot: Dot, parents: &[Dot]) -> Op {
    let entries = vec![Entry::new("k".into(), Some("v".into()), Vec::new())];
    Op { parents: parents.to_vec(), ..Op::new(dot, Hlc::default(), entries) }
}

pub(crate) fn peer_state(node: NodeId, boot: u64, number: u64, vector: &[Dot]) -> PeerState {
    PeerState::new(node, boot, number, vector.iter().copied().collect())
}

pub(crate) fn push(sender: PeerState, ops: Vec<Arc<Op>>) -> Push {
    Push { cluster: CLUSTER.into(), to: None, sender, ops, echo: None }
}

pub(crate) fn answer(receiver: PeerState) -> PushAnswer {
    PushAnswer { receiver, implied: Vec::new(), missing: Vec::new(), redundant: 0, duplicate_ms: None }
}
