//! The plan for a batch's next attempt: which steps it runs, where, and with what.

use std::ops::Range;

use causeway_node::MAX_LOADED_RECORDS;
use causeway_protocol::replica::TraceContext;

use super::batch;
use crate::clients::session::ClientSession;
use crate::commands::{CommandSpec, Step};
use crate::retry::RetryReason;
use crate::server::ServerState;

#[derive(Clone, Default)]
pub(crate) struct Plan {
    pub(crate) range: Range<usize>,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) op_bytes: usize,
    pub(crate) reply_bytes: usize,
    pub(crate) awaits_caches: bool,
    pub(crate) awaits_multi_op: bool,
    pub(crate) needs_pool: bool,
    pub(crate) is_long: bool,
    pub(crate) is_large: bool,
    pub(crate) is_forwarded: bool,
    /// Whether an earlier attempt of this batch has lacked something. Such a batch shares no op with other clients.
    pub(crate) is_repeated: bool,
    has_had_second_chance: bool,
    pub(crate) hints: RetryHints,
}

/// Facts about the steps that earlier attempts have revealed. Unlike the rest of the plan, they carry over to later batches.
#[derive(Clone, Copy, Default)]
pub(crate) struct RetryHints {
    /// Each step before this index runs as a batch of its own.
    unbatched_until: usize,
    /// The index of the transaction that has exceeded its time limit.
    pub(crate) overdue: Option<usize>,
    /// The most steps to forward at once. If replies are large, the primary runs only a few steps, and the others must be sent again.
    window: Option<usize>,
    /// The read pool has loaded the records of the steps before this index, in this database.
    loaded: Option<(usize, usize)>,
}

impl Plan {
    /// Returns the steps that can be one batch.
    pub(crate) fn batch_at(&self, first: usize, steps: &[Step]) -> Range<usize> {
        let end = first + if first < self.hints.unbatched_until { 1 } else { batch::length(&steps[first..]) };
        first..self.hints.overdue.filter(|step| (first..end).contains(step)).map_or(end, |step| step + 1)
    }

    /// Plans the first attempt of a batch.
    pub(crate) fn begin(&mut self, mut range: Range<usize>, is_forwarded: bool) {
        if let Some(window) = self.hints.window.filter(|_| is_forwarded) {
            range.end = range.end.min(range.start + window);
        }
        *self = Self { range, is_forwarded, trace: self.trace, hints: self.hints, ..Self::default() };
    }

    pub(crate) fn clear_hints(&mut self) {
        self.hints = RetryHints::default();
    }

    /// Whether the attempt must first wait for something, wherever it runs.
    pub(crate) fn waits(&self) -> bool {
        self.awaits_caches || self.awaits_multi_op || self.is_long || self.is_large
    }

    /// Returns the planned steps whose records the read pool should load next, and counts them as loaded. A batch may finish only
    /// a few of its steps, and the next one must not load the rest again.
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

    /// Notes how many of the steps the primary has finished.
    pub(crate) fn adapt_window(&mut self, finished: usize) {
        let sent = self.range.len();
        let window = &mut self.hints.window;
        *window = if finished < sent { Some(2 * (finished + 1)) } else { window.map(|steps| steps.max(2 * sent)) };
    }

    /// Plans the next attempt so that it meets `need`. A step that needs another turn, or the primary, becomes a batch of its own.
    pub(crate) fn provide(&mut self, reason: RetryReason, steps: &[Step], server: &ServerState) {
        let first = self.range.start;
        self.is_repeated |= reason != RetryReason::OtherPlace;
        match reason {
            RetryReason::OtherPlace | RetryReason::OwnOp | RetryReason::MultiOpLock => {}
            RetryReason::Admission(bytes) => self.op_bytes = bytes,
            RetryReason::Replies(bytes) => self.reply_bytes = bytes,
            RetryReason::CacheSpace => self.awaits_caches = true,
            RetryReason::ReadPool => self.needs_pool = true,
            RetryReason::EndOfMultiOp => self.awaits_multi_op = true,
            RetryReason::EndBefore(step) => self.range.end = step,
            RetryReason::SingleSteps => {
                self.hints.unbatched_until = self.range.end;
                self.begin(first..first + 1, false);
            }
            RetryReason::Discard(step) => (self.hints.overdue, self.range.end) = (Some(step), step + 1),
            RetryReason::Primary if self.is_forwarded => {}
            RetryReason::Primary => self.begin(first..first + 1, true),
            RetryReason::LargePermit => (self.is_large, self.range.end) = (true, first + 1),
            RetryReason::LongPermit => {
                self.range.end = first + 1;
                let is_script = steps[first].has(CommandSpec::is_about_scripts);
                // A quick script runs out of time if its thread loses the CPU. Try it once more before it queues behind slow scripts.
                if is_script && !self.has_had_second_chance && server.permits.runs_long_script() {
                    self.has_had_second_chance = true;
                } else {
                    server.options.metrics.slow_scripts.inc_by(is_script.into());
                    self.is_long = true;
                }
            }
        }
    }
}

/// Returns the first steps of a batch, and whether they run at the primary. Reads and `PUBLISH` between two writes go to the
/// primary with them, so that a pipeline takes one round trip.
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
