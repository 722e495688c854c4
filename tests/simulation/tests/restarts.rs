//! Restarts each of three nodes ten thousand times, with a write after each restart, while one node is cut off.
//! Afterwards vectors and contexts are as small as after the first restart, and each node knows ten thousand incarnations
//! of each and no more. After the third node is connected again, all nodes are equal.
//!
//! The replicas are real and their disks are in memory. The network loses all messages from and to the node that is cut
//! off. There are no other faults: the simulation covers these.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use causeway_protocol::causality::{CausalContext, Dot, NodeId, Origin, VersionVector, WallMs};
use causeway_protocol::format;
use causeway_protocol::replica::{
    Append, Effect, Input, LinkId, MonoMs, Now, Op, OpRange, Push, PushAnswer, Recovered, Rejection, Replica,
    ReplicaOptions, RequestId, Seed, SendOrder, Write,
};
use causeway_protocol::types::{Key, Siblings};
use causeway_simulation::records::RecordStore;

const NODES: usize = 3;
const CUT_OFF: usize = 2;
/// How often each node restarts, unless `CAUSEWAY_TEST_RESTARTS` is set.
const RESTARTS: usize = 10_000;
const BATCH_OPS: usize = 4_096;

struct Node {
    replica: Replica,
    keys: RecordStore,
    log: BTreeMap<Dot, (u64, Arc<Op>)>,
    recovered: Recovered,
    staged: Vec<Append>,
}

enum Message {
    Push { from: usize, to: usize, link: LinkId, carried: Vec<Dot>, push: Push },
    Answer { to: usize, link: LinkId, carried: Vec<Dot>, outcome: Result<PushAnswer, Rejection> },
}

struct Cluster {
    nodes: Vec<Node>,
    messages: VecDeque<Message>,
    /// Unanswered pushes. The key is the receiver with its request, the value is the sender.
    open: BTreeMap<(usize, RequestId), (usize, LinkId, Vec<Dot>)>,
    cut: bool,
    now_ms: u64,
    requests: u64,
}

fn boot(id: usize, boot: u64, recovered: Recovered) -> Replica {
    let peers = (0..NODES).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer as u32))).collect();
    let seed = boot * NODES as u64 + id as u64;
    Replica::new(ReplicaOptions::new("test", NodeId(id as u32), peers), Seed { boot: seed, random: seed }, recovered)
}

impl Cluster {
    fn new() -> Self {
        let node = |id| Node {
            replica: boot(id, 0, Recovered::default()),
            keys: RecordStore::default(),
            log: BTreeMap::new(),
            recovered: Recovered::default(),
            staged: Vec::new(),
        };
        let (messages, open) = Default::default();
        Self { nodes: (0..NODES).map(node).collect(), messages, open, cut: true, now_ms: 1_000, requests: 0 }
    }

    /// Restarts a node from its disk, and writes to it.
    fn restart_and_write(&mut self, id: usize, value: u64) {
        let recovered = self.nodes[id].recovered.clone();
        self.nodes[id].replica = boot(id, value, recovered);
        let entries = vec![(Key::from(format!("k{id}").as_str()), Some(value.to_string().into()).into())];
        let request = self.request();
        let write = Write::new(entries);
        self.feed(id, Input::Write { request, write });
        self.deliver_all();
    }

    fn request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn feed(&mut self, id: usize, input: Input) {
        let now = Now { mono: MonoMs(self.now_ms), wall: WallMs(self.now_ms) };
        let node = &mut self.nodes[id];
        for effect in node.replica.handle(now, input, &node.keys) {
            match effect {
                Effect::Append(append) => self.nodes[id].staged.push(append),
                Effect::Send(send) => self.post(id, send),
                Effect::Pushed { request, outcome } => {
                    let (to, link, carried) = self.open.remove(&(id, request)).unwrap();
                    self.messages.push_back(Message::Answer { to, link, carried, outcome });
                }
                Effect::Written { outcome, .. } => drop(outcome.unwrap()),
                _ => {}
            }
        }
    }

    /// Sends a push with the ops that the replica wants to send.
    fn post(&mut self, from: usize, SendOrder { link, push, ops, probe, .. }: SendOrder) {
        let log = &self.nodes[from].log;
        let in_range = |range: &OpRange| log.range(range.origin.dot(range.first)..=range.origin.dot(range.last));
        let mut wanted: Vec<&(u64, Arc<Op>)> = ops.iter().flat_map(in_range).map(|(_, op)| op).collect();
        wanted.sort_unstable_by_key(|(position, _)| *position);
        let limit = if probe { 0 } else { BATCH_OPS };
        let ops: Vec<Arc<Op>> = wanted.into_iter().take(limit).map(|(_, op)| op.clone()).collect();
        let last: VersionVector = ops.iter().map(|op| op.dot).collect();
        let to = link.0 + usize::from(link.0 >= from);
        let push = Push { ops, ..push };
        self.messages.push_back(Message::Push { from, to, link, carried: last.entries().collect(), push });
    }

