//! Measures whole replicas: writes, and pushes between two.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{
    Effect, Input, LinkId, MonoMs, Now, Op, Push, PushAnswer, Recovered, Replica, ReplicaOptions, RequestId, Seed,
    Statement, Write,
};
use causeway_protocol::types::{ElementRecords, Key, KeyStates, Name, NameRange, Siblings, Unreadable};

/// Writes use these keys in turn.
const KEYS: u64 = 1000;
const OPS_A_PUSH: usize = 64;
/// After this many pushes, all keys have a value.
pub(super) const FILLING_PUSHES: usize = KEYS as usize / OPS_A_PUSH + 1;

/// The stored siblings, in memory. The measured writes are strings, so no key has elements.
#[derive(Default)]
struct States(BTreeMap<Key, Siblings>);

impl KeyStates for States {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.0.get(key).cloned().unwrap_or_default())
    }

    fn element(&self, _: &str, _: &Name) -> Result<Siblings, Unreadable> {
        Ok(Siblings::default())
    }

    fn elements(&self, _: &str, _: &NameRange) -> ElementRecords<'_> {
        Box::new(std::iter::empty())
    }
}

/// A replica with a store that commits at once.
struct Node {
    id: u32,
    replica: Replica,
    states: States,
    requests: u64,
}

impl Node {
    /// A replica in a cluster of this many nodes.
    fn new(id: u32, nodes: u32) -> Self {
        let peers = (0..nodes).filter(|node| *node != id).map(|node| Some(NodeId(node))).collect();
        let options = ReplicaOptions::new("bench", NodeId(id), peers);
        let seed = Seed { boot: id.into(), random: id.into() };
        let replica = Replica::new(options, seed, Recovered::default());
        Self { id, replica, states: States::default(), requests: 0 }
    }

    fn feed(&mut self, input: Input) -> Vec<Effect> {
        self.requests += 1;
        let now = Now { mono: MonoMs(self.requests), wall: WallMs(1_800_000_000_000 + self.requests) };
        self.replica.handle(now, input, &self.states)
    }

    /// Receives a push, commits its ops, and returns the answer.
    fn take(&mut self, push: Push) -> PushAnswer {
        let mut effects = self.feed(Input::Push { request: RequestId(0), push });
        let through = effects.iter().filter_map(|effect| match effect {
            Effect::Append(append) => Some(append.position),
            _ => None,
        });
        if let Some(through) = through.max() {
            effects = self.feed(Input::Persisted { through });
        }
        black_box(self.replica.view());
        let answer = effects.into_iter().find_map(|effect| match effect {
            Effect::Pushed { outcome, .. } => outcome.ok(),
            _ => None,
        });
        answer.expect("a push is answered")
    }

    /// Returns this node's push with this number. Each node's boot is its id.
    fn push(&self, to: u32, number: usize, ops: Vec<Arc<Op>>) -> Push {
        let sender = Statement::new(NodeId(self.id), self.id.into(), number as u64, self.replica.view().vector);
        Push { cluster: "bench".into(), to: Some(NodeId(to)), sender, ops, echo: None }
    }

    /// Stages and commits the write with this number, and returns its ops.
    fn write(&mut self, number: u64) -> Vec<Arc<Op>> {
        let effects = self.stage(write_of(number));
        self.commit(effects)
    }

    fn stage(&mut self, write: Write) -> Vec<Effect> {
        self.feed(Input::Write { request: RequestId(self.requests), write })
    }

    /// Commits the appended ops and returns them.
    fn commit(&mut self, effects: Vec<Effect>) -> Vec<Arc<Op>> {
        let mut through = 0;
        let mut ops = Vec::with_capacity(effects.len());
        for effect in effects {
            if let Effect::Append(append) = effect {
                through = append.position;
                self.states.0.extend(append.states.into_iter().map(|state| (state.key, state.siblings)));
                ops.push(append.op);
            }
        }
        let applied = self.feed(Input::Persisted { through });
        black_box(self.replica.checkpoint());
        black_box(applied);
        ops
    }
}

fn write_of(number: u64) -> Write {
    let entries = vec![(format!("key-{:08}", number % KEYS).into(), Some("v".repeat(32).into()).into())];
    Write::new(entries)
}

/// So many writes, which share one commit. Each key has a value already.
pub(super) fn write<const WRITES: usize>(times: usize) -> Box<dyn FnMut()> {
    let mut node = Node::new(0, 2);
    for number in 0..KEYS {
        node.write(number);
    }
    let mut writes: Vec<Write> = (0..(times * WRITES) as u64).map(write_of).collect();
    Box::new(move || {
        let mut stage = || node.stage(writes.pop().expect("as many as were prepared"));
        let mut effects = stage();
        for _ in 1..WRITES {
            effects.extend(stage());
        }
        black_box(node.commit(effects));
    })
}

/// Consecutive pushes of 64 ops each.
pub(super) fn pushes(times: usize) -> Vec<Push> {
    let mut node = Node::new(0, 2);
    let push = |index: usize| {
        let first = (index * OPS_A_PUSH) as u64;
        let ops = (first..first + OPS_A_PUSH as u64).flat_map(|number| node.write(number)).collect();
        node.push(1, index + 1, ops)
    };
    (0..times).map(push).collect()
}

/// A push of 64 ops arrives and is committed.
pub(super) fn deliver_64(times: usize) -> Box<dyn FnMut()> {
    let mut node = Node::new(1, 2);
    let mut pushes = pushes(FILLING_PUSHES + times).into_iter();
    let mut deliver = move || {
        let push = pushes.next().expect("as many as were prepared");
        let effects = node.feed(Input::Push { request: RequestId(0), push });
        let ops = node.commit(effects);
        assert_eq!(ops.len(), OPS_A_PUSH, "an op was not delivered");
    };
    (0..FILLING_PUSHES).for_each(|_| deliver());
    Box::new(deliver)
}

const MANY: u32 = 50;

/// Two nodes of a large cluster. They have an op of each node.
fn two_of_many() -> [Node; 2] {
    let mut nodes: Vec<Node> = (0..MANY).map(|id| Node::new(id, MANY)).collect();
    for from in 0..MANY {
        let ops = nodes[from as usize].write(from.into());
        for to in (0..2).filter(|to| *to != from) {
            let push = nodes[from as usize].push(to, 1, ops.clone());
            nodes[to as usize].take(push);
        }
    }
    nodes.truncate(2);
    nodes.try_into().unwrap_or_else(|_| unreachable!("two are left"))
}

/// A node sends a digest to another, whose answer shows nothing new.
pub(super) fn digest(times: usize) -> Box<dyn FnMut()> {
    let [mut own, mut other] = two_of_many();
    let mut digests: Vec<Push> = (0..times).map(|index| own.push(1, index + 2, Vec::new())).rev().collect();
    Box::new(move || {
        let answer = other.take(digests.pop().expect("as many as were prepared"));
        black_box(own.feed(Input::Answered { link: LinkId(0), carried: Vec::new(), answer }));
        black_box(own.replica.view());
    })
}
