//! Two nodes, one of which installs the other's state. Both do random things before, during and after the transfer.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::{ALL, DiskOptions, MergeBase, TestStore, VersionVector, range};
use super::{
    Append, Checkpoint, InstalledState, KEYS, KeyStates, LEAP, Node, Origin, Storage, commit, content, format,
};
use crate::{StateBuilder, StorageError};

/// A step of one node or of both.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Write {
        keys: Vec<usize>,
        delete: bool,
        replace: bool,
    },
    /// Delivers the first ops that the node lacks.
    Deliver(usize),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let keys = proptest::sample::subsequence((0..KEYS.len()).collect::<Vec<_>>(), 1..=2);
    prop_oneof![
        6 => (keys, any::<bool>(), any::<bool>()).prop_map(|(keys, delete, replace)| Step::Write { keys, delete, replace }),
        2 => (1..5usize).prop_map(Step::Deliver),
        1 => Just(Step::Restart),
    ]
}

fn take(step: &Step, node: &mut Node, other: &Node) -> Vec<Append> {
    match step {
        Step::Write { keys, delete, replace } => {
            let value = format!("{}.{}", node.origin, node.checkpoint.position);
            let value = (!delete).then_some(value.as_str());
            let entries: Vec<_> = keys.iter().map(|key| (KEYS[*key], value)).collect();
            vec![node.write(&entries, *replace)]
        }
        Step::Deliver(count) => node.lacks(other, *count).into_iter().map(|op| node.deliver(op)).collect(),
        Step::Restart => {
            node.restart();
            vec![]
        }
    }
}

/// The steps before and during a state transfer, and before the next.
#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) before: Vec<(bool, Step)>,
    /// The number of keys in each chunk, and this node's step after it.
    chunks: Vec<(usize, Option<Step>)>,
    replays_log: bool,
    /// Whether this node's keys can't be read.
    on_log: bool,
    between: Vec<Step>,
    pub(super) after: Vec<(bool, Step)>,
    pub(super) reopens: bool,
}

pub(super) fn script() -> impl Strategy<Value = Script> {
    let steps = || proptest::collection::vec((any::<bool>(), step()), 0..25);
    let chunks = proptest::collection::vec((0..4usize, proptest::option::of(step())), 8);
    let between = proptest::collection::vec(step(), 0..4);
    (steps(), chunks, any::<[bool; 3]>(), between, steps()).prop_map(
        |(before, chunks, [replays_log, on_log, reopens], between, after)| Script {
            before,
            chunks,
            replays_log,
            on_log,
            between,
            after,
            reopens,
        },
    )
}

pub(super) struct World {
    pub(super) store: TestStore,
    own: Node,
    peer: Node,
}

impl World {
    pub(super) fn new(options: DiskOptions) -> Self {
        Self { store: TestStore::new(options), own: Node::new(0), peer: Node::new(1) }
    }

    pub(super) fn steps(&mut self, steps: &[(bool, Step)]) {
        for (is_own, step) in steps {
            if *is_own { self.own_step(step) } else { drop(take(step, &mut self.peer, &self.own)) }
        }
    }

    fn own_step(&mut self, step: &Step) {
        let appends = take(step, &mut self.own, &self.peer);
        commit(&self.store, &appends, &self.own);
    }

    /// Transfers the peer's present state and installs it.
    pub(super) fn install(&mut self, script: &Script) -> InstalledState {
        let peer = self.peer.clone();
        let mut builder = self.begin(&peer, script.on_log);
        let mut keys = peer.keys();
        for (count, step) in &script.chunks {
            let chunk: Vec<_> = keys.drain(..keys.len().min(*count)).collect();
            if let Some((through, _)) = chunk.last().cloned() {
                builder.put(chunk, Some(&through)).unwrap();
            }
            step.iter().for_each(|step| self.own_step(step));
        }
        builder.put(keys, None).unwrap();
        if script.replays_log {
            while builder.replay_log(|| ()).unwrap().count > 0 {}
        }
        script.between.iter().for_each(|step| self.own_step(step));
        let installed = self.store.install(builder).unwrap();
        // The result must equal that of delivering the peer's ops.
        let mut delivered = self.own.clone();
        let missed = delivered.lacks(&peer, usize::MAX);
        // The log start vector must include the ops that only the peer's state has.
        let log_start_vector: VersionVector = missed.iter().map(|op| op.dot).collect();
        missed.into_iter().for_each(|op| drop(delivered.deliver(op)));
        let Checkpoint { vector, totals, hlc, .. } = delivered.checkpoint.clone();
        let InstalledState { checkpoint, ancestry, .. } = &installed;
        assert_eq!((&checkpoint.vector, checkpoint.totals, ancestry), (&vector, totals, &delivered.ancestry));
        assert!(checkpoint.hlc <= hlc.max(peer.checkpoint.hlc) && checkpoint.hlc >= self.own.checkpoint.hlc);
        assert!(checkpoint.position > self.own.checkpoint.position + LEAP / 2);
        assert_eq!(
            content(self.store.all_keys()),
            content(delivered.keys().into_iter().map(|(it, siblings)| (it.key, siblings)))
        );
        assert!(
            ancestry.includes(&installed.log_start_vector, &log_start_vector),
            "{} lacks some of {log_start_vector}",
            installed.log_start_vector
        );
        let hlc = self.own.checkpoint.hlc;
        let log = std::mem::take(&mut self.own.log);
        self.own.install(&installed, &self.store);
        (self.own.checkpoint.hlc, self.own.log) = (hlc, log);
        installed
    }

