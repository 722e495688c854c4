//! Plays a schedule: runs the processes in turn, sends clients, and judges the end.
//!
//! In each round, one process after the other runs for the same few milliseconds of its own clock. A message to a process that has
//! had its turn arrives in the next round at the earliest. Faults begin and end between rounds.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use causeway_consensus::WriteRoute;
use causeway_protocol::causality::{Dot, NodeId, VersionVector};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::siblings;
use causeway_protocol::replica::View;
use causeway_protocol::types::{Address, Sibling};
use parking_lot::Mutex;

use crate::availability::Availability;
use crate::clients::{self, ClientKind};
use crate::commands;
use crate::disk::StoredVoters;
use crate::edges::Edges;
use crate::history::History;
use crate::links::Reachability;
use crate::machine::Machine;
use crate::network::Network;
use crate::process::{Configuration, Process, Surroundings};
use crate::recorder::{self, Millis, Record, count_if, now, say, violate};
use crate::schedule::{MACHINES, NodeSet, Schedule, ScheduleKind, Settings, Step};
use crate::volume::Volume;

pub(crate) const ROUND_MS: Millis = 10;
/// The interval at which the simulation checks the voters and the availability, in addition to the check after each step.
const JUDGE_MS: Millis = 50;
/// For this long before and after each step, clients write often. At other times they write seldom.
const BURST_MS: Millis = 120;
const MAX_WRITERS_OF_NODE: usize = 3;
/// How long a cluster without faults may take to become whole again.
pub(crate) const RECOVERY_MS: Millis = 30_000;

pub(crate) struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) machines: [Machine; MACHINES],
    pub(crate) network: Arc<Network>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) availability: Availability,
    pub(crate) edges: Edges,
    /// Set only in the schedules of [`links`](crate::links).
    pub(crate) reachability: Option<Reachability>,
    /// The list that the operator wants at present.
    pub(crate) list: NodeSet,
    /// Whether all nodes of that list have been voters of one group.
    pub(crate) is_formed: bool,
    pub(crate) has_lost_disk: bool,
    pub(crate) previous_target: usize,
    /// When the last fault so far ends.
    pub(crate) healed_at: Millis,
    pub(crate) last_step_at: Millis,
}

pub(crate) fn play(schedule: &Schedule, is_traced: bool) -> Record {
    recorder::begin(is_traced);
    fastrand::seed(schedule.seed);
    say(|| format!("{:?}", schedule.settings));
    // The panic hook records the violation.
    let _ = catch_unwind(AssertUnwindSafe(|| {
        let mut cluster = Cluster::new(schedule.settings.clone());
        match schedule.kind {
            ScheduleKind::Faults => {
                cluster.play_steps(&schedule.steps, 12);
                cluster.recover();
                cluster.bring_back_removed_nodes();
            }
            ScheduleKind::Links => cluster.play_link_faults(&schedule.steps),
            ScheduleKind::PowerCuts => cluster.play_power_cuts(&schedule.steps),
            ScheduleKind::Superseded => cluster.play_superseded_group(&schedule.steps),
            ScheduleKind::Rivals => cluster.play_rival_groups(&schedule.steps),
            ScheduleKind::Undone => cluster.play_undone_removal(&schedule.steps),
        }
    }));
    recorder::end()
}

/// Returns the records of a volume, without the order of arrival, which differs from node to node.
fn shared_records(volume: &Volume) -> Vec<(Address, BTreeMap<Dot, Sibling>)> {
    let shared = |(address, bytes): (Address, Vec<u8>)| {
        let siblings = siblings::decode(&bytes).expect("as it was encoded");
        (address, siblings.iter().map(|sibling| (sibling.dot, Sibling { arrival: 0, ..sibling.clone() })).collect())
    };
    volume.chunk(None, usize::MAX).0.into_iter().map(shared).collect()
}

/// Whether the group's ops have no fork: one of them descends from all the others.
fn has_one_line(view: &View) -> bool {
    let of_group: VersionVector = view.vector.entries_of(NodeId::GROUP).collect();
    let is_last = |dot| view.ancestry.includes(&VersionVector::from_iter([dot]), &of_group);
    of_group.is_empty() || of_group.entries().any(is_last)
}

impl Cluster {
    fn new(settings: Settings) -> Self {
        let list = settings.first_list;
        let machines = std::array::from_fn(|node| {
            let mut machine = Machine::new(settings.disk_ms);
            machine.configuration =
                Configuration { list, is_ordered: !settings.starts_unordered, ..Default::default() };
            machine.starts_at = list.has(node).then(|| fastrand::u64(..200));
            machine
        });
        let mut history = History::default();
        history.large_replies_percent = settings.large_replies_percent;
        history.counts_runs = settings.counts_runs;
        history.may_write_without_quorum = !settings.needs_majority;
        history.may_write_unordered = settings.starts_unordered;
        Self {
            machines,
            network: Network::new(settings.link_ms).into(),
            history: Mutex::new(history).into(),
            availability: Availability::default(),
            edges: Edges::default(),
            reachability: None,
            list,
            is_formed: false,
            has_lost_disk: false,
            previous_target: 0,
            healed_at: 0,
            last_step_at: 0,
            settings,
        }
    }

