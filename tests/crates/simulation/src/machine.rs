//! Machines: each has a volume, a clock, and at most one process.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::replica::{Append, MonoMs, Now, Replica, ReplicaOptions, RequestId, Seed};
use fastrand::Rng;

use crate::Micros;
use crate::network::OpenAttempt;
use crate::schedule::Settings;
use crate::volume::{Commit, Volume};
use crate::world::WorldEvent;
use crate::world::state_transfer::{IncomingTransfer, Installation, OutgoingTransfer, PendingPush};

/// The wall-clock time at which simulations begin.
const BEGIN_MS: u64 = 1_800_000_000_000;

pub struct Machine {
    /// The node id in its configuration. Machines with the same id are copies, each with its own volume.
    pub node: NodeId,
    pub volume: Volume,
    pub process: Option<Process>,
    /// A backup of the volume, and when it was taken.
    pub backup: Option<(Micros, Volume)>,
    /// While the machine is paused: the events that wait for it.
    pub paused: Option<Vec<WorldEvent>>,
    /// The disk fault that the next commit meets.
    pub disk_fault: Option<DiskFault>,
    /// A commit whose `fdatasync` failed. The next start decides whether it is on disk.
    pub unsure: Option<Commit>,
    /// For each commit that has skipped its sync, and that no sync has followed: its time, and the volume before it.
    pub unsynced: Vec<(Micros, Volume)>,
    /// The time of the first commit that was lost in a power cut since the last start.
    pub lost_since: Option<Micros>,
    pub slow: bool,
    /// How far its wall clock is off.
    pub skew_ms: i64,
    /// How much time was skipped; the same on all machines.
    pub skipped_ms: u64,
    /// The time at which its wall clock stands still.
    pub frozen: Option<WallMs>,
    /// The node may have forgotten idempotency keys of writes from before this time: they are lost with the volume, and
    /// after its clock was set forward, a start takes them for expired.
    pub remembers_since: Micros,
    /// Set when its volume was replaced: the situation to count when a state transfer completes.
    pub replaced: Option<&'static str>,
    /// Decides how long commits take and what a crash does to them.
    pub rng: Rng,
    boots: u64,
}

/// The ways in which a commit can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Nothing is written.
    Write,
    /// The commit may be on disk or not.
    Sync,
    /// Nothing is written, because the disk is full.
    Full,
}

/// One run of a node.
pub struct Process {
    /// Identifies the run; unique in a simulation.
    pub boot: u64,
    pub replica: Replica,
    /// Staged ops that were not yet handed to the disk.
    pub staged: Vec<Append>,
    /// The commit that the disk is writing.
    pub committing: Option<Commit>,
    /// Whether the disk is busy, or the process has not yet heard of the result.
    pub is_committing: bool,
    /// Writes that wait for an answer, with the index of the client's request.
    pub writes: BTreeMap<RequestId, usize>,
    /// Pushes that wait for an answer.
    pub pushes: BTreeMap<RequestId, PendingPush>,
    /// For each link, the state transfer to that peer.
    pub outgoing: Vec<Option<OutgoingTransfer>>,
    /// How many chunks of its state were sent to a peer although the log had all ops that the peer lacked.
    pub needless_chunks: u64,
    /// The incoming state transfer.
    pub incoming: Option<IncomingTransfer>,
    /// A complete incoming state: it waits for the disk, or the disk is installing it.
    pub installation: Option<Installation>,
    /// Writes and pushes that wait until the installation is over.
    pub held_back: VecDeque<WorldEvent>,
    /// When to check next whether the log can be trimmed.
    pub next_trim: Micros,
    /// For each link, the attempts whose outcome the replica has not got, the oldest first.
    pub tries: Vec<VecDeque<OpenAttempt>>,
    /// When its replica gets a tick between the regular ones.
    pub extra_tick: Option<MonoMs>,
    /// Client requests that wait until the node includes their context.
    pub waiting: Vec<usize>,
    /// The largest number of ops seen in its delivery buffer.
    pub most_waiting: usize,
    /// The members whose wall clock it knows from a timely answer, and its own node.
    pub clocks_heard: BTreeSet<NodeId>,
    /// When it started, skipped time included.
    started: Micros,
    requests: u64,
}

