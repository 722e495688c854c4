//! Carries out a schedule, one event after the other.

mod caches;
mod commits;
mod duplicate_ids;
mod expiry;
mod faults;
mod finish;
mod journal;
mod messages;
mod rare_paths;
mod replication;
mod requests;
pub mod state_transfer;
mod transaction;
mod triggers;
mod trimming;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use causeway_checker::history::{Outcome, Volume as VolumeOf, What};
use causeway_checker::values::journal::{Fact, MessageId};
use causeway_protocol::causality::{Dot, NodeId, VersionVector};
use causeway_protocol::format::state_transfer::TransferChunk;
use causeway_protocol::replica::{Effect, Input, InstalledState, PushAnswer, SyncedOps, TICK_MS};
use causeway_protocol::types::{Change, Key};

use crate::Micros;
use crate::machine::Machine;
use crate::network::{Network, Packet};
use crate::recorder::{Record, short_dot, short_dots};
use crate::schedule::{Action, CacheNodes, ClientStep, Fault, Schedule, Settings};
use crate::session::{ClientContext, Request, Session};

/// An event that only one run of a process waits for.
#[derive(Clone, Debug)]
pub enum ProcessEvent {
    Tick,
    /// A push is due between two regular ticks.
    ExtraTick,
    /// The disk has finished a commit.
    Synced,
    /// The process learns the result of the commit.
    Committed(Box<Input>),
    /// The timer for the sync of cache writes.
    SyncDue,
    /// A sync between commits has ended.
    LogSynced(SyncedOps),
    /// A client begins to wait for peers.
    Hurry,
    /// The process learns the new log start, after its log was trimmed.
    Trimmed(VersionVector),
    /// The disk has written a chunk of a state transfer. The replica has already answered the push in it.
    ChunkWritten(Packet, Rc<TransferChunk>, Box<PushAnswer>),
    /// The disk has replaced the state with the merged one.
    Switched,
    /// The process learns whether that succeeded.
    Installed(Result<Box<InstalledState>, ()>),
    /// The node looks for values that are due for reaping.
    FindExpired,
    /// The keys that it found reach the replica.
    ReapExpired(Vec<(Key, Change)>),
}

#[derive(Clone, Debug)]
pub enum WorldEvent {
    Client(ClientStep),
    /// The machine, and the run of its process for which the event is meant.
    Process(usize, u64, ProcessEvent),
    /// A push, or a chunk of a state transfer, reaches a machine.
    Push(usize, Packet),
    /// A fault begins or ends.
    Fault(Fault),
    /// The sender of a push gets the answer, or learns that the connection was refused (`None`).
    Pushed(Packet, Option<Vec<u8>>),
    /// The sender of a push has waited long enough.
    GiveUp(Packet),
    /// A client's request reaches its machine.
    Asked(usize),
    /// A request has waited long enough for the node to include its context.
    ContextDeadline(usize),
    /// An answer reaches its client.
    Answered(usize, Outcome, Option<ClientContext>),
    /// A client has waited long enough.
    ClientGivesUp(usize),
    /// A client sends a request again.
    SendAgain(usize),
    End,
    /// Check whether the cluster has come to rest.
    Poll,
}

/// A simulated cluster with its network and clients.
pub struct World {
    now: Micros,
    settings: Settings,
    /// When each coming event is due, and its index in `events`.
    queue: BinaryHeap<Reverse<(Micros, usize)>>,
    events: Vec<Option<Box<WorldEvent>>>,
    machines: Vec<Machine>,
    network: Network,
    sessions: Vec<Session>,
    requests: Vec<Request>,
    next_try: u64,
    next_value: u64,
    /// All ops that nodes have staged, in schedules with caches.
    made_ops: BTreeSet<Dot>,
    last_message: MessageId,
    keys: Vec<Key>,
    clients: fastrand::Rng,
    triggers: Vec<triggers::Trigger>,
    record: Record,
    is_over: bool,
    healed: bool,
    rest_by: Micros,
    /// For ids that two processes had at the same time: when one of them last ended.
    duplicate_until: BTreeMap<NodeId, Micros>,
    /// The nodes whose wall clock was ever wrong.
    wrong_clocks: BTreeSet<NodeId>,
    /// Whether the skip at the end of an extended schedule is still to come.
    needs_last_skip: bool,
    seed: u64,
}

/// Carries out a schedule, or as much of it as precedes a panic. The same schedule gives the same record, to the byte.
pub fn play(schedule: &Schedule, traced: bool) -> Record {
    let mut world = World::new(schedule, traced);
    // After a panic, only the record is used. It consists of whole lines and whole events.
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.run(schedule))) {
        world.record.panic = Some(crate::message_of(&*panic));
    }
    world.record.length = world.now;
    world.record
}

