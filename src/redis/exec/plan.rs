//! The plan for a batch's next attempt: its steps, where it runs, and the resources that it waits for.

use std::ops::Range;

use causeway_node::MAX_LOADED_RECORDS;
use causeway_protocol::replica::TraceContext;

use super::batch;
use crate::clients::session::ClientSession;
use crate::commands::{CommandSpec, Step};
use crate::retry::{BatchDemand, RetryReason};
use crate::server::ServerState;

#[derive(Clone, Default)]
pub(crate) struct Plan {
    pub(crate) range: Range<usize>,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) demand: BatchDemand,
    pub(crate) uses_read_pool: bool,
    pub(crate) is_forwarded: bool,
    /// At the primary: whether the client's node allows the batch to [share an op](super::shared_op).
    pub(crate) may_share_op: bool,
    hints: RetryHints,
}

/// Facts about the steps that earlier attempts have revealed. Unlike the rest of the plan, they carry over to later
/// batches.
#[derive(Clone, Copy, Default)]
struct RetryHints {
    /// Each step before this index runs as a batch of its own.
    unbatched_until: usize,
    /// The most steps to forward at once. If replies are large, the primary runs only a few steps, and the others must be sent again.
    window: Option<usize>,
    /// A step index and a database. The read pool has already loaded that database's records for the steps before the index.
    loaded: Option<(usize, usize)>,
}

impl Plan {
    /// Returns the range of steps, beginning at `first`, that can run together as one batch.
    pub(crate) fn batch_at(&self, first: usize, steps: &[Step]) -> Range<usize> {
        first..first + if first < self.hints.unbatched_until { 1 } else { batch::length(&steps[first..]) }
    }

    /// Plans the first attempt of a batch.
    pub(crate) fn begin(&mut self, mut range: Range<usize>, is_forwarded: bool) {
        if let Some(window) = self.hints.window.filter(|_| is_forwarded) {
            range.end = range.end.min(range.start + window);
        }
        let Self { trace, may_share_op, hints, .. } = *self;
        *self = Self { range, is_forwarded, trace, may_share_op, hints, ..Self::default() };
    }

    pub(crate) fn clear_hints(&mut self) {
        self.hints = RetryHints::default();
    }

    /// Returns the planned steps whose records the read pool should load next, and marks them as loaded. A batch may finish only a
    /// few of its steps; the mark keeps the next batch from loading the records of the remaining steps again.
    pub(crate) fn take_unloaded(&mut self, steps: &[Step], database: usize) -> Range<usize> {
        let loaded = self.hints.loaded.filter(|(_, of_database)| *of_database == database);
        if loaded.is_some_and(|(end, _)| end > self.range.start) {
            return Range::default();
        }
        let mut keys = 0;
        let has_capacity = |step: &&Step| {
            let has_capacity = keys < MAX_LOADED_RECORDS;
            keys += step.commands().iter().map(|command| command.keys().count()).sum::<usize>();
            has_capacity
        };
        let end = self.range.start + steps[self.range.clone()].iter().take_while(has_capacity).count();
        self.hints.loaded = Some((end, database));
        self.range.start..end
    }

    pub(crate) fn forget_loaded(&mut self) {
        self.hints.loaded = None;
    }

    /// Adapts the number of steps to forward at once, after the primary has `finished` this many.
    pub(crate) fn adapt_window(&mut self, finished: usize) {
        let sent = self.range.len();
        let window = &mut self.hints.window;
        *window = if finished < sent { Some(2 * (finished + 1)) } else { window.map(|steps| steps.max(2 * sent)) };
    }

    /// Changes the plan so that the next attempt does not fail for the same reason.
    pub(crate) fn retry(&mut self, reason: RetryReason) {
        let first_step = self.range.start..self.range.start + 1;
        match reason {
            RetryReason::Resources(demand) => {
                self.demand = self.demand.union(demand);
                if reason.isolates_step() {
                    self.range = first_step;
                }
            }
            RetryReason::ReadPool => self.uses_read_pool = true,
            RetryReason::Split(Some(end)) => self.range.end = end.get(),
            RetryReason::Split(None) => {
                self.hints.unbatched_until = self.hints.unbatched_until.max(self.range.end);
                self.begin(first_step, false);
            }
            RetryReason::Primary if self.is_forwarded => {}
            RetryReason::Primary => self.begin(first_step, true),
        }
    }
}

/// Returns the leading steps of `batch` that run in the same place, and whether that place is the primary. Reads and `PUBLISH`
/// between two writes go to the primary with these writes, so that a pipeline takes one round trip.
pub(crate) fn split(
    server: &ServerState,
    steps: &[Step],
    batch: Range<usize>,
    session: &ClientSession,
) -> (Range<usize>, bool) {
    if !server.forwarding.settings.has(session.database)
        || !session.is_authenticated
        || server.node.health().is_loading()
    {
        return (batch, false);
    }
    let writes = |index: &usize| steps[*index].has(CommandSpec::writes_keys);
    let can_travel = |index: &usize| match &steps[*index] {
        Step::Command(_) | Step::Exec(Ok(_)) => writes(index) || !steps[*index].has(CommandSpec::describes_node),
        Step::Queued => true,
        Step::Exec(Err(_)) | Step::Fail(_) => false,
    };
    match batch.clone().find(writes) {
        None => (batch, false),
        Some(first) if first > batch.start => (batch.start..first, false),
        Some(first) => (first..batch.take_while(can_travel).filter(writes).last().unwrap_or(first) + 1, true),
    }
}
