//! The backlog: the ops that are staged or being committed, and the commands that the owner holds back.
//!
//! A staged record takes about a kilobyte of memory until its commit, even if its value is short. So admission, which counts the
//! bytes of keys and values, does not bound this memory. Instead, the owner stages nothing more while the backlog has many records
//! or a large op. That costs other writes little time, because they would have had to wait for the next commit anyway.
//!
//! The committer flushes the write buffers before and after a large op. At the end of a state transfer, the node replays its own
//! log on the received state. The owner also stages nothing while that replay handles an op of more than 2 MiB, or has to catch up
//! because new writes arrived faster than it could replay them. All writes on this node then wait.

use std::collections::VecDeque;

use causeway_protocol::replica::Append;
use causeway_util::budget::{MemoryPool, ORDINARY_BYTES};
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::command::Command;
use super::inbox::Inbox;

/// The backlog is full at this number of records. One large op counts as this many records.
const FULL_RECORDS: usize = 32_768;

#[derive(Default)]
pub(crate) struct Backlog {
    staged_records: usize,
    committing_records: usize,
    has_staged_large_op: bool,
    /// Whether a [`StagingPause`] is active.
    pub(crate) is_paused: bool,
    /// The commands that are held back: transactions at index 1, and all others at index 0. The two queues take turns, so that
    /// neither clients nor peers can starve the other.
    held: [VecDeque<Command>; 2],
    next_queue: usize,
}

impl Backlog {
    pub(crate) fn record_staged(&mut self, Append { op, states, .. }: &Append) {
        let records = states.iter().map(|update| 1 + update.elements.len()).sum();
        self.has_staged_large_op |= op.weight() > ORDINARY_BYTES;
        self.staged_records += if self.has_staged_large_op { FULL_RECORDS } else { records };
    }

    /// Moves the staged records to the commit that is starting. Returns whether that commit has a large op.
    pub(crate) fn begin_commit(&mut self) -> bool {
        self.committing_records = std::mem::take(&mut self.staged_records);
        std::mem::take(&mut self.has_staged_large_op)
    }

    pub(crate) fn end_commit(&mut self) {
        self.committing_records = 0;
    }

    /// Forgets the staged ops. Call this when the node drops them after a failure.
    pub(crate) fn record_failure(&mut self) {
        (self.staged_records, self.has_staged_large_op) = (0, false);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_paused || self.staged_records + self.committing_records >= FULL_RECORDS
    }

    pub(crate) fn holds_commands(&self) -> bool {
        self.held.iter().any(|queue| !queue.is_empty())
    }

    pub(crate) fn hold(&mut self, command: Command) {
        self.held[usize::from(matches!(command, Command::Transaction(..)))].push_back(command);
    }

    pub(crate) fn release(&mut self) -> Option<Command> {
        let queue = if self.held[self.next_queue].is_empty() { 1 - self.next_queue } else { self.next_queue };
        self.next_queue = 1 - queue;
        self.held[queue].pop_front()
    }
}

/// Keeps the owner from staging ops until this value is dropped, by making the backlog count as full. At the end of a state
/// transfer, the node replays its log on the received state. The node has memory for only one large op at a time, and the pause
/// leaves that memory to the replay.
pub(crate) struct StagingPause<'a> {
    inbox: &'a Inbox,
    _guard: OwnedMutexGuard<()>,
}

impl<'a> StagingPause<'a> {
    /// Blocks until the caller holds the memory pool's `large_work_lock` and no large op is staged or being committed, or until the
    /// node stops.
    pub(crate) fn begin(inbox: &'a Inbox, memory_pool: &MemoryPool) -> Self {
        let _guard = memory_pool.large_work_lock().blocking_lock_owned();
        let (begin, begun) = oneshot::channel();
        let _ = inbox.send(Command::Pause(begin));
        let _ = begun.blocking_recv();
        Self { inbox, _guard }
    }
}

impl Drop for StagingPause<'_> {
    fn drop(&mut self) {
        let _ = self.inbox.send(Command::EndPause);
    }
}