impl World {
    fn run(&mut self, schedule: &Schedule) {
        self.record.say(0, || format!("{:?}", schedule.settings));
        for machine in 0..self.machines.len() {
            self.start(machine, VolumeOf::Empty);
        }
        for step in &schedule.steps {
            match step.action.clone() {
                Action::Client(request) => self.at(step.at, WorldEvent::Client(request)),
                Action::Fault(fault) => self.at(step.at, WorldEvent::Fault(fault)),
            }
        }
        self.at(schedule.end, WorldEvent::End);
        while !self.is_over {
            let Some(Reverse((at, number))) = self.queue.pop() else { break };
            let event = *self.events[number].take().expect("what is queued is there");
            self.now = at;
            self.record.events += 1;
            self.handle_event(event);
        }
    }

    fn new(schedule: &Schedule, traced: bool) -> Self {
        let Schedule { seed, settings, .. } = schedule;
        let machine = |index| Machine::new(index, NodeId(index as u32), *seed);
        let is_cached = |key: usize| settings.caches != CacheNodes::None && !key.is_multiple_of(2);
        let key = |key| if is_cached(key) { format!("db1/k{key}").into() } else { format!("k{key}").into() };
        Self {
            now: 0,
            settings: settings.clone(),
            queue: BinaryHeap::new(),
            events: Vec::new(),
            machines: (0..settings.nodes).map(machine).collect(),
            network: Network::new(*seed, settings),
            sessions: (0..settings.sessions).map(Session::new).collect(),
            requests: Vec::new(),
            next_try: 0,
            next_value: 0,
            made_ops: BTreeSet::new(),
            last_message: 0,
            keys: (0..settings.keys).map(key).collect(),
            clients: fastrand::Rng::with_seed(seed ^ 0x0063_6c69),
            triggers: Vec::new(),
            record: Record::new(traced),
            is_over: false,
            healed: false,
            rest_by: 0,
            duplicate_until: BTreeMap::new(),
            wrong_clocks: BTreeSet::new(),
            needs_last_skip: settings.is_extended,
            seed: *seed,
        }
    }

    fn at(&mut self, at: Micros, event: WorldEvent) {
        // An event that was due while its machine was paused is due now.
        self.queue.push(Reverse((at.max(self.now), self.events.len())));
        self.events.push(Some(Box::new(event)));
    }

    fn after(&mut self, wait: Micros, event: WorldEvent) {
        self.at(self.now + wait, event);
    }

    /// Plans an event for the process that runs on a machine.
    fn wake_after(&mut self, wait: Micros, machine: usize, event: ProcessEvent) {
        let Some(process) = &self.machines[machine].process else { return };
        self.after(wait, WorldEvent::Process(machine, process.boot, event));
    }

    /// Whether this run of the process has not ended.
    fn runs(&self, machine: usize, boot: u64) -> bool {
        self.machines[machine].process.as_ref().is_some_and(|process| process.boot == boot)
    }

    fn handle_event(&mut self, event: WorldEvent) {
        if let Some(machine) = self.concerned(&event)
            && let Some(backlog) = &mut self.machines[machine].paused
        {
            backlog.push(event);
            return;
        }
        match event {
            WorldEvent::Client(step) => self.client_step(step),
            WorldEvent::Process(machine, boot, event) if self.runs(machine, boot) => self.wake(machine, event),
            WorldEvent::Process(..) => {}
            WorldEvent::Fault(fault) => self.fault(&fault),
            WorldEvent::Push(machine, packet) => self.push_arrives(machine, packet),
            WorldEvent::Pushed(packet, answer) => self.answer_arrives(&packet, answer),
            WorldEvent::GiveUp(packet) => self.give_up(&packet),
            WorldEvent::Asked(request) => self.asked(request),
            WorldEvent::ContextDeadline(request) => self.context_deadline(request),
            WorldEvent::Answered(request, outcome, context) => self.answered(request, outcome, context),
            WorldEvent::ClientGivesUp(request) => self.client_gives_up(request),
            WorldEvent::SendAgain(request) => self.send_again(request),
            WorldEvent::End => self.heal_everything(),
            WorldEvent::Poll => self.poll(),
        }
    }

    fn wake(&mut self, machine: usize, event: ProcessEvent) {
        match event {
            ProcessEvent::Tick => self.tick(machine),
            ProcessEvent::ExtraTick => self.feed(machine, Input::Tick),
            ProcessEvent::Synced => self.synced(machine),
            ProcessEvent::Committed(outcome) => self.committed(machine, *outcome),
            ProcessEvent::SyncDue => {
                self.begin_sync(machine);
                self.wake_after(caches::SYNC_INTERVAL, machine, ProcessEvent::SyncDue);
            }
            ProcessEvent::LogSynced(synced) => self.end_sync(machine, synced),
            ProcessEvent::Hurry => self.feed(machine, Input::Hurry),
            ProcessEvent::Trimmed(log_start_vector) => self.trimmed(machine, log_start_vector),
            ProcessEvent::ChunkWritten(packet, chunk, answer) => self.chunk_written(machine, packet, &chunk, *answer),
            ProcessEvent::Switched => self.switched(machine),
            ProcessEvent::Installed(outcome) => self.installed(machine, outcome),
            ProcessEvent::FindExpired => self.find_expired(machine),
            ProcessEvent::ReapExpired(keys) => self.remove_expired(machine, keys),
        }
    }

