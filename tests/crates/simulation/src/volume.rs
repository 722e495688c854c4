//! Volumes: the contents of a node's disk in the real formats, and what a crash leaves of an unfinished commit. The log
//! is trimmed in sections. A state transfer builds the merged state next to the current one, which it then replaces.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::{Ancestry, Dot, NodeId, Origin, VersionVector};
use causeway_protocol::format;
use causeway_protocol::format::state_transfer::StateHead;
use causeway_protocol::replica::{
    Append, Checkpoint, IncomingState, InstalledState, KeptBytes, OpRange, Recovered, TransferredState, View,
};
use causeway_protocol::types::{
    Address, BlockCounts, Change, CollectionType, ElementRecords, Key, KeyStates, Name, NameRange, ReapTime,
    RecordCursor, ResetNeed, Siblings, StringChunk, StringDigest, Unreadable,
};

use crate::Micros;
use crate::records::RecordStore;

/// How many commits form a section of the log.
const SECTION_COMMITS: usize = 3;

/// The records on a disk. A clone of it is a backup.
#[derive(Clone, Debug, Default)]
pub struct Volume {
    records: RecordStore,
    log: BTreeMap<Dot, (u64, Arc<[u8]>)>,
    /// The sections of the log, oldest first. Commits are appended to the last.
    sections: VecDeque<Section>,
    commits: usize,
    /// The ops that the log no longer contains.
    log_start_vector: VersionVector,
    parents: BTreeMap<Origin, Vec<u8>>,
    checkpoint: Option<Vec<u8>>,
}

/// A part of the log, which is trimmed as a whole.
#[derive(Clone, Debug)]
pub struct Section {
    /// The position of its last op.
    pub last: u64,
    /// The version vector at its end.
    pub vector: VersionVector,
    /// When its last commit was written.
    pub ended: Micros,
}

/// Ops and a checkpoint on their way to the disk.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The position of its last op.
    pub through: u64,
    pub skips_sync: bool,
    appends: Vec<Append>,
    checkpoint: Checkpoint,
}

impl Commit {
    pub fn new(appends: Vec<Append>, checkpoint: Checkpoint) -> Self {
        Self { through: checkpoint.position, skips_sync: false, appends, checkpoint }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.appends.iter().flat_map(|append| &append.op.entries).map(|entry| &entry.key)
    }

    /// Its first record, as it is encoded on disk.
    pub fn record(&self) -> Vec<u8> {
        let first = self.appends.first().map(|append| format::op::encode(&append.op));
        first.unwrap_or_else(|| format::checkpoint::encode(&self.checkpoint))
    }
}

impl Volume {
    /// Writes a commit atomically.
    pub fn apply(&mut self, commit: &Commit, now: Micros) {
        for Append { position, op, states } in &commit.appends {
            self.log.insert(op.dot, (*position, format::op::encode(op).into()));
            if !op.parents.is_empty() {
                self.parents.insert(op.dot.origin, format::ancestry::encode(&op.parents));
            }
            states.iter().for_each(|update| self.records.update(update));
        }
        self.checkpoint = Some(format::checkpoint::encode(&commit.checkpoint));
        let Checkpoint { vector, position, .. } = commit.checkpoint.clone();
        if self.commits > 0 && self.commits < SECTION_COMMITS {
            self.sections.pop_back();
        } else {
            self.commits = 0;
        }
        self.commits += 1;
        self.sections.push_back(Section { last: position, vector, ended: now });
    }

    /// Reads everything that a node needs to start.
    pub fn recover(&self) -> Recovered {
        let mut recovered = Recovered {
            checkpoint: self.checkpoint(),
            ancestry: self.ancestry(),
            log_start_vector: self.log_start_vector.clone(),
            ..Recovered::default()
        };
        for (position, _, bytes) in self.log_after(0) {
            recovered.keyed.record(position, &format::op::decode(bytes).expect("as it was encoded"));
        }
        recovered
    }

    pub fn vector(&self) -> VersionVector {
        self.checkpoint().vector
    }

    pub fn checkpoint(&self) -> Checkpoint {
        let bytes = self.checkpoint.as_ref();
        bytes.map_or_else(Checkpoint::default, |bytes| format::checkpoint::decode(bytes).expect("as it was encoded"))
    }

    pub fn has_op(&self, dot: Dot) -> bool {
        self.ancestry().covers(&self.vector(), dot)
    }

