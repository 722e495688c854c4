//! A node of a scenario: the real replica on a volume, with a disk that commits when it is told to.

use causeway_checker::data_types::{Millis, OpMask};
use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{
    Append, Effect, Input, LinkId, MonoMs, Now, Recovered, Replica, ReplicaOptions, Seed, SendOrder,
};
use causeway_protocol::types::{KeyStates, MinProtocol};

use super::scenario::{Forms, Layout};
use crate::machine::peers;
use crate::volume::{Commit, StateBuilder, Volume};

pub(super) struct SimulatedMember {
    pub(super) replica: Replica,
    pub(super) volume: Volume,
    /// The ops on the volume, and those together with the staged ones.
    pub(super) durable: OpMask,
    pub(super) held: OpMask,
    pub(super) staged: Vec<Append>,
    /// For each link, the replica's last push, and whether it waits for the answer.
    pub(super) pushes: Vec<Option<(SendOrder, bool)>>,
    /// A peer's state that is merged but not installed, with its ops.
    pub(super) incoming: Option<(StateBuilder, OpMask)>,
    pub(super) copy: (Volume, OpMask),
    pub(super) skew_ms: i64,
    pub(super) is_old: bool,
    id: NodeId,
    started: Millis,
}

impl SimulatedMember {
    pub(super) fn new(index: usize, layout: Layout, seed: Seed, time: Millis) -> Self {
        let id = NodeId(index as u32);
        let mut node = Self {
            replica: replica(id, layout, seed, Recovered::default()),
            volume: Volume::default(),
            durable: 0,
            held: 0,
            staged: Vec::new(),
            pushes: vec![None; layout.nodes - 1],
            incoming: None,
            copy: (Volume::default(), 0),
            skew_ms: 0,
            is_old: layout.forms != Forms::New,
            id,
            started: time,
        };
        node.start(time);
        node
    }

    /// Loses the staged ops, and starts from the volume.
    pub(super) fn restart(&mut self, layout: Layout, seed: Seed, time: Millis) {
        self.replica = replica(self.id, layout, seed, self.volume.recover());
        (self.held, self.incoming, self.started) = (self.durable, None, time);
        self.staged.clear();
        self.start(time);
    }

    fn start(&mut self, time: Millis) {
        self.set_old(self.is_old);
        self.feed(Input::Tick, time);
    }

    pub(super) fn set_old(&mut self, is_old: bool) {
        self.is_old = is_old;
        self.replica.set_writable(if is_old { MinProtocol::V3 } else { MinProtocol::V4 });
    }

    /// Returns what its clocks show at the true time.
    pub(super) fn now(&self, time: Millis) -> Now {
        Now { mono: MonoMs(time - self.started), wall: WallMs(time.saturating_add_signed(self.skew_ms)) }
    }

    /// Passes on its records, staged ones included, and its cluster time.
    pub(super) fn with_staged<T>(&mut self, time: Millis, read: impl FnOnce(&dyn KeyStates, WallMs) -> T) -> T {
        let staged = self.replica.staged_state(self.now(time));
        read(&staged.over(&self.volume), staged.cluster_time)
    }

    pub(super) fn link_to(&self, peer: usize) -> LinkId {
        LinkId(peer - usize::from(peer > self.id.0 as usize))
    }

    /// Gives the replica an input. Keeps its appends and pushes, and returns its other effects.
    pub(super) fn feed(&mut self, input: Input, time: Millis) -> Vec<Effect> {
        let mut others = Vec::new();
        for effect in self.replica.handle(self.now(time), input, &self.volume) {
            match effect {
                Effect::Append(append) => self.staged.push(append),
                Effect::Send(order) => self.pushes[order.link.0] = Some((order.clone(), true)),
                Effect::Written { .. } | Effect::Pushed { .. } => others.push(effect),
                _ => {}
            }
        }
        others
    }

    /// Makes the staged ops durable, and returns the answers that waited for this.
    pub(super) fn commit(&mut self, time: Millis) -> Vec<Effect> {
        if self.staged.is_empty() {
            return Vec::new();
        }
        let commit = Commit::new(std::mem::take(&mut self.staged), self.replica.checkpoint());
        self.volume.apply(&commit, time);
        self.durable = self.held;
        self.feed(Input::Persisted { through: commit.through }, time)
    }
}

fn replica(id: NodeId, layout: Layout, seed: Seed, recovered: Recovered) -> Replica {
    let peers = peers(id, layout.nodes).map(|peer| Some(NodeId(peer as u32))).collect();
    let mut options = ReplicaOptions::new("simulated", id, peers);
    options.max_removed_elements = layout.max_removed_elements as u64;
    // The scenario decides when a peer answers, so a digest must always be under way.
    options.digest_interval_ms = 0;
    options.dot_cache_bytes = (seed.random % 2) << 18;
    Replica::new(options, seed, recovered)
}
