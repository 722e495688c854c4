//! A few replicas with stores and a network. Nothing happens unless the test asks for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use causeway_protocol::causality::{Dot, Origin, VersionVector};
use causeway_protocol::replica::*;
use causeway_protocol::types::{Key, Siblings};

use super::single::pushed;
use crate::builders::{at, options};
use crate::node::{DiskImage, TestNode};

/// A message between two nodes.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) from: usize,
    pub(super) to: usize,
    /// The link on which the push was sent; for an answer, that of its push.
    link: LinkId,
    pub(super) content: Content,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Push(Push),
    /// A whole state at once. Transfer in chunks is tested with the stores.
    State(Push, Box<State>),
    ChunkAnswer(PushAnswer),
    /// With the last op of each origin that the push carried.
    Answer(Vec<Dot>, Result<PushAnswer, Rejection>),
}

/// A node's state, as another node gets it.
#[derive(Clone, Debug)]
pub(super) struct State {
    keys: BTreeMap<Key, Siblings>,
    peer: TransferredState,
}

impl Message {
    /// Returns the node that sent this message, or the push that it answers, and the link that it used.
    fn sender(&self) -> (usize, LinkId) {
        match self.content {
            Content::Push(_) | Content::State(..) => (self.from, self.link),
            Content::Answer(..) | Content::ChunkAnswer(_) => (self.to, self.link),
        }
    }
}

#[derive(Default)]
pub(super) struct World {
    /// The address of a node id leads to the first process that has it.
    pub(super) nodes: Vec<TestNode>,
    pub(super) messages: VecDeque<Message>,
    /// Pairs (from, to) between which all messages are lost.
    pub(super) cut: BTreeSet<(usize, usize)>,
    pub(super) now_ms: u64,
    /// Effects since the test last took them, each with its node.
    pub(super) effects: Vec<(usize, Effect)>,
    /// Pushes received and not yet answered: (receiver, request) → (sender, link, carried).
    open: BTreeMap<(usize, RequestId), (usize, LinkId, Vec<Dot>)>,
    next_request: u64,
    /// Every op that was ever on a disk.
    pub(super) all_ops: BTreeMap<Dot, Arc<Op>>,
    pub(super) batch_ops: usize,
    copies: BTreeMap<usize, DiskImage>,
    /// Whether the test ever started a second process with one node id.
    has_duplicate_ids: bool,
}

impl World {
    pub(super) fn new(nodes: usize, tune: fn(&mut ReplicaOptions)) -> Self {
        let node = |id| {
            let mut options = options(id, nodes as u32);
            tune(&mut options);
            TestNode::new(options, u64::from(id) * 1_000)
        };
        Self { nodes: (0..nodes as u32).map(node).collect(), now_ms: 1_000, batch_ops: 4, ..Self::default() }
    }

    /// Starts another process with the id of a node, on a copy of that node's disk. No address leads to it.
    pub(super) fn start_duplicate(&mut self, of: usize) -> usize {
        self.has_duplicate_ids = true;
        let index = self.nodes.len();
        self.nodes.push(TestNode::on(self.nodes[of].image(), self.nodes[of].options.clone(), index as u64 * 1_000));
        index
    }

    /// Kills a node and starts it from its disk. Messages to and from it are lost, and so are the pushes that it had not
    /// answered.
    pub(super) fn restart(&mut self, id: usize) {
        self.nodes[id].restart();
        let is_lost = |message: &Message| message.from == id || message.to == id;
        let mut failed: Vec<_> = self.messages.iter().filter(|message| is_lost(message)).map(Message::sender).collect();
        self.messages.retain(|message| !is_lost(message));
        let unanswered = self.open.extract_if(.., |(receiver, _), (sender, ..)| *receiver == id || *sender == id);
        failed.extend(unanswered.map(|(_, (sender, link, _))| (sender, link)));
        for (sender, link) in failed.into_iter().filter(|(sender, _)| *sender != id) {
            self.feed(sender, Input::SendFailed { link, rejection: None });
        }
    }

    pub(super) fn copy_disk(&mut self, id: usize) {
        self.copies.insert(id, self.nodes[id].image());
    }

    /// Kills a node and starts it from the copy of its disk, or from an empty disk if there is no copy.
    pub(super) fn restore_disk(&mut self, id: usize) {
        self.nodes[id].replace_disk(self.copies.get(&id).cloned().unwrap_or_default());
        self.restart(id);
    }

    /// Writes a value without a context, and makes it durable.
    pub(super) fn set(&mut self, node: usize, key: &str, value: &str) {
        self.write(node, &[(key, Some(value))], Replaces::Held);
        self.persist(node);
    }

