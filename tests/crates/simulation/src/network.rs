//! The network between machines: which directions are open, how long a message takes, which are lost or delivered
//! twice.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{Input, LinkId};
use causeway_protocol::types::Address;
use fastrand::Rng;

use crate::Micros;
use crate::schedule::Settings;

/// How many old messages are kept for a later replay.
const KEPT: usize = 64;

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Packet {
    /// The machine that sent it and the run of its process. The answer goes there.
    pub sender: (usize, u64),
    /// The sender's link.
    pub link: LinkId,
    /// Identifies the attempt, so that the sender ignores an answer after it gave up. 0: nobody waits for the answer.
    pub number: u64,
    /// The true time at which the attempt began.
    pub sent_ms: u64,
    /// The last op of each origin in the message.
    pub carried: Vec<Dot>,
    pub kind: Kind,
    pub bytes: Arc<[u8]>,
}

/// A message as its sender sees it.
#[derive(Clone)]
pub struct OpenAttempt {
    pub packet: Packet,
    /// An outcome waits for those of the earlier attempts.
    pub outcome: Option<Input>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A push of ops, or a digest.
    Push,
    /// A chunk of the sender's state: the key after which the chunk begins.
    Chunk(Option<Address>),
}

/// The connections between machines.
pub struct Network {
    cut: BTreeSet<(usize, usize)>,
    /// For each address, the machine that receives what is sent to it.
    pub routes: Vec<usize>,
    rng: Rng,
    settings: Settings,
    old: VecDeque<(usize, Kind, Arc<[u8]>)>,
}

impl Network {
    /// A network in which every direction is open.
    pub fn new(seed: u64, settings: &Settings) -> Self {
        Self {
            cut: BTreeSet::new(),
            routes: (0..settings.nodes).collect(),
            rng: Rng::with_seed(seed ^ 0x006e_6574),
            settings: settings.clone(),
            old: VecDeque::new(),
        }
    }

    /// Blocks messages from one machine to another. The other direction stays as it is.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Whether messages can pass from one machine to another.
    pub fn is_open(&self, from: usize, to: usize) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Whether no other machine can reach this one.
    pub fn is_partitioned(&self, machine: usize) -> bool {
        (0..self.settings.nodes).all(|other| other == machine || !self.is_open(other, machine))
    }

    /// Stops losing and repeating messages, and restores the addresses.
    pub fn calm(&mut self) {
        (self.settings.loss, self.settings.twice) = (0, 0);
        self.restore_addresses();
    }

    /// Makes each address lead to its own node again.
    pub fn restore_addresses(&mut self) {
        self.routes = (0..self.settings.nodes).collect();
    }

    /// Returns the delay of each copy of a message: no copy if it is lost, two if it is repeated.
    pub fn send(&mut self, from: usize, to: usize) -> Vec<Micros> {
        let lost = self.rng.u64(0..1_000) < self.settings.loss;
        let copies = 1 + usize::from(self.rng.u64(0..1_000) < self.settings.twice);
        let (shortest, longest) = self.settings.latency;
        let times = [self.rng.u64(shortest..longest), self.rng.u64(shortest..longest)];
        if lost || !self.is_open(from, to) { Vec::new() } else { times[..copies].to_vec() }
    }

    /// Keeps a message, so that it can be replayed much later.
    pub fn remember(&mut self, to: usize, kind: Kind, bytes: Arc<[u8]>) {
        if self.old.len() == KEPT {
            self.old.pop_front();
        }
        self.old.push_back((to, kind, bytes));
    }

    pub fn old_push(&mut self, to: usize) -> Option<(Kind, Arc<[u8]>)> {
        let pushes: Vec<_> = self.old.iter().filter(|(receiver, ..)| *receiver == to).collect();
        if pushes.is_empty() {
            return None;
        }
        let (_, kind, bytes) = pushes[self.rng.usize(0..pushes.len())];
        Some((kind.clone(), bytes.clone()))
    }
}
