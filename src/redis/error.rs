//! Errors of commands. Where Redis has the same error, the text is that of Redis 7.0, because libraries compare it.

use std::borrow::Cow;

use crate::node::SubmitError;
use crate::replica::WriteError;
use crate::storage::StorageError;
use crate::types::{KeyspaceError, Limit};

pub(super) type Result<T, E = CommandError> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommandError {
    /// The first word of the reply.
    pub(super) code: &'static str,
    pub(super) message: Cow<'static, str>,
    pub(super) reach: Reach,
}

/// What an error applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// The command changed nothing, and the other commands of its transaction run, as in Redis.
    Command,
    /// A refusal: nothing of the batch is written. It may occur in the middle of a command.
    Batch,
    /// The batch may or may not have been written.
    OutcomeUnknown,
    /// Nothing of the batch is written. It runs again when the node has room, so no client sees this error.
    Shortage(Shortage),
}

/// What a batch lacks. The numbers are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortage {
    /// Among the writes that wait for the disk.
    Admission(usize),
    Replies(usize),
    /// A script needs a long turn.
    Time,
    /// A read walks over so many elements that it needs a thread of its own.
    Thread,
}

pub(super) const SYNTAX: CommandError = error("syntax error");
pub(super) const NOT_AN_INTEGER: CommandError = error("value is not an integer or out of range");
pub(super) const NOT_A_FLOAT: CommandError = error("value is not a valid float");
pub(super) const OVERFLOW: CommandError = error("increment or decrement would overflow");

pub(super) const fn error(message: &'static str) -> CommandError {
    coded("ERR", message)
}

pub(super) const fn coded(code: &'static str, message: &'static str) -> CommandError {
    CommandError { code, message: Cow::Borrowed(message), reach: Reach::Command }
}

pub(super) fn refusal(code: &'static str, message: impl Into<Cow<'static, str>>) -> CommandError {
    CommandError { code, message: message.into(), reach: Reach::Batch }
}

/// Refuses an amount over a limit that `setting` sets.
pub(super) fn within(amount: usize, limit: usize, what: &str, setting: &str) -> Result<()> {
    if amount <= limit { Ok(()) } else { Err(over_limit(limit, what, setting)) }
}

pub(super) fn over_limit(limit: usize, what: &str, setting: &str) -> CommandError {
    refusal("ERR", format!("over the limit of {limit} {what} ({setting})"))
}

pub(super) fn wrong_arity(command: &str) -> CommandError {
    format!("wrong number of arguments for '{command}' command").into()
}

/// Returns the beginning of a client's bytes, for a message.
pub(super) fn shown(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)])
}

impl From<String> for CommandError {
    fn from(message: String) -> Self {
        Self { code: "ERR", message: message.into(), reach: Reach::Command }
    }
}

impl From<Shortage> for CommandError {
    fn from(shortage: Shortage) -> Self {
        Self { reach: Reach::Shortage(shortage), ..error("the node has no room for the command") }
    }
}

impl From<StorageError> for CommandError {
    fn from(error: StorageError) -> Self {
        KeyspaceError::Unreadable(error.to_string()).into()
    }
}

impl From<KeyspaceError> for CommandError {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::WrongType => coded("WRONGTYPE", "Operation against a key holding the wrong kind of value"),
            KeyspaceError::Unreadable(why) => refusal("ERR", format!("this node can't read its data: {why}")),
            KeyspaceError::LongWalk => Shortage::Thread.into(),
            KeyspaceError::NoPosition => {
                refusal("ERR", "too many elements were inserted at this place: write the list anew with RPUSH")
            }
            KeyspaceError::NameCollision => refusal(
                "ERR",
                "the key has an element whose name has the same beginning and the same hash: use another name",
            ),
            KeyspaceError::OverLimit(limit, most) => match limit {
                Limit::KeyBytes => over_limit(most, "bytes in a key", "CAUSEWAY_MAX_KEY_BYTES"),
                Limit::ValueBytes => over_limit(most, "bytes in a value", "CAUSEWAY_MAX_VALUE_BYTES"),
                Limit::OpKeys => over_limit(most, "keys in one write", "CAUSEWAY_MAX_ENTRIES"),
                Limit::OpBytes => over_limit(most, "bytes in one write", "CAUSEWAY_MAX_REQUEST_BYTES"),
            },
        }
    }
}

impl From<SubmitError> for CommandError {
    fn from(error: SubmitError) -> Self {
        let message = error.to_string();
        match error {
            SubmitError::Overloaded(overloaded) => Shortage::Admission(overloaded.own_bytes).into(),
            // Not `READONLY`: a full node still deletes, and libraries would repeat that.
            SubmitError::DiskFull(_) => refusal("OOM", message),
            SubmitError::Stopping | SubmitError::Refused(WriteError::OutcomeUnknown) => {
                Self { reach: Reach::OutcomeUnknown, ..refusal("ERR", message) }
            }
            SubmitError::Draining(_)
            | SubmitError::Refused(WriteError::ReadOnly | WriteError::TooManyIncarnations { .. }) => {
                refusal("READONLY", message)
            }
            SubmitError::Refused(_) | SubmitError::OlderPeer(_) => refusal("ERR", message),
        }
    }
}
