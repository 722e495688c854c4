//! The inbox of the [writers](crate::owner::writers): a queue of commands, and the decision whether to wake a thread for them.
//!
//! Waking a thread costs as much CPU time as staging several short writes. So short writes that arrive during a commit wake nobody:
//! the committing writer stages them afterwards, all at once. They could not reach the disk earlier anyway. After a commit, the
//! queued writes may also wait for further writes: see [`GroupCommit`].

use std::collections::VecDeque;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use causeway_protocol::replica::Input;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::command::{Command, WorkOutcome};
use super::group_commit::{GroupCommit, MAX_WRITES};

const WRITERS: usize = 2;
/// When the queued keys and values reach this size, the inbox wakes a writer. A writer also stops taking commands at this size,
/// so that it can commit them while the other writer stages the next ones.
const GROUP_BYTES: usize = 16 << 10;
/// How many of the owner's commands a writer thread takes from the inbox before it checks the timers and the pending disk work again.
const MAX_COMMANDS_IN_A_ROW: usize = 1_024;

#[derive(Default)]
pub(crate) struct Inbox {
    state: Mutex<InboxState>,
    is_closed: watch::Sender<bool>,
}

pub(crate) struct InboxClosed;

/// A command, and the size of its keys and values. The size is 0 unless the command is a client's write.
pub(crate) type QueuedCommand = (Command, usize);

#[derive(Default)]
struct InboxState {
    commands: VecDeque<QueuedCommand>,
    /// The total size of the keys and values in `commands`.
    bytes: usize,
    /// A *join* is a client's write that was added to a queued transaction, and so has no command of its own. These fields count
    /// the joins that are still queued, and those that the writers have taken since the last commit.
    queued_joins: usize,
    taken_joins: usize,
    is_closed: bool,
    /// The parked writer threads. The last one is woken first, because it has the warmest CPU caches.
    sleepers: Vec<Thread>,
    group_commit: GroupCommit,
}

impl InboxState {
    fn needs_writer(&self) -> bool {
        (self.sleepers.len() == WRITERS && self.group_commit_delay().is_none()) || self.bytes >= GROUP_BYTES
    }

    /// Counts the queued writes of clients, including those that were added to another client's transaction to share its op. Stops
    /// counting commands at `MAX_WRITES`, because a group commit never waits for more writes than that.
    fn writes(&self) -> usize {
        self.commands.iter().filter(|(command, _)| command.is_write()).take(MAX_WRITES).count() + self.queued_joins
    }

    /// Returns the remaining time of the group commit's wait; `None` if the queued writes need not wait.
    fn group_commit_delay(&self) -> Option<Duration> {
        let deadline = self.group_commit.deadline(self.writes()).filter(|_| self.bytes < GROUP_BYTES)?;
        deadline.checked_duration_since(Instant::now())
    }
}

impl Inbox {
    pub(crate) fn send(&self, command: Command) -> Result<(), InboxClosed> {
        self.change(|state| {
            if matches!(command, Command::Input(Input::Hurry)) {
                state.group_commit.suspend(Instant::now());
            }
            let is_urgent = !command.joins_group_commit() || !state.group_commit.is_busy(Instant::now());
            if is_urgent {
                state.group_commit.end();
            }
            state.commands.push_back((command, 0));
            is_urgent || state.needs_writer()
        })
    }

    pub(crate) fn feed(&self, input: Input) {
        // A stopping node does not need the input.
        let _ = self.send(Command::Input(input));
    }