    pub(super) fn write(&mut self, node: usize, entries: &[(&str, Option<&str>)], replaces: Replaces) {
        self.write_once(node, entries, replaces, None);
    }

    pub(super) fn write_once(
        &mut self,
        node: usize,
        entries: &[(&str, Option<&str>)],
        replaces: Replaces,
        once: Option<IdempotentRequest>,
    ) {
        let entries = entries.iter().map(|(key, value)| ((*key).into(), value.map(Into::into).into())).collect();
        let write = Write { replaces, once, ..Write::new(entries) };
        let request = self.name_request();
        self.feed(node, Input::Write { request, write });
    }

    fn name_request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    /// Makes durable everything that a node has staged.
    pub(super) fn persist(&mut self, id: usize) {
        self.all_ops.extend(self.nodes[id].staged.iter().map(|append| (append.op.dot, append.op.clone())));
        self.act(id, TestNode::persist);
    }

    pub(super) fn persist_all(&mut self) {
        (0..self.nodes.len()).for_each(|id| self.persist(id));
    }

    /// Trims a node's log to the newest `keep` ops.
    pub(super) fn trim(&mut self, id: usize, keep: usize) {
        let TestNode { log, recovered, .. } = &mut self.nodes[id];
        for op in log.drain(..log.len().saturating_sub(keep)) {
            recovered.ancestry.join(&mut recovered.log_start_vector, &VersionVector::from_iter([op.dot]));
        }
        let log_start_vector = recovered.log_start_vector.clone();
        self.feed(id, Input::Trimmed { log_start_vector });
    }

    /// Returns the ops that a node's state includes.
    pub(super) fn included(&self, id: usize) -> BTreeSet<Dot> {
        let view = self.nodes[id].replica.view();
        let coverage = view.ancestry.coverage(&view.vector);
        self.all_ops.keys().copied().filter(|dot| coverage.covers(*dot)).collect()
    }

    /// Merges a state as the shell and the store do.
    fn install(&mut self, id: usize, state: State) {
        self.persist(id);
        let TestNode { records, recovered, .. } = &mut self.nodes[id];
        let Checkpoint { vector, position, hlc, .. } = &recovered.checkpoint;
        let mut incoming = IncomingState::new(vector, *position, recovered.ancestry.clone(), state.peer);
        let held = std::mem::take(&mut records.keys).into_iter().map(|(key, it)| Ok::<_, Infallible>((key.into(), it)));
        let theirs = state.keys.into_iter().map(|(key, siblings)| (key.into(), siblings)).collect();
        let Ok(()) = incoming.merge(held, theirs, None, |address, siblings| {
            records.keys.insert(address.key, siblings);
            Ok(())
        });
        let installed = incoming
            .installed(&recovered.checkpoint, &recovered.log_start_vector)
            .expect("nothing came since it began");
        recovered.checkpoint = Checkpoint { hlc: *hlc, ..installed.checkpoint.clone() };
        (recovered.ancestry, recovered.log_start_vector) =
            (installed.ancestry.clone(), installed.log_start_vector.clone());
        self.feed(id, Input::Installed(Box::new(installed)));
    }

    pub(super) fn fail_commit(&mut self, id: usize) {
        self.nodes[id].staged.clear();
        self.feed(id, Input::PersistFailed);
    }

    /// Lets time pass and feeds every node a tick.
    pub(super) fn tick(&mut self, ms: u64) {
        self.now_ms += ms;
        for id in 0..self.nodes.len() {
            self.feed(id, Input::Tick);
        }
    }

    /// Delivers the message at `index`, or loses it if its connection is cut.
    pub(super) fn deliver(&mut self, index: usize) -> Option<Message> {
        let message = self.messages.remove(index)?;
        let Message { from, to, link, content } = message.clone();
        if self.cut.contains(&(from, to)) {
            // The sender of the push gives up after a while.
            let (sender, link) = message.sender();
            self.feed(sender, Input::SendFailed { link, rejection: None });
            return None;
        }
        match content {
            Content::Push(push) => {
                let request = self.name_request();
                let carried: VersionVector = push.ops.iter().map(|op| op.dot).collect();
                self.open.insert((to, request), (from, link, carried.entries().collect()));
                self.feed(to, Input::Push { request, push });
            }
            Content::State(push, state) => {
                self.install(to, *state);
                let before = self.effects.len();
                self.push_again(to, push);
                let effects: Vec<_> = self.effects[before..].iter().map(|(_, effect)| effect.clone()).collect();
                let answer = pushed(&effects).expect("it is not a push with ops").unwrap();
                self.messages.push_back(Message { from: to, to: from, link, content: Content::ChunkAnswer(answer) });
            }
            Content::ChunkAnswer(answer) => self.feed(to, Input::ChunkAnswered { link, answer, accepted: true }),
            Content::Answer(carried, Ok(answer)) => self.feed(to, Input::Answered { link, carried, answer }),
            Content::Answer(_, Err(rejection)) => self.feed(to, Input::SendFailed { link, rejection: Some(rejection) }),
        }
        Some(message)
    }

