//! The inbox of the [writers](super::writers): a queue of commands, and the decision whether to wake a thread for them.
//!
//! Waking a thread costs as much CPU time as staging several short writes. So short writes that arrive during a commit
//! wake nobody: the committing writer stages them afterwards, all at once. They could not reach the disk earlier anyway.

use std::collections::VecDeque;
use std::thread::{self, Thread};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::command::{Command, WorkOutcome};

const WRITERS: usize = 2;
/// So many bytes of keys and values are worth a wake-up. A writer takes no more at once, so that the disk gets them while
/// the other writer stages the next.
const GROUP_BYTES: usize = 16 << 10;
/// How many commands a writer takes before it looks at the clock and the disk again.
const MAX_COMMANDS_IN_A_ROW: usize = 1_024;

#[derive(Default)]
pub(super) struct Inbox {
    state: Mutex<InboxState>,
    is_closed: watch::Sender<bool>,
}

pub(super) struct InboxClosed;

/// A command with its bytes of keys and values, if it is a client's write.
pub(super) type QueuedCommand = (Command, usize);

#[derive(Default)]
struct InboxState {
    commands: VecDeque<QueuedCommand>,
    /// The sum of their bytes.
    bytes: usize,
    is_closed: bool,
    /// The last one is woken first, because it has the warmest caches.
    sleepers: Vec<Thread>,
}

impl Inbox {
    pub(super) fn send(&self, command: Command) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.commands.push_back((command, 0));
            true
        })
    }

    /// Sends a client's write with `bytes` of keys and values.
    pub(super) fn send_write(&self, write: Command, bytes: usize) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.commands.push_back((write, bytes));
            state.bytes += bytes;
            state.sleepers.len() == WRITERS || state.bytes >= GROUP_BYTES
        })
    }

    /// Puts the outcome of a writer's work first. That writer goes on to take commands, so no other is woken.
    pub(super) fn send_outcome(&self, outcome: WorkOutcome) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.commands.push_front((Command::Done(outcome), 0));
            false
        })
    }

    /// `change` returns whether to wake a writer.
    fn change(&self, change: impl FnOnce(&mut InboxState) -> bool) -> Result<(), InboxClosed> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(InboxClosed);
        }
        if change(&mut state)
            && let Some(sleeper) = state.sleepers.pop()
        {
            drop(state);
            sleeper.unpark();
        }
        Ok(())
    }

    /// Takes the next commands, and wakes the other writer if some remain.
    pub(super) fn take(&self) -> Vec<QueuedCommand> {
        let mut state = self.state.lock();
        let (mut taken, before) = (Vec::with_capacity(state.commands.len().min(MAX_COMMANDS_IN_A_ROW)), state.bytes);
        while taken.len() < MAX_COMMANDS_IN_A_ROW
            && before - state.bytes < GROUP_BYTES
            && let Some((command, bytes)) = state.commands.pop_front()
        {
            state.bytes -= bytes;
            taken.push((command, bytes));
        }
        if !state.commands.is_empty()
            && let Some(sleeper) = state.sleepers.pop()
        {
            sleeper.unpark();
        }
        taken
    }

    /// Puts back commands that a writer had no time for. All waiting transactions keep their order, but let the other
    /// commands go first.
    pub(super) fn put_back(&self, commands: Vec<QueuedCommand>) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.bytes += commands.iter().map(|(_, bytes)| bytes).sum::<usize>();
            commands.into_iter().rev().for_each(|command| state.commands.push_front(command));
            state.commands.make_contiguous().sort_by_key(|(command, _)| matches!(command, Command::Transaction(..)));
            true
        })
    }

    /// Waits until there may be commands to take, or for the timeout.
    pub(super) fn wait(&self, timeout: Duration) -> Result<(), InboxClosed> {
        let mut state = self.state.lock();
        if state.commands.is_empty() && !state.is_closed {
            let this = thread::current();
            state.sleepers.push(this.clone());
            drop(state);
            thread::park_timeout(timeout);
            state = self.state.lock();
            state.sleepers.retain(|sleeper| sleeper.id() != this.id());
        }
        if state.is_closed { Err(InboxClosed) } else { Ok(()) }
    }

    /// Drops all commands, which tells their senders that the node has stopped.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.sleepers.iter().for_each(Thread::unpark);
        *state = InboxState { is_closed: true, ..InboxState::default() };
        self.is_closed.send_replace(true);
    }

    pub(super) async fn closed(&self) {
        // This can't fail, because `self` holds the sender.
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }
}