    /// Sends a client's write with `bytes` of keys and values.
    pub(crate) fn send_write(&self, write: Command, bytes: usize) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.commands.push_back((write, bytes));
            state.bytes += bytes;
            state.needs_writer()
        })
    }

    /// Records that another client's write was added to a queued transaction, so that group commit counts that write, too.
    pub(crate) fn record_join(&self) {
        // Ignores a closed inbox, because a stopping node needs no group commit.
        let _ = self.change(|state| {
            state.queued_joins += 1;
            !state.commands.is_empty() && state.needs_writer()
        });
    }

    /// Puts the result of disk work, such as a commit, at the front of the owner's queue. Wakes no writer thread, because the
    /// calling one reads the queue next. `writes` is the number of client writes that have waited for that work.
    pub(crate) fn send_outcome(&self, outcome: WorkOutcome, writes: usize) -> Result<(), InboxClosed> {
        self.change(|state| {
            let writes = writes + std::mem::take(&mut state.taken_joins);
            if let WorkOutcome::Commit(Ok(end)) = &outcome {
                state.group_commit.record_commit_time(end.duration);
                if state.commands.iter().all(|(command, _)| command.joins_group_commit()) {
                    state.group_commit.begin(Instant::now(), writes + state.writes());
                }
            }
            state.commands.push_front((Command::Done(outcome), 0));
            false
        })
    }

    /// Runs `change` under the lock, and wakes a writer if `change` returns `true`.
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
    pub(crate) fn take(&self) -> Vec<QueuedCommand> {
        let mut state = self.state.lock();
        let mut taken = Vec::with_capacity(state.commands.len().min(MAX_COMMANDS_IN_A_ROW));
        taken.extend(state.commands.pop_front_if(|(command, _)| matches!(command, Command::Done(_))));
        if state.group_commit_delay().is_some() {
            return taken;
        }
        let writes = state.writes();
        state.group_commit.finish(writes);
        state.taken_joins += std::mem::take(&mut state.queued_joins);
        let before = state.bytes;
        while taken.len() < MAX_COMMANDS_IN_A_ROW
            && before - state.bytes < GROUP_BYTES
            && let Some((command, bytes)) = state.commands.pop_front()
        {
            state.bytes -= bytes;
            taken.push((command, bytes));
        }
        debug_assert!(!state.commands.is_empty() || state.bytes == 0, "only queued commands count");
        if !state.commands.is_empty()
            && let Some(sleeper) = state.sleepers.pop()
        {
            sleeper.unpark();
        }
        taken
    }

    /// Puts back commands that a writer had no time for. Then moves all queued transactions behind the other commands; the
    /// transactions keep their order among themselves.
    pub(crate) fn put_back(&self, commands: Vec<QueuedCommand>) -> Result<(), InboxClosed> {
        self.change(|state| {
            state.group_commit.end();
            state.bytes += commands.iter().map(|(_, bytes)| bytes).sum::<usize>();
            commands.into_iter().rev().for_each(|command| state.commands.push_front(command));
            state.commands.make_contiguous().sort_by_key(|(command, _)| matches!(command, Command::Transaction(..)));
            true
        })
    }

    /// Waits until there may be commands to take, or for the timeout.
    pub(crate) fn wait(&self, timeout: Duration) -> Result<(), InboxClosed> {
        let mut state = self.state.lock();
        let rest = state.group_commit_delay();
        if (state.commands.is_empty() || rest.is_some()) && !state.is_closed {
            let this = thread::current();
            state.sleepers.push(this.clone());
            drop(state);
            thread::park_timeout(rest.unwrap_or(timeout));
            state = self.state.lock();
            state.sleepers.retain(|sleeper| sleeper.id() != this.id());
        }
        if state.is_closed { Err(InboxClosed) } else { Ok(()) }
    }

    /// Drops all commands, which tells their senders that the node has stopped.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.sleepers.iter().for_each(Thread::unpark);
        *state = InboxState { is_closed: true, ..InboxState::default() };
        self.is_closed.send_replace(true);
    }

    pub(crate) async fn closed(&self) {
        // This can't fail, because `self` holds the sender.
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an inbox that waits for more writes. The wait begins in the future, so that it can't time out during a test.
    fn group_commit_inbox() -> Inbox {
        let inbox = Inbox::default();
        inbox.state.lock().group_commit.begin(Instant::now() + Duration::from_secs(3_600), MAX_WRITES);
        inbox
    }

    #[test]
    fn bytes_of_a_full_group_end_the_wait() {
        let inbox = group_commit_inbox();
        for (bytes, taken) in [(GROUP_BYTES - 1, 0), (1, 2)] {
            assert!(inbox.send_write(Command::Input(Input::Tick), bytes).is_ok());
            assert_eq!(inbox.take().len(), taken);
        }
    }

    #[test]
    fn client_that_waits_for_peers_ends_the_wait() {
        let inbox = group_commit_inbox();
        assert!(inbox.send(Command::Input(Input::Hurry)).is_ok());
        assert_eq!(inbox.take().len(), 1);
        assert!(!inbox.state.lock().group_commit.is_busy(Instant::now()));
    }
}
