//! The end of a simulation: heals all faults, waits until the cluster rests, and records what each node holds.

use causeway_checker::history::{Bound, Event, Final, Resolve};

use super::{World, WorldEvent, requests};
use crate::Micros;
use crate::session::{dot, origin};

/// How often to check whether the cluster rests.
const POLL: Micros = 100_000;
/// How long after the end the cluster may take to come to rest.
const REST: Micros = 60_000_000;
/// Ten years: longer than every time to live of a schedule, with its grace period and the errors of clocks.
const LAST_SKIP_MS: u64 = 3_653 * 86_400_000;

impl World {
    pub(super) fn heal_everything(&mut self) {
        self.record.say(self.now, || "--- everything is healed".to_owned());
        self.healed = true;
        self.network.heal();
        self.network.calm();
        for machine in 0..self.machines.len() {
            self.resume(machine);
            let is_read_only =
                self.machines[machine].process.as_ref().is_some_and(|process| process.replica.view().read_only);
            if is_read_only || self.machines[machine].disk_fault.is_some() {
                self.kill(machine, "crash");
            }
            self.start_if_down(machine);
            self.machines[machine].slow = false;
            if self.machines[machine].skew_ms != 0 || self.machines[machine].frozen.is_some() {
                self.set_clock(machine, 0);
            }
        }
        self.rest_by = self.now + REST;
        self.after(POLL, WorldEvent::Poll);
    }

    pub(super) fn poll(&mut self) {
        // Clients may have a long backlog. A value that is written after the last skip would not be reaped in time.
        if self.needs_last_skip && !self.are_clients_idle() {
            self.rest_by = self.now + REST;
        }
        let awaits_reaping = self.settings.is_extended && !self.needs_last_skip;
        let rests = self.rests() && (!awaits_reaping || self.is_expiry_settled());
        if self.now < self.rest_by && !rests {
            self.after(POLL, WorldEvent::Poll);
            return;
        }
        if std::mem::take(&mut self.needs_last_skip) {
            self.skip(LAST_SKIP_MS);
            self.rest_by = self.now + REST;
            self.after(POLL, WorldEvent::Poll);
            return;
        }
        self.is_over = true;
        assert!(self.are_duplicates_detected(), "two processes have one id, and one of them does not know it");
        for machine in 0..self.machines.len() {
            self.record_bounds(machine);
        }
        for node in 0..self.settings.nodes {
            if self.settings.is_extended {
                self.journal_settled(node);
            } else {
                self.record_final(node);
            }
        }
    }

    fn are_clients_idle(&self) -> bool {
        self.sessions.iter().all(|session| session.request.is_none())
    }

    /// Whether no client waits, all nodes have the same ops, and these include the ops of processes with a duplicate
    /// node id.
    fn rests(&self) -> bool {
        let idle = self.are_clients_idle();
        let views: Option<Vec<_>> = self
            .machines
            .iter()
            .map(|machine| {
                let process = machine.process.as_ref()?;
                let quiet = !process.is_committing && process.staged.is_empty();
                quiet.then(|| process.replica.view())
            })
            .collect();
        let Some(views) = views.filter(|_| idle && self.are_duplicates_detected()) else { return false };
        let (nodes, duplicate_ids) = views.split_at(self.settings.nodes);
        nodes.iter().all(|view| {
            view.vector == nodes[0].vector
                && duplicate_ids.iter().all(|duplicate| view.ancestry.includes(&view.vector, &duplicate.vector))
        })
    }

    fn record_bounds(&mut self, machine: usize) {
        let Some(process) = &self.machines[machine].process else { return };
        let bounds = [
            ("ops in the delivery buffer", process.most_waiting as u64, self.settings.waiting_ops as u64),
            ("chunks of a state to a peer that lacks nothing but what the log has", process.needless_chunks, 0),
        ];
        for (what, value, limit) in bounds {
            let bound = Bound { at: self.now, node: machine as u32, what: what.into(), value, limit };
            self.record.history.push(Event::Bound(bound));
        }
    }

    fn record_final(&mut self, node: usize) {
        let volume = &self.machines[node].volume;
        let recovered = volume.recover();
        let keys = volume.states().map(|(key, siblings)| (key.clone(), requests::state(siblings, Resolve::All).shown));
        let ancestry =
            recovered.ancestry.iter().map(|(of, parents)| (origin(of), parents.iter().copied().map(dot).collect()));
        self.record.history.push(Event::Final(Final {
            node: node as u32,
            vector: volume.vector().entries().map(dot).collect(),
            ancestry: ancestry.collect(),
            keys: keys.collect(),
        }));
    }
}
