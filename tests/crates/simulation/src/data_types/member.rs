//! A node of a scenario: the real replica on a volume, with a disk that commits when it is told to.

use causeway_checker::data_types::{Millis, OpMask, Release};
use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{
    Append, Checkpoint, Effect, Input, LinkId, MonoMs, Now, Recovered, Replica, ReplicaOptions, Seed, SendOrder,
};
use causeway_protocol::types::{DatabaseSet, KeyStates, Keyspace, NamingBudget};

use super::ports::LIMITS;
use super::scenario::Layout;
use crate::machine::replica_options;
use crate::volume::{Commit, StateBuilder, Volume};

pub(super) struct SimulatedMember {
    pub(super) replica: Replica,
    pub(super) volume: Volume,
    /// `durable` has the ops on the volume. `held` has the durable and the staged ops.
    pub(super) durable: OpMask,
    pub(super) held: OpMask,
    /// The ops of the writes that this node has accepted since its start.
    pub(super) own: OpMask,
    pub(super) staged: Vec<Append>,
    running: Option<RunningCommit>,
    /// The volume and the ops that a power cut would leave; `None` if all commits are synced.
    pub(super) synced: Option<(Volume, OpMask)>,
    /// Whether the volume was replaced since the last start, so that it lacks what the node had stored of its peers.
    is_replaced: bool,
    /// For each link, the replica's last push, and whether it waits for the answer.
    pub(super) pushes: Vec<Option<(SendOrder, bool)>>,
    /// A peer's state that is merged but not installed, with its ops.
    pub(super) incoming: Option<(StateBuilder, OpMask)>,
    pub(super) copy: (Volume, OpMask),
    pub(super) skew_ms: i64,
    /// Whether the settings of the next start name the session database.
    pub(super) has_sessions: bool,
    pub(super) release: Release,
    id: NodeId,
    started: Millis,
}

/// A commit that has begun.
struct RunningCommit {
    checkpoint: Checkpoint,
    /// The ops on the volume after the commit.
    durable: OpMask,
    needs_sync: bool,
}

impl SimulatedMember {
    pub(super) fn new(index: usize, layout: Layout, seed: Seed, time: Millis) -> Self {
        let id = NodeId(index as u32);
        let mut node = Self {
            replica: Replica::new(options(id, layout, seed), seed, Recovered::default()),
            volume: Volume::default(),
            durable: 0,
            held: 0,
            own: 0,
            staged: Vec::new(),
            running: None,
            synced: None,
            is_replaced: false,
            pushes: vec![None; layout.nodes - 1],
            incoming: None,
            copy: (Volume::default(), 0),
            skew_ms: 0,
            has_sessions: layout.has_sessions,
            release: layout.forms.first_release(),
            id,
            started: time,
        };
        node.feed(Input::Tick, time);
        node
    }

    /// Replaces the volume with its copy. A restart must follow.
    pub(super) fn restore(&mut self) {
        (self.volume, self.durable) = self.copy.clone();
        self.is_replaced = true;
    }

    /// Loses the staged ops, and starts from the volume.
    pub(super) fn restart(&mut self, layout: Layout, seed: Seed, time: Millis) {
        let mut options = options(self.id, Layout { has_sessions: self.has_sessions, ..layout }, seed);
        if !std::mem::take(&mut self.is_replaced) {
            options.caches_of_peers = self.replica.view().links.iter().map(|link| link.caches).collect();
            options.sessions_of_peers = self.replica.view().links.iter().map(|link| link.sessions).collect();
        }
        self.replica = Replica::new(options, seed, self.volume.recover());
        self.synced = None;
        (self.held, self.incoming, self.started) = (self.durable, None, time);
        (self.own, self.running) = (0, None);
        self.staged.clear();
        self.feed(Input::Tick, time);
    }

    /// Returns what the node's clocks show when the true time is `time`.
    pub(super) fn now(&self, time: Millis) -> Now {
        Now { mono: MonoMs(time - self.started), wall: WallMs(time.saturating_add_signed(self.skew_ms)) }
    }

    /// Calls `read` with the node's records, staged ones included, and with the node's cluster time.
    pub(super) fn with_staged<T>(&mut self, time: Millis, read: impl FnOnce(&dyn KeyStates, WallMs) -> T) -> T {
        let staged = self.replica.staged_state(self.now(time));
        read(&staged.over(&self.volume), staged.cluster_time)
    }

    /// Calls `run` with the keyspace that the node's next transaction would see.
    pub(super) fn transact<T>(&mut self, time: Millis, run: impl FnOnce(Keyspace<'_>) -> T) -> T {
        let staged = self.replica.staged_state(self.now(time));
        run(Keyspace::new(&staged.over(&self.volume), LIMITS, staged.cluster_time).for_op(staged.op()))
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

    /// Begins a commit of all staged ops. The new commit replaces any unfinished one.
    pub(super) fn begin_commit(&mut self) {
        self.running = (!self.staged.is_empty()).then(|| RunningCommit {
            checkpoint: self.replica.checkpoint(),
            durable: self.held,
            needs_sync: self.replica.needs_sync(),
        });
    }

    /// Makes the ops of the commit that has begun durable, and returns the answers that waited for this.
    pub(super) fn finish_commit(&mut self, time: Millis) -> Vec<Effect> {
        let Some(RunningCommit { checkpoint, durable, needs_sync }) = self.running.take() else { return Vec::new() };
        let appends = self.staged.extract_if(.., |append| append.position <= checkpoint.position).collect();
        let commit = Commit::new(appends, checkpoint);
        if needs_sync {
            self.synced = None;
        } else {
            self.synced.get_or_insert_with(|| (self.volume.clone(), self.durable));
        }
        self.volume.apply(&commit, time);
        self.durable = durable;
        let through = commit.through;
        self.feed(if needs_sync { Input::Persisted { through } } else { Input::Stored { through } }, time)
    }
}

fn options(id: NodeId, layout: Layout, seed: Seed) -> ReplicaOptions {
    let mut options = replica_options(id, layout.nodes);
    let surplus = if layout.has_uneven_limits { id.0 as usize } else { 0 };
    let limit = layout.size_limit + surplus;
    options.min_packed_shards += surplus;
    options.delete_budgets.small = NamingBudget { elements: limit as u64, bytes: 100 * limit };
    options.max_trimmed_elements = limit as u64 - 1;
    options.scan_slice_records = limit;
    // The scenario decides when a peer answers, so a digest must always be under way.
    options.digest_interval_ms = 0;
    options.dot_cache_bytes = (seed.random % 2) << 18;
    options.expiry_wait_ms = layout.expiry_wait_ms;
    options.caches = layout.caches.settings_of(id);
    options.sessions = DatabaseSet(u16::from(layout.has_sessions) << 3);
    options
}