    fn ancestry(&self) -> Ancestry {
        let mut ancestry = Ancestry::new();
        for (origin, bytes) in &self.parents {
            ancestry.insert(*origin, &format::ancestry::decode(*origin, bytes).expect("as it was encoded"));
        }
        ancestry
    }

    /// Keys that have a record, with their siblings.
    pub fn states(&self) -> impl Iterator<Item = (&Key, &Siblings)> {
        self.records.keys()
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns a change for each key that `node` is due to reap. The change names the elements that are garbage.
    pub fn due_reaps(&self, view: &View, node: NodeId) -> Vec<(Key, Change)> {
        let Some(horizon) = view.reap_horizon else { return Vec::new() };
        let due = view.due_reap_times(node);
        let is_due =
            |it: ReapTime| due.iter().any(|last| (last.kind, last.writer) == (it.kind, it.writer) && it.at <= last.at);
        let reaping = |(key, siblings): (&Key, &Siblings)| {
            let garbage = siblings.garbage(horizon);
            let elements = self.elements(key, &NameRange::all()).flatten();
            let names = elements.filter(|(name, record)| garbage.has(name, record)).map(|(name, _)| name);
            (key.clone(), Change::ReapExpired(names.collect()))
        };
        self.states().filter(|(_, siblings)| siblings.summary().reap_time.is_some_and(is_due)).map(reaping).collect()
    }

    /// Returns a change for each key that has a spent tombstone. The change names all elements of the key, and the replica must
    /// reap only the spent ones.
    pub fn spent_tombstones(&self, view: &View) -> Vec<(Key, Change)> {
        let Some(stable) = &view.stable_ops else { return Vec::new() };
        let has_spent = |record: &Siblings| record.iter().any(|sibling| stable.is_spent(record, sibling));
        let reaping = |(key, siblings): (&Key, &Siblings)| {
            let (names, records): (Vec<_>, Vec<_>) = self.elements(key, &NameRange::all()).flatten().unzip();
            (has_spent(siblings) || records.iter().any(has_spent)).then(|| (key.clone(), Change::ReapSpent(names)))
        };
        self.states().filter_map(reaping).collect()
    }

    /// Encoded ops of these ranges in log order, at most `limit`. Trimmed ops are left out, but there must be no gap
    /// between the others.
    pub fn ops(&self, ranges: &[OpRange], limit: usize) -> Vec<(Dot, Arc<[u8]>)> {
        let in_range = |range: &OpRange| self.log.range(range.origin.dot(range.first)..=range.origin.dot(range.last));
        let mut found: Vec<_> = ranges.iter().filter(|range| range.first <= range.last).flat_map(in_range).collect();
        let is_gap = |(one, other): (&Dot, &Dot)| one.origin == other.origin && one.counter + 1 != other.counter;
        let gap = found.windows(2).find(|pair| is_gap((pair[0].0, pair[1].0)));
        assert!(gap.is_none(), "the log has a gap where ops are wanted: {gap:?}");
        found.sort_by_key(|(_, (position, _))| *position);
        found.into_iter().take(limit).map(|(dot, (_, bytes))| (*dot, bytes.clone())).collect()
    }

    /// Whether the log has all ops of these ranges.
    pub fn has(&self, ranges: &[OpRange]) -> bool {
        let mut dots =
            ranges.iter().flat_map(|range| (range.first..=range.last).map(|counter| range.origin.dot(counter)));
        dots.all(|dot| self.log.contains_key(&dot))
    }

    /// The ops after a position, in log order.
    fn log_after(&self, position: u64) -> Vec<(u64, Dot, &Arc<[u8]>)> {
        let behind = self.log.iter().filter(|(_, (at, _))| *at > position);
        let mut found: Vec<_> = behind.map(|(dot, (at, bytes))| (*at, *dot, bytes)).collect();
        found.sort_unstable_by_key(|(at, ..)| *at);
        found
    }

    /// The sections that can be trimmed, oldest first.
    pub fn closed_sections(&self) -> impl Iterator<Item = &Section> {
        let open = usize::from(self.commits > 0);
        self.sections.iter().take(self.sections.len() - open)
    }

    pub fn is_trimmed(&self) -> bool {
        !self.log_start_vector.is_empty()
    }

    /// Drops the sections that end at or before a position. Returns the new log start, and when the last dropped section was
    /// written.
    pub fn trim(&mut self, through: u64) -> (VersionVector, Option<Micros>) {
        let ancestry = self.ancestry();
        let gone = self.closed_sections().take_while(|section| section.last <= through).count();
        let gone: Vec<Section> = self.sections.drain(..gone).collect();
        if let Some(last) = gone.last() {
            self.log.retain(|_, (position, _)| *position > last.last);
            ancestry.join(&mut self.log_start_vector, &last.vector);
        }
        (self.log_start_vector.clone(), gone.last().map(|section| section.ended))
    }

    /// The head of this state, which a state transfer sends first.
    pub fn head(&self) -> StateHead {
        StateHead { vector: self.vector(), ancestry: self.ancestry(), keys: self.states().count() as u64 }
    }

    /// Up to `limit` encoded records after an address, and whether these are the last.
    pub fn chunk(&self, after: Option<&Address>, limit: usize) -> (Vec<(Address, Vec<u8>)>, bool) {
        let behind = self.records.after(after);
        let is_last = behind.len() <= limit;
        let chunk =
            behind.into_iter().take(limit).map(|(address, held)| (address, format::siblings::encode(&held.unpacked())));
        (chunk.collect(), is_last)
    }

    /// Replaces the state with the merged one, after it applied the rest of the log. This is atomic.
    pub fn install(&mut self, mut builder: StateBuilder) -> InstalledState {
        builder.replay_log(self);
        let own = self.checkpoint();
        assert_eq!(builder.incoming.position(), own.position, "a commit ran during the installation of a state");
        let installed =
            builder.incoming.installed(&own, &self.log_start_vector).expect("the log has all that came since it began");
        self.records = builder.records;
        self.parents = installed.ancestry.iter().map(|(of, parents)| (of, format::ancestry::encode(parents))).collect();
        self.checkpoint = Some(format::checkpoint::encode(&installed.checkpoint));
        self.log_start_vector = installed.log_start_vector.clone();
        // The next commit opens a new section.
        self.commits = 0;
        installed
    }
}

impl KeyStates for Volume {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.records.siblings(key)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.records.element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        self.records.elements(key, range)
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.records.siblings_in_line(key)
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        self.records.digest(key, dot)
    }

    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable> {
        self.records.string_chunk(key, dot, range)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.records.element_with_value(key, name)
    }

