//! A replica with a disk in memory. Nothing is committed or sent unless the test asks for it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::{Dot, VersionVector};
use causeway_protocol::replica::{
    Append, Effect, Input, KeyUpdate, MonoMs, Now, Op, PeerState, Push, Recovered, Replica, ReplicaOptions, RequestId,
    Seed, Write,
};
use causeway_protocol::types::{
    BlockCounts, CollectionType, ElementRecords, Key, KeyStates, Name, NameRange, RecordCursor, ResetNeed, Siblings,
    StringChunk, StringDigest, Unreadable, Value,
};

use crate::builders::{at, peer_state, push};

/// The records on a disk. Only one key can have elements.
#[derive(Clone, Default)]
pub(crate) struct Records {
    pub(crate) keys: BTreeMap<Key, Siblings>,
    pub(crate) elements: BTreeMap<Name, Siblings>,
    /// How many records all reads of ranges have returned.
    pub(crate) walked: Cell<usize>,
}

impl Records {
    pub(crate) fn of(&self, key: &str) -> Siblings {
        self.keys.get(key).cloned().unwrap_or_default()
    }

    fn update(&mut self, update: KeyUpdate) {
        self.keys.insert(update.key, update.siblings);
        self.keys.retain(|_, record| !record.is_empty());
        for delete in update.bulk_deletes {
            for (name, record) in &mut self.elements {
                *record = delete.mask.apply(name, record.clone());
            }
        }
        self.elements.extend(update.elements.into_iter().map(|change| (change.name, change.after)));
        self.elements.retain(|_, record| !record.is_empty());
    }
}

impl KeyStates for Records {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.of(key))
    }

    /// Like a real store, this leaves out large strings.
    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        let record = self.of(key);
        let mut siblings = record.as_slice().to_vec();
        for sibling in siblings.iter_mut().filter(|sibling| sibling.value.large_bytes().is_some()) {
            sibling.value = Value::NotLoaded;
        }
        Ok(record.with(siblings))
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        Ok(self.of(key).get(dot).and_then(|sibling| sibling.value.large_bytes()).map(StringDigest::of))
    }

    fn element(&self, _: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.elements.get(name).cloned().unwrap_or_default())
    }

    fn elements(&self, _: &str, range: &NameRange) -> ElementRecords<'_> {
        let selected = range.select(&self.elements).inspect(|_| self.walked.set(self.walked.get() + 1));
        Box::new(selected.map(|(name, record)| Ok((name.clone(), record.clone()))))
    }

    fn string_chunk(&self, key: &str, dot: Dot, _: Range<usize>) -> Result<StringChunk, Unreadable> {
        StringChunk::whole(self, key, dot)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.element(key, name)
    }

    fn cursor(&self, _: &str, _: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        None
    }

    fn read_ahead(&self, _: &str, _: &NameRange, _: usize) {}

    fn mask_count(&self, _: &str) -> usize {
        0
    }

    fn block_counts(&self, _: &str, _: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        Ok(None)
    }

    fn elements_with(&self, _: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        self.elements(key, &NameRange::of(kind))
    }
}

/// A copy of a node's disk, like a backup.
#[derive(Clone, Default)]
pub(crate) struct DiskImage {
    pub(crate) records: Records,
    pub(crate) log: Vec<Arc<Op>>,
    pub(crate) recovered: Recovered,
}

pub(crate) struct TestNode {
    pub(crate) replica: Replica,
    pub(crate) options: ReplicaOptions,
    pub(crate) boot: u64,
    pub(crate) now: Now,
    /// The ops that are appended but not durable.
    pub(crate) staged: Vec<Append>,
    pub(crate) records: Records,
    pub(crate) log: Vec<Arc<Op>>,
    pub(crate) recovered: Recovered,
}

impl TestNode {
    pub(crate) fn new(options: ReplicaOptions, boot: u64) -> Self {
        Self::on(DiskImage::default(), options, boot)
    }

    pub(crate) fn on(DiskImage { records, log, recovered }: DiskImage, options: ReplicaOptions, boot: u64) -> Self {
        let replica = Replica::new(options.clone(), Seed { boot, random: boot }, recovered.clone());
        Self { replica, options, boot, now: at(1_000), staged: Vec::new(), records, log, recovered }
    }

    pub(crate) fn image(&self) -> DiskImage {
        DiskImage { records: self.records.clone(), log: self.log.clone(), recovered: self.recovered.clone() }
    }

    /// Puts a copy in the place of the disk. A restart must follow.
    pub(crate) fn replace_disk(&mut self, image: DiskImage) {
        DiskImage { records: self.records, log: self.log, recovered: self.recovered } = image;
    }

    /// Loses the staged ops, and starts from the disk.
    pub(crate) fn restart(&mut self) {
        self.boot += 1;
        let seed = Seed { boot: self.boot, random: self.boot };
        self.replica = Replica::new(self.options.clone(), seed, self.recovered.clone());
        self.staged.clear();
    }

    /// Lets time pass on both clocks.
    pub(crate) fn after(&mut self, ms: u64) -> &mut Self {
        self.now = Now { mono: MonoMs(self.now.mono.0 + ms), wall: self.now.wall.plus(ms) };
        self
    }

    /// Gives the replica an input, and stages its appends. Returns all effects.
    pub(crate) fn feed(&mut self, input: Input) -> Vec<Effect> {
        let effects = self.replica.handle(self.now, input, &self.records);
        for effect in &effects {
            if let Effect::Append(append) = effect {
                self.staged.push(append.clone());
            }
        }
        effects
    }

    /// Makes the staged ops durable, and tells the replica.
    pub(crate) fn persist(&mut self) -> Vec<Effect> {
        if self.staged.is_empty() {
            return Vec::new();
        }
        self.recovered.checkpoint = self.replica.checkpoint();
        for Append { position, op, states } in self.staged.drain(..) {
            self.recovered.ancestry.insert(op.dot.origin, &op.parents);
            self.recovered.keyed.record(position, &op);
            states.into_iter().for_each(|update| self.records.update(update));
            self.log.push(op);
        }
        self.feed(Input::Persisted { through: self.recovered.checkpoint.position })
    }

    /// Feeds an input, and persists until nothing is staged.
    pub(crate) fn process(&mut self, input: Input) -> Vec<Effect> {
        let mut effects = self.feed(input);
        while !self.staged.is_empty() {
            effects.extend(self.persist());
        }
        effects
    }

    /// Returns the op of a write that must succeed, once it is durable.
    pub(crate) fn write(&mut self, write: Write) -> Arc<Op> {
        for effect in self.process(Input::Write { request: RequestId(0), write }) {
            if let Effect::Written { outcome, .. } = effect {
                outcome.unwrap();
            }
        }
        self.log.last().unwrap().clone()
    }

    pub(crate) fn hear(&mut self, push: Push) -> Vec<Effect> {
        self.feed(Input::Push { request: RequestId(0), push })
    }

    /// Gets all ops of a peer with its clock, and makes them durable.
    pub(crate) fn receive(&mut self, peer: &Self) -> Vec<Effect> {
        let (vector, clock) = (peer.vector(), Some(peer.now.wall));
        let sender = PeerState { vector, clock, ..peer_state(peer.options.node, peer.boot, 1, &[]) };
        self.process(Input::Push { request: RequestId(0), push: push(sender, peer.log.clone()) })
    }

    /// Returns the ops that are visible.
    pub(crate) fn vector(&self) -> VersionVector {
        self.replica.view().vector
    }
}
