//! The two writer threads. They take turns at running the [owner](super). A writer that gets a change of the store from the owner
//! makes that change itself, and leaves the owner to the other writer meanwhile. So a short write stays on one thread from its
//! staging to its response, and the replica never waits for a sync.

use std::io;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Owner;
use super::committer::Committer;
use crate::channels::command::Command;
use crate::channels::inbox::{Inbox, InboxClosed};

/// After this time, the owner begins no further transaction in its round, so that pushes and commits can go on.
pub(crate) const ROUND_TIME: Duration = Duration::from_millis(10);
/// The stack size of a thread that runs transactions. It is large, because the compiler of scripts recurses. Only the pages in
/// use take memory.
pub const TRANSACTION_STACK_BYTES: usize = 16 << 20;

pub(crate) struct Writers {
    pub(crate) owner: Mutex<Owner>,
    pub(crate) committer: Committer,
    pub(crate) inbox: Arc<Inbox>,
}

/// Closes the inbox when a writer ends, even by a panic. That stops the other writer, too.
struct ClosingGuard<'a>(&'a Inbox);

impl Drop for ClosingGuard<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Writers {
    /// Starts both threads. The returned thread ends last, and then drops `ended`.
    pub(crate) fn spawn(self, ended: oneshot::Sender<()>) -> io::Result<JoinHandle<()>> {
        let named = |name: &str| thread::Builder::new().name(name.to_owned()).stack_size(TRANSACTION_STACK_BYTES);
        let first = Arc::new(self);
        let second = first.clone();
        let second = named("write-1").spawn(move || second.run())?;
        named("write-0").spawn(move || {
            first.run();
            if second.join().is_err() {
                tracing::error!("a writer thread had panicked");
            }
            // Drops `first` before `ended`, so that the store is closed before the node learns that the threads have ended. A panic
            // drops `ended`, too.
            drop((first, ended));
        })
    }

    fn run(&self) {
        let _closing = ClosingGuard(&self.inbox);
        while self.take_turn().is_ok() {}
    }

    fn take_turn(&self) -> Result<(), InboxClosed> {
        let mut owner = self.owner.lock().map_err(|_| InboxClosed)?;
        // Commands are taken under the lock, which keeps them in order.
        let mut commands = self.inbox.take();
        let mut first_transaction = None;
        let is_due = |(command, _): &mut (Command, usize)| {
            !matches!(command, Command::Transaction(..))
                || first_transaction.get_or_insert_with(Instant::now).elapsed() < ROUND_TIME
        };
        let work = owner.run_round(commands.extract_if(.., is_due).map(|(command, _)| command));
        if !commands.is_empty() {
            self.inbox.put_back(commands)?;
        }
        let has_stopped = owner.has_stopped();
        let timeout = owner.timeout();
        let writes = owner.open_writes();
        drop(owner);
        match work {
            Some(work) => self.inbox.send_outcome(self.committer.carry_out(work), writes),
            None if has_stopped => Err(InboxClosed),
            None => self.inbox.wait(timeout),
        }
    }
}