    fn cursor(&self, key: &str, range: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        self.records.cursor(key, range)
    }

    fn read_ahead(&self, key: &str, range: &NameRange, records: usize) {
        self.records.read_ahead(key, range, records);
    }

    fn mask_count(&self, key: &str) -> usize {
        self.records.mask_count(key)
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        self.records.block_counts(key, kind)
    }

    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        self.records.elements_with(need, key, kind)
    }
}

/// The merge of a peer's state with the volume's own, built next to the current state.
pub struct StateBuilder {
    /// The volume's records when the merge began.
    own: RecordStore,
    records: RecordStore,
    incoming: IncomingState,
}

impl StateBuilder {
    /// Begins to merge a peer's state into the volume's current one.
    pub fn begin(volume: &Volume, peer: TransferredState) -> Self {
        let Checkpoint { vector, position, .. } = volume.checkpoint();
        let incoming = IncomingState::new(&vector, position, volume.ancestry(), peer);
        Self { own: volume.records.clone(), records: RecordStore::default(), incoming }
    }

    /// The merge needs the log after this position.
    pub fn position(&self) -> u64 {
        self.incoming.position()
    }

    /// Merges the peer's next records: all that it has up to `through`. `None` means that these are its last.
    pub fn put(&mut self, records: Vec<(Address, Siblings)>, through: Option<&Address>) {
        self.incoming.check(&records, through).expect("chunks are taken in order");
        let own = self.own.after(self.incoming.through()).into_iter();
        let own = own.take_while(|(address, _)| through.is_none_or(|through| address <= through)).map(Ok);
        let built = &mut self.records;
        let Ok(()) = self.incoming.merge::<Infallible>(own, records, through, |address, siblings| {
            built.put(&address.key, address.element.as_ref(), &siblings);
            Ok(())
        });
    }

    /// Applies the ops that were logged since the merge began.
    pub fn replay_log(&mut self, volume: &Volume) {
        self.incoming.check_whole().expect("chunks are taken up to the last");
        for (position, _, bytes) in volume.log_after(self.incoming.position()) {
            let op = format::op::decode(bytes).expect("as it was encoded");
            for entry in &op.entries {
                let update =
                    self.incoming.apply(position, &op, entry, &self.records, &mut KeptBytes::at_most(usize::MAX));
                self.records.update(&update.expect("nothing damages simulated records"));
            }
            self.incoming.advance(&op);
        }
        self.incoming.reached(volume.checkpoint().position);
    }
}
