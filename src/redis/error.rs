//! Errors of commands. Where Redis has the same error, the text is that of Redis 7.2, because libraries compare it.

use std::borrow::Cow;

use causeway_node::{OrderRefusal, PatternTooLong, SubmitError};
use causeway_protocol::replica::WriteError;
use causeway_protocol::types::{Interruption, KeyspaceError, Limit};
use causeway_status::Incidents;
use causeway_storage::StorageError;

use crate::retry::{BatchDemand, RetryReason};

pub(crate) const RESULT_SETTING: &str = "CAUSEWAY_MAX_RESULT_BYTES";
pub(crate) const MEMORY_SETTING: &str = "CAUSEWAY_MEMORY_BYTES";
/// The placeholder for the setting's name in logs and metrics, if a limit is not configurable.
pub(crate) const NO_SETTING: &str = "fixed";

/// All settings that a refusal can name. They are the values of the label `setting` in the metric of refusals.
pub(crate) const SETTINGS: [&str; 11] = [
    "CAUSEWAY_MAX_BODIES_BYTES",
    "CAUSEWAY_MAX_ENTRIES",
    "CAUSEWAY_MAX_KEY_BYTES",
    "CAUSEWAY_MAX_PUBSUB_BYTES",
    "CAUSEWAY_MAX_REQUEST_BYTES",
    RESULT_SETTING,
    "CAUSEWAY_MAX_SCRIPT_BYTES",
    "CAUSEWAY_MAX_SCRIPT_MS",
    "CAUSEWAY_MAX_VALUE_BYTES",
    MEMORY_SETTING,
    NO_SETTING,
];

pub(crate) type Result<T, E = CommandError> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandError {
    /// The first word of the reply.
    pub(crate) code: &'static str,
    pub(crate) message: Cow<'static, str>,
    pub(crate) scope: ErrorScope,
    pub(crate) limit: Option<Box<LimitRefusal>>,
}

/// What an error affects (one command, the batch or the connection), and whether anything may have been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorScope {
    /// The command changed nothing, and the other commands of its transaction run, as in Redis.
    Command,
    /// The node refuses the batch, and writes nothing of it. This can happen in the middle of a command.
    Batch,
    /// The node refuses the whole batch, and writes nothing of it, because it takes no writes. Another node might take them.
    Unwritable,
    /// The node refuses the whole batch, and writes nothing of it, because its disk or its caches are full.
    NoSpace,
    /// The batch may or may not have been written.
    OutcomeUnknown,
    /// The batch must run again. The error ends the running command, and no client sees it.
    Retry(RetryReason),
    /// A script or a transaction has exceeded its time limit. The code that runs it replaces this error with a specific one.
    Deadline,
    /// The batch has not run, because the connection is closing.
    Abandoned,
    /// The commands were sent to a primary that has not answered, so they may or may not have run. The node closes the client's
    /// connection without a reply.
    InDoubt,
}

/// The details of a refusal by a limit, for the log and the finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LimitRefusal {
    pub(crate) setting: &'static str,
    pub(crate) command: Option<&'static str>,
    /// The command's first key, and its database. The key may appear in the finding, but never in the log, because it can be a
    /// secret.
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) database: Option<usize>,
}

impl CommandError {
    /// Marks the error as a refusal by a limit.
    pub(crate) fn by_limit(self, setting: &'static str) -> Self {
        Self { limit: Some(LimitRefusal { setting, command: None, key: None, database: None }.into()), ..self }
    }

    /// If the error is a refusal by a limit, records the refused command and its key in it. Keeps a command that is already
    /// recorded, such as one that a script has called.
    pub(crate) fn of_command(mut self, command: &'static str, key: Option<&[u8]>) -> Self {
        if let Some(limit) = self.limit.as_mut().filter(|limit| limit.command.is_none()) {
            limit.command = Some(command);
            limit.key = key.filter(|key| key.len() <= Incidents::MAX_KEY_BYTES).map(Vec::from);
        }
        self
    }

    /// If the error is a refusal by a limit, records the refused command's database in it. Keeps a database that is already
    /// recorded.
    pub(crate) fn in_database(mut self, database: usize) -> Self {
        if let Some(limit) = &mut self.limit {
            limit.database.get_or_insert(database);
        }
        self
    }
}

pub(crate) const SYNTAX: CommandError = error("syntax error");
pub(crate) const NOT_AN_INTEGER: CommandError = error("value is not an integer or out of range");
pub(crate) const NOT_A_FLOAT: CommandError = error("value is not a valid float");
pub(crate) const NO_SUCH_KEY: CommandError = error("no such key");
pub(crate) const OVERFLOW: CommandError = error("increment or decrement would overflow");
pub(crate) const PUBLISH_AT_SHARD: CommandError = CommandError {
    code: "ERR",
    message: Cow::Borrowed(
        "PUBLISH would not reach the subscribers at other shards: use SPUBLISH, or a separate cluster for pub/sub",
    ),
    scope: ErrorScope::Batch,
    limit: None,
};

/// No client sees `ABANDONED` or `IN_DOUBT`. Their codes appear only in spans.
pub(crate) const ABANDONED: CommandError = unanswered("abandoned", ErrorScope::Abandoned);
pub(crate) const IN_DOUBT: CommandError = unanswered("in-doubt", ErrorScope::InDoubt);

const fn unanswered(code: &'static str, scope: ErrorScope) -> CommandError {
    CommandError { code, message: Cow::Borrowed(""), scope, limit: None }
}

