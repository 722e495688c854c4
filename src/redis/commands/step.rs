//! A *step* is a parsed command or transaction. Each step has exactly one reply.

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

pub(crate) enum Step {
    Command(Invocation),
    Queued,
    /// `EXEC` with its commands, or with the reason why they are discarded.
    Exec(Result<Vec<Invocation>>),
    Fail(CommandError),
}

impl Step {
    pub(crate) fn commands(&self) -> &[Invocation] {
        match self {
            Self::Command(command) => std::slice::from_ref(command),
            Self::Exec(Ok(commands)) => commands,
            _ => &[],
        }
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(&CommandSpec) -> bool) -> bool {
        self.commands().iter().any(|command| is_wanted(command.spec))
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
