//! Carries out the steps of a schedule.

use std::sync::atomic::Ordering;

use crate::cluster::Cluster;
use crate::disk::Files;
use crate::network::Cut;
use crate::process::Configuration;
use crate::recorder::{Millis, count, count_if, now, say};
use crate::schedule::{Action, CutShape, Loss, MACHINES, NodeSet, Step, Target};
use crate::volume::Volume;

impl Cluster {
    /// Returns the machines that are in use.
    pub(crate) fn used(&self) -> NodeSet {
        (0..MACHINES).filter(|node| self.machines[*node].starts_at.is_some()).collect()
    }

    /// Returns the node that `target` stands for at present. It may ask the nodes which is the primary, because no
    /// verdict depends on the answer.
    pub(crate) fn resolve(&self, target: Target) -> usize {
        let led_term = |node: &usize| self.machines[*node].process()?.led_term();
        let primary = self.used().iter().max_by_key(led_term).unwrap_or(self.previous_target);
        let followers = Vec::from_iter(self.used().iter().filter(|node| *node != primary));
        match target {
            Target::Follower(choice) if !followers.is_empty() => followers[choice % followers.len()],
            Target::Previous if self.used().has(self.previous_target) => self.previous_target,
            Target::Node(node) => node,
            _ => primary,
        }
    }

    pub(crate) fn carry_out(&mut self, Step { lasts, target, action, .. }: Step) {
        let (node, until) = (self.resolve(target), now() + lasts);
        say(|| format!("STEP {action:?} at node{node} ({target:?}) until {until}"));
        self.previous_target = node;
        self.last_step_at = now();
        self.healed_at = self.healed_at.max(until);
        let machine = &mut self.machines[node];
        match action {
            Action::Crash => machine.crash(lasts),
            Action::CrashAll => self.machines.iter_mut().for_each(|machine| machine.crash(fastrand::u64(..=lasts))),
            Action::CrashAllAndUnorder => self.crash_all_and_unorder(until),
            Action::Stop => machine.stop(lasts),
            Action::Freeze => machine.frozen_until = until,
            Action::Drain => machine.process().iter().for_each(|it| it.drains_until.store(until, Ordering::Relaxed)),
            Action::Busy => machine.process().iter().for_each(|it| it.busy_until.store(until, Ordering::Relaxed)),
            Action::Disk(fault) => machine.disk.set_fault(fault, until),
            Action::SetClock { error_ms } => machine.clock_error_ms.store(error_ms, Ordering::Relaxed),
            Action::WronglyRemove(victim) => {
                count("node wrongly removed by one peer");
                machine.wrongly_removed = Some((victim, until));
                self.history.lock().never_partitioned = self.list.without(NodeSet::from_iter([node]));
            }
            Action::Cut(fault, shape) => self.network.cuts.lock().push(Cut { fault, links: links(shape, node), until }),
            Action::Lose(loss) => self.lose(node, loss, lasts),
            Action::BackUp => return self.back_up(),
            Action::RestoreAll { is_fresh } => self.restore_all(is_fresh, lasts),
            Action::Reconfigure => self.reconfigure(node, lasts),
            Action::ListAgain { removed } => self.configure(node, removed),
            Action::Retire => {
                machine.starts_at = None;
                if fastrand::bool() {
                    machine.stop(0)
                } else {
                    machine.crash(0)
                }
                self.record_retirement(node);
                self.begin_change();
            }
            Action::RollBack => {
                count("directory rolled back");
                machine.crash(lasts);
                let (volume, files) = machine.backup.clone();
                machine.replace_directory(volume, files);
                self.history.lock().is_uncovered = true;
            }
            Action::WipeMost => {
                for machine in self.machines.iter_mut().enumerate().filter(|it| it.0 != node).map(|it| it.1) {
                    machine.crash(fastrand::u64(..=lasts));
                    machine.replace_directory(Volume::default(), Files::default());
                }
                self.history.lock().is_uncovered = true;
            }
        }
        self.edges.record_fault();
        self.availability.record_fault();
    }

    /// Returns how many more disks may be lost. The lost disks and the nodes that the operator removes may together be at most half
    /// of the first list, and at most half of the last list.
    fn spare_disks(&self) -> usize {
        let (first, last) = (self.settings.first_list, self.settings.last_list);
        let lost = self.machines.iter().filter(|machine| machine.is_lost).count();
        let has_last_voters = self.is_formed && self.list == last;
        let spare = if has_last_voters {
            last.len() / 2
        } else {
            (first.len().min(last.len()) / 2).saturating_sub(first.without(last).len())
        };
        spare.saturating_sub(lost)
    }

