//! Schedules: all client steps and faults with their times, generated from a seed before the simulation starts. So
//! steps can be removed from a schedule, and the others keep their meaning.

mod caches;
mod extended;
mod state_transfer;

pub use caches::{CACHES, CacheNodes, generate_with_caches};
use causeway_checker::history::Resolve;
use causeway_protocol::types::{Change, Ttl};
pub use extended::{generate_extended, generate_with_messages};
use fastrand::Rng;
pub use state_transfer::{TransferFault, TransferPoint};

use crate::Micros;

pub const SECOND: Micros = 1_000_000;

/// Everything that a simulation will do.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// The seed. It also decides what the network and the disks do to each message and commit.
    pub seed: u64,
    pub settings: Settings,
    /// Sorted by time.
    pub steps: Vec<Step>,
    /// When all faults are healed.
    pub end: Micros,
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub nodes: usize,
    pub keys: usize,
    pub sessions: usize,
    /// Shortest and longest delay of a message.
    pub latency: (Micros, Micros),
    /// How many of 1,000 messages are lost.
    pub loss: u64,
    /// How many of 1,000 messages are delivered twice.
    pub twice: u64,
    /// How many of 1,000 answers to clients are lost.
    pub client_loss: u64,
    /// Shortest and longest duration of a commit.
    pub commit: (Micros, Micros),
    /// The most ops in a push.
    pub batch_ops: usize,
    /// The most ops in a delivery buffer.
    pub waiting_ops: usize,
    /// The most siblings of a key before the node refuses writes.
    pub siblings: usize,
    /// The most closed runs that a node keeps of its log. `None`: logs are not trimmed.
    pub log_runs: Option<usize>,
    /// The most keys in a chunk of a state transfer.
    pub chunk_keys: usize,
    /// How many idle peers a node sends a digest to in one interval. If it has more, they take turns.
    pub digests_per_interval: usize,
    /// Whether clients use bytes, expiries and counters.
    pub is_extended: bool,
    /// Whether they also publish.
    pub has_messages: bool,
    pub caches: CacheNodes,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub at: Micros,
    pub action: Action,
}

#[derive(Clone, Debug)]
pub enum Action {
    Client(ClientStep),
    Fault(Fault),
}

/// A client request. It is sent when the session's previous requests are finished.
#[derive(Clone, Debug)]
pub struct ClientStep {
    /// Which session sends it.
    pub session: usize,
    /// The machine that receives it. The first machines are the nodes; machines with copied volumes follow.
    pub machine: usize,
    /// Which context it carries.
    pub context: ContextFrom,
    pub call: ClientCall,
    /// Whether the client repeats a write if its answer is lost.
    pub retries: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContextFrom {
    Nowhere,
    /// The session's newest.
    Own,
    /// The session's previous one.
    Stale,
    /// The newest one of another session.
    Session(usize),
}

#[derive(Clone, Debug)]
pub enum ClientCall {
    /// Reads keys from one state.
    Read { keys: Vec<usize>, resolve: Resolve },
    /// Writes and deletes keys atomically.
    Write {
        keys: Vec<usize>,
        deletes: Vec<usize>,
        /// With a context: replace all siblings that the node holds, not only those that the client has seen.
        held: bool,
    },
    /// The write of an extended schedule: changes keys atomically.
    Change { changes: Vec<(usize, Change)>, held: bool },
    /// Commands that become one write, which replaces all that the node holds. Only in extended schedules.
    Transaction(Vec<(usize, Command)>),
}

/// A command of a transaction.
#[derive(Clone, Debug)]
pub enum Command {
    Set(Vec<u8>, Ttl),
    SetKeepingTtl(Vec<u8>),
    Increment(i64),
    Expire(Ttl),
    Delete,
    /// The key is the channel.
    Publish,
}

impl ClientCall {
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Read { .. })
    }

    /// Returns what the call does to each key, if that is known in advance. A plain write writes `value`.
    pub fn changes(&self, value: u64) -> Vec<(usize, Change)> {
        match self {
            Self::Read { .. } | Self::Transaction(_) => Vec::new(),
            Self::Write { keys, deletes, .. } => {
                let set = Change::from(Some(value.to_string().into()));
                let written = keys.iter().map(|key| (*key, set.clone()));
                written.chain(deletes.iter().map(|key| (*key, Change::Delete))).collect()
            }
            Self::Change { changes, .. } => changes.clone(),
        }
    }
}