    /// The machine that must not be paused when the event happens.
    fn concerned(&self, event: &WorldEvent) -> Option<usize> {
        match event {
            WorldEvent::Process(machine, ..) | WorldEvent::Push(machine, _) => Some(*machine),
            WorldEvent::Pushed(packet, _) | WorldEvent::GiveUp(packet) => Some(packet.sender.0),
            WorldEvent::Asked(request) | WorldEvent::ContextDeadline(request) => {
                Some(self.requests[*request].step.machine)
            }
            _ => None,
        }
    }

    fn start(&mut self, machine: usize, volume: VolumeOf) {
        let (now, settings) = (self.now, self.settings.clone());
        let volume = self.settle_volume(machine, volume);
        self.machines[machine].start(machine, &settings, now);
        self.record.coverage.count_if(self.machines[machine].volume.is_trimmed(), "start with a trimmed log");
        self.record.record_node(now, machine, What::Up(volume));
        let vector = self.machines[machine].volume.vector();
        self.record.say(now, || format!("node{machine} starts on {}", short_dots(vector.entries())));
        self.wake_after(machine as Micros * 1_000, machine, ProcessEvent::Tick);
        self.journal_volume(machine);
        self.journal_listener(machine, Fact::Started);
        if settings.is_extended {
            self.wake_after(expiry::REAP_INTERVAL, machine, ProcessEvent::FindExpired);
        }
        if settings.caches != CacheNodes::None {
            self.wake_after(caches::SYNC_INTERVAL, machine, ProcessEvent::SyncDue);
        }
    }

    fn tick(&mut self, machine: usize) {
        self.feed(machine, Input::Tick);
        self.wake_after(TICK_MS * 1_000, machine, ProcessEvent::Tick);
    }

    /// Gives an input to the replica on a machine, and carries out the effects.
    fn feed(&mut self, machine: usize, input: Input) {
        let now = self.machines[machine].now(self.now);
        let Machine { process, volume, .. } = &mut self.machines[machine];
        let Some(process) = process.as_mut() else { return };
        let journaled = match &input {
            Input::Write { write, .. } if self.settings.is_extended => {
                Some((write.clone(), process.replica.checkpoint().vector))
            }
            _ => None,
        };
        let is_commit = matches!(input, Input::Persisted { .. });
        let is_answer = matches!(input, Input::Answered { .. });
        let is_write = matches!(input, Input::Write { .. });
        let effects = process.replica.handle(now, input, volume);
        if self.settings.caches != CacheNodes::None {
            self.record_clean_ups(machine, is_write, &effects);
        }
        if is_answer && self.settings.caches != CacheNodes::None {
            self.check_links(machine);
        }
        if let Some((write, before)) = journaled {
            self.journal_write(machine, &write, &before, &effects);
        }
        if self.settings.has_messages {
            self.journal_messages(machine, is_commit, &effects);
        }
        for effect in effects {
            self.carry_out(machine, effect);
        }
        self.plan_extra_tick(machine, now.mono);
        self.commit(machine);
    }

    fn carry_out(&mut self, machine: usize, effect: Effect) {
        match effect {
            Effect::Append(append) => {
                if self.settings.is_extended {
                    self.count_append(machine, &append);
                }
                let process = self.machines[machine].process.as_mut().expect("its replica just spoke");
                self.record.coverage.count_if(append.op.parents.len() == 1, "incarnation with a parent");
                self.record.coverage.count_if(append.op.parents.len() > 1, "incarnation with several parents");
                process.staged.push(append);
            }
            Effect::Sync => {
                self.record.coverage.count("peer asked for a sync");
                self.begin_sync(machine);
            }
            Effect::Written { request, outcome } => self.written(machine, request, outcome),
            Effect::Pushed { request, outcome } => self.pushed(machine, request, outcome),
            Effect::Send(send) if send.state && !send.probe => self.send_chunk(machine, send),
            Effect::Send(send) => self.send(machine, send),
            Effect::Visible(visible) => self.record.say(self.now, || {
                let from = visible.from.map_or("a client".to_owned(), |node| format!("node{node}"));
                format!("node{machine} makes {} of {from} visible", short_dot(visible.op.dot))
            }),
            Effect::Acknowledged { .. } | Effect::UnknownMember { .. } => {}
            Effect::DuplicateDelivery { .. } | Effect::LostUpdate { .. } | Effect::ResetsLeftOut { .. } => {}
            Effect::Peer { link, change, .. } => {
                self.record.say(self.now, || format!("node{machine} finds its peer {}: {change:?}", link.0));
            }
            Effect::DuplicateId { node, seen } => self.duplicate_id(machine, node, seen),
        }
    }
}
