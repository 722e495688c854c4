//! A real replica on a real store. Nothing is committed or sent unless the test asks for it.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format;
use causeway_protocol::replica::{
    Append, Effect, Input, MonoMs, Now, Op, PeerState, Push, Replica, ReplicaOptions, RequestId, Seed, Write,
};
use causeway_protocol::types::{
    Address, BlockCounts, CollectionType, ElementRecords, Keyspace, KeyspaceLimits, RecordCursor, ResetNeed,
    StringChunk, StringDigest, Unreadable,
};

use super::*;

pub(super) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 20, op_keys: 10, op_bytes: 32 << 20 };

pub(super) struct StoredNode {
    pub(super) store: DiskStorage,
    pub(super) replica: Replica,
    pub(super) now: Now,
    pub(super) staged: Vec<Append>,
    /// This node's own ops that the other node lacks.
    pub(super) unsent: Vec<Arc<Op>>,
    options: ReplicaOptions,
    pub(super) directory: OnDisk,
}

/// Returns the options of one of two nodes.
pub(super) fn options(id: u32) -> ReplicaOptions {
    ReplicaOptions::new("causeway", NodeId(id), vec![Some(NodeId(1 - id))])
}

impl StoredNode {
    pub(super) fn open(directory: OnDisk, options: ReplicaOptions, boot: u64) -> Self {
        let (store, recovered) = directory.open();
        let replica = Replica::new(options.clone(), Seed { boot, random: boot }, recovered);
        let now = Now { mono: MonoMs(0), wall: WallMs(1_700_000_000_000) };
        Self { store, replica, now, staged: Vec::new(), unsent: Vec::new(), options, directory }
    }

    pub(super) fn restarted(mut self, boot: u64) -> Self {
        self.settle();
        drop(self.store);
        Self { unsent: self.unsent, now: self.now, ..Self::open(self.directory, self.options, boot) }
    }

    /// Stores the elements as format 8 did: tombstones lie among the values, and there is no reset index. Restart the node afterwards.
    pub(super) fn rewrite_in_format_8(&self) {
        const TOMBSTONES: u8 = 0x90;
        self.finish_gc_passes();
        let keys = keys(&self.store);
        let engine = keys.engine();
        let write = engine.begin_write();
        for stored in engine.range(&write.before, record::elements_range()) {
            let (key, value) = stored.unwrap();
            let prefix = record::element_prefix(&key).unwrap();
            let (area, address) = key[prefix.len()..].split_first().unwrap();
            if *area == TOMBSTONES {
                write.put(&[prefix, address].concat(), Some(&value));
            }
            if *area >= TOMBSTONES {
                write.put(&key, None);
            }
        }
        write.put(&RecordKey::Layout.encode(), None);
        engine.seal(&self.store.commits.lock().checkpoint);
        wait_for_flush(&self.store);
    }

    /// Gives the replica an input, and stages its appends. Returns the other effects.
    pub(super) fn feed(&mut self, input: Input) -> Vec<Effect> {
        let mut others = Vec::new();
        for effect in self.replica.handle(self.now, input, &self.store) {
            match effect {
                Effect::Append(append) => {
                    self.unsent.extend(Some(append.op.clone()).filter(|op| op.dot.origin.node == self.options.node));
                    self.staged.push(append);
                }
                other => others.push(other),
            }
        }
        others
    }

    /// Returns the write that the commands make, and how many stored records they have read in ranges.
    pub(super) fn run(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) -> (Write, usize) {
        let stored = CountingStore(&self.store, Cell::new(0));
        let state = self.replica.staged_state(self.now);
        let records = state.over(&stored);
        let mut keys = Keyspace::new(&records, LIMITS, state.cluster_time).for_op(state.op());
        commands(&mut keys);
        (Write::new(keys.into_changes().unwrap()), stored.1.get())
    }

    /// Stages the write of the commands. Returns how many stored records they have read in ranges.
    pub(super) fn stage(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) -> usize {
        let (write, read) = self.run(commands);
        if !write.is_empty() {
            self.feed(Input::Write { request: RequestId(1), write });
        }
        read
    }

    pub(super) fn transact(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) {
        self.stage(commands);
        self.settle();
    }

    /// Commits the staged ops without telling the replica, so its overlay still has them.
    pub(super) fn commit(&mut self) {
        if !self.staged.is_empty() {
            self.store.commit(&self.staged.drain(..).into(), &self.replica.checkpoint()).unwrap();
        }
    }

    /// Commits, and tells the replica.
    pub(super) fn persist(&mut self) -> Vec<Effect> {
        self.commit();
        self.feed(Input::Persisted { through: self.replica.checkpoint().position })
    }

    /// Does all commits and all deferred work.
    pub(super) fn settle(&mut self) {
        self.persist();
        while !self.staged.is_empty() || self.replica.has_deferred_work() {
            self.feed(Input::Resume);
            self.persist();
        }
    }

    pub(super) fn finish_gc_passes(&self) {
        while self.store.gc_passes() > 0 {
            self.store.run_gc_round().unwrap();
        }
    }

    /// Returns the input that gives the other node the unsent ops.
    pub(super) fn push(&mut self) -> Input {
        let sender = PeerState::new(self.options.node, 0, 1, self.replica.view().vector);
        let cluster = self.options.cluster.clone();
        let ops = std::mem::take(&mut self.unsent);
        Input::Push { request: RequestId(2), push: Push { cluster, to: None, sender, ops, echo: None } }
    }

    pub(super) fn push_to(&mut self, peer: &mut Self) {
        self.settle();
        peer.feed(self.push());
    }

    pub(super) fn state(&mut self) -> (TransferredState, Vec<(Address, Siblings)>) {
        self.settle();
        let view = self.replica.view();
        let chunk = self.store.snapshot().unwrap().chunk(None, ALL).unwrap();
        let records = chunk.keys.into_iter().map(|(address, it)| (address, format::siblings::decode(&it).unwrap()));
        (TransferredState { vector: view.vector, ancestry: Ancestry::clone(&view.ancestry) }, records.collect())
    }

    pub(super) fn transfer_to(&mut self, peer: &mut Self) {
        peer.settle();
        let (state, records) = self.state();
        let mut builder = peer.store.begin_state_transfer(state, MergeBase::State).unwrap();
        builder.put(records, None).unwrap();
        peer.feed(Input::Installed(peer.store.install(builder).unwrap().into()));
        self.unsent.clear();
    }
}

/// Counts the records that are read in ranges.
struct CountingStore<'a>(&'a DiskStorage, Cell<usize>);

impl KeyStates for CountingStore<'_> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.0.siblings(key)
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        self.0.block_counts(key, kind)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.0.element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        Box::new(self.0.elements(key, range).inspect(|_| self.1.update(|count| count + 1)))
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.0.siblings_in_line(key)
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        self.0.digest(key, dot)
    }

    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable> {
        self.0.string_chunk(key, dot, range)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.0.element_with_value(key, name)
    }

    fn read_ahead(&self, key: &str, range: &NameRange, records: usize) {
        self.0.read_ahead(key, range, records);
    }

    fn mask_count(&self, key: &str) -> usize {
        self.0.mask_count(key)
    }

    fn cursor(&self, _: &str, _: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        None
    }

    fn elements_with(&self, _: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        self.elements(key, &NameRange::of(kind))
    }
}
