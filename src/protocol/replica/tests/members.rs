//! Which nodes may push: members and unknown ids of the same cluster, but no ids that are named as removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::causality::{Hlc, Incarnation, NodeId, Origin, VersionVector, WallMs};
use crate::replica::*;
use crate::types::{ElementRecords, Entry, Name, NameRange, Siblings};

/// A store without keys.
pub(super) struct Empty;

impl KeyStates for Empty {
    fn siblings(&self, _: &str) -> Result<Siblings, Unreadable> {
        Ok(Siblings::default())
    }

    fn element(&self, _: &str, _: &Name) -> Result<Siblings, Unreadable> {
        Ok(Siblings::default())
    }

    fn elements(&self, _: &str, _: &NameRange) -> ElementRecords<'_> {
        Box::new(std::iter::empty())
    }
}

/// Node 0, with the configured peers `peers`. It names node 9 as removed.
fn replica(peers: Vec<Option<NodeId>>) -> Replica {
    let options =
        ReplicaOptions { removed: BTreeSet::from([NodeId(9)]), ..ReplicaOptions::new("test", NodeId(0), peers) };
    Replica::new(options, Seed { boot: 1, random: 1 }, Recovered::default())
}

fn op(node: u32) -> Arc<Op> {
    let entries = vec![Entry::new("key".into(), Some("value".into()), vec![])];
    let dot = Origin::new(NodeId(node), Incarnation(1)).dot(1);
    Arc::new(Op::new(dot, Hlc(1), entries))
}

/// Pushes as `sender` at time `at`, with an op of `origin` or none.
fn push(replica: &mut Replica, at: u64, sender: u32, origin: Option<u32>) -> Vec<Effect> {
    let sender = Statement {
        node: NodeId(sender),
        boot: 7,
        number: at,
        vector: VersionVector::new(),
        protocol: Protocol::OWN,
        wants_state: false,
        is_full: false,
        clock: None,
    };
    let push = Push { cluster: "test".into(), to: None, sender, ops: origin.into_iter().map(op).collect(), echo: None };
    let now = Now { mono: MonoMs(at), wall: WallMs(at) };
    replica.handle(now, Input::Push { request: RequestId(at), push }, &Empty)
}

fn rejection(effects: &[Effect]) -> Option<&Rejection> {
    effects.iter().find_map(|effect| match effect {
        Effect::Pushed { outcome, .. } => outcome.as_ref().err(),
        _ => None,
    })
}

fn unknown(effects: &[Effect]) -> Vec<NodeId> {
    let unknown = effects.iter().filter_map(|effect| match effect {
        Effect::UnknownMember { node } => Some(*node),
        _ => None,
    });
    unknown.collect()
}

fn appends(effects: &[Effect]) -> usize {
    effects.iter().filter(|effect| matches!(effect, Effect::Append(_))).count()
}

#[test]
fn removed_node_is_refused_but_forwarded_ops_are_accepted() {
    let mut replica = replica(vec![Some(NodeId(1))]);
    for origin in [None, Some(9)] {
        let effects = push(&mut replica, 1, 9, origin);
        assert_eq!(rejection(&effects), Some(&Rejection::Removed { by: NodeId(0) }));
        assert_eq!((appends(&effects), unknown(&effects)), (0, vec![]));
    }
    let effects = push(&mut replica, 2, 1, Some(9));
    assert_eq!((rejection(&effects), appends(&effects)), (None, 1));
}

#[test]
fn unknown_node_is_accepted_and_reported_once() {
    let mut replica = replica(vec![Some(NodeId(1))]);
    let effects = push(&mut replica, 1, 3, Some(3));
    assert_eq!((rejection(&effects), appends(&effects), unknown(&effects)), (None, 1, vec![NodeId(3)]));
    assert_eq!(unknown(&push(&mut replica, 5, 3, None)), []);
    assert_eq!(unknown(&push(&mut replica, 6, 1, None)), [], "it is in the list");
    assert_eq!(replica.view().unknown_members, BTreeMap::from([(NodeId(3), WallMs(5))]));
    for id in 100..200 {
        let _ = push(&mut replica, 7, id, None);
    }
    assert_eq!(replica.view().unknown_members.len(), 16, "bounded");
}

#[test]
fn unidentified_address_defers_unknown_node_reports() {
    let mut replica = replica(vec![None]);
    assert_eq!(unknown(&push(&mut replica, 1, 1, None)), []);
    let receiver = Statement {
        node: NodeId(1),
        boot: 7,
        number: 9,
        vector: VersionVector::new(),
        protocol: Protocol::OWN,
        wants_state: false,
        is_full: false,
        clock: None,
    };
    let answer = PushAnswer { receiver, implied: vec![], missing: vec![], redundant: 0, duplicate_ms: None };
    let now = Now { mono: MonoMs(2), wall: WallMs(2) };
    let _ = replica.handle(now, Input::Answered { link: LinkId(0), carried: vec![], answer }, &Empty);
    assert_eq!(unknown(&push(&mut replica, 3, 2, None)), [NodeId(2)], "that address is node 1's");
}
