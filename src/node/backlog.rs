//! The backlog: the ops that are staged or being committed, and the commands that the owner holds back.
//!
//! A staged record takes about a kilobyte until its commit, however short it is. So admission, which counts bytes, does not bound
//! this memory. The owner stages nothing more while the backlog has many records or a large op. Other writes lose little by that:
//! their commit would have come after this one anyway.

use std::collections::VecDeque;

use causeway_protocol::replica::Append;
use causeway_util::budget::ORDINARY_BYTES;

use super::command::Command;

/// A large op counts as so many records.
const FULL_RECORDS: usize = 32_768;

#[derive(Default)]
pub(super) struct Backlog {
    staged_records: usize,
    committing_records: usize,
    /// Transactions, and all other commands. The two take turns, so that neither clients nor peers can keep the others out.
    held: [VecDeque<Command>; 2],
    next_queue: usize,
}

impl Backlog {
    pub(super) fn note_staged(&mut self, Append { op, states, .. }: &Append) {
        let records = states.iter().map(|update| 1 + update.elements.len()).sum();
        self.staged_records += if op.weight() > ORDINARY_BYTES { FULL_RECORDS } else { records };
    }

    pub(super) fn begin_commit(&mut self) {
        self.committing_records = std::mem::take(&mut self.staged_records);
    }

    pub(super) fn end_commit(&mut self) {
        self.committing_records = 0;
    }

    /// Call this when the staged ops are dropped.
    pub(super) fn note_failure(&mut self) {
        self.staged_records = 0;
    }

    pub(super) fn is_full(&self) -> bool {
        self.staged_records + self.committing_records >= FULL_RECORDS
    }

    pub(super) fn holds_commands(&self) -> bool {
        self.held.iter().any(|queue| !queue.is_empty())
    }

    pub(super) fn hold(&mut self, command: Command) {
        self.held[usize::from(matches!(command, Command::Transaction(..)))].push_back(command);
    }

    pub(super) fn release(&mut self) -> Option<Command> {
        let queue = if self.held[self.next_queue].is_empty() { 1 - self.next_queue } else { self.next_queue };
        self.next_queue = 1 - queue;
        self.held[queue].pop_front()
    }
}
