//! The states of the model: nodes write, receive ops, lose unsynced writes, and come back from old copies.
//!
//! Vectors, ancestry, contexts, siblings and ops are the product's own types. The rules around them (which op can be
//! delivered, its dependencies, the current incarnation) are stated here a second time, as briefly as possible. Each
//! state also has plain sets of ops that the product knows nothing of: `truth` judges by them.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use causeway_protocol::causality::{
    Ancestry, CausalContext, Dot, Hlc, Incarnation, NodeId, Origin, VersionVector, WallMs,
};
use causeway_protocol::replica::Op;
use causeway_protocol::types::{Entry, Expiry, LegacyValue, Sibling, Siblings, Ttl, Value};

use crate::{Bounds, Change, Variant};

/// A set of ops, as indices into [`State::ops`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct OpSet(u16);

impl OpSet {
    pub(crate) fn with(self, id: usize) -> Self {
        Self(self.0 | 1 << id)
    }

    pub(crate) fn has(self, id: usize) -> bool {
        self.0 & 1 << id != 0
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) fn includes(self, other: Self) -> bool {
        other.without(self) == Self::default()
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        (0..u16::BITS as usize).filter(move |id| self.has(*id))
    }
}

/// An op, with the truth about it.
#[derive(Debug, PartialEq)]
pub(crate) struct Accepted {
    pub(crate) op: Op,
    /// The change of its first key.
    pub(crate) change: Change,
    /// The process that accepted it.
    pub(crate) process: usize,
    /// All ops that its node's log had before it.
    pub(crate) before: OpSet,
    /// All ops that its client had seen. For a write without a context: all that its node held. For an add: the ops
    /// of its origin. For a touch: none.
    pub(crate) seen: OpSet,
}

