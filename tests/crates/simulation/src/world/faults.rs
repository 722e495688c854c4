//! Injects faults, and ends them.

use causeway_checker::history::{Volume as VolumeOf, What};
use causeway_protocol::format::frame;

use super::triggers::Trigger;
use super::{World, WorldEvent};
use crate::machine::{DiskFault, Machine};
use crate::network::{Kind, Packet};
use crate::schedule::Fault;
use crate::volume::Volume;

/// The most machines, including those with a duplicate node id.
const MAX_MACHINES: usize = 7;

impl World {
    pub(super) fn fault(&mut self, fault: &Fault) {
        if self.healed {
            return;
        }
        self.record.faults += 1;
        self.record.say(self.now, || format!("--- {fault:?}"));
        match *fault {
            Fault::CutOneWay(from, to) => self.cut("cut one way", |a, b| (a, b) == (from, to)),
            Fault::CutPair(a, b) => {
                self.cut("cut between two", |from, to| [from, to] == [a, b] || [from, to] == [b, a])
            }
            Fault::Split(ref side) => self.cut("split", |from, to| side.contains(&from) != side.contains(&to)),
            Fault::HealAll => self.network.heal(),
            Fault::Kill(machine) => self.kill(machine, "crash"),
            Fault::PowerCut(machine) => self.cut_power(machine),
            Fault::KillInRecovery(machine) => {
                self.kill(machine, "crash");
                self.start(machine, VolumeOf::Kept);
                self.kill(machine, "crash in recovery");
            }
            Fault::Start(machine) => self.start_if_down(machine),
            Fault::Pause(machine) => self.pause(machine),
            Fault::Resume(machine) => self.resume(machine),
            Fault::Slow(machine) => {
                self.record.coverage.count("slow disk");
                self.machines[machine].slow = true;
            }
            Fault::Quick(machine) => self.machines[machine].slow = false,
            Fault::Clock(machine, skew_ms) => self.set_clock(machine, skew_ms),
            Fault::Skip(ms) => self.skip(ms),
            Fault::Freeze(machine) => {
                self.wrong_clocks.insert(self.machines[machine].node);
                self.record.coverage.count("clock frozen");
                self.machines[machine].frozen = Some(self.machines[machine].now(self.now).wall);
            }
            Fault::WriteError(machine) => self.fail_disk(machine, DiskFault::Write, "write error"),
            Fault::SyncError(machine) => self.fail_disk(machine, DiskFault::Sync, "sync error"),
            Fault::DiskFull(machine) => self.fail_disk(machine, DiskFault::Full, "disk full"),
            Fault::Copy(machine) => {
                self.machines[machine].backup = Some((self.now, self.machines[machine].volume.clone()))
            }
            Fault::Restore(machine) => self.restore(machine),
            Fault::Wipe(machine) => {
                self.record.coverage.count("volume wiped");
                self.replace_volume(machine, Volume::default(), VolumeOf::Empty);
                self.machines[machine].replaced = Some("wiped volume got a state transfer");
            }
            Fault::StartDuplicate(machine) => self.start_duplicate(machine),
            Fault::SwapAddresses(a, b) => {
                self.record.coverage.count("addresses swapped");
                self.network.routes.swap(a, b);
            }
            Fault::RestoreAddresses => self.network.restore_addresses(),
            Fault::Replay(machine) => self.replay(machine),
            Fault::RouteToDuplicate(machine) => self.route_to_duplicate(machine),
            Fault::Trigger(left, point, kind, length) => self.triggers.push(Trigger { left, point, kind, length }),
        }
    }

    fn cut(&mut self, what: &'static str, is_cut: impl Fn(usize, usize) -> bool) {
        self.record.coverage.count(what);
        for from in 0..self.machines.len() {
            for to in 0..self.machines.len() {
                if from != to && is_cut(from, to) {
                    self.network.cut(from, to);
                }
            }
        }
    }

