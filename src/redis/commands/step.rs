//! A *step* is a parsed command or transaction. Each step has exactly one reply.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{CommandSpec, Flag};
use crate::error::{CommandError, Result};
use crate::wire::framing::{RawCommand, Words};

/// A known command with a valid number of arguments.
pub(crate) struct Invocation {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) raw: RawCommand,
}

impl Invocation {
    /// Returns the words after the name.
    pub(crate) fn args(&self) -> Words<'_> {
        let mut args = self.raw.words();
        args.next();
        args
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.spec.keys(self.args())
    }

    /// If `error` is a refusal by a limit, adds this command's name and first key to it.
    pub(crate) fn attribute(&self, error: CommandError) -> CommandError {
        self.spec.attribute(error, self.args())
    }
}

/// The commands between `MULTI` and `EXEC`.
pub(crate) struct QueuedTransaction {
    commands: Vec<Invocation>,
    has_timed_out: AtomicBool,
}

impl From<Vec<Invocation>> for QueuedTransaction {
    fn from(commands: Vec<Invocation>) -> Self {
        Self { commands, has_timed_out: false.into() }
    }
}

pub(crate) enum Step {
    Command(Invocation),
    Queued,
    /// `EXEC` with its commands, or with the reason why they are discarded.
    Exec(Result<QueuedTransaction>),
    Fail(CommandError),
}

impl Step {
    pub(crate) fn commands(&self) -> &[Invocation] {
        match self {
            Self::Command(command) => std::slice::from_ref(command),
            Self::Exec(Ok(transaction)) => &transaction.commands,
            _ => &[],
        }
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(&CommandSpec) -> bool) -> bool {
        self.commands().iter().any(|command| is_wanted(command.spec))
    }

    /// Whether the step is a transaction that exceeded its time limit in an earlier attempt. It then gets an error without running.
    pub(crate) fn has_timed_out(&self) -> bool {
        matches!(self, Self::Exec(Ok(transaction)) if transaction.has_timed_out.load(Ordering::Relaxed))
    }

    pub(crate) fn set_timed_out(&self) {
        if let Self::Exec(Ok(transaction)) = self {
            transaction.has_timed_out.store(true, Ordering::Relaxed);
        }
    }

    /// If `error` is a refusal by a limit, attributes it to the step's first command.
    pub(crate) fn attribute(&self, error: CommandError) -> CommandError {
        match self.commands().first() {
            Some(command) => command.attribute(error),
            None => error,
        }
    }

    /// Whether an earlier `CLIENT CACHING` still applies after the step.
    pub(crate) fn keeps_caching_choice(&self) -> bool {
        match self {
            Self::Command(Invocation { spec, .. }) => spec.has(Flag::KeepsCaching),
            Self::Queued => true,
            Self::Exec(_) | Self::Fail(_) => false,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Fail(error) => size_of::<Self>() + error.message.len(),
            _ => self.commands().iter().map(|command| command.raw.memory_bytes()).sum::<usize>().max(size_of::<Self>()),
        }
    }
}