    /// Plays until all steps are carried out and their faults have ended. Around each step, each node gets a client once in
    /// `burst_rounds` rounds, on average.
    pub(crate) fn play_steps(&mut self, steps: &[Step], burst_rounds: u32) {
        let mut next = 0;
        while (next < steps.len() || now() < self.healed_at) && !recorder::has_violation() {
            while let Some(step) = steps.get(next).filter(|step| step.at <= now()) {
                self.carry_out(*step);
                self.has_lost_disk |= self.machines.iter().any(|machine| machine.is_lost);
                self.judge_availability();
                next += 1;
            }
            let is_near = |at: Millis| at.abs_diff(now()) < BURST_MS;
            let is_burst = steps.iter().any(|step| is_near(step.at) || is_near(step.at + step.lasts + BURST_MS));
            self.send_clients(if is_burst { burst_rounds } else { 200 });
            self.play_round();
        }
    }

    /// Starts a client at each node with the probability `1 / rounds`, and a local write with half of that probability. A new
    /// primary also writes at once, without a client.
    pub(crate) fn send_clients(&mut self, rounds: u32) {
        for machine in self.machines.iter_mut().filter(|machine| !machine.is_frozen()) {
            let Some(running) = &mut machine.running else { continue };
            let process = &running.process;
            if process.led_term() > running.led_term {
                running.led_term = process.led_term();
                process.runtime.spawn(clients::write_at_primary(process.clone()));
            }
            if fastrand::u32(..2 * rounds) == 0 {
                process.runtime.spawn(commands::write_locally(process.clone()));
            }
            if running.configuration.is_ordered && fastrand::u32(..rounds) == 0 {
                running.writers.retain(|writer| !writer.is_finished());
                if running.writers.len() < MAX_WRITERS_OF_NODE {
                    running.writers.push(process.runtime.spawn(clients::write(process.clone(), ClientKind::Writer)));
                }
            }
        }
    }

    fn send_probes(&mut self) {
        for running in self.machines.iter_mut().filter_map(|machine| machine.running.as_mut()) {
            if running.configuration.is_ordered && running.probe.as_ref().is_none_or(|probe| probe.is_finished()) {
                let process = &running.process;
                running.probe = Some(process.runtime.spawn(clients::write(process.clone(), ClientKind::Probe)));
            }
        }
    }

    pub(crate) fn play_round(&mut self) {
        let begin = now();
        self.network.cuts.lock().retain(|cut| begin < cut.until);
        (0..MACHINES).for_each(|node| self.operate(node));
        self.record_edges();
        self.judge_shown_ops();
        self.record_reachability();
        if begin.is_multiple_of(JUDGE_MS) {
            self.record_voters();
            if self.judge_availability() {
                self.send_probes();
            }
        }
        let first = fastrand::usize(..MACHINES);
        (0..MACHINES).for_each(|turn| self.machines[(first + turn) % MACHINES].run_until(begin + ROUND_MS));
        recorder::set_time(begin + ROUND_MS);
    }

    /// Starts a machine's process when it is due, and restarts one that is read-only, has other settings, or has no Raft any more.
    fn operate(&mut self, node: usize) {
        if self.machines[node].starts_at.is_none() && self.machines[node].running.is_some() {
            // During its clean stop, a retired node can still become the only voter.
            self.record_retirement(node);
        }
        let machine = &mut self.machines[node];
        machine.finish_stop();
        let Some(starts_at) = machine.starts_at else { return };
        let configuration = machine.present_configuration();
        match &machine.running {
            Some(running) if running.process.views.borrow().read_only && machine.disk.fault().is_none() => {
                machine.crash(20);
            }
            Some(running) if running.process.has_raft_ended() => machine.remove_journal(),
            Some(running) if running.configuration != configuration => machine.stop(20),
            None if now() >= starts_at => machine.start(Surroundings {
                node,
                configuration,
                settings: &self.settings,
                disk: machine.disk.clone(),
                clock_error_ms: machine.clock_error_ms.clone(),
                network: self.network.clone(),
                history: self.history.clone(),
            }),
            _ => {}
        }
    }

    /// The operator retires a node without a drain. If it is the only voter, the writes that only its disk has are lost.
    pub(crate) fn record_retirement(&self, node: usize) {
        self.history.lock().is_uncovered |= self.machines[node].only_voter() == Some(node);
    }

    /// Returns the id of a node's group, if the voters in the node's journal include the node itself and equal the operator's list.
    pub(crate) fn group_of_voter(&self, node: usize) -> Option<u64> {
        let files = self.machines[node].disk.files.lock();
        let StoredVoters { group, own, voters } = files.voters.as_ref()?;
        let is_list = |voters: &Vec<VoterId>| {
            voters.contains(own) && voters.iter().map(|voter| voter.node.0 as usize).eq(self.list.iter())
        };
        (!voters.is_empty() && voters.iter().all(is_list)).then_some(*group)
    }