pub(crate) const fn error(message: &'static str) -> CommandError {
    coded("ERR", message)
}

pub(crate) const fn coded(code: &'static str, message: &'static str) -> CommandError {
    CommandError { code, message: Cow::Borrowed(message), scope: ErrorScope::Command, limit: None }
}

pub(crate) fn refusal(code: &'static str, message: impl Into<Cow<'static, str>>) -> CommandError {
    CommandError { code, message: message.into(), scope: ErrorScope::Batch, limit: None }
}

/// Fails if `amount` exceeds `limit`. `what` names the unit, and `setting` the setting that configures the limit.
pub(crate) fn within(amount: usize, limit: usize, what: &str, setting: &'static str) -> Result<()> {
    if amount <= limit { Ok(()) } else { Err(over_limit(limit, what, setting)) }
}

pub(crate) fn over_limit(limit: usize, what: &str, setting: &'static str) -> CommandError {
    refusal("ERR", format!("over the limit of {limit} {what} ({setting})")).by_limit(setting)
}

pub(crate) fn wrong_arity(command: &str) -> CommandError {
    format!("wrong number of arguments for '{command}' command").into()
}

/// Returns the first 128 bytes of a client's input as text, for an error message.
pub(crate) fn shown(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)])
}

impl From<String> for CommandError {
    fn from(message: String) -> Self {
        Self { code: "ERR", message: message.into(), scope: ErrorScope::Command, limit: None }
    }
}

impl From<PatternTooLong> for CommandError {
    fn from(error: PatternTooLong) -> Self {
        refusal("ERR", error.to_string()).by_limit(NO_SETTING)
    }
}

impl From<RetryReason> for CommandError {
    fn from(reason: RetryReason) -> Self {
        Self { scope: ErrorScope::Retry(reason), ..error("the node has no memory for the command") }
    }
}

impl From<BatchDemand> for CommandError {
    fn from(demand: BatchDemand) -> Self {
        RetryReason::Resources(demand).into()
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
            KeyspaceError::Interrupted(Interruption::Work) => BatchDemand::LONG.into(),
            KeyspaceError::Interrupted(Interruption::Memory) => BatchDemand::LARGE.into(),
            KeyspaceError::Interrupted(Interruption::Time) => {
                Self { scope: ErrorScope::Deadline, ..coded("ERR", "the time limit was exceeded") }
            }
            KeyspaceError::NoPosition => {
                refusal("ERR", "too many elements were inserted at this place: rewrite the list with RPUSH")
                    .by_limit(NO_SETTING)
            }
            KeyspaceError::NameCollision => refusal(
                "ERR",
                "the key has an element whose name has the same beginning and the same hash: use another name",
            ),
            KeyspaceError::TooLargeForMember(most) => {
                over_limit(most, "bytes in an ordered write, at the node with the least memory", MEMORY_SETTING)
            }
            KeyspaceError::TooMuchWork(most) => {
                over_limit(most, "units of work in a command that writes", RESULT_SETTING)
            }
            KeyspaceError::OverLimit(limit, most) => match limit {
                Limit::KeyBytes => over_limit(most, "bytes in a key", "CAUSEWAY_MAX_KEY_BYTES"),
                Limit::ValueBytes => over_limit(most, "bytes in a value", "CAUSEWAY_MAX_VALUE_BYTES"),
                Limit::OpKeys => over_limit(most, "keys in one write", "CAUSEWAY_MAX_ENTRIES"),
                Limit::OpBytes => over_limit(most, "bytes in one write", RESULT_SETTING),
            },
        }
    }
}

impl From<OrderRefusal> for CommandError {
    fn from(error: OrderRefusal) -> Self {
        match error {
            OrderRefusal::Unwritable(error) => error.into(),
            OrderRefusal::NoMajority | OrderRefusal::Joining | OrderRefusal::SecondGroup => {
                refusal("NOREPLICAS", error.to_string())
            }
            OrderRefusal::NotJoined(_) => refusal("ERR", error.to_string()),
        }
    }
}

impl From<SubmitError> for CommandError {
    fn from(error: SubmitError) -> Self {
        let message = error.to_string();
        match error {
            SubmitError::Overloaded(overloaded) => BatchDemand::for_op(overloaded.own_bytes).into(),
            // Not `READONLY`: on that error, client libraries send their whole pipeline again. A full node still runs deletes, so
            // the deletes of that pipeline would run twice.
            SubmitError::DiskFull(_) | SubmitError::CacheFull(_) => {
                Self { scope: ErrorScope::NoSpace, ..refusal("OOM", message) }
            }
            SubmitError::Stopping | SubmitError::Refused(WriteError::OutcomeUnknown) => {
                Self { scope: ErrorScope::OutcomeUnknown, ..refusal("ERR", message) }
            }
            SubmitError::Draining(_)
            | SubmitError::Blocked(_)
            | SubmitError::Removed(_)
            | SubmitError::Refused(WriteError::ReadOnly | WriteError::TooManyIncarnations { .. }) => {
                Self { scope: ErrorScope::Unwritable, ..refusal("READONLY", message) }
            }
            SubmitError::Refused(WriteError::OpTooLarge { .. }) => refusal("ERR", message).by_limit(RESULT_SETTING),
            SubmitError::Refused(_) | SubmitError::OlderPeer(_) | SubmitError::ReadPoolFull(_) => {
                refusal("ERR", message)
            }
        }
    }
}
