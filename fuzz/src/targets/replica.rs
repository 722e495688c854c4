//! Fuzzes a replica with everything that a peer can send: well-formed ops and messages with any content, in any order.
//!
//! The code around the replica keeps its contract, because no peer can break that: it carries out effects in order,
//! feeds answers only to sent messages, and makes positions durable in order. It has its own clock and random numbers.

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::causality::{CausalContext, NodeId, WallMs};
use causeway_protocol::format::{context, message, op};
use causeway_protocol::replica::{
    Append, Effect, IdempotentRequest, Input, LinkId, MonoMs, Now, Op, Recovered, Replaces, Replica, ReplicaOptions,
    RequestId, Seed, Totals, Unreadable, Write,
};
use causeway_protocol::types::{ElementRecords, Key, Name, NameRange, Siblings};

use super::{base64url, sealed};

/// The most steps of an input, so that a long one takes only milliseconds.
const MAX_STEPS: usize = 64;

/// Plays an input. Each step is a kind, a length, and that many bytes.
pub fn replica(input: &[u8]) {
    let mut node = Node::default();
    let mut rest = input;
    for _ in 0..MAX_STEPS {
        let [kind, length, more @ ..] = rest else { break };
        let (content, behind) = more.split_at(usize::from(*length).min(more.len()));
        rest = behind;
        node.step(*kind, content);
        node.check();
    }
    node.persist();
    node.check();
    node.restart();
    node.check();
}

/// The records of the keys, and of their elements.
#[derive(Default)]
struct Store(BTreeMap<Key, Siblings>, BTreeMap<Key, BTreeMap<Name, Siblings>>);

impl causeway_protocol::types::PlainKeyStates for Store {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.0.get(key).cloned().unwrap_or_default())
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.1.get(key).and_then(|elements| elements.get(name)).cloned().unwrap_or_default())
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        let records = self.1.get(key).map(|elements| range.select(elements)).into_iter().flatten();
        Box::new(records.filter(|(_, it)| !it.is_empty()).map(|(name, record)| Ok((name.clone(), record.clone()))))
    }
}

struct Node {
    replica: Replica,
    store: Store,
    /// The state after the last commit.
    recovered: Recovered,
    appended: Vec<Append>,
    /// Links that wait for an answer.
    waiting: Vec<LinkId>,
    /// The ops for the next push, or for the next answer.
    ops: Vec<Arc<Op>>,
    now: Now,
    boots: u64,
}

impl Default for Node {
    fn default() -> Self {
        Self {
            replica: booted(1, Recovered::default()),
            store: Store::default(),
            recovered: Recovered::default(),
            appended: Vec::new(),
            waiting: Vec::new(),
            ops: Vec::new(),
            now: Now { mono: MonoMs(0), wall: WallMs(1_700_000_000_000) },
            boots: 1,
        }
    }
}

/// Node 0 with two peers: the id of one is configured, of the other only the address. All limits are small.
fn booted(boot: u64, recovered: Recovered) -> Replica {
    let mut options = ReplicaOptions::new("c", NodeId(0), vec![Some(NodeId(1)), None]);
    options.max_siblings = 4;
    options.max_waiting_ops = 4;
    options.max_waiting_bytes = 1_024;
    Replica::new(options, Seed { boot, random: boot }, recovered)
}

impl Node {
    fn step(&mut self, kind: u8, content: &[u8]) {
        match kind {
            0 => self.ops.extend(op::decode(&sealed(content)).map(Arc::new)),
            1 => {
                let Ok(mut push) = message::decode_push(&sealed(content)) else { return };
                push.ops.append(&mut self.ops);
                self.handle(Input::Push { request: RequestId(0), push });
            }
            2 => {
                let Ok(answer) = message::decode_answer(&sealed(content)) else { return };
                let Some(link) = self.waiting.pop() else { return };
                let carried = self.ops.drain(..).map(|op| op.dot).collect();
                self.handle(Input::Answered { link, carried, answer });
            }
            3 => {
                let rejection = message::decode_rejection(&sealed(content)).ok();
                let Some(link) = self.waiting.pop() else { return };
                self.handle(Input::SendFailed { link, rejection });
            }
            4 => {
                let Ok(context) = context::decode(&base64url(&sealed(content))) else { return };
                self.write(Replaces::Seen(context), Some("v"), None);
            }
            5 => self.write(Replaces::Held, content.first().map(|_| "v"), content.get(1)),
            6 => self.persist(),
            7 => {
                self.now.mono.0 += u64::from(content.first().copied().unwrap_or(1)) * 8;
                self.handle(Input::Tick);
            }
            8 => self.restart(),
            9 => {
                self.appended.clear();
                self.handle(Input::PersistFailed);
            }
            _ => {}
        }
    }

    fn write(&mut self, replaces: Replaces, value: Option<&str>, key: Option<&u8>) {
        let entries = vec![("k".into(), value.map(Into::into).into())];
        let once = key.map(|key| IdempotentRequest { key: key.to_string().into(), context: CausalContext::default() });
        let write = Write { replaces, once, ..Write::new(entries) };
        self.handle(Input::Write { request: RequestId(0), write });
    }

    fn handle(&mut self, input: Input) {
        for effect in self.replica.handle(self.now, input, &self.store) {
            match effect {
                Effect::Append(append) => self.appended.push(append),
                Effect::Send(send) => self.waiting.push(send.link),
                _ => {}
            }
        }
    }

    /// Commits the appended ops, and tells the replica.
    fn persist(&mut self) {
        let Some(through) = self.appended.last().map(|append| append.position) else { return };
        self.recovered.checkpoint = self.replica.checkpoint();
        for append in self.appended.drain(..) {
            self.recovered.ancestry.insert(append.op.dot.origin, &append.op.parents);
            self.recovered.keyed.record(append.position, &append.op);
            for state in append.states {
                self.store
                    .1
                    .entry(state.key.clone())
                    .or_default()
                    .extend(state.elements.into_iter().map(|change| (change.name, change.after)));
                self.store.0.insert(state.key, state.siblings);
            }
        }
        self.store.0.retain(|_, siblings| !siblings.is_empty());
        self.handle(Input::Persisted { through });
    }

    /// Restarts the replica from the last commit.
    fn restart(&mut self) {
        self.appended.clear();
        self.waiting.clear();
        self.boots += 1;
        self.replica = booted(self.boots, self.recovered.clone());
    }

    /// Checks that the replica shows exactly what is stored.
    fn check(&self) {
        let view = self.replica.view();
        assert_eq!(view.vector, self.recovered.checkpoint.vector, "what is visible is not what is durable");
        let mut counted = Totals::default();
        for siblings in self.store.0.values() {
            counted.keys += u64::from(siblings.value_count() > 0);
            counted.conflicts += u64::from(siblings.value_count() > 1);
            counted.siblings += siblings.value_count() as u64;
        }
        assert_eq!(view.totals, counted, "keys are not counted right");
        assert!(view.waiting_ops <= 4, "the delivery buffer has {} ops", view.waiting_ops);
    }
}