/// The contents of a volume.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct VolumeContents {
    /// The truth: the ops that were delivered.
    pub(crate) held: OpSet,
    pub(crate) vector: VersionVector,
    pub(crate) ancestry: Ancestry,
    pub(crate) keys: Vec<Siblings>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Process {
    /// Two processes have the same id if one was started on a copy of the other's volume.
    pub(crate) node: NodeId,
    /// The synced state: it is visible, and a crash does not lose it.
    pub(crate) durable: Arc<VolumeContents>,
    /// The synced state with the unsynced writes.
    pub(crate) staged: Arc<VolumeContents>,
    /// Unsynced writes. If the write carried a context: also the client that waits for the answer.
    pub(crate) waiting: Vec<(usize, Option<usize>)>,
    /// The current incarnation; `None` before the first write since the start.
    pub(crate) origin: Option<Origin>,
    /// Entries of other nodes that changed since this origin's last op.
    pub(crate) changed: BTreeMap<Origin, u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Client {
    pub(crate) context: CausalContext,
    /// The truth: which ops a state must include to serve the client, and which ops the client has seen.
    pub(crate) wait: OpSet,
    pub(crate) seen: OpSet,
}

/// How many events may still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct EventBudget {
    pub(crate) writes: usize,
    pub(crate) crashes: usize,
    pub(crate) restores: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct State {
    /// All ops ever accepted, in that order, including lost ones.
    pub(crate) ops: Vec<Arc<Accepted>>,
    pub(crate) processes: Vec<Process>,
    pub(crate) clients: Vec<Client>,
    /// A copied volume: its process, and what it holds.
    pub(crate) copy: Option<(usize, Arc<VolumeContents>)>,
    /// How many incarnations were ever opened.
    pub(crate) incarnations: u64,
    pub(crate) left: EventBudget,
}

impl VolumeContents {
    pub(crate) fn empty() -> Arc<Self> {
        Arc::new(Self { keys: vec![Siblings::default(); KEYS.len()], ..Self::default() })
    }

    /// The first dot that `op` still waits for, if any.
    pub(crate) fn first_missing(&self, op: &Op, variant: Variant) -> Option<Dot> {
        let previous = (op.dot.counter > 1).then(|| op.dot.origin.dot(op.dot.counter - 1));
        let deps = op.deps.iter().copied().filter(|_| variant != Variant::DependenciesAreIgnored);
        let mut wanted = previous.into_iter().chain(op.parents.iter().copied()).chain(deps);
        wanted.find(|dot| !self.ancestry.covers(&self.vector, *dot))
    }

    /// The entry of a touch. Clocks stand still and each touch asks for a shorter life, so only its stamp lets it win.
    fn touch(&self, key: usize, id: usize, variant: Variant) -> Entry {
        let siblings = &self.keys[key];
        let stamp = siblings.iter().map(|sibling| sibling.expiry.stamp.0).max().unwrap_or(0) + 1;
        let expiry = Expiry::new(Hlc(stamp), WallMs(0), Ttl::Millis(100 - id as u64));
        let (key, dots) = (KEYS[key].into(), siblings.dots().collect());
        if variant == Variant::RenewalWritesAgain {
            return Entry { expiry, ..Entry::new(key, siblings.latest().map(|old| old.value.clone()), dots) };
        }
        Entry { expiry, touches: dots, ..Entry::new(key, None, Vec::new()) }
    }

    fn add(&self, key: usize, id: usize, origin: Origin, variant: Variant) -> Entry {
        let is_own = |shard: &&Sibling| match variant {
            Variant::SumIsTakenOver => shard.dot.origin.node == origin.node,
            _ => shard.dot.origin == origin,
        };
        let own = || self.keys[key].iter().filter(is_own);
        let sum = amount(id)
            + own()
                .map(|shard| if let Value::Legacy(LegacyValue::CounterShard(sum)) = &shard.value { **sum } else { 0 })
                .sum::<i128>();
        Entry::new(
            KEYS[key].into(),
            Some(Value::Legacy(LegacyValue::CounterShard(Box::new(sum)))),
            own().map(|shard| shard.dot).collect(),
        )
    }

    /// Applies an op that has all its dependencies.
    pub(crate) fn deliver(&mut self, id: usize, op: &Op, variant: Variant) {
        self.held = self.held.with(id);
        self.ancestry.insert(op.dot.origin, &op.parents);
        if variant == Variant::FoldingDropsAllOlder && op.dot.counter == 1 {
            let others = self.vector.entries().filter(|dot| dot.origin.node != op.dot.origin.node);
            self.vector = others.chain([op.dot]).collect();
        } else {
            self.ancestry.advance(&mut self.vector, op.dot);
        }
        for entry in &op.entries {
            let siblings = &mut self.keys[key_index(&entry.key)];
            // Orders of arrival would multiply the states, and no property looks at them. So every op arrives as number
            // 0.
            siblings.apply_entry(op.dot, op.hlc, 0, entry, &mut []);
            *siblings = Siblings::new(siblings.iter().cloned().collect());
        }
    }
}

impl Process {
    pub(crate) fn new(node: NodeId, holding: Arc<VolumeContents>) -> Self {
        let staged = holding.clone();
        Self { node, durable: holding, staged, waiting: Vec::new(), origin: None, changed: BTreeMap::new() }
    }

    /// The process after a restart: it keeps its volume, and has no incarnation yet.
    pub(crate) fn restarted(&self, variant: Variant) -> Self {
        let mut process = Self::new(self.node, self.durable.clone());
        if variant == Variant::IncarnationSurvivesCrash {
            process.origin = self.origin.filter(|origin| self.durable.vector.get(*origin) > 0);
        }
        process
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.waiting.is_empty()
    }

    fn record(&mut self, dot: Dot) {
        // Without an incarnation, the next write names all entries anyway.
        if dot.origin.node != self.node && self.origin.is_some() {
            self.changed.insert(dot.origin, dot.counter);
        }
    }

    /// Receives an op from a peer. Requires that everything is synced: after an unsynced write, the op would be synced
    /// or lost with it. Receiving it before that write or after its sync gives the same states.
    pub(crate) fn deliver(&mut self, id: usize, op: &Op, variant: Variant) {
        Arc::make_mut(&mut self.durable).deliver(id, op, variant);
        self.staged = self.durable.clone();
        self.record(op.dot);
    }

    /// The dot, parents and dependencies of the next op. `name` is used if the op must open an incarnation.
    fn next_dot(&mut self, name: Incarnation) -> (Dot, Vec<Dot>, Vec<Dot>) {
        let vector = &self.staged.vector;
        let own: Vec<Dot> = vector.entries_of(self.node).collect();
        let (dot, parents) = match (self.origin, own.as_slice()) {
            (Some(origin), [last]) if last.origin == origin => (origin.dot(last.counter + 1), Vec::new()),
            _ => {
                let origin = Origin::new(self.node, name);
                self.origin = Some(origin);
                self.changed = vector.entries().map(|dot| (dot.origin, dot.counter)).collect();
                (origin.dot(1), own)
            }
        };
        let changed = std::mem::take(&mut self.changed).into_iter();
        let others = changed.filter(|(origin, counter)| origin.node != self.node && vector.get(*origin) == *counter);
        (dot, parents, others.map(|(origin, counter)| origin.dot(counter)).collect())
    }
}

impl State {
    /// Accepts a write and leaves it unsynced. Without a `client`, the write has no context.
    pub(crate) fn write(&mut self, process: usize, client: Option<usize>, shape: usize, bounds: &Bounds) {
        let id = self.ops.len();
        let name = bounds.names.of(self.incarnations + 1);
        let writer = &mut self.processes[process];
        let (before, held) = (writer.staged.held, writer.staged.clone());
        let (dot, parents, deps) = writer.next_dot(name);
        self.incarnations += u64::from(dot.counter == 1);
        let change = bounds.shapes[shape][0].1;
        let entries = bounds.shapes[shape].iter().map(|(key, change)| {
            let dots = held.keys[*key].iter().map(|sibling| sibling.dot);
            let replaces = match client {
                None => dots.collect(),
                Some(client) => {
                    let seen = &self.clients[client].context.seen;
                    dots.filter(|dot| seen.covers(*dot, &held.ancestry)).collect()
                }
            };
            match change {
                Change::Set => Entry::new(KEYS[*key].into(), Some("v".into()), replaces),
                Change::Delete => Entry::new(KEYS[*key].into(), None, replaces),
                Change::Touch => held.touch(*key, id, bounds.variant),
                Change::Add => held.add(*key, id, dot.origin, bounds.variant),
            }
        });
        let entries = entries.collect();
        let op = Op { parents, deps, ..Op::new(dot, Hlc(0), entries) };
        Arc::make_mut(&mut writer.staged).deliver(id, &op, bounds.variant);
        writer.waiting.push((id, client));
        let of_origin = before.iter().filter(|id| self.ops[*id].op.dot.origin == dot.origin);
        let seen = match change {
            Change::Set | Change::Delete => client.map_or(before, |client| self.clients[client].seen),
            Change::Touch => OpSet::default(),
            Change::Add => of_origin.fold(OpSet::default(), OpSet::with),
        };
        self.ops.push(Arc::new(Accepted { op, change, process, before, seen }));
        self.left.writes -= 1;
    }

    /// Syncs the writes of a process, and answers the clients that wait for them.
    pub(crate) fn sync(&mut self, process: usize, variant: Variant) {
        let process = &mut self.processes[process];
        process.durable = process.staged.clone();
        for (id, client) in std::mem::take(&mut process.waiting) {
            let Some(client) = client else { continue };
            let client = &mut self.clients[client];
            client.wait = client.wait.with(id);
            client.seen = client.seen.with(id);
            let context = std::mem::take(&mut client.context);
            client.context = match variant {
                Variant::TokenCoversVector => CausalContext::of_state(process.durable.vector.clone()),
                _ => context.after_write(self.ops[id].op.dot, &process.durable.ancestry),
            };
        }
    }

    /// Must be called before a write. If the process never wrote, swaps it to the first place after those that did, so
    /// that states which differ only in the names of nodes become one. Returns the new place.
    pub(crate) fn shift_writers(&mut self, process: usize) -> usize {
        let place = process.min(self.processes_that_wrote());
        if place < process {
            self.swap(place, process);
        }
        place
    }

    /// Sorts the processes that never wrote, because they differ only in their names.
    pub(crate) fn normalize(&mut self) {
        let wrote = self.processes_that_wrote();
        for end in (wrote + 1..self.processes.len()).rev() {
            for left in wrote..end {
                if self.processes[left].durable.held > self.processes[left + 1].durable.held {
                    self.swap(left, left + 1);
                }
            }
        }
    }

    fn swap(&mut self, left: usize, right: usize) {
        self.processes.swap(left, right);
        let (node, other) = (self.processes[left].node, self.processes[right].node);
        (self.processes[left].node, self.processes[right].node) = (other, node);
        if let Some((process, _)) = &mut self.copy {
            *process = match *process {
                process if process == left => right,
                process if process == right => left,
                process => process,
            };
        }
    }

    /// How many processes ever wrote. They come first.
    pub(crate) fn processes_that_wrote(&self) -> usize {
        self.ops.iter().map(|accepted| accepted.process + 1).max().unwrap_or(0)
    }
}

/// What the op `id` adds: a decimal digit of its own, so a sum shows how often each add counts.
pub(crate) fn amount(id: usize) -> i128 {
    10_i128.pow(id as u32)
}

/// The keys that writes use.
pub(crate) const KEYS: [&str; 2] = ["k0", "k1"];

/// The index of a key in [`KEYS`].
pub(crate) fn key_index(key: &str) -> usize {
    KEYS.iter().position(|known| *known == key).expect("only these keys are written")
}

/// The order of the names of successive incarnations. In the product they are random, so no property may depend on it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Names {
    Ascending,
    Descending,
}

