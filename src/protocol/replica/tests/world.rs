//! A few replicas with stores and a network. Nothing happens unless the test asks for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use super::super::*;
use crate::causality::WallMs;
use crate::types::{ElementRecords, Key, Name, NameRange, Siblings};

/// A replica and the contents of its disk.
pub(super) struct Node {
    /// The node id. Its address leads to the first process that has it.
    id: usize,
    pub(super) replica: Replica,
    pub(super) keys: BTreeMap<Key, Siblings>,
    pub(super) log: BTreeMap<u64, Arc<Op>>,
    recovered: Recovered,
    /// Ops that are appended but not durable.
    staged: Vec<Append>,
    boots: u64,
    /// A copy of the disk, like a backup.
    copy: Option<Disk>,
}

/// The contents of a disk: key states, log, and the rest.
type Disk = (BTreeMap<Key, Siblings>, BTreeMap<u64, Arc<Op>>, Recovered);

/// These tests write no collections.
impl KeyStates for BTreeMap<Key, Siblings> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.get(key).cloned().unwrap_or_default())
    }

    fn element(&self, _: &str, _: &Name) -> Result<Siblings, Unreadable> {
        Ok(Siblings::default())
    }

    fn elements(&self, _: &str, _: &NameRange) -> ElementRecords<'_> {
        Box::new(std::iter::empty())
    }
}

/// A message between two nodes.
#[derive(Clone, Debug)]
pub(super) enum Message {
    Push {
        from: usize,
        to: usize,
        link: LinkId,
        carried: Vec<Dot>,
        push: Push,
    },
    /// A whole state at once. Transfer in chunks is tested with the stores.
    State {
        from: usize,
        to: usize,
        link: LinkId,
        push: Push,
        state: Box<State>,
    },
    ChunkAnswer {
        from: usize,
        to: usize,
        link: LinkId,
        answer: PushAnswer,
    },
    Answer {
        from: usize,
        to: usize,
        link: LinkId,
        carried: Vec<Dot>,
        outcome: Result<PushAnswer, Rejection>,
    },
}

/// A node's state, as another node gets it.
#[derive(Clone, Debug)]
pub(super) struct State {
    keys: BTreeMap<Key, Siblings>,
    vector: VersionVector,
    ancestry: Arc<Ancestry>,
}

impl Message {
    pub(super) fn ends(&self) -> (usize, usize) {
        match self {
            Message::Push { from, to, .. }
            | Message::Answer { from, to, .. }
            | Message::State { from, to, .. }
            | Message::ChunkAnswer { from, to, .. } => (*from, *to),
        }
    }

    /// Returns the node that sent this message, or the push that it answers, and the link that it used.
    fn sender(&self) -> (usize, LinkId) {
        match self {
            Message::Push { from, link, .. } | Message::State { from, link, .. } => (*from, *link),
            Message::Answer { to, link, .. } | Message::ChunkAnswer { to, link, .. } => (*to, *link),
        }
    }
}

pub(super) struct World {
    pub(super) nodes: Vec<Node>,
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
    pub(super) archive: BTreeMap<Dot, Arc<Op>>,
    pub(super) batch_ops: usize,
    /// The number of addresses.
    addresses: usize,
    /// Whether the test ever started a second process with one node id.
    has_duplicate_ids: bool,
    tune: fn(&mut ReplicaOptions),
}

impl World {
    pub(super) fn new(nodes: usize, tune: fn(&mut ReplicaOptions)) -> Self {
        let mut world = Self {
            nodes: Vec::new(),
            messages: VecDeque::new(),
            cut: BTreeSet::new(),
            now_ms: 1_000,
            effects: Vec::new(),
            open: BTreeMap::new(),
            next_request: 0,
            archive: BTreeMap::new(),
            batch_ops: 4,
            addresses: nodes,
            has_duplicate_ids: false,
            tune,
        };
        for id in 0..nodes {
            let recovered = Recovered::default();
            let replica = world.boot((id, id), 0, recovered.clone());
            let (keys, log, staged) = Default::default();
            world.nodes.push(Node { id, replica, keys, log, recovered, staged, boots: 0, copy: None });
        }
        world
    }

    /// Starts another process with the id of a node, on a copy of that node's disk. No address leads to it.
    pub(super) fn start_duplicate(&mut self, of: usize) -> usize {
        self.has_duplicate_ids = true;
        let index = self.nodes.len();
        let Node { id, keys, log, recovered, .. } = &self.nodes[of];
        let (id, keys, log, recovered) = (*id, keys.clone(), log.clone(), recovered.clone());
        let replica = self.boot((index, id), 0, recovered.clone());
        self.nodes.push(Node { id, replica, keys, log, recovered, staged: Vec::new(), boots: 0, copy: None });
        index
    }

