//! Time in extended schedules: skips it, says how wrong cluster time may be, and reaps expired values as a node does.

use causeway_checker::values::journal::Clock;
use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, Write};
use causeway_protocol::types::{Change, Key};

use super::{ProcessEvent, World, WorldEvent};
use crate::Micros;
use crate::machine::{Machine, peers};
use crate::network::Packet;

/// How often a node looks for expired values, and how long that takes at most.
pub(super) const REAP_INTERVAL: Micros = 300_000;
const SEARCH: Micros = 50_000;

/// A node ignores the clock in a slower answer.
const ROUND_TRIP_MS: u64 = 10_000;
/// How far wrong clocks of a minority may move cluster time: the minute in which clocks agree, and a round trip.
const MINORITY_ERROR_MS: u64 = 60_000 + ROUND_TRIP_MS;
/// How wrong cluster time may remain after all clocks were corrected.
pub(super) const SETTLED_ERROR_MS: u64 = 1_000;

impl World {
    /// Advances all clocks at once, monotonic ones too. Messages and commits that are under way age by as much.
    pub(super) fn skip(&mut self, ms: u64) {
        self.record.coverage.count("time skipped");
        for machine in &mut self.machines {
            machine.skipped_ms += ms;
            machine.remembers_since = self.now;
        }
    }

    /// Records that the sender of a push got an answer from `peer`.
    pub(super) fn record_clock_heard(&mut self, packet: &Packet, peer: NodeId) {
        let Packet { sender: (machine, _), link, sent_ms, .. } = *packet;
        if peers(self.machines[machine].node, self.settings.nodes).nth(link.0) != Some(peer.0 as usize) {
            return;
        }
        if self.machines[machine].true_ms(self.now) - sent_ms >= ROUND_TRIP_MS {
            self.record.coverage.count("answer too slow to tell the time");
        } else if let Some(process) = &mut self.machines[machine].process {
            process.clocks_heard.insert(peer);
        }
    }

    /// Returns a machine's cluster time. Its limits follow from the faults and messages, not from the replica's state.
    pub(super) fn clock(&self, machine: usize) -> Clock {
        let machine = &self.machines[machine];
        let process = machine.process.as_ref().expect("the caller checked that it runs");
        let is_right = |node: &NodeId| !self.wrong_clocks.contains(node);
        let right = process.clocks_heard.iter().filter(|node| is_right(node)).count();
        let when_heard = (2 * right > self.settings.nodes).then_some(MINORITY_ERROR_MS);
        let max_ahead = match self.wrong_clocks.len() {
            _ if !is_right(&machine.node) => when_heard,
            0 | 1 => Some(0),
            _ => self.minority_error_ms(),
        };
        let now = process.replica.view().time.at(machine.now(self.now).mono).0;
        Clock { now, max_ahead, max_behind: when_heard }
    }

    /// Returns how wrong an agreed cluster time may be; `None` if the clocks of no majority were always right.
    pub(super) fn minority_error_ms(&self) -> Option<u64> {
        (2 * self.wrong_clocks.len() < self.settings.nodes).then_some(MINORITY_ERROR_MS)
    }

    pub(super) fn find_expired(&mut self, machine: usize) {
        self.wake_after(REAP_INTERVAL, machine, ProcessEvent::FindExpired);
        let Machine { process, volume, node, rng, .. } = &mut self.machines[machine];
        let keys = volume.due_reaps(&process.as_ref().expect("it runs").replica.view(), *node);
        if !keys.is_empty() {
            let takes = rng.u64(0..SEARCH);
            self.wake_after(takes, machine, ProcessEvent::ReapExpired(keys));
        }
    }

    pub(super) fn remove_expired(&mut self, machine: usize, entries: Vec<(Key, Change)>) {
        let process = self.machines[machine].process.as_mut().expect("it runs");
        if process.installation.is_some() {
            process.held_back.push_back(WorldEvent::Process(machine, process.boot, ProcessEvent::ReapExpired(entries)));
            return;
        }
        let write = Write::new(entries);
        let request = process.name_request();
        self.feed(machine, Input::Write { request, write });
    }

    /// Whether every node knows the true time and has nothing left to reap.
    pub(super) fn is_expiry_settled(&self) -> bool {
        self.machines[..self.settings.nodes].iter().enumerate().all(|(node, machine)| {
            self.clock(node).now.abs_diff(machine.true_ms(self.now)) <= SETTLED_ERROR_MS
                && machine.volume.states().all(|(_, siblings)| siblings.summary().reap_time.is_none())
        })
    }
}