    /// Delivers messages and commits until no message is under way and everything is durable.
    fn deliver_all(&mut self) {
        loop {
            (0..NODES).for_each(|id| self.persist(id));
            match self.messages.pop_front() {
                Some(Message::Push { from, to, link, .. }) if self.cut && (from == CUT_OFF || to == CUT_OFF) => {
                    self.feed(from, Input::SendFailed { link, rejection: None });
                }
                Some(Message::Push { from, to, link, carried, push }) => {
                    let request = self.request();
                    self.open.insert((to, request), (from, link, carried));
                    self.feed(to, Input::Push { request, push });
                }
                Some(Message::Answer { to, link, carried, outcome }) => {
                    self.feed(to, Input::Answered { link, carried, answer: outcome.unwrap() });
                }
                None if self.nodes.iter().all(|node| node.staged.is_empty()) => return,
                None => {}
            }
        }
    }

    fn persist(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        if node.staged.is_empty() {
            return;
        }
        node.recovered.checkpoint = node.replica.checkpoint();
        for Append { position, op, states } in std::mem::take(&mut node.staged) {
            node.recovered.ancestry.insert(op.dot.origin, &op.parents);
            states.iter().for_each(|state| node.keys.put(&state.key, None, &state.siblings));
            node.log.insert(op.dot, (position, op));
        }
        let through = node.recovered.checkpoint.position;
        self.feed(id, Input::Persisted { through });
    }

    fn tick(&mut self) {
        self.now_ms += 25;
        (0..NODES).for_each(|id| self.feed(id, Input::Tick));
        self.deliver_all();
    }

    fn vector(&self, id: usize) -> VersionVector {
        self.nodes[id].replica.view().vector
    }

    fn encoded_context(&self, id: usize) -> String {
        format::context::encode(&CausalContext::of_state(self.vector(id)))
    }

    /// The origins and values of every key.
    fn state(&self, id: usize) -> Vec<(Key, Vec<(Origin, String)>)> {
        let values = |siblings: &Siblings| {
            let mut values: Vec<_> =
                siblings.iter().map(|sibling| (sibling.dot.origin, sibling.value.text().unwrap().to_owned())).collect();
            values.sort();
            values
        };
        self.nodes[id].keys.keys().map(|(key, siblings)| (key.clone(), values(siblings))).collect()
    }
}

#[test]
fn restarts_do_not_grow_vectors_or_contexts() {
    let restarts = std::env::var("CAUSEWAY_TEST_RESTARTS").map_or(RESTARTS, |wanted| wanted.parse().unwrap());
    let mut cluster = Cluster::new();
    (0..NODES).for_each(|id| cluster.restart_and_write(id, 1));
    let small: Vec<usize> = (0..NODES).map(|id| cluster.encoded_context(id).len()).collect();
    for value in 2..=restarts as u64 {
        for id in 0..NODES {
            cluster.restart_and_write(id, value);
        }
        cluster.tick();
        assert!(cluster.vector(0).len() <= 2 && cluster.vector(CUT_OFF).len() == 1, "{}", cluster.vector(0));
    }
    for (id, small) in small.into_iter().enumerate() {
        assert_eq!(
            cluster.encoded_context(id).len(),
            small,
            "the context of node {id}, which met as many nodes as at first"
        );
    }
    cluster.cut = false;
    let mut ticks = 0;
    while (1..NODES).any(|id| cluster.vector(id) != cluster.vector(0)) {
        cluster.tick();
        ticks += 1;
        assert!(ticks < 400, "not equal after ten seconds: {} {}", cluster.vector(0), cluster.vector(CUT_OFF));
    }
    for id in 0..NODES {
        let view = cluster.nodes[id].replica.view();
        assert_eq!((view.vector.len(), cluster.encoded_context(id)), (NODES, cluster.encoded_context(0)));
        assert_eq!(cluster.state(id), cluster.state(0));
        assert!(view.incarnations().into_values().all(|lives| lives == restarts), "{:?}", view.incarnations());
    }
    assert_eq!(cluster.state(0).len(), NODES);
}
