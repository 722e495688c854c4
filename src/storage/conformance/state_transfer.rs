//! State transfers: the state afterwards, what readers see meanwhile, and what an unfinished one leaves.

mod world;

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::format;
use causeway_protocol::replica::{Append, InstalledState, KeyStates, LEAP, Totals};
use causeway_protocol::types::Address;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use self::world::{World, script};
use super::trimming::trim;
use super::{
    ALL, Ancestry, BatchLimit, Checkpoint, DiskOptions, DiskStorage, Dot, Entry, Hlc, Incarnation, Key, KeyChunk,
    MergeBase, OnDisk, Op, Origin, Siblings, Storage, TransferredState, origin, range, values,
};

const KEYS: [&str; 6] = ["a", "a/b", "b", "c", "é", "z"];

/// A model of a node that accepts writes and receives ops.
#[derive(Clone)]
struct Node {
    origin: Origin,
    states: BTreeMap<Key, Siblings>,
    checkpoint: Checkpoint,
    ancestry: Ancestry,
    log: Vec<Arc<Op>>,
}

impl Node {
    fn new(id: u32) -> Self {
        let (states, checkpoint, ancestry, log) = Default::default();
        Self { origin: origin(id, 1), states, checkpoint, ancestry, log }
    }

    /// Begins a new incarnation.
    fn restart(&mut self) {
        let Origin { node, incarnation } = self.origin;
        self.origin = Origin::new(node, Incarnation(incarnation.0 + 1));
    }

    fn write(&mut self, entries: &[(&str, Option<&str>)], replace: bool) -> Append {
        let vector = &self.checkpoint.vector;
        let node = self.origin.node;
        let dot = self.origin.dot(vector.get(self.origin) + 1);
        let parents = if dot.counter == 1 { vector.entries_of(node).collect() } else { vec![] };
        let entries = entries.iter().map(|(key, value)| {
            let held = self.states.get(*key).into_iter().flat_map(Siblings::iter);
            let replaces = held.map(|sibling| sibling.dot).filter(|_| replace).collect();
            Entry::new(Key::from(*key), value.map(Into::into), replaces)
        });
        let entries = entries.collect();
        let hlc = Hlc(self.checkpoint.hlc.0 + 1);
        self.deliver(Arc::new(Op { parents, ..Op::new(dot, hlc, entries) }))
    }

    fn write_to(&mut self, store: &DiskStorage, entries: &[(&str, Option<&str>)], replace: bool) {
        commit(store, &[self.write(entries, replace)], self);
    }

    fn deliver(&mut self, op: Arc<Op>) -> Append {
        self.checkpoint.position += 1;
        let position = self.checkpoint.position;
        self.ancestry.insert(op.dot.origin, &op.parents);
        self.ancestry.advance(&mut self.checkpoint.vector, op.dot);
        self.checkpoint.hlc = self.checkpoint.hlc.max(op.hlc);
        let states = op.entries.iter().map(|entry| {
            let siblings = self.states.entry(entry.key.clone()).or_default();
            super::update(siblings, op.dot, op.hlc, position, entry)
        });
        let states = states.collect();
        self.checkpoint.totals = Totals::default();
        self.states.values().for_each(|siblings| self.checkpoint.totals.add(siblings.len()));
        self.log.push(op.clone());
        Append { position, op, states }
    }

    /// The first ops of another node that this one lacks.
    fn lacks(&self, other: &Self, count: usize) -> Vec<Arc<Op>> {
        let lacks = |op: &&Arc<Op>| !self.ancestry.covers(&self.checkpoint.vector, op.dot);
        other.log.iter().filter(lacks).take(count).cloned().collect()
    }

    fn state(&self) -> TransferredState {
        TransferredState { vector: self.checkpoint.vector.clone(), ancestry: self.ancestry.clone() }
    }

    fn keys(&self) -> Vec<(Address, Siblings)> {
        let keys = self.states.iter().filter(|(_, siblings)| !siblings.is_empty());
        keys.map(|(key, siblings)| (key.clone().into(), siblings.clone())).collect()
    }

    /// Continues from the state that the store has installed.
    fn install(&mut self, installed: &InstalledState, store: &DiskStorage) {
        self.checkpoint = installed.checkpoint.clone();
        self.ancestry = installed.ancestry.clone();
        self.states = store.all_keys().into_iter().map(|(key, siblings)| (key.into(), siblings)).collect();
    }
}

/// The siblings of a key without their arrival, in the order of their dots: equal on every node.
type Content = Vec<(Dot, Hlc, String)>;

