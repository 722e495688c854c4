//! Judges whether a majority gets a primary in time, and records which nodes stay with the majority.
//!
//! A node is *sound* if it runs, has no fault of its own, and its journal shows it as a voter. A *majority* is more than half of
//! the list, all sound, in one group, and with no fault on the links among them. While there is one, some node must answer a large write
//! within five seconds of the last change of any fault. Probes make sure that a write is waiting. The answers of a node that
//! has faults on all its links don't count, because a primary must serve others, too.
//!
//! Behind a link that loses only pushes, each node outside the majority may be elected in turn, and has five seconds.
//! A flaky link adds its longest delay, because a follower can't tell a late heartbeat from a new one.
//!
//! The rule rests while the members change, and while a replica is busy or stalled, because a busy primary is not replaced.
//! It also rests while a link flaps or is too long. A primary that still commits over such links keeps its role, however slow it is.

use std::sync::atomic::Ordering;

use crate::cluster::Cluster;
use crate::disk::DiskFault;
use crate::links::MAX_ROUND_TRIP_MS;
use crate::network::{FLAKY_MS, LinkFault};
use crate::recorder::{Millis, count_if, miss_deadline, now, say, violate};
use crate::schedule::{MACHINES, NodeSet};

const PRIMARY_WITHIN_MS: Millis = 5_000;
/// The time for a write, once there is a primary.
const WRITE_MS: Millis = 500;
/// Probes begin when no write was answered for so long.
const QUIET_MS: Millis = 700;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Conditions {
    /// The nodes that run, and are not frozen.
    awake: NodeSet,
    sound: NodeSet,
    draining: NodeSet,
    is_any_busy: bool,
    /// Whether some link is flaky, or loses pushes. To the group, the node behind it looks busy.
    has_vague_cut: bool,
    /// Whether some link carries the group's calls, but not the ops that an entry needs.
    starves_entries: bool,
    has_flaky_link: bool,
    /// Whether some link flaps or is too long.
    has_poor_link: bool,
    /// For each node, those with which it has no fault on a link, and those with which it can exchange nothing.
    linked: [NodeSet; MACHINES],
    severed: [NodeSet; MACHINES],
}

#[derive(Default)]
pub(crate) struct Availability {
    conditions: Conditions,
    /// The nodes that are in some majority.
    in_majority: NodeSet,
    changed: Millis,
    /// Since when probes wait for an answer.
    probing_since: Option<Millis>,
}

impl Availability {
    pub(crate) fn record_fault(&mut self) {
        self.changed = now();
    }
}

impl Conditions {
    fn in_majority(&self, list: NodeSet) -> NodeSet {
        let is_majority = |nodes: &NodeSet| {
            2 * nodes.len() > list.len()
                && self.sound.includes(*nodes)
                && !self.draining.includes(*nodes)
                && nodes.iter().all(|node| self.linked[node].includes(*nodes))
        };
        NodeSet((0..=NodeSet::ALL.0).map(NodeSet).filter(is_majority).fold(0, |all, nodes| all | nodes.0))
    }

    /// Whether a node reaches each node that its own side could follow.
    fn reaches_any_primary(&self, node: usize) -> bool {
        let side = NodeSet(self.linked[node].0 & self.awake.0);
        self.awake.without(side).iter().all(|other| self.severed[other].includes(side))
    }
}

impl Cluster {
    fn conditions(&self) -> Conditions {
        let mut conditions = Conditions { linked: [NodeSet::ALL; MACHINES], ..Conditions::default() };
        for cut in self.network.cuts.lock().iter() {
            conditions.starves_entries |= cut.fault == LinkFault::Pushes;
            conditions.has_flaky_link |= cut.fault == LinkFault::Flaky;
            conditions.has_poor_link |= match cut.fault {
                LinkFault::Delay(delay_ms) => delay_ms > MAX_ROUND_TRIP_MS / 2,
                fault => matches!(fault, LinkFault::Flapping { .. }),
            };
            conditions.has_vague_cut |= matches!(cut.fault, LinkFault::Flaky | LinkFault::Pushes);
            for (from, to) in (0..MACHINES).flat_map(|from| cut.links[from].iter().map(move |to| (from, to))) {
                let is_total = matches!(cut.fault, LinkFault::Packets | LinkFault::Refused);
                for (one, other) in [(from, to), (to, from)] {
                    conditions.linked[one].0 &= !(1 << other);
                    conditions.severed[one].0 |= u8::from(is_total && cut.links[to].has(from)) << other;
                }
            }
        }
        let (voters, is_judged) = (self.established_voters(), self.is_formed && !self.history.lock().is_uncovered);
        for (node, machine) in self.machines.iter().enumerate() {
            let Some(running) = machine.running.as_ref().filter(|_| !machine.is_frozen()) else { continue };
            let (process, fault) = (&running.process, machine.disk.fault());
            let is_busy = now() < process.busy_until.load(Ordering::Relaxed) || fault == Some(DiskFault::StoreStalled);
            let is_sound = fault.is_none()
                && process.takes_ops()
                && running.stop.is_none()
                && voters.has(node)
                && running.configuration.removed.0 & self.list.0 == 0;
            conditions.awake.0 |= 1 << node;
            conditions.sound.0 |= u8::from(is_sound && is_judged) << node;
            conditions.draining.0 |= u8::from(process.is_draining()) << node;
            conditions.is_any_busy |= is_busy;
        }
        conditions
    }

    /// Returns whether all nodes should send a probe.
    pub(crate) fn judge_availability(&mut self) -> bool {
        let conditions = self.conditions();
        let state = &mut self.availability;
        if conditions != state.conditions {
            (state.conditions, state.changed) = (conditions, now());
            state.in_majority =
                if conditions.is_any_busy { NodeSet::default() } else { conditions.in_majority(self.list) };
            say(|| format!("in a majority: {:?}", state.in_majority));
        }
        let mut history = self.history.lock();
        let with_majority = state.in_majority.iter().filter(|node| conditions.reaches_any_primary(*node)).collect();
        for node in NodeSet::ALL.without(with_majority).iter() {
            // A node that returns may still be partitioned before it has a primary. The answer to a new write ends this time.
            history.without_majority_until[node] = now() + PRIMARY_WITHIN_MS;
            history.last_without_majority[node] = now();
        }
        if state.in_majority.len() == 0 || self.list.len() == 1 {
            state.probing_since = None;
            return false;
        }
        let counts =
            |node: &usize| conditions.has_vague_cut || conditions.linked[*node].0 & conditions.awake.0 != 1 << node;
        let last_answer = (0..MACHINES).filter(counts).map(|node| history.last_answer[node]).max().unwrap_or(0);
        if let Some(since) = state.probing_since.take_if(|since| last_answer > *since) {
            count_if(now() > since + 1_000, "primary within five seconds of a fault");
        }
        if now() >= last_answer + QUIET_MS {
            let since = state.changed.max(*state.probing_since.get_or_insert(now()));
            let outside = conditions.awake.without(state.in_majority).len() as u64;
            let turns = if conditions.starves_entries { outside.max(1) } else { 1 };
            let delay = if conditions.has_flaky_link { FLAKY_MS } else { 0 };
            if now() > since + turns * PRIMARY_WITHIN_MS + delay + WRITE_MS && !conditions.has_poor_link {
                let message = format!("no write was answered since {since} ms, beside {:?}", state.in_majority);
                if self.reachability.is_some() {
                    miss_deadline("primary", &message)
                } else {
                    violate("primary", message)
                }
            }
        }
        state.probing_since.is_some()
    }
}
