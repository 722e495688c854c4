//! Ranks by block counts, with real replicas on real stores that have tiny blocks.

mod costs;
mod hidden;
mod model;

use std::cell::Cell;

use causeway_protocol::causality::WallMs;
use causeway_protocol::format;
use causeway_protocol::replica::{
    Append, Effect, Input, MonoMs, Now, Op, Protocol, Push, Replica, ReplicaOptions, RequestId, Seed, Statement, Write,
};
use causeway_protocol::types::CollectionType::{List, SortedSet};
use causeway_protocol::types::{Address, Element, End, Keyspace, KeyspaceLimits, Score, Span};

use super::elements::CountingStore;
use super::*;

const KEY: &str = "k";
const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 20, op_keys: 10, op_bytes: 32 << 20 };

struct RankingNode {
    store: DiskStorage,
    replica: Replica,
    id: u32,
    now: Now,
    staged: Vec<Append>,
    /// Its own ops that the other node lacks.
    unsent: Vec<Arc<Op>>,
    directory: OnDisk,
}

fn score(number: impl Into<f64>) -> Score {
    Score::new(number.into()).unwrap()
}

impl RankingNode {
    fn new(id: u32) -> Self {
        Self::open(OnDisk::new(), id, id.into())
    }

    fn open(directory: OnDisk, id: u32, boot: u64) -> Self {
        let disk = DiskOptions { write_buffer_bytes: 256 << 10, block_elements: 8, ..DiskOptions::default() };
        let (store, recovered) = DiskStorage::open_with(&path(&directory), &identity(), disk).unwrap();
        let mut options = ReplicaOptions::new("causeway", NodeId(id), vec![Some(NodeId(1 - id))]);
        options.removal_budgets.small.elements = 40;
        options.max_trimmed_elements = 4;
        let replica = Replica::new(options, Seed { boot, random: boot }, recovered);
        // The lives that two nodes begin differ.
        let now = Now { mono: MonoMs(0), wall: WallMs(1_700_000_000_000 + u64::from(id)) };
        Self { store, replica, id, now, staged: Vec::new(), unsent: Vec::new(), directory }
    }

    fn restarted(mut self, boot: u64) -> Self {
        self.settle();
        drop(self.store);
        Self { unsent: self.unsent, now: self.now, ..Self::open(self.directory, self.id, boot) }
    }

    fn feed(&mut self, input: Input) {
        for effect in self.replica.handle(self.now, input, &self.store) {
            if let Effect::Append(append) = effect {
                self.unsent.extend(Some(append.op.clone()).filter(|op| op.dot.origin.node.0 == self.id));
                self.staged.push(append);
            }
        }
    }

    /// Returns how many stored records the commands have read in ranges.
    fn stage(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) -> usize {
        let stored = CountingStore(&self.store, Cell::new(0));
        let state = self.replica.staged_state(self.now);
        let records = state.over(&stored);
        let mut keys = Keyspace::new(&records, LIMITS, state.cluster_time).for_op(state.op());
        commands(&mut keys);
        let write = Write::new(keys.into_changes().unwrap());
        let read = stored.1.get();
        if !write.is_empty() {
            self.feed(Input::Write { request: RequestId(1), write });
        }
        read
    }

    /// The overlay keeps the ops, as it does until the replica hears of a commit.
    fn commit(&mut self) {
        if !self.staged.is_empty() {
            self.store.commit(&self.staged.drain(..).into(), &self.replica.checkpoint()).unwrap();
        }
    }

    fn settle(&mut self) {
        loop {
            self.commit();
            self.feed(Input::Persisted { through: self.replica.checkpoint().position });
            if self.staged.is_empty() && !self.replica.has_deferred_work() {
                return;
            }
            self.feed(Input::Resume);
        }
    }

    fn sweep_all(&self) {
        while self.store.sweeps() > 0 {
            self.store.sweep().unwrap();
        }
    }

    fn push_to(&mut self, peer: &mut Self) {
        self.settle();
        let sender = Statement {
            node: NodeId(self.id),
            boot: 0,
            number: 1,
            vector: self.replica.view().vector,
            protocol: Protocol::OWN,
            wants_state: false,
            is_full: false,
            clock: None,
        };
        let ops = std::mem::take(&mut self.unsent);
        let push = Push { cluster: "causeway".into(), to: None, sender, ops, echo: None };
        peer.feed(Input::Push { request: RequestId(2), push });
    }

    fn state(&mut self) -> (PeerState, Vec<(Address, Siblings)>) {
        self.settle();
        let view = self.replica.view();
        let chunk = self.store.snapshot().unwrap().chunk(None, ALL).unwrap();
        let records = chunk.keys.into_iter().map(|(address, it)| (address, format::siblings::decode(&it).unwrap()));
        (PeerState { vector: view.vector, ancestry: Ancestry::clone(&view.ancestry) }, records.collect())
    }

    fn transfer_to(&mut self, peer: &mut Self) {
        peer.settle();
        let (state, records) = self.state();
        let mut builder = peer.store.begin_state_transfer(state, MergeBase::State).unwrap();
        builder.put(records, None).unwrap();
        peer.feed(Input::Installed(peer.store.install(builder).unwrap().into()));
        self.unsent.clear();
    }
}
