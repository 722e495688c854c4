//! The counts that only `INFO` shows. Connections add to them once for each batch or system call, not for each command.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use causeway_protocol::types::{Keyspace, Lookups};

use super::commands::{COMMANDS, CommandSpec};

#[derive(Default)]
pub(super) struct StatCounter(AtomicU64);

impl StatCounter {
    pub(super) fn add(&self, amount: u64) {
        if amount > 0 {
            self.0.fetch_add(amount, Ordering::Relaxed);
        }
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct ServerStats {
    pub(super) received_bytes: StatCounter,
    pub(super) sent_bytes: StatCounter,
    pub(super) hits: StatCounter,
    pub(super) misses: StatCounter,
    /// The total run time of each command, by its index in the table.
    nanoseconds: Vec<StatCounter>,
}

impl ServerStats {
    pub(super) fn new() -> Self {
        let (received_bytes, sent_bytes, hits, misses) = Default::default();
        let nanoseconds = COMMANDS.iter().map(|_| StatCounter::default()).collect();
        Self { received_bytes, sent_bytes, hits, misses, nanoseconds }
    }

    /// Returns how long all calls of a command ran. As in Redis, this leaves out the wait for the disk.
    pub(super) fn time_of(&self, spec: &CommandSpec) -> Duration {
        Duration::from_nanos(self.nanoseconds[spec.index()].get())
    }
}

/// The counts of one batch. It reads the clock once for each command.
pub(super) struct BatchStats<'a> {
    totals: &'a ServerStats,
    clock: Instant,
    /// The index of the command that runs, and when its first call in a row began.
    running: Option<(usize, Instant)>,
    lookups: Lookups,
}

impl<'a> BatchStats<'a> {
    pub(super) fn new(totals: &'a ServerStats) -> Self {
        Self { totals, clock: Instant::now(), running: None, lookups: Lookups::default() }
    }

    /// Returns when the last command ended, or else when the batch began.
    pub(super) fn clock(&self) -> Instant {
        self.clock
    }

    pub(super) fn begin(&mut self, spec: &CommandSpec, keys: &Keyspace<'_>) {
        // `EXEC` may have looked up watched keys.
        keys.take_lookups();
        if self.running.is_none_or(|(index, _)| index != spec.index()) {
            self.add_time();
            self.running = Some((spec.index(), self.clock));
        }
    }

    /// Takes the lookups of the command that has just run.
    pub(super) fn end(&mut self, spec: &CommandSpec, keys: &Keyspace<'_>) {
        let Lookups { hits, misses } = keys.take_lookups();
        let most = spec.counted_lookups();
        self.lookups.hits += hits.min(most);
        self.lookups.misses += misses.min(most);
        self.clock = Instant::now();
    }

    /// Adds the counts to the totals, and returns the lookups. A batch that was refused midway does not get here.
    pub(super) fn finish(&self) -> Lookups {
        self.add_time();
        self.totals.hits.add(self.lookups.hits);
        self.totals.misses.add(self.lookups.misses);
        self.lookups
    }

    fn add_time(&self) {
        if let Some((index, began)) = self.running {
            self.totals.nanoseconds[index].add((self.clock - began).as_nanos() as u64);
        }
    }
}