fn content(keys: impl IntoIterator<Item = (impl AsRef<str>, Siblings)>) -> Vec<(String, Content)> {
    let of_key = |siblings: Siblings| {
        let of_sibling =
            siblings.iter().map(|sibling| (sibling.dot, sibling.hlc, sibling.value.text().unwrap().to_owned()));
        let mut siblings: Vec<_> = of_sibling.collect();
        siblings.sort();
        siblings
    };
    keys.into_iter().map(|(key, siblings)| (key.as_ref().to_owned(), of_key(siblings))).collect()
}

fn commit(store: &DiskStorage, appends: &[Append], node: &Node) {
    if !appends.is_empty() {
        store.commit(&appends.to_vec().into(), &node.checkpoint).unwrap();
    }
}

pub(super) fn installing_a_state_equals_delivering_its_ops(options: DiskOptions) {
    check_installations(options, 4);
}

#[test]
#[ignore = "takes long"]
fn installing_a_state_equals_delivering_its_ops_in_more_cases() {
    check_installations(DiskOptions::default(), 25);
    check_installations(super::file_per_commit(), 25);
}

fn check_installations(options: DiskOptions, cases: u32) {
    let mut runner = TestRunner::new(ProptestConfig::with_cases(cases));
    let result = runner.run(&proptest::collection::vec(script(), 1..3), |scripts| {
        let mut world = World::new(options);
        for script in &scripts {
            world.steps(&script.before);
            let installed = world.install(script);
            world.check(&installed);
            if script.reopens {
                world.reopen(&installed);
                world.check(&installed);
            }
            world.steps(&script.after);
            world.check(&installed);
            world.reopen(&installed);
            world.check(&installed);
            let log_start_vector = trim(&world.store, installed.checkpoint.position, u64::MAX);
            prop_assert!(installed.ancestry.includes(&log_start_vector, &installed.log_start_vector));
            world.reopen(&InstalledState { log_start_vector, ..installed });
        }
        Ok(())
    });
    result.unwrap();
}

pub(super) fn transferred_siblings_arrive_after_local_ones(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut own = Node::new(0);
    let mut peer = Node::new(1);
    let (store, _) = subject.open();
    for value in ["theirs 1", "theirs 2", "both"] {
        peer.write(&[("k", Some(value))], false);
    }
    // An origin's ops are delivered in order, so the only op that both nodes have is from a third.
    let shared = Node::new(2).write(&[("k", Some("shared"))], false);
    peer.deliver(shared.op.clone());
    let appends = [own.write(&[("k", Some("own 1"))], false), own.deliver(shared.op)];
    commit(&store, &appends, &own);
    let mut builder = store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    builder.put(peer.keys(), None).unwrap();
    own.write_to(&store, &[("k", Some("own 2"))], false);
    let installed = store.install(builder).unwrap();
    own.install(&installed, &store);
    let expected = ["own 1", "shared", "own 2", "theirs 1", "theirs 2", "both", "own 3"];
    own.write_to(&store, &[("k", Some("own 3"))], false);
    assert_eq!(values(&store.siblings("k").unwrap()), expected);
    drop(store);
    assert_eq!(values(&subject.open().0.siblings("k").unwrap()), expected);
}

pub(super) fn old_snapshots_stay_readable_after_installation(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut own = Node::new(0);
    let mut peer = Node::new(1);
    let (store, _) = subject.open();
    own.write_to(&store, &[("k", Some("own")), ("mine", Some("1"))], false);
    peer.write(&[("k", Some("theirs")), ("yours", Some("1"))], false);
    let old = store.snapshot().unwrap();
    let mut builder = store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    builder.put(peer.keys(), None).unwrap();
    assert_eq!(values(&store.siblings("k").unwrap()), ["own"], "nothing is seen before it is installed");
    store.install(builder).unwrap();
    let new = store.snapshot().unwrap();
    for _ in 0..2 {
        assert_eq!(values(&old.siblings("k").unwrap()), ["own"]);
        assert_eq!(values(&new.siblings("k").unwrap()), ["own", "theirs"]);
        let listed = old.keys("", None, 9).unwrap();
        assert_eq!(listed.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["k", "mine"]);
    }
    assert!(old.conflicts("", None, 9).unwrap().is_empty());
    assert_eq!(new.conflicts("", None, 9).unwrap().len(), 1);
    assert_eq!((old.vector().len(), new.vector().len()), (1, 2));
}

