//! One replica whose peers the test plays, and searches in its effects.

use std::sync::Arc;

use causeway_protocol::causality::{Dot, NodeId};
use causeway_protocol::replica::*;

use crate::builders::{answer, options, peer_state, push};
use crate::node::TestNode;

pub(super) const PEER: NodeId = NodeId(1);
pub(super) const LINK: LinkId = LinkId(0);

impl TestNode {
    /// Returns node 0 with one peer, whose id may be unknown.
    pub(super) fn with_peer(peer: Option<NodeId>) -> Self {
        Self::started(ReplicaOptions { peers: vec![peer], ..options(0, 2) })
    }

    /// Returns a node that waits for the answers to its first digests.
    pub(super) fn started(options: ReplicaOptions) -> Self {
        let mut node = Self::new(options, 1);
        assert_eq!(node.feed(Input::Tick).len(), node.options.peers.len(), "the first digests");
        node
    }

    pub(super) fn write_value(&mut self) -> Dot {
        self.write(value_write()).dot
    }

    /// The first peer answers a push without ops.
    pub(super) fn answered(&mut self, receiver: PeerState) -> Vec<Effect> {
        self.answered_with(&[], answer(receiver))
    }

    pub(super) fn answered_with(&mut self, carried: &[Dot], answer: PushAnswer) -> Vec<Effect> {
        self.feed(Input::Answered { link: LINK, carried: carried.to_vec(), answer })
    }

    pub(super) fn heard(&mut self, sender: PeerState, ops: impl IntoIterator<Item = Op>) -> Vec<Effect> {
        self.hear(push(sender, ops.into_iter().map(Arc::new).collect()))
    }

    /// Takes another node's op from that node and makes it durable.
    pub(super) fn takes(&mut self, op: Op) {
        self.heard(peer_state(op.dot.origin.node, 3, op.dot.counter, &[op.dot]), [op]);
        self.persist();
    }

    /// Returns the ops that the first peer lacks.
    pub(super) fn lacks(&self) -> Vec<OpRange> {
        let view = self.replica.view();
        view.lacks(&view.links[0])
    }
}

pub(super) fn value_write() -> Write {
    Write::new(vec![("k".into(), Some("v".into()).into())])
}

/// Returns the first order to send.
pub(super) fn sent(effects: &[Effect]) -> Option<&SendOrder> {
    effects.iter().find_map(|effect| if let Effect::Send(order) = effect { Some(order) } else { None })
}

/// Returns the first outcome of a push.
pub(super) fn pushed(effects: &[Effect]) -> Option<Result<PushAnswer, Rejection>> {
    effects
        .iter()
        .find_map(|effect| if let Effect::Pushed { outcome, .. } = effect { Some(outcome.clone()) } else { None })
}

pub(super) fn visible(effects: Vec<Effect>) -> impl Iterator<Item = Visible> {
    effects.into_iter().filter_map(|effect| if let Effect::Visible(visible) = effect { Some(visible) } else { None })
}
