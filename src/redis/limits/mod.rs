//! The limits of the Redis port, and the log of the commands that they refuse. Many libraries hide an error and retry
//! forever, so the node must tell its operator.

pub(crate) mod memory;
pub(crate) mod multi_op;
pub(crate) mod permit;

use std::time::Duration;

use causeway_protocol::types::KeyspaceLimits;
use causeway_protocol::types::key_name::stored_key;
use causeway_status::{FindingKind, Incidents};
use causeway_util::throttle::Throttle;
use prometheus::IntCounterVec;

use crate::error::{CommandError, LimitRefusal, PUBLISH_AT_SHARD, SETTINGS};

const MIN_TRANSACTION_TIME: Duration = Duration::from_secs(5);
const MIN_WRITE_WORK: usize = 4_000_000;
/// The least time between two log lines about one setting.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub struct RedisLimits {
    /// The maximum size of a key that a command writes.
    pub key_bytes: usize,
    /// The maximum size of a value that a command writes, and of an element's name or value.
    pub value_bytes: usize,
    /// The maximum size of a command, and of all commands of a transaction together.
    pub request_bytes: usize,
    /// The maximum number of keys in a command, and in an op.
    pub entries: usize,
    /// The maximum size of an op, and of a reply. A reply may exceed it by the size of its last value.
    pub result_bytes: usize,
    pub scripts: ScriptLimits,
}

#[derive(Clone, Copy, Debug)]
pub struct ScriptLimits {
    /// The time limit of a script. The scripts of a transaction share it.
    pub time: Duration,
    pub memory_bytes: usize,
}

impl RedisLimits {
    pub(crate) fn of_keyspace(&self) -> KeyspaceLimits {
        let Self { key_bytes, value_bytes, entries, result_bytes, .. } = *self;
        KeyspaceLimits { key_bytes, value_bytes, op_keys: entries, op_bytes: result_bytes }
    }

    /// Returns how long `EXEC` may keep all other writes waiting.
    pub(crate) fn transaction_time(&self) -> Duration {
        self.scripts.time.max(MIN_TRANSACTION_TIME)
    }

    /// Returns how many [units of work](permit), such as lookups, a command that writes may do. A command at this limit delays all
    /// other writes by some seconds.
    pub(crate) fn write_work(&self) -> usize {
        (self.result_bytes / 16).max(MIN_WRITE_WORK)
    }

    /// Returns the size at which a command splits its work: the bytes of one page of a scan, or of one op of a multi-op command.
    pub(crate) fn split_bytes(&self) -> usize {
        (self.result_bytes / 10).min(8 << 20)
    }
}

/// Counts and logs the refusals by limits.
#[derive(Debug)]
pub(crate) struct RefusalLog {
    counts: IntCounterVec,
    lines: Throttle<&'static str>,
}

impl RefusalLog {
    pub(crate) fn new(counts: IntCounterVec) -> Self {
        Self { counts, lines: Throttle::new(LOG_INTERVAL) }
    }

    /// If `error` says that a command has exceeded a limit, counts it, reports it for a finding, and logs it. Logs at most one line
    /// per setting and [`LOG_INTERVAL`]. A `PUBLISH` that a shard has rejected is only reported. Ignores all other errors.
    pub(crate) fn record(&self, error: &CommandError, incidents: &Incidents) {
        if *error == PUBLISH_AT_SHARD {
            incidents.record(FindingKind::PublishRejected, "the shard has rejected PUBLISH", None, 1);
        }
        let Some(LimitRefusal { setting, command, key, database }) = error.limit.as_deref() else { return };
        debug_assert!(SETTINGS.contains(setting), "{setting}");
        let count = self.counts.with_label_values(&[setting]);
        count.inc();
        let key = database.zip(key.as_deref()).map(|(database, name)| stored_key(database, name));
        let text = format!("a limit has rejected Redis commands ({setting})");
        incidents.record(FindingKind::LimitRefusals, &text, key.as_deref(), 1);
        if self.lines.allows_for(setting) {
            let refusals = count.get();
            tracing::warn!(command, database, setting, refusals, "a limit rejected a Redis command: {}", error.message);
        }
    }
}