    fn boot(&self, (index, id): (usize, usize), boots: u64, recovered: Recovered) -> Replica {
        let peers = (0..self.addresses).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer as u32))).collect();
        let mut options = ReplicaOptions::new("test", NodeId(id as u32), peers);
        (self.tune)(&mut options);
        let seed = Seed { boot: index as u64 * 1_000 + boots, random: index as u64 * 1_000 + boots };
        Replica::new(options, seed, recovered)
    }

    /// Kills a node and starts it from its disk. Messages to and from it are lost.
    pub(super) fn restart(&mut self, id: usize) {
        let boots = self.nodes[id].boots + 1;
        let replica = self.boot((id, self.nodes[id].id), boots, self.nodes[id].recovered.clone());
        let node = &mut self.nodes[id];
        (node.replica, node.boots) = (replica, boots);
        node.staged.clear();
        self.open.retain(|(receiver, _), _| *receiver != id);
        let lost: Vec<Message> =
            self.messages.iter().filter(|message| message.ends().0 == id || message.ends().1 == id).cloned().collect();
        self.messages.retain(|message| message.ends().0 != id && message.ends().1 != id);
        self.open.retain(|_, (sender, _, _)| *sender != id);
        for message in lost.into_iter().filter(|message| message.sender().0 != id) {
            self.lose(message);
        }
        self.fail_unanswered();
    }

    pub(super) fn copy_disk(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        node.copy = Some((node.keys.clone(), node.log.clone(), node.recovered.clone()));
    }

    /// Kills a node and starts it from the copy of its disk, or from an empty disk if there is no copy.
    pub(super) fn restore_disk(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        (node.keys, node.log, node.recovered) = node.copy.clone().unwrap_or_default();
        self.restart(id);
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
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.feed(node, Input::Write { request, write });
    }

    /// Makes durable everything that a node has staged.
    pub(super) fn persist(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        if node.staged.is_empty() {
            return;
        }
        node.recovered.checkpoint = node.replica.checkpoint();
        for append in std::mem::take(&mut node.staged) {
            node.recovered.ancestry.insert(append.op.dot.origin, &append.op.parents);
            for KeyUpdate { key, siblings, .. } in append.states {
                if siblings.is_empty() {
                    node.keys.remove(&key)
                } else {
                    node.keys.insert(key, siblings)
                };
            }
            node.recovered.keyed.note(append.position, &append.op);
            self.archive.insert(append.op.dot, append.op.clone());
            node.log.insert(append.position, append.op);
        }
        let through = node.recovered.checkpoint.position;
        self.feed(id, Input::Persisted { through });
    }

    /// Trims a node's log to the newest `keep` ops.
    pub(super) fn trim(&mut self, id: usize, keep: usize) {
        let Node { log, recovered, replica, .. } = &mut self.nodes[id];
        while log.len() > keep {
            let (_, op) = log.pop_first().expect("the length was checked");
            replica.ancestry.join(&mut recovered.floor, &VersionVector::from_iter([op.dot]));
        }
        let floor = recovered.floor.clone();
        self.feed(id, Input::Trimmed { floor });
    }

    /// Returns the ops that a node's state includes.
    pub(super) fn included(&self, id: usize) -> BTreeSet<Dot> {
        let replica = &self.nodes[id].replica;
        let coverage = replica.ancestry.coverage(&replica.applied);
        self.archive.keys().copied().filter(|dot| coverage.covers(*dot)).collect()
    }

    /// Merges a state as the shell and the store do.
    fn install(&mut self, id: usize, state: State) {
        self.persist(id);
        let Node { keys, recovered, .. } = &mut self.nodes[id];
        let Checkpoint { vector, position, hlc, .. } = &recovered.checkpoint;
        let peer = PeerState { vector: state.vector, ancestry: Arc::unwrap_or_clone(state.ancestry) };
        let mut incoming = IncomingState::new(vector, *position, recovered.ancestry.clone(), peer);
        let held = std::mem::take(keys).into_iter().map(|(key, it)| Ok::<_, Infallible>((key.into(), it)));
        let theirs = state.keys.into_iter().map(|(key, siblings)| (key.into(), siblings)).collect();
        let Ok(()) = incoming.merge(held, theirs, None, |address, siblings| {
            keys.insert(address.key, siblings);
            Ok(())
        });
        let installed =
            incoming.installed(&recovered.checkpoint, &recovered.floor).expect("nothing came since it began");
        recovered.checkpoint = Checkpoint { hlc: *hlc, ..installed.checkpoint.clone() };
        (recovered.ancestry, recovered.floor) = (installed.ancestry.clone(), installed.floor.clone());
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

    /// Delivers the letter at `index`, or loses it if its connection is cut.
    pub(super) fn deliver(&mut self, index: usize) -> Option<Message> {
        let message = self.messages.remove(index)?;
        if self.cut.contains(&message.ends()) {
            self.lose(message);
            return None;
        }
        let delivered = message.clone();
        match message {
            Message::Push { from, to, link, carried, push } => {
                self.next_request += 1;
                let request = RequestId(self.next_request);
                self.open.insert((to, request), (from, link, carried));
                self.feed(to, Input::Push { request, push });
            }
            Message::State { from, to, link, push, state } => {
                self.install(to, *state);
                self.next_request += 1;
                let request = RequestId(self.next_request);
                self.feed(to, Input::Push { request, push });
                let answer = self.effects.iter().rev().find_map(|(_, effect)| match effect {
                    Effect::Pushed { request: of, outcome: Ok(answer) } if *of == request => Some(answer.clone()),
                    _ => None,
                });
                let answer = answer.expect("it is not a push with ops");
                self.messages.push_back(Message::ChunkAnswer { from: to, to: from, link, answer });
            }
            Message::ChunkAnswer { to, link, answer, .. } => {
                self.feed(to, Input::ChunkAnswered { link, answer, accepted: true });
            }
            Message::Answer { to, link, carried, outcome, .. } => self.feed(
                to,
                match outcome {
                    Ok(answer) => Input::Answered { link, carried, answer },
                    Err(rejection) => Input::SendFailed { link, rejection: Some(rejection) },
                },
            ),
        }
        Some(delivered)
    }

    /// Gives a node another copy of a push. Nobody waits for the answer.
    pub(super) fn push_again(&mut self, to: usize, push: Push) {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.feed(to, Input::Push { request, push });
    }

    /// Loses a push or an answer. The sender of the push gives up after a while.
    fn lose(&mut self, message: Message) {
        let (sender, link) = message.sender();
        self.feed(sender, Input::SendFailed { link, rejection: None });
    }

    /// After a restart: fails the pushes that the node had received but not answered.
    fn fail_unanswered(&mut self) {
        let under_way: BTreeSet<(usize, LinkId)> = self
            .messages
            .iter()
            .map(Message::sender)
            .chain(self.open.values().map(|(sender, link, _)| (*sender, *link)))
            .collect();
        for sender in 0..self.nodes.len() {
            for link in 0..self.addresses - 1 {
                if self.nodes[sender].replica.is_under_way(LinkId(link)) && !under_way.contains(&(sender, LinkId(link)))
                {
                    self.feed(sender, Input::SendFailed { link: LinkId(link), rejection: None });
                }
            }
        }
    }

    fn feed(&mut self, id: usize, input: Input) {
        let now = Now { mono: MonoMs(self.now_ms), wall: WallMs(self.now_ms) };
        let node = &mut self.nodes[id];
        for effect in node.replica.handle(now, input, &node.keys) {
            match &effect {
                Effect::Append(append) => self.nodes[id].staged.push(append.clone()),
                Effect::Send(send) => self.post(id, send.clone()),
                Effect::Pushed { request, outcome } => {
                    if let Some((sender, link, carried)) = self.open.remove(&(id, *request)) {
                        let outcome = outcome.clone();
                        self.messages.push_back(Message::Answer { from: id, to: sender, link, carried, outcome });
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
        let own = self.nodes[from].id;
        let to = if send.link.0 < own { send.link.0 } else { send.link.0 + 1 };
        if send.state && !send.probe {
            let Node { replica, keys, recovered, .. } = &self.nodes[from];
            let vector = recovered.checkpoint.vector.clone();
            let state = State { keys: keys.clone(), vector, ancestry: replica.ancestry.clone() };
            let (link, push, state) = (send.link, send.push, Box::new(state));
            self.messages.push_back(Message::State { from, to, link, push, state });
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
            self.nodes[from].log.values().rev().filter(wanted).take(count as usize).cloned().collect();
        ops.reverse();
        ops.truncate(limit);
        let carried: crate::causality::VersionVector = ops.iter().map(|op| op.dot).collect();
        let push = Push { ops, ..send.push };
        let carried = carried.entries().collect();
        self.messages.push_back(Message::Push { from, to, link: send.link, carried, push });
    }

    /// Delivers, persists and ticks until nothing changes any more, for a limited number of rounds.
    pub(super) fn settle(&mut self) {
        for _ in 0..4_000 {
            for id in 0..self.nodes.len() {
                self.persist(id);
            }
            if self.deliver(0).is_none() {
                self.tick(TICK_MS);
            }
            if self.converged() {
                return;
            }
        }
        panic!("not equal after 4,000 steps: {:?}", self.vectors());
    }

    pub(super) fn vectors(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.replica.applied.to_string()).collect()
    }

    fn converged(&self) -> bool {
        let first = &self.nodes[0].replica;
        self.nodes.iter().all(|node| node.staged.is_empty() && node.replica.applied == first.applied)
    }
}