impl Names {
    fn of(self, number: u64) -> Incarnation {
        match self {
            Self::Ascending => Incarnation(number),
            Self::Descending => Incarnation(u64::MAX - number),
        }
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Everything else in an op follows from these values. The hash must contain all that `truth` looks at: states
        // with equal hashes count as one.
        for accepted in &self.ops {
            let op = &accepted.op;
            (accepted.change, accepted.process, accepted.before, accepted.seen, op.dot, &op.parents, &op.deps)
                .hash(state);
            for entry in &op.entries {
                (&entry.key, entry.value.is_some(), &entry.replaces).hash(state);
            }
        }
        for process in &self.processes {
            (process.node, process.origin, &process.changed, &process.waiting).hash(state);
            process.durable.hash(state);
            if !process.is_synced() {
                process.staged.hash(state);
            }
        }
        for client in &self.clients {
            (client.wait, client.seen, &client.context.seen.dots).hash(state);
            hash_vector(&client.context.wait, state);
            hash_vector(&client.context.seen.vector, state);
        }
        self.copy.is_some().hash(state);
        if let Some((process, holding)) = &self.copy {
            process.hash(state);
            holding.hash(state);
        }
        (self.incarnations, self.left).hash(state);
    }
}

impl Hash for VolumeContents {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.held.hash(state);
        hash_vector(&self.vector, state);
        for siblings in &self.keys {
            siblings.len().hash(state);
            siblings.iter().for_each(|sibling| (sibling.dot, sibling.expiry.ttl_ms).hash(state));
        }
    }
}

fn hash_vector<H: Hasher>(vector: &VersionVector, state: &mut H) {
    vector.len().hash(state);
    vector.entries().for_each(|dot| dot.hash(state));
}
