//! A machine: a disk, and at most one process with a paused tokio runtime of its own.
//!
//! A crash drops the runtime with all its tasks. A frozen process gets no turn, and finds its clock moved when it runs again.

#![allow(unexpected_cfgs, reason = "`tokio_unstable` is a flag of tokio")]

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep_until};

use crate::disk::{Disk, Files};
use crate::process::{Configuration, Process, Surroundings};
use crate::recorder::{self, Millis, ProcessClock, now, say};
use crate::schedule::NodeSet;
use crate::volume::Volume;

pub(crate) struct Machine {
    pub(crate) disk: Arc<Disk>,
    /// That of the next start.
    pub(crate) configuration: Configuration,
    pub(crate) running: Option<RunningProcess>,
    /// `None` if the machine is not in use.
    pub(crate) starts_at: Option<Millis>,
    pub(crate) frozen_until: Millis,
    /// Until then, it starts without ordered databases.
    pub(crate) unordered_until: Millis,
    /// The node that it names as removed by mistake, and until when.
    pub(crate) wrongly_removed: Option<(usize, Millis)>,
    /// How far its wall clock is ahead.
    pub(crate) clock_error_ms: Arc<AtomicI64>,
    /// Whether it has lost its journal, and is no voter again yet.
    pub(crate) is_lost: bool,
    pub(crate) backup: (Volume, Files),
}

pub(crate) struct RunningProcess {
    pub(crate) process: Arc<Process>,
    pub(crate) configuration: Configuration,
    /// During a clean stop: when it ends at the latest, and how long the machine is down afterwards.
    pub(crate) stop: Option<(Millis, Millis)>,
    pub(crate) writers: Vec<JoinHandle<()>>,
    pub(crate) probe: Option<JoinHandle<()>>,
    /// The last term in which it has been seen as the primary.
    pub(crate) led_term: Option<u64>,
    pub(crate) clock: ProcessClock,
    runtime: Runtime,
}

/// Tokio shuffles the waiters of a `watch` channel, and the branches of `select!`.
#[cfg(tokio_unstable)]
fn seeded(builder: &mut Builder) -> &mut Builder {
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&fastrand::u64(..).to_le_bytes()))
}

#[cfg(not(tokio_unstable))]
fn seeded(_: &mut Builder) -> &mut Builder {
    panic!("a seed repeats its run only with the flag tokio_unstable of .cargo/config.toml, which RUSTFLAGS replaces")
}

impl Machine {
    pub(crate) fn new(disk_ms: Millis) -> Self {
        Self {
            disk: Disk::new(disk_ms).into(),
            configuration: Configuration::default(),
            running: None,
            starts_at: None,
            frozen_until: 0,
            unordered_until: 0,
            wrongly_removed: None,
            clock_error_ms: Arc::default(),
            is_lost: false,
            backup: Default::default(),
        }
    }

    pub(crate) fn process(&self) -> Option<&Arc<Process>> {
        self.running.as_ref().map(|running| &running.process)
    }

    /// Returns the configuration with the operator's present mistakes.
    pub(crate) fn present_configuration(&self) -> Configuration {
        let Configuration { list, removed, is_ordered } = self.configuration;
        let mistake = self.wrongly_removed.filter(|(_, until)| now() < *until);
        let victim = NodeSet::from_iter(mistake.map(|(victim, _)| victim));
        Configuration {
            list: list.without(victim),
            removed: NodeSet(removed.0 | victim.0),
            is_ordered: is_ordered && now() >= self.unordered_until,
        }
    }

    /// Does what a node asks for whose Raft has ended.
    pub(crate) fn remove_journal(&mut self) {
        self.crash(20);
        self.disk.files.lock().retire_journal();
    }

    /// Returns the node that is a majority by itself, according to this machine's journal.
    pub(crate) fn only_voter(&self) -> Option<usize> {
        let files = self.disk.files.lock();
        let voters = files.voters.as_ref()?.voters.iter().find(|voters| voters.len() == 1)?;
        Some(voters[0].node.0 as usize)
    }

    pub(crate) fn is_frozen(&self) -> bool {
        now() < self.frozen_until
    }

    pub(crate) fn start(&mut self, surroundings: Surroundings<'_>) {
        let (node, configuration) = (surroundings.node, surroundings.configuration);
        say(|| format!("node{node} starts with {configuration:?}"));
        let mut builder = Builder::new_current_thread();
        let runtime = seeded(builder.enable_time().start_paused(true)).build().expect("it needs no resource");
        let (started, entered) = (now(), runtime.enter());
        let clock = ProcessClock { node, started, origin: Instant::now() };
        drop(entered);
        recorder::set_running(Some(clock));
        let process = runtime.block_on(async { Process::start(surroundings) });
        recorder::set_running(None);
        process.network.listeners.lock()[node] = Some(process.clone());
        self.running = Some(RunningProcess {
            process,
            configuration,
            stop: None,
            writers: Vec::new(),
            probe: None,
            led_term: None,
            clock,
            runtime,
        });
    }

    /// Lets the process run from the present time until `end`.
    pub(crate) fn run_until(&self, end: Millis) {
        let Some(RunningProcess { clock, runtime, .. }) = self.running.as_ref().filter(|_| !self.is_frozen()) else {
            return;
        };
        let begin = clock.instant(now());
        recorder::set_running(Some(*clock));
        runtime.block_on(async {
            if Instant::now() < begin {
                advance(begin - Instant::now()).await;
            }
            sleep_until(clock.instant(end)).await;
        });
        recorder::set_running(None);
    }

    /// Ends the process at once. The next one starts after `down_ms`, if the machine is in use.
    pub(crate) fn crash(&mut self, down_ms: Millis) {
        if let Some(RunningProcess { process, runtime, .. }) = self.running.take() {
            say(|| format!("node{} ends", process.node));
            process.history.lock().waiting_since.retain(|_, (node, _)| *node != process.node);
            process.network.end_process(process.node, runtime);
        }
        self.disk.lose_power();
        self.frozen_until = 0;
        self.starts_at = self.starts_at.map(|_| now() + down_ms);
    }

    pub(crate) fn stop(&mut self, down_ms: Millis) {
        if let Some(running) = self.running.as_mut().filter(|running| running.stop.is_none()) {
            running.stop = Some((now() + 4_000, down_ms));
            running.runtime.spawn(running.process.clone().resign());
        }
    }

    /// Ends a process whose clean stop is complete, or has taken too long.
    pub(crate) fn finish_stop(&mut self) {
        let Some(RunningProcess { process, stop: Some((deadline, down_ms)), .. }) = &self.running else { return };
        let is_idle = process.is_closed.load(Ordering::Relaxed) && process.open_writes.load(Ordering::Relaxed) == 0;
        if is_idle || now() >= *deadline {
            self.disk.sync_at_stop();
            self.crash(*down_ms);
        }
    }

    /// Puts other contents on the disk of a machine that is down.
    pub(crate) fn replace_directory(&mut self, volume: Volume, files: Files) {
        *self.disk.volume.write() = volume;
        *self.disk.files.lock() = files;
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.crash(0);
    }
}
