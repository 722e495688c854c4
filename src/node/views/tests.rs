//! When a node may report that no member can supply an op.

use causeway_protocol::causality::{Incarnation, Origin, WallMs};
use causeway_protocol::replica::LinkView;

use super::*;

fn view_of_peer(heard: u64, vector: &[Dot]) -> View {
    let vector = Some(vector.iter().copied().collect());
    let link = LinkView { node: Some(NodeId(1)), heard: Some(WallMs(heard)), vector, ..LinkView::default() };
    View { links: vec![link], ..View::default() }
}

const LOST: Dot = Dot { origin: Origin { node: NodeId(0), incarnation: Incarnation(1) }, counter: 9 };

#[test]
fn op_is_obtainable_while_peer_progress_is_stale() {
    let asked = view_of_peer(1_000, &[]);
    assert!(obtainable(&asked, &asked, LOST), "the op may be younger than what is known of the peer");
    assert!(!obtainable(&asked, &view_of_peer(1_500, &[]), LOST));
}

#[test]
fn op_is_obtainable_from_peer_with_unknown_incarnation() {
    let asked = view_of_peer(1_000, &[]);
    let later = Origin::new(LOST.origin.node, Incarnation(2)).dot(1);
    assert!(obtainable(&asked, &view_of_peer(1_500, &[later]), LOST));
}