    /// Returns the largest set of listed nodes for which [`Self::group_of_voter`] returns the same group.
    pub(crate) fn established_voters(&self) -> NodeSet {
        let groups: [_; MACHINES] = std::array::from_fn(|node| self.group_of_voter(node));
        let members = |group: &u64| self.list.iter().filter(|node| groups[*node] == Some(*group)).collect();
        groups.iter().flatten().map(members).max_by_key(|members: &NodeSet| members.len()).unwrap_or_default()
    }

    fn record_voters(&mut self) {
        let voters = self.established_voters();
        // A lost disk counts as replaced only when a majority are voters, because a founder is a voter before any other node has its ops.
        if 2 * voters.len() > self.list.len() {
            voters.iter().for_each(|node| self.machines[node].is_lost = false);
        }
        let has_list =
            |node: usize| self.machines[node].running.as_ref().is_some_and(|it| it.configuration.list == self.list);
        if !self.is_formed && voters == self.list && self.list.iter().all(has_list) {
            self.is_formed = true;
            count_if(self.list != self.settings.first_list, "voters equal a changed list");
        }
    }

    /// After the last fault, the cluster must become whole, answer a write at each node, and converge.
    pub(crate) fn recover(&mut self) {
        say(|| "all faults have ended".to_owned());
        let healed = now();
        while let Some(lack) = self.lack_of_service(healed) {
            if !self.may_wait(healed, "recovers", &lack) {
                return;
            }
            if now().is_multiple_of(5 * JUDGE_MS) {
                self.send_probes();
            }
        }
        while let Some(lack) = self.lack_of_convergence() {
            if !self.may_wait(healed, "converges", &lack) {
                return;
            }
        }
        let volumes = Vec::from_iter(self.list.iter().map(|node| self.machines[node].disk.volume.read()));
        if volumes.iter().any(|volume| shared_records(volume) != shared_records(&volumes[0])) {
            violate("converges", "the nodes have the same ops, and different records".to_owned());
        }
        let mut views = self.list.iter().filter_map(|node| Some(self.machines[node].process()?.views.borrow().clone()));
        let may_have_forked = self.history.lock().may_have_forked;
        if !self.history.lock().is_uncovered && !may_have_forked && !views.all(|view| has_one_line(&view)) {
            violate("one-line", "the group has committed two ops of which neither follows the other".to_owned());
        }
        self.history.lock().judge(|key_set| commands::read(&volumes[0], key_set));
    }

    /// Plays a few rounds. Returns `false` after a violation.
    fn may_wait(&mut self, healed: Millis, property: &'static str, lack: &str) -> bool {
        if now() >= healed + RECOVERY_MS {
            violate(property, format!("{lack}, although all faults ended at {healed} ms"));
        }
        self.play_round();
        while !now().is_multiple_of(JUDGE_MS) {
            self.play_round();
        }
        !recorder::has_violation()
    }

    fn lack_of_service(&self, healed: Millis) -> Option<String> {
        let mut processes = Vec::new();
        for (node, machine) in self.machines.iter().enumerate().filter(|(node, _)| self.list.has(*node)) {
            match machine.running.as_ref().filter(|it| it.stop.is_none() && it.configuration == machine.configuration) {
                Some(running) => processes.push(&running.process),
                None => return Some(format!("node{node} does not run")),
            }
        }
        let voters = Vec::from_iter(processes.iter().filter_map(|it| Some(it.group.get()?.report().voter)));
        processes.iter().find_map(|it| Some(format!("node{} {}", it.node, self.lack_of_node(it, &voters, healed)?)))
    }

    fn lack_of_node(&self, process: &Process, voters: &[VoterId], healed: Millis) -> Option<String> {
        let view = process.group.get()?.views().borrow().clone();
        let stored = process.disk.files.lock().voters.clone().map(|stored| stored.voters);
        let has_voters = matches!(view.route, WriteRoute::Primary(_)) && stored == Some(vec![voters.to_vec()]);
        if !view.is_ready || (voters.len() > 1 && !has_voters) {
            return Some(format!("has {view:x?} and the voters {stored:x?}, not {voters:x?}"));
        }
        (self.history.lock().last_success[process.node] < healed).then(|| "has answered no write".to_owned())
    }

    fn lack_of_convergence(&self) -> Option<String> {
        let running = Vec::from_iter(self.list.iter().filter_map(|node| self.machines[node].running.as_ref()));
        let first = running.first()?.process.views.borrow().clone();
        running.iter().find_map(|running| {
            let (node, view) = (running.process.node, running.process.views.borrow());
            if running.writers.iter().any(|writer| !writer.is_finished()) {
                return Some(format!("a client of node{node} waits"));
            }
            (!view.includes(&first.vector) || !first.includes(&view.vector))
                .then(|| format!("node{node} has other ops"))
        })
    }
}