    fn lose(&mut self, node: usize, loss: Loss, lasts: Millis) {
        // Lose no disk while a node runs without ordered databases. A wiped node that reaches only that node can't know of the
        // group, and would write locally.
        let is_any_off = self.machines.iter().any(|machine| machine.is_lost && machine.unordered_until > 0);
        let is_any_lost = self.machines.iter().any(|machine| machine.is_lost);
        let is_steady = self.is_formed && self.list == self.settings.last_list && !is_any_lost;
        // While one of two nodes is only a learner, the writes are on one disk.
        let is_on_one_disk = self.machines.iter().any(|machine| machine.only_voter().is_some());
        let is_covered =
            self.spare_disks() > 0 && !is_on_one_disk && !is_any_off && (loss != Loss::SettingOff || is_steady);
        let machine = &mut self.machines[node];
        machine.crash(if loss == Loss::SettingOff { 20 } else { lasts });
        if !is_covered || self.history.lock().may_write_unordered {
            return say(|| "the disk stays".to_owned());
        }
        count_if(loss == Loss::Wiped, "disk wiped");
        count_if(is_any_lost && !machine.is_lost, "two disks lost at once");
        machine.is_lost = true;
        machine.unordered_until = if loss == Loss::SettingOff { now() + lasts } else { 0 };
        let volume = match loss {
            Loss::Wiped => Volume::default(),
            Loss::Restored => machine.backup.0.clone(),
            Loss::SettingOff => machine.disk.volume.read().clone(),
        };
        let mut files = Files::default();
        if loss == Loss::SettingOff {
            let old = machine.disk.files.lock();
            (files.retired_journal, files.shown) =
                (old.journal.clone().or(old.retired_journal.clone()), old.shown.clone());
        }
        machine.replace_directory(volume, files);
    }

    fn crash_all_and_unorder(&mut self, until: Millis) {
        for machine in &mut self.machines {
            machine.crash(fastrand::u64(..100));
            (machine.unordered_until, machine.is_lost) = (until, machine.starts_at.is_some());
        }
        self.history.lock().may_write_unordered = true;
        self.is_formed = false;
    }

    fn back_up(&mut self) {
        for machine in &mut self.machines {
            machine.backup = (machine.disk.volume.read().clone(), machine.disk.files.lock().clone());
        }
    }

    /// Restores all nodes from their backups. A backup has no journal, so the nodes must form a new group.
    fn restore_all(&mut self, is_fresh: bool, lasts: Millis) {
        // Restored nodes know of no group, so they write locally beside a node without the setting.
        self.history.lock().may_write_unordered |= self.machines.iter().any(|machine| machine.unordered_until > now());
        count("all nodes restored");
        self.machines.iter().for_each(|machine| machine.disk.sync_at_stop());
        self.machines.iter_mut().for_each(|machine| machine.crash(fastrand::u64(..=lasts)));
        // A node gives a backup only after it has recovered from a crash.
        let have_recovered = self.machines.iter().all(|machine| machine.disk.has_shown_ops());
        // After a lost disk, even fresh backups may lack an answered write: the other nodes may have that write only in their journals.
        let has_all = is_fresh && have_recovered && !self.has_lost_disk;
        if is_fresh {
            self.back_up();
        }
        if !has_all {
            self.history.lock().end_key_sets();
        }
        for machine in &mut self.machines {
            machine.replace_directory(machine.backup.0.clone(), Files::default());
            machine.is_lost = machine.starts_at.is_some();
        }
        self.is_formed = false;
    }

    fn begin_change(&mut self) {
        self.is_formed &= self.list == self.settings.last_list;
        self.list = self.settings.last_list;
        let first = self.settings.first_list;
        self.history.lock().is_uncovered |= 2 * first.without(self.list).len() > first.len();
    }

    fn reconfigure(&mut self, node: usize, lasts: Millis) {
        self.begin_change();
        let going = self.settings.first_list.without(self.list);
        let removed = if self.settings.names_removed { going } else { NodeSet::default() };
        let machine = &mut self.machines[node];
        machine.configuration = Configuration { list: self.list, removed, is_ordered: true };
        machine.starts_at.get_or_insert(now());
        if fastrand::u32(..4) == 0 { machine.crash(lasts) } else { machine.stop(lasts) }
    }
}

/// Returns for each sender the receivers that a cut hides.
fn links(shape: CutShape, target: usize) -> [NodeSet; MACHINES] {
    let is_cut = |from: usize, to: usize| match shape {
        CutShape::Around => from == target || to == target,
        CutShape::Outbound => from == target,
        CutShape::Inbound => to == target,
        CutShape::Toward(others) => (from == target && others.has(to)) || (to == target && others.has(from)),
        CutShape::Sides(side) => (from == target || side.has(from)) != (to == target || side.has(to)),
        CutShape::Any(links) => links[from].has(to),
    };
    std::array::from_fn(|from| (0..MACHINES).filter(|to| *to != from && is_cut(from, *to)).collect())
}