impl Machine {
    pub fn new(index: usize, node: NodeId, seed: u64) -> Self {
        Self {
            node,
            volume: Volume::default(),
            process: None,
            backup: None,
            paused: None,
            disk_fault: None,
            unsure: None,
            unsynced: Vec::new(),
            lost_since: None,
            slow: false,
            skew_ms: 0,
            skipped_ms: 0,
            frozen: None,
            remembers_since: 0,
            replaced: None,
            rng: Rng::with_seed(seed ^ (index as u64 + 1) << 32),
            boots: 0,
        }
    }

    /// Starts a process from the contents of the disk.
    pub fn start(&mut self, index: usize, settings: &Settings, now: Micros) {
        self.boots += 1;
        let boot = (index as u64 + 1) << 32 | self.boots;
        let mut options = replica_options(self.node, settings.nodes);
        let (tries, outgoing) = options.peers.iter().map(|_| (VecDeque::new(), None)).unzip();
        options.max_waiting_ops = settings.waiting_ops;
        options.max_siblings = settings.siblings;
        options.digests_per_interval = settings.digests_per_interval;
        options.caches = settings.caches.settings_of(self.node);
        let seed = Seed { boot, random: self.rng.u64(..) };
        // The cache hides many reads of the store, so only some processes have it.
        options.dot_cache_bytes = (seed.random % 2) << 18;
        // Some processes get a small window of pushes in flight, because few schedules would fill the default window.
        if seed.random.is_multiple_of(3) {
            options.max_in_flight = 3;
        }
        let mut replica = Replica::new(options, seed, self.volume.recover());
        replica.set_time(Now { mono: MonoMs(0), ..self.now(now) });
        self.process = Some(Process {
            boot,
            replica,
            staged: Vec::new(),
            committing: None,
            is_committing: false,
            writes: BTreeMap::new(),
            pushes: BTreeMap::new(),
            outgoing,
            needless_chunks: 0,
            incoming: None,
            installation: None,
            held_back: VecDeque::new(),
            next_trim: 0,
            tries,
            extra_tick: None,
            waiting: Vec::new(),
            most_waiting: 0,
            clocks_heard: BTreeSet::from([self.node]),
            started: now + self.skipped_ms * 1_000,
            requests: 0,
        });
    }

    /// The times that its clocks show.
    pub fn now(&self, now: Micros) -> Now {
        let uptime = self.process.as_ref().map_or(0, |process| now + self.skipped_ms * 1_000 - process.started);
        let wall = self.frozen.unwrap_or(WallMs(self.true_ms(now).saturating_add_signed(self.skew_ms)));
        Now { mono: MonoMs(uptime / 1_000), wall }
    }

    /// The time that a correct wall clock shows.
    pub fn true_ms(&self, now: Micros) -> u64 {
        BEGIN_MS + now / 1_000 + self.skipped_ms
    }

    /// Whether the volume has an op, and would still have it after a power cut.
    pub fn has_synced(&self, dot: Dot) -> bool {
        self.unsynced.first().map_or(&self.volume, |(_, before)| before).has_op(dot)
    }

    /// Whether the machine runs, is not paused, and has no disk fault.
    pub fn is_well(&self) -> bool {
        self.process.is_some() && self.paused.is_none() && self.disk_fault.is_none()
    }
}

impl Process {
    pub fn name_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }
}

/// Returns the options for one node in a cluster of `nodes`. The replica packs counter shards as early as it can.
pub fn replica_options(node: NodeId, nodes: usize) -> ReplicaOptions {
    let peers = peers(node, nodes).map(|peer| Some(NodeId(peer as u32))).collect();
    ReplicaOptions { min_packed_shards: 2, ..ReplicaOptions::new("simulated", node, peers) }
}

/// The addresses that a node pushes to, in the order of its links.
pub fn peers(node: NodeId, nodes: usize) -> impl Iterator<Item = usize> {
    (0..nodes).filter(move |peer| *peer != node.0 as usize)
}