    fn begin(&self, peer: &Node, on_log: bool) -> Box<StateBuilder> {
        let begin = |basis| self.store.begin_state_transfer(peer.state(), basis);
        if !on_log {
            return begin(MergeBase::State).unwrap();
        }
        let mut ancestry = self.own.ancestry.clone();
        peer.ancestry.iter().for_each(|(origin, parents)| ancestry.insert(origin, parents));
        let log_start_vector = self.store.drop_damaged_log().unwrap();
        match begin(MergeBase::Log) {
            Err(StorageError::Unfit(_)) if !ancestry.includes(&peer.checkpoint.vector, &log_start_vector) => {
                begin(MergeBase::State).unwrap()
            }
            Err(error) => panic!("{error}"),
            Ok(builder) => {
                assert!(
                    ancestry.includes(&peer.checkpoint.vector, &log_start_vector),
                    "what is in neither would be lost"
                );
                builder
            }
        }
    }

    /// Checks that all views of the store match the node, and that the log has the ops it should.
    pub(super) fn check(&self, installed: &InstalledState) {
        let store = &self.store;
        let own = &self.own;
        let snapshot = store.snapshot().unwrap();
        assert_eq!(*snapshot.vector(), own.checkpoint.vector);
        let held: Vec<_> = own.keys().into_iter().map(|(key, siblings)| (key.key.to_string(), siblings)).collect();
        assert_eq!(snapshot.keys("", None, 99).unwrap(), held);
        for key in KEYS {
            let siblings = own.states.get(key).cloned().unwrap_or_default();
            assert_eq!((&store.siblings(key).unwrap(), &snapshot.siblings(key).unwrap()), (&siblings, &siblings));
        }
        let conflicts: Vec<_> = held.into_iter().filter(|(_, siblings)| siblings.len() > 1).collect();
        assert_eq!(snapshot.conflicts("", None, 99).unwrap(), conflicts);
        // The log has all later ops without a gap, and each earlier one that the log start vector does not cover.
        assert_eq!(store.log_start(), installed.checkpoint.position);
        let since = store.ops_after(0, ALL).unwrap();
        let positions = installed.checkpoint.position + 1..=own.checkpoint.position;
        assert!(since.iter().map(|op| op.position).eq(positions));
        let ops = &own.log;
        let ancestry = &own.ancestry;
        for op in ops.iter().filter(|op| !ancestry.covers(&installed.log_start_vector, op.dot)) {
            let found = store.ops(&[range(op.dot.origin, op.dot.counter, op.dot.counter)], ALL).unwrap();
            assert_eq!(found.len(), 1, "{} is gone", op.dot);
            assert_eq!(*found[0].bytes, format::op::encode(op));
        }
        let size = store.log_size().unwrap();
        let origins: BTreeSet<Origin> = ops.iter().map(|op| op.dot.origin).collect();
        let all: Vec<_> = origins.into_iter().map(|origin| range(origin, 1, u64::MAX)).collect();
        assert_eq!(store.ops(&all, ALL).unwrap().len() as u64, size.ops);
        assert_eq!(store.op_bytes(&all).unwrap(), size.bytes);
    }

    pub(super) fn reopen(&mut self, installed: &InstalledState) {
        self.store.reopen();
        let recovered = &self.store.recovered;
        assert_eq!(recovered.checkpoint, self.own.checkpoint);
        assert_eq!(
            (&recovered.ancestry, &recovered.log_start_vector),
            (&self.own.ancestry, &installed.log_start_vector)
        );
    }
}