    /// Gives a node another copy of a push. Nobody waits for the answer.
    pub(super) fn push_again(&mut self, to: usize, push: Push) {
        let request = self.name_request();
        self.feed(to, Input::Push { request, push });
    }

    pub(super) fn feed(&mut self, id: usize, input: Input) {
        self.act(id, |node| node.feed(input));
    }

    /// Lets a node do something at the present time, and carries out its effects.
    fn act(&mut self, id: usize, action: impl FnOnce(&mut TestNode) -> Vec<Effect>) {
        self.nodes[id].now = at(self.now_ms);
        for effect in action(&mut self.nodes[id]) {
            match &effect {
                Effect::Send(send) => self.post(id, send.clone()),
                Effect::Pushed { request, outcome } => {
                    if let Some((sender, link, carried)) = self.open.remove(&(id, *request)) {
                        let content = Content::Answer(carried, outcome.clone());
                        self.messages.push_back(Message { from: id, to: sender, link, content });
                    }
                }
                Effect::DuplicateId { seen: true, .. } => {
                    assert!(self.has_duplicate_ids, "no two processes of an id ever lived at the same time");
                }
                _ => {}
            }
            self.effects.push((id, effect));
        }
    }

    /// Sends what a shell would send: the ops of the ranges in order of position, as many as fit.
    fn post(&mut self, from: usize, send: SendOrder) {
        let own = self.nodes[from].options.node.0 as usize;
        let to = if send.link.0 < own { send.link.0 } else { send.link.0 + 1 };
        if send.state && !send.probe {
            let TestNode { records, recovered, .. } = &self.nodes[from];
            let peer =
                TransferredState { vector: recovered.checkpoint.vector.clone(), ancestry: recovered.ancestry.clone() };
            let content = Content::State(send.push, Box::new(State { keys: records.keys.clone(), peer }));
            self.messages.push_back(Message { from, to, link: send.link, content });
            return;
        }
        let ranges: BTreeMap<Origin, OpRange> = send.ops.iter().map(|range| (range.origin, *range)).collect();
        let wanted = |op: &&Arc<Op>| {
            let dot = op.dot;
            ranges.get(&dot.origin).is_some_and(|range| (range.first..=range.last).contains(&dot.counter))
        };
        // The search stops once all are found, because logs may be long.
        let count: u64 = if send.probe { 0 } else { send.ops.iter().map(OpRange::count).sum() };
        let limit = self.batch_ops.min(count as usize);
        let mut ops: Vec<Arc<Op>> =
            self.nodes[from].log.iter().rev().filter(wanted).take(count as usize).cloned().collect();
        ops.reverse();
        ops.truncate(limit);
        let content = Content::Push(Push { ops, ..send.push });
        self.messages.push_back(Message { from, to, link: send.link, content });
    }

    /// Delivers, persists and ticks until nothing changes any more, for a limited number of rounds.
    pub(super) fn settle(&mut self) {
        for _ in 0..4_000 {
            self.persist_all();
            if self.deliver(0).is_none() {
                self.tick(TICK_MS);
            }
            if self.converged() {
                return;
            }
        }
        panic!("not equal after 4,000 steps: {:?}", self.vectors());
    }

    /// Persists and delivers until no message is under way. No time passes.
    pub(super) fn deliver_all(&mut self) {
        self.persist_all();
        while !self.messages.is_empty() {
            self.deliver(0);
            self.persist_all();
        }
    }

    /// Lets the whole world run for this time.
    pub(super) fn pass(&mut self, ms: u64) {
        self.deliver_all();
        for _ in 0..ms / TICK_MS {
            self.tick(TICK_MS);
            self.deliver_all();
        }
    }

    /// Lets the whole world run until all nodes hold the same. Returns how long it took.
    pub(super) fn until_equal(&mut self) -> u64 {
        let began = self.now_ms;
        self.deliver_all();
        while !self.converged() {
            assert!(self.now_ms - began < 60_000, "not equal after a minute: {:?}", self.vectors());
            self.pass(TICK_MS);
        }
        self.now_ms - began
    }

    pub(super) fn vectors(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.vector().to_string()).collect()
    }

    fn converged(&self) -> bool {
        let first = self.nodes[0].vector();
        self.nodes.iter().all(|node| node.staged.is_empty() && node.vector() == first)
    }
}