/// A fault, or its end. Numbers are machines, unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Messages from the first machine to the second are lost.
    CutOneWay(usize, usize),
    /// Messages between this set of machines and the others are lost.
    Split(Vec<usize>),
    /// Messages between two machines are lost. A third machine may still reach both.
    CutPair(usize, usize),
    HealAll,
    /// Kills the process. An unfinished commit is lost, torn, or complete.
    Kill(usize),
    /// Kills the process. The volume keeps only the first of the commits that have skipped their sync, or none.
    PowerCut(usize),
    /// Kills the process, starts it, and kills it again before it does anything.
    KillInRecovery(usize),
    Start(usize),
    /// Suspends the process until `Resume`.
    Pause(usize),
    Resume(usize),
    Slow(usize),
    Quick(usize),
    /// Sets the wall clock off by this many milliseconds.
    Clock(usize, i64),
    Freeze(usize),
    /// This many milliseconds pass at once, on all machines.
    Skip(u64),
    /// Commits fail before anything is written.
    WriteError(usize),
    /// Commits are written, but `fdatasync` fails.
    SyncError(usize),
    DiskFull(usize),
    /// Takes a backup of the volume.
    Copy(usize),
    /// Kills the process and starts it on the backup. Without a backup, nothing happens.
    Restore(usize),
    /// Kills the process and starts it on an empty volume.
    Wipe(usize),
    /// Starts a second process with the same node id on a copy of the volume.
    StartDuplicate(usize),
    /// Swaps the addresses of two nodes.
    SwapAddresses(usize, usize),
    RestoreAddresses,
    /// Delivers an old message to the machine again.
    Replay(usize),
    /// Makes the node's address lead to the second process with its id, if there is one.
    RouteToDuplicate(usize),
    /// Lets this many chunks of state transfers pass the point, on any nodes. Then does the blow to the sender and the
    /// receiver of the next chunk, and undoes it after the given time.
    Trigger(usize, TransferPoint, TransferFault, Micros),
}

pub fn generate(seed: u64) -> Schedule {
    let mut rng = Rng::with_seed(seed);
    let mut settings = settings(&mut rng);
    if seed % 4 == 3 {
        // As in a cluster with many more nodes.
        settings.digests_per_interval = 1;
    }
    let end = rng.u64(5..20) * SECOND;
    let mut steps = client_steps(&mut rng, &settings, end);
    faults(&mut rng, &settings, end, &mut steps);
    state_transfer::add(seed, &mut settings, end, &mut steps);
    steps.sort_by_key(|step| step.at);
    Schedule { seed, settings, steps, end }
}

fn settings(rng: &mut Rng) -> Settings {
    let quickest = rng.u64(50..2_000);
    Settings {
        nodes: *pick(rng, &[3, 3, 3, 3, 4, 5]),
        keys: rng.usize(2..9),
        sessions: rng.usize(3..9),
        latency: (quickest, quickest + *pick(rng, &[500, 5_000, 60_000])),
        loss: *pick(rng, &[0, 0, 20, 150]),
        twice: *pick(rng, &[0, 20, 150]),
        client_loss: *pick(rng, &[0, 0, 10, 50]),
        commit: (100, *pick(rng, &[500, 5_000, 30_000])),
        batch_ops: *pick(rng, &[2, 8, 64, 64]),
        waiting_ops: *pick(rng, &[2, 8, 1_000, 1_000]),
        siblings: *pick(rng, &[3, 64]),
        log_runs: None,
        chunk_keys: 1,
        digests_per_interval: 8,
        is_extended: false,
        has_messages: false,
        caches: CacheNodes::None,
    }
}

fn client_steps(rng: &mut Rng, settings: &Settings, end: Micros) -> Vec<Step> {
    // Clients write seldom or often in relation to the network, and some schedules hardly read.
    let reads = *pick(rng, &[30, 50, 70]);
    let with_context = *pick(rng, &[0, 40, 80]);
    let roams = *pick(rng, &[0, 20, 80]);
    let count = rng.usize(200..280);
    let mut steps = Vec::with_capacity(count);
    for _ in 0..count {
        let session = rng.usize(0..settings.sessions);
        let home = session % settings.nodes;
        let machine = if rng.u64(0..100) < roams { rng.usize(0..settings.nodes + 1) } else { home };
        let context = if rng.u64(0..100) < with_context {
            match rng.u64(0..10) {
                0 => ContextFrom::Stale,
                1 | 2 => ContextFrom::Session(rng.usize(0..settings.sessions)),
                _ => ContextFrom::Own,
            }
        } else {
            ContextFrom::Nowhere
        };
        let call = if rng.u64(0..100) < reads { read(rng, settings) } else { write(rng, settings) };
        let step = ClientStep { session, machine, context, call, retries: rng.bool() };
        steps.push(Step { at: rng.u64(SECOND / 10..end), action: Action::Client(step) });
    }
    steps
}

