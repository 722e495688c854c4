//! Counts the lookups and the run times of one batch, and adds them to the [totals](ServerStats).

use std::time::Instant;

use causeway_protocol::types::{Keyspace, Lookups};

use crate::commands::CommandSpec;
use crate::server::stats::ServerStats;

/// The statistics of one batch: key lookups and run times. Timing takes one reading of the clock for each command.
pub(crate) struct BatchStats<'a> {
    totals: &'a ServerStats,
    clock: Instant,
    /// The current command's index in the command table, and when it began. Consecutive calls of the same command are timed as one,
    /// so this is the start of the first of them.
    running: Option<(usize, Instant)>,
    lookups: Lookups,
}

impl<'a> BatchStats<'a> {
    pub(crate) fn new(totals: &'a ServerStats) -> Self {
        Self { totals, clock: Instant::now(), running: None, lookups: Lookups::default() }
    }

    /// Returns when the last command ended, or else when the batch began.
    pub(crate) fn clock(&self) -> Instant {
        self.clock
    }

    pub(crate) fn begin(&mut self, spec: &CommandSpec, keys: &Keyspace<'_>) {
        // Discard earlier lookups, which are not this command's: `EXEC` may have looked up watched keys.
        keys.take_lookups();
        if self.running.is_none_or(|(index, _)| index != spec.index()) {
            self.add_time();
            self.running = Some((spec.index(), self.clock));
        }
    }

    /// Adds the hits and misses of the command that has just run to the batch's counts, and records when it ended.
    pub(crate) fn end(&mut self, spec: &CommandSpec, keys: &Keyspace<'_>) {
        let Lookups { hits, misses } = keys.take_lookups();
        let most = spec.counted_lookups();
        self.lookups.hits += hits.min(most);
        self.lookups.misses += misses.min(most);
        self.clock = Instant::now();
    }

    /// Adds the batch's statistics to the server's totals, and returns how many of its key lookups were hits and misses. A failed
    /// attempt does not call this, so its statistics are dropped.
    pub(crate) fn finish(&self) -> Lookups {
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
