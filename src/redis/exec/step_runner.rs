//! Runs the steps of a [batch](crate::exec::batch): calls the function of each command, and encodes its reply.

use std::ops::Bound;
use std::time::{Duration, Instant};

use causeway_node::{Growth, KeyReader, OrderedSettings};
use causeway_protocol::format::forwarding::AbsentKeys;
use causeway_protocol::types::Keyspace;

use super::batch::BatchResult;
use super::slow_steps::record_if_slow;
use super::stats::BatchStats;
use crate::clients::session::Watchlist;
use crate::commands::{Call, CommandSpec, Invocation, Step};
use crate::error::{CommandError, ErrorScope, Result, refusal};
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::limits::permit::{BatchSupervisor, SHORT_WORK};
use crate::retry::{BatchDemand, RetryReason};
use crate::server::ServerState;
use crate::wire::reply::Reply;

/// After this long, a batch leaves its remaining steps to the next batch, so that other clients can run.
pub(crate) const TIME_SLICE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
pub(crate) struct StepTime {
    pub(crate) index: usize,
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
}

pub(crate) struct StepRunner<'r, 'a> {
    pub(crate) server: &'a ServerState,
    pub(crate) result: &'r mut BatchResult,
    pub(crate) keys: &'r mut Keyspace<'a>,
    pub(crate) reader: &'a KeyReader<'a>,
    pub(crate) stats: &'r mut BatchStats<'a>,
    pub(crate) supervisor: &'a BatchSupervisor<'a>,
    /// Whether to check that no writing step of this batch uses an ordered database. Such a step must run at the primary instead.
    pub(crate) guards_order: bool,
    /// The first step without a reply.
    pub(crate) next: usize,
    /// Set if the batch reads from a limited snapshot: the most bytes that it may read from files. Beyond that, the attempt fails,
    /// and the batch runs again on another thread.
    pub(crate) read_limit: Option<usize>,
}

impl StepRunner<'_, '_> {
    /// Runs the steps, and returns the timing of the last one that ran. Stops early at the size limit of a batch, at the end of the
    /// [`TIME_SLICE`], before and after `FLUSHDB` or `FLUSHALL`, at a command that has blocked or needs further ops, and after a
    /// transaction that has timed out.
    pub(crate) fn steps(&mut self, steps: &[Step]) -> Result<StepTime> {
        let first_began = self.stats.clock();
        loop {
            let index = self.next;
            let began = self.stats.clock();
            let result = self.step(&steps[index]);
            if let Some(limit) = self.read_limit
                && self.reader.snapshot.is_over_limit()
            {
                return Err(if limit == 0 { RetryReason::ReadPool.into() } else { BatchDemand::LONG.into() });
            }
            let ended = self.stats.clock();
            match &result {
                Ok(()) if self.result.session.unfinished.is_some() => return Ok(StepTime { index, began, ended }),
                Ok(()) => self.next += 1,
                Err(error @ CommandError { scope: ErrorScope::Retry(_), .. }) => return Err(error.clone()),
                Err(_) => {}
            }
            // `FLUSHDB` and `FLUSHALL` share no op with other steps, so that `causeway undo` can tell their deletes from those of
            // other steps.
            let meets_flush = || steps[index..].iter().take(2).any(|step| step.has(CommandSpec::flushes));
            let is_over = self.next == steps.len() || self.is_large() || ended - first_began > TIME_SLICE;
            if result.is_ok() && (is_over || steps[index].has_timed_out() || meets_flush()) {
                return Ok(StepTime { index, began, ended });
            }
            record_if_slow(self.server, &self.result.session, &steps[index], ended - began);
            result?;
        }
    }

    fn is_large(&self) -> bool {
        self.keys.is_full() || self.result.replies.bytes.len() > ALLOWANCE_BYTES
    }