fn read(rng: &mut Rng, settings: &Settings) -> ClientCall {
    let resolves = [Resolve::Arrival, Resolve::Newest, Resolve::All, Resolve::All];
    ClientCall::Read { keys: some_keys(rng, settings), resolve: resolves[usize::from(rng.u8(0..4))] }
}

fn write(rng: &mut Rng, settings: &Settings) -> ClientCall {
    let (deletes, keys) = some_keys(rng, settings).into_iter().partition(|_| rng.u64(0..8) == 0);
    ClientCall::Write { keys, deletes, held: rng.u64(0..5) == 0 }
}

fn some_keys(rng: &mut Rng, settings: &Settings) -> Vec<usize> {
    if rng.u64(0..4) > 0 {
        return vec![rng.usize(0..settings.keys)];
    }
    let mut keys: Vec<usize> = (0..settings.keys).collect();
    rng.shuffle(&mut keys);
    keys.truncate(rng.usize(1..settings.keys + 1));
    keys
}

/// Adds faults: a few kinds for each schedule, each several times (Groce et al., "Swarm Testing", 2012).
fn faults(rng: &mut Rng, settings: &Settings, end: Micros, steps: &mut Vec<Step>) {
    let mut kinds: Vec<usize> = (0..FAULT_KINDS).collect();
    rng.shuffle(&mut kinds);
    kinds.truncate(rng.usize(1..5));
    for _ in 0..rng.usize(5..16) {
        let kind = *pick(rng, &kinds);
        let at = rng.u64(SECOND / 5..end);
        let length = rng.u64(SECOND / 100..3 * SECOND);
        push(steps, &fault_of_kind(kind, rng, settings.nodes, at, at + length));
    }
}

const FAULT_KINDS: usize = 16;

/// Returns the steps of a fault that lasts from one time to another.
fn fault_of_kind(kind: usize, rng: &mut Rng, nodes: usize, from: Micros, to: Micros) -> Vec<(Micros, Fault)> {
    let lasting = |fault, end| vec![(from, fault), (to, end)];
    // All other kinds hit a chosen node.
    if kind == 1 {
        return lasting(Fault::Split((0..nodes).filter(|_| rng.bool()).collect()), Fault::HealAll);
    }
    let node = rng.usize(0..nodes);
    match kind {
        0 => lasting(Fault::CutOneWay(node, other_than(node, rng, nodes)), Fault::HealAll),
        2 => lasting(Fault::Split(vec![node]), Fault::HealAll),
        3 => lasting(Fault::CutPair(node, other_than(node, rng, nodes)), Fault::HealAll),
        // A connection that flaps.
        4 => {
            let flap = |at: Micros| [(at, Fault::Split(vec![node])), (at + SECOND / 10, Fault::HealAll)];
            (from..to).step_by(SECOND as usize / 5).flat_map(flap).collect()
        }
        5 => lasting(Fault::Kill(node), Fault::Start(node)),
        6 => lasting(Fault::KillInRecovery(node), Fault::Start(node)),
        7 => lasting(Fault::Pause(node), Fault::Resume(node)),
        8 => lasting(Fault::Slow(node), Fault::Quick(node)),
        9 => {
            let off = *pick(rng, &[86_400_000, -86_400_000, -3_600_000, 700, -700]);
            lasting(Fault::Clock(node, off), Fault::Clock(node, 0))
        }
        10 => lasting(Fault::Freeze(node), Fault::Clock(node, 0)),
        11 => {
            let fault = pick(rng, &[Fault::WriteError(node), Fault::SyncError(node), Fault::DiskFull(node)]).clone();
            vec![(from, fault), (to, Fault::Kill(node)), (to + SECOND / 10, Fault::Start(node))]
        }
        12 => lasting(Fault::Copy(node), Fault::Restore(node)),
        13 => vec![(from, if rng.bool() { Fault::Wipe(node) } else { Fault::StartDuplicate(node) })],
        14 => lasting(Fault::SwapAddresses(node, other_than(node, rng, nodes)), Fault::RestoreAddresses),
        _ => lasting(Fault::Replay(node), Fault::Replay(node)),
    }
}

fn push(steps: &mut Vec<Step>, faults: &[(Micros, Fault)]) {
    steps.extend(faults.iter().map(|(at, fault)| Step { at: *at, action: Action::Fault(fault.clone()) }));
}

pub(crate) fn other_than(node: usize, rng: &mut Rng, nodes: usize) -> usize {
    (node + rng.usize(1..nodes)) % nodes
}

pub(crate) fn pick<'a, T>(rng: &mut Rng, choices: &'a [T]) -> &'a T {
    &choices[rng.usize(0..choices.len())]
}
