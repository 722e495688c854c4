//! The work of a machine's disk.

use causeway_protocol::causality::VersionVector;
use causeway_protocol::replica::Input;

use super::{ProcessEvent, World};
use crate::Micros;
use crate::machine::{DiskFault, Machine};
use crate::volume::Commit;

/// How much longer a commit of a slow disk can take.
const SLOW_COMMIT: Micros = 400_000;

impl World {
    /// If the disk is idle, starts the first of these that is due: trim the log, commit the staged ops, install a
    /// state.
    pub(super) fn commit(&mut self, machine: usize) {
        if self.machines[machine].process.as_ref().is_none_or(|process| process.is_committing) || self.trim(machine) {
            return;
        }
        let (shortest, longest) = self.settings.commit;
        let Machine { process, rng, slow, .. } = &mut self.machines[machine];
        let Some(process) = process.as_mut() else { return };
        if process.staged.is_empty() && process.installation.is_none() {
            return;
        }
        let takes = if *slow { rng.u64(longest..longest + SLOW_COMMIT) } else { rng.u64(shortest..longest) };
        if process.staged.is_empty() {
            self.begin_installation(machine, takes);
            return;
        }
        let mut commit = Commit::new(std::mem::take(&mut process.staged), process.replica.checkpoint());
        commit.skips_sync = !process.replica.needs_sync();
        process.committing = Some(commit);
        process.is_committing = true;
        self.wake_after(takes, machine, ProcessEvent::Synced);
    }

    pub(super) fn trimmed(&mut self, machine: usize, log_start_vector: VersionVector) {
        let Some(process) = self.machines[machine].process.as_mut() else { return };
        process.is_committing = false;
        self.feed(machine, Input::Trimmed { log_start_vector });
    }

    /// The disk has finished a commit: readers see it, and the process will learn the result.
    pub(super) fn synced(&mut self, machine: usize) {
        let now = self.now;
        let Machine { process, volume, disk_fault, unsure, unsynced, .. } = &mut self.machines[machine];
        let Some(process) = process.as_mut() else { return };
        let Some(commit) = process.committing.take() else { return };
        let outcome = match disk_fault {
            None => {
                if commit.skips_sync {
                    unsynced.push((now, volume.clone()));
                } else {
                    unsynced.clear();
                }
                volume.apply(&commit, now);
                if self.settings.is_extended {
                    self.journal_commit(machine, &commit);
                }
                let through = commit.through;
                if commit.skips_sync { Input::Stored { through } } else { Input::Persisted { through } }
            }
            Some(fault) => {
                if *fault == DiskFault::Sync {
                    *unsure = Some(commit);
                }
                Input::PersistFailed
            }
        };
        self.wake_after(20, machine, ProcessEvent::Committed(outcome.into()));
    }

    pub(super) fn committed(&mut self, machine: usize, outcome: Input) {
        let Some(process) = self.machines[machine].process.as_mut() else { return };
        process.is_committing = false;
        if matches!(outcome, Input::PersistFailed) {
            process.staged.clear();
            self.record.say(self.now, || format!("node{machine}: a commit failed, it is read-only"));
        }
        self.feed(machine, outcome);
        self.look_at_waiting(machine);
    }
}