    fn step(&mut self, step: &Step) -> Result<()> {
        // With a short permit, limit the work of a step that only reads. If the step exceeds the limit, it runs again on another
        // thread. Steps that write or run a script can't move to that thread, so this limit does not apply to them. Scripts and
        // transactions have a time limit.
        let only_reads = |command: &Invocation| !command.spec.access.writes() && !command.spec.is_about_scripts();
        if !self.supervisor.is_long() && step.commands().iter().all(only_reads) {
            self.supervisor.max_work.set(Some(self.keys.work() + SHORT_WORK));
        }
        let is_single_write =
            matches!(step, Step::Command(command) if !only_reads(command) && !command.spec.is_about_scripts());
        self.supervisor.work_before_write.set(is_single_write.then(|| self.keys.work()));
        let is_restricted = self.guards_order && step.has(CommandSpec::writes_keys);
        self.supervisor.primary_only.set(if is_restricted {
            self.server.forwarding.settings
        } else {
            OrderedSettings::default()
        });
        match step {
            Step::Command(command) => self.command(command, None)?,
            Step::Queued => self.result.replies.push(&Reply::Status("QUEUED"), self.result.session.resp),
            Step::Exec(Ok(_)) => self.timed_transaction(step)?,
            Step::Exec(Err(error)) => {
                self.result.session.watched = None;
                self.result.replies.push_error(&error.clone().in_database(self.result.session.database));
            }
            Step::Fail(error) => {
                self.result.replies.push_error(&error.clone().in_database(self.result.session.database))
            }
        }
        self.supervisor.max_work.set(None);
        Ok(())
    }

    fn timed_transaction(&mut self, step: &Step) -> Result<()> {
        let began = self.stats.clock();
        let limit = self.server.options.limits.transaction_time();
        if step.has_timed_out() {
            let message = format!("Transaction discarded because it ran for {limit:?}: split it");
            let error = step.attribute(refusal("EXECABORT", message).by_limit("CAUSEWAY_MAX_SCRIPT_MS"));
            self.result.replies.push_error(&error.in_database(self.result.session.database));
            self.result.session.watched = None;
            return Ok(());
        }
        self.supervisor.deadline.set(Some(began + limit));
        let result = self.transaction(step.commands(), began);
        self.supervisor.deadline.set(None);
        result
    }

    fn transaction(&mut self, commands: &[Invocation], began: Instant) -> Result<()> {
        if let Some(watched) = self.result.session.watched.take()
            && self.has_changed(&watched)?
        {
            self.result.replies.push(&Reply::NullArray, self.result.session.resp);
            return Ok(());
        }
        self.result.replies.begin_array(commands.len());
        for command in commands {
            self.supervisor.check_reply(self.result.replies.bytes.len())?;
            self.command(command, Some(began))?;
        }
        Ok(())
    }

    fn has_changed(&self, watched: &Watchlist) -> Result<bool> {
        for (key, version) in &watched.keys {
            if self.keys.version(key)?.as_ref() != Some(version) {
                return Ok(true);
            }
        }
        for AbsentKeys { keys, seen } in &watched.absent {
            for key in keys {
                let is_drafted = self.keys.changed_keys(Bound::Included(key)).next().is_some_and(|it| **it == **key);
                if is_drafted || self.server.node.may_have_had_value(self.reader, key, seen)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn command(&mut self, command: &Invocation, transaction: Option<Instant>) -> Result<()> {
        let Self {
            server,
            result: BatchResult { session, replies, reply_memory, .. },
            keys,
            reader,
            stats,
            supervisor,
            ..
        } = self;
        let spec = command.spec;
        if spec.adds() {
            supervisor.record_growth(Growth::Any);
        }
        stats.begin(spec, keys);
        let result = spec.call(&mut Call {
            spec,
            args: command.args(),
            session,
            keys,
            reader,
            server,
            transaction,
            is_in_script: false,
            supervisor,
        });
        let result = result.and_then(|reply| {
            if session.unfinished.is_none() {
                // Reserve the reply's memory in the budget before its values are copied into the buffer.
                let bytes = reply.estimated_bytes();
                reply_memory.grow_to(replies.bytes.len() + bytes, &server.options.answers)?;
                replies.bytes.reserve(bytes);
                replies.push(&reply, session.resp);
            }
            Ok(())
        });
        stats.end(spec, keys);
        match result {
            Err(error) if error.scope == ErrorScope::Command => replies.push_error(&error),
            other => other?,
        }
        Ok(())
    }
}
