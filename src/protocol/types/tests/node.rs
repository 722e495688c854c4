//! A replica with one key, whose ops are durable at once.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::causality::{Dot, NodeId, WallMs};
use crate::replica::{
    Effect, Input, KeyUpdate, MonoMs, Now, Op, Push, Recovered, Replica, ReplicaOptions, RequestId, Seed, Write,
};
use crate::types::{
    CollectionType, Element, ElementRecords, KeyStates, Keyspace, KeyspaceError, KeyspaceLimits, MinProtocol, Name,
    NameRange, Siblings, StringDigest, Unreadable, Value,
};

pub(super) const KEY: &str = "k";
pub(super) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 10, value_bytes: 1 << 16, op_keys: 10, op_bytes: 1 << 20 };

#[derive(Clone, Default)]
pub(super) struct KeyRecords {
    pub(super) key: Siblings,
    pub(super) elements: BTreeMap<Name, Siblings>,
    /// How many records all reads of ranges have returned.
    pub(super) walked: Cell<usize>,
}

impl KeyStates for KeyRecords {
    fn siblings(&self, _: &str) -> Result<Siblings, Unreadable> {
        Ok(self.key.clone())
    }

    /// Like a real store, this leaves out large strings.
    fn siblings_in_line(&self, _: &str) -> Result<Siblings, Unreadable> {
        let mut siblings = self.key.as_slice().to_vec();
        for sibling in siblings.iter_mut().filter(|sibling| sibling.value.large_bytes().is_some()) {
            sibling.value = Value::NotLoaded;
        }
        Ok(self.key.with(siblings))
    }

    fn digest(&self, _: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        Ok(self.key.get(dot).and_then(|sibling| sibling.value.large_bytes()).map(StringDigest::of))
    }

    fn element(&self, _: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.elements.get(name).cloned().unwrap_or_default())
    }

    fn elements(&self, _: &str, range: &NameRange) -> ElementRecords<'_> {
        let selected = range.select(&self.elements).inspect(|_| self.walked.set(self.walked.get() + 1));
        Box::new(selected.map(|(name, record)| Ok((name.clone(), record.clone()))))
    }
}

impl KeyRecords {
    fn update(&mut self, update: KeyUpdate) {
        self.key = update.siblings;
        for removal in update.removals {
            for (name, record) in &mut self.elements {
                *record = removal.mask.apply(name, record.clone());
            }
        }
        self.elements.extend(update.elements.into_iter().map(|change| (change.name, change.after)));
        self.elements.retain(|_, record| !record.is_empty());
    }
}

pub(super) struct TestNode {
    pub(super) replica: Replica,
    pub(super) records: KeyRecords,
    pub(super) log: Vec<Arc<Op>>,
    pub(super) time: WallMs,
    digest: Option<Push>,
}

/// Returns two nodes that remove more than two elements in bulk. The clock of the second is ahead, so its writes are newer.
pub(super) fn pair() -> [TestNode; 2] {
    [0, 1].map(|id| {
        let mut options = ReplicaOptions::new("test", NodeId(id), vec![Some(NodeId(1 - id))]);
        options.removal_budgets.small.elements = 2;
        options.max_trimmed_elements = 2;
        let mut replica = Replica::new(options, Seed { boot: id.into(), random: id.into() }, Recovered::default());
        replica.set_writable(MinProtocol::V5);
        let time = WallMs(1_000 + u64::from(id));
        let mut node = TestNode { replica, records: KeyRecords::default(), log: Vec::new(), time, digest: None };
        node.feed(Input::Tick);
        node
    })
}

pub(super) fn exchange(one: &mut TestNode, other: &mut TestNode) {
    one.receive(other);
    other.receive(one);
}

impl TestNode {
    fn now(&self) -> Now {
        Now { mono: MonoMs(self.time.0), wall: self.time }
    }

    fn feed(&mut self, input: Input) {
        for effect in self.replica.handle(self.now(), input, &self.records) {
            match effect {
                Effect::Append(append) => {
                    append.states.into_iter().for_each(|update| self.records.update(update));
                    self.log.push(append.op);
                    self.feed(Input::Persisted { through: append.position });
                }
                Effect::Send(order) => self.digest = Some(order.push),
                Effect::Written { outcome, .. } => drop(outcome.unwrap()),
                _ => {}
            }
        }
    }

    pub(super) fn receive(&mut self, sender: &Self) {
        let push = Push { ops: sender.log.clone(), ..sender.digest.clone().unwrap() };
        self.feed(Input::Push { request: RequestId(0), push });
    }

    pub(super) fn write(&mut self, write: Write) -> Arc<Op> {
        self.feed(Input::Write { request: RequestId(0), write });
        self.log.last().unwrap().clone()
    }

    /// Runs commands as one op.
    pub(super) fn run<T>(&mut self, commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>) -> Arc<Op> {
        let op = self.replica.staged_state(self.now()).op();
        let mut keys = self.keys().for_op(op);
        commands(&mut keys).unwrap();
        self.write(Write::new(keys.into_changes().unwrap()))
    }

    pub(super) fn keys(&self) -> Keyspace<'_> {
        Keyspace::new(&self.records, LIMITS, self.time)
    }

    pub(super) fn elements(&self, kind: CollectionType) -> Vec<Element> {
        self.keys().elements(KEY, kind, &NameRange::in_order(kind)).unwrap().map(Result::unwrap).collect()
    }
}
