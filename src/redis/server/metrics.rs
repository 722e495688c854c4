//! The metrics of the Redis protocol (docs/operating/observability.md). No label has a text that a client has chosen.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use causeway_observability::register::{counter, counter_by, counts_by_label, histogram_by};
use causeway_observability::requests::{RequestMetrics, SECONDS};
use causeway_status::Incidents;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, Opts, Registry};

use crate::error::SETTINGS;
use crate::limits::RefusalLog;
use crate::wire::reply::ReplyBuffer;

#[derive(Debug)]
pub struct RedisMetrics {
    pub(crate) shared: RequestMetrics,
    pub(crate) dropped_subscribers: IntCounterVec,
    pub(crate) slow_scripts: IntCounter,
    pub(crate) stopped_scripts: IntCounterVec,
    ordered_batches: IntCounterVec,
    refusals: RefusalLog,
    commands: IntCounterVec,
    errors: IntCounterVec,
    durations: HistogramVec,
    /// Caches the metric series that are in use, by the command's index in the table, so that a command finds its series without
    /// a lock.
    command_series: Vec<OnceLock<IntCounter>>,
    duration_series: Vec<OnceLock<Histogram>>,
}

impl RedisMetrics {
    /// `table_rows` is the number of rows in the command table.
    pub(crate) fn new(registry: &Registry, shared: RequestMetrics, table_rows: usize) -> Self {
        let durations = Opts::new(
            "causeway_redis_request_duration_seconds",
            "How long a command of the Redis protocol took, or several that ran together.",
        );
        let slow = Opts::new("causeway_redis_slow_scripts_total", "Scripts that had to wait for a long turn.");
        let stopped = Opts::new("causeway_redis_stopped_scripts_total", "Scripts that passed a limit.");
        let refusals =
            Opts::new("causeway_redis_limit_refusals_total", "Commands of the Redis protocol that a limit rejected.");
        let dropped = Opts::new(
            "causeway_redis_dropped_subscribers_total",
            "Subscribers that were disconnected because they missed messages.",
        );
        let ordered = Opts::new(
            "causeway_redis_ordered_batches_total",
            "Writes of this node's clients to ordered databases; several that ran together count once.",
        );
        let commands =
            Opts::new("causeway_redis_commands_total", "Commands of the Redis protocol, also inside transactions.");
        let errors = Opts::new("causeway_redis_errors_total", "Error replies, by their first word.");
        Self {
            shared,
            slow_scripts: counter(registry, slow),
            stopped_scripts: counter_by(registry, stopped, "limit", &["time", "memory"]),
            refusals: RefusalLog::new(counter_by(registry, refusals, "setting", &SETTINGS)),
            dropped_subscribers: counter_by(registry, dropped, "reason", &["slow", "backlog", "gap"]),
            ordered_batches: counter_by(registry, ordered, "outcome", &["primary", "forwarded", "in-doubt", "refused"]),
            commands: counter_by(registry, commands, "command", &[]),
            errors: counter_by(registry, errors, "code", &[]),
            durations: histogram_by(registry, durations, &["command"], &SECONDS),
            command_series: vec![OnceLock::new(); table_rows],
            duration_series: vec![OnceLock::new(); table_rows + 1],
        }
    }

    /// Returns the number of commands that the node has run since it started.
    pub fn calls(&self) -> u64 {
        self.command_series.iter().filter_map(OnceLock::get).map(IntCounter::get).sum()
    }

    pub(crate) fn calls_of(&self, index: usize) -> u64 {
        self.command_series[index].get().map_or(0, IntCounter::get)
    }

    pub(crate) fn errors_by_code(&self) -> BTreeMap<String, u64> {
        counts_by_label(&self.errors)
    }

    pub(crate) fn count_ordered(&self, outcome: &str) {
        self.ordered_batches.with_label_values(&[outcome]).inc();
    }

    pub(crate) fn record_refusals(&self, replies: &ReplyBuffer, incidents: &Incidents) {
        replies.refusals.iter().for_each(|refusal| self.refusals.record(refusal, incidents));
    }

    /// Counts a call of the command with this index in the table.
    pub(crate) fn count_call(&self, index: usize, name: &str) {
        self.command_series[index].get_or_init(|| self.commands.with_label_values(&[name])).inc();
    }

    /// Returns the duration histogram of the command with this index in the command table. The index one past the table's last row
    /// stands for pipelines.
    pub(crate) fn duration_of(&self, index: usize, name: &str) -> &Histogram {
        self.duration_series[index].get_or_init(|| self.durations.with_label_values(&[name]))
    }

    pub(crate) fn record_errors(&self, replies: &ReplyBuffer, incidents: &Incidents) {
        self.record_refusals(replies, incidents);
        for code in &replies.errors {
            self.errors.with_label_values(&[code]).inc();
            match &**code {
                "NOAUTH" | "WRONGPASS" => self.shared.access_denied.with_label_values(&["not-authenticated"]).inc(),
                "NOPERM" => self.shared.access_denied.with_label_values(&["not-allowed"]).inc(),
                _ => {}
            }
        }
    }
}