pub(super) fn abandoned_state_transfer_leaves_nothing(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut own = Node::new(0);
    let mut peer = Node::new(1);
    let (store, _) = subject.open();
    own.write_to(&store, &[("k", Some("own"))], false);
    peer.write(&[("k", Some("theirs")), ("yours", Some("1"))], false);
    let mut given_up = store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    given_up.put(peer.keys(), Some(&"yours".into())).unwrap();
    let mut builder = store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    builder.put(peer.keys(), Some(&"yours".into())).unwrap();
    match given_up.put(vec![], None) {
        Ok(()) => assert!(store.install(given_up).is_err(), "another was begun"),
        Err(_) => drop(given_up),
    }
    drop(builder);
    own.write_to(&store, &[("k", Some("own again"))], true);
    trim(&store, u64::MAX, u64::MAX);
    drop(store);
    let (store, recovered) = subject.open();
    assert_eq!(recovered.checkpoint, own.checkpoint);
    assert_eq!(store.held(), ["k=own again"]);
}

pub(super) fn a_state_transfer_needs_all_keys_in_order(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut peer = Node::new(1);
    let (store, _) = subject.open();
    peer.write(&[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))], false);
    let keys = peer.keys();
    let begin = || store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    let mut builder = begin();
    let reversed = vec![keys[1].clone(), keys[0].clone()];
    assert!(builder.put(reversed, None).is_err());
    assert!(builder.put(vec![keys[1].clone()], Some(&"a".into())).is_err(), "behind what it says");
    builder.put(vec![keys[0].clone()], Some(&"a".into())).unwrap();
    assert!(builder.put(vec![keys[0].clone()], Some(&"b".into())).is_err(), "twice");
    assert!(builder.replay_log(|| ()).is_err(), "not all are there");
    assert!(store.install(builder).is_err());
    let mut builder = begin();
    builder.put(vec![], Some(&"a".into())).unwrap();
    builder.put(keys[1..].to_vec(), None).unwrap();
    assert!(builder.put(vec![], None).is_err(), "that was the end");
    store.install(builder).unwrap();
    assert_eq!(store.all_keys().len(), 2, "the peer did not have the other");
}

pub(super) fn a_state_can_be_installed_by_an_empty_store(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut peer = Node::new(1);
    peer.write(&[("a", Some("1"))], false);
    peer.restart();
    peer.write(&[("b", Some("2"))], false);
    let (store, _) = subject.open();
    let mut builder = store.begin_state_transfer(peer.state(), MergeBase::State).unwrap();
    builder.put(peer.keys(), None).unwrap();
    assert_eq!(builder.replay_log(|| ()).unwrap().count, 0);
    let installed = store.install(builder).unwrap();
    assert_eq!((&installed.log_start_vector, &installed.ancestry), (&peer.checkpoint.vector, &peer.ancestry));
    assert_eq!((installed.checkpoint.totals, installed.checkpoint.hlc), (peer.checkpoint.totals, peer.checkpoint.hlc));
    assert_eq!(store.log_start(), installed.checkpoint.position);
    assert!(store.ops_after(0, ALL).unwrap().is_empty());
    drop(store);
    let (store, recovered) = subject.open();
    // A restart does not continue from a clock reading that came from a peer.
    assert_eq!(recovered.checkpoint, Checkpoint { hlc: Hlc(0), ..installed.checkpoint });
    assert_eq!((&recovered.log_start_vector, &recovered.ancestry), (&installed.log_start_vector, &installed.ancestry));
    let mut own = Node::new(0);
    (own.checkpoint, own.ancestry) = (recovered.checkpoint, recovered.ancestry);
    own.write_to(&store, &[("c", Some("3"))], false);
    assert_eq!(store.all_keys().len(), 3);
    assert_eq!(store.ops(&[range(origin(0, 1), 1, 9)], ALL).unwrap().len(), 1);
}

pub(super) fn chunks_add_up_to_the_snapshot(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let mut own = Node::new(0);
    let (store, _) = subject.open();
    for key in KEYS {
        for value in ["a value", "and another", "x"].iter().take(1 + own.log.len() % 3) {
            own.write_to(&store, &[(key, Some(value))], false);
        }
    }
    let snapshot = store.snapshot().unwrap();
    own.write_to(&store, &[("later", Some("not in it"))], false);
    let expected: Vec<_> = own.keys().into_iter().filter(|(key, _)| &*key.key != "later").collect();
    for limit in [ALL, BatchLimit { ops: 2, ..ALL }, BatchLimit { bytes: 200, ..ALL }, BatchLimit { ops: 0, bytes: 0 }]
    {
        let mut found: Vec<(Address, Siblings)> = Vec::new();
        loop {
            let KeyChunk { keys, is_last } = snapshot.chunk(found.last().map(|(key, _)| key), limit).unwrap();
            assert!(keys.len() <= limit.ops.max(1) && (!keys.is_empty() || is_last));
            found.extend(keys.into_iter().map(|(key, bytes)| (key, format::siblings::decode(&bytes).unwrap())));
            if is_last {
                break;
            }
        }
        assert_eq!(found, expected);
    }
}