    pub(super) fn kill(&mut self, machine: usize, what: &'static str) {
        self.record_end_of_duplicate(machine);
        let now = self.now;
        let Machine { process, volume, unsure, paused, disk_fault, rng, .. } = &mut self.machines[machine];
        let Some(mut process) = process.take() else { return };
        self.record.coverage.count(what);
        (*paused, *disk_fault) = (None, None);
        let coverage = &mut self.record.coverage;
        if let Some(commit) = unsure.take().filter(|_| rng.bool()) {
            volume.apply(&commit, now);
        }
        if let Some(commit) = &process.committing {
            match rng.u8(0..3) {
                0 => coverage.count("unsynced commit lost"),
                1 => {
                    coverage.count("unsynced commit torn");
                    // A start must recognize the rest of the record as torn, so that it drops it.
                    let record = commit.record();
                    let cut = rng.usize(0..record.len());
                    assert!(frame::open("record", u8::MAX, &record[..cut]).is_err(), "a torn record looks whole");
                }
                _ => {
                    coverage.count("unsynced commit kept");
                    volume.apply(commit, now);
                }
            }
        }
        self.crash_while_installing(machine, process.installation.take());
        self.record.record_node(self.now, machine, What::Down);
        let held_back = process.held_back.into_iter().filter_map(|event| match event {
            WorldEvent::Asked(index) => Some(index),
            _ => None,
        });
        let requests = process.writes.into_values().chain(process.waiting).chain(held_back).collect();
        self.broken(requests);
    }

    pub(super) fn start_if_down(&mut self, machine: usize) {
        if self.machines[machine].process.is_none() {
            self.start(machine, VolumeOf::Kept);
        }
    }

    fn pause(&mut self, machine: usize) {
        let Machine { process, paused, .. } = &mut self.machines[machine];
        if process.is_some() && paused.is_none() {
            *paused = Some(Vec::new());
            self.record.coverage.count("pause");
            self.record.record_node(self.now, machine, What::Down);
        }
    }

    pub(super) fn resume(&mut self, machine: usize) {
        let Some(backlog) = self.machines[machine].paused.take() else { return };
        if self.machines[machine].is_well() {
            self.record.record_node(self.now, machine, What::Up(VolumeOf::Kept));
        }
        for event in backlog {
            self.after(0, event);
        }
    }

    pub(super) fn set_clock(&mut self, machine: usize, skew_ms: i64) {
        if skew_ms != 0 {
            self.wrong_clocks.insert(self.machines[machine].node);
        }
        self.record.coverage.count_if(skew_ms > 0, "clock ahead");
        self.record.coverage.count_if(skew_ms < 0, "clock back");
        (self.machines[machine].skew_ms, self.machines[machine].frozen) = (skew_ms, None);
        self.machines[machine].remembers_since = self.now;
    }

    fn fail_disk(&mut self, machine: usize, fault: DiskFault, what: &'static str) {
        if self.machines[machine].is_well() {
            self.record.coverage.count(what);
            self.machines[machine].disk_fault = Some(fault);
            self.record.record_node(self.now, machine, What::Down);
        }
    }

    fn restore(&mut self, machine: usize) {
        let Some((taken, volume)) = self.machines[machine].backup.clone() else { return };
        self.record.coverage.count("older copy restored");
        self.replace_volume(machine, volume, VolumeOf::Copy { taken });
        let is_partitioned = self.network.is_partitioned(machine);
        let what =
            if is_partitioned { "cut-off older copy got a state transfer" } else { "older copy got a state transfer" };
        self.machines[machine].replaced = Some(what);
    }

    fn replace_volume(&mut self, machine: usize, volume: Volume, kind: VolumeOf) {
        self.kill(machine, "crash");
        self.machines[machine].volume = volume;
        self.machines[machine].remembers_since = self.now;
        self.start(machine, kind);
    }

    fn start_duplicate(&mut self, machine: usize) {
        if self.machines.len() == MAX_MACHINES {
            return;
        }
        self.record.coverage.count("two owners");
        let duplicate = self.machines.len();
        let mut copy = Machine::new(duplicate, self.machines[machine].node, self.seed);
        copy.volume = self.machines[machine].volume.clone();
        copy.skipped_ms = self.machines[machine].skipped_ms;
        self.machines.push(copy);
        self.start(duplicate, VolumeOf::Copy { taken: self.now });
    }

    fn route_to_duplicate(&mut self, machine: usize) {
        let node = self.machines[machine].node;
        let duplicate =
            (self.settings.nodes..self.machines.len()).find(|duplicate| self.machines[*duplicate].node == node);
        let address = node.0 as usize;
        if let Some(duplicate) = duplicate {
            self.record.coverage.count("copy reached at the address");
            self.network.routes[address] = duplicate;
        }
    }

    fn replay(&mut self, machine: usize) {
        let Some((kind, bytes)) = self.network.old_push(machine) else { return };
        self.record.coverage.count(if kind == Kind::Push { "old push again" } else { "old chunk again" });
        let (sender, link) = ((machine, 0), causeway_protocol::replica::LinkId(0));
        let packet = Packet { sender, link, number: 0, sent_ms: 0, carried: Vec::new(), kind, bytes };
        self.after(0, WorldEvent::Push(machine, packet));
    }
}
