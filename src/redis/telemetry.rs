//! The metrics and spans of the Redis protocol (docs/operating/observability.md). Neither shows values, and clients can't
//! choose labels. A span names a key only with `CAUSEWAY_TRACE_KEYS`.
//!
//! The trace of an ordered write begins with the command's span at the client's node. Its child is a span of the same name at
//! the primary, which has the child `commit`. Each node adds `apply`, and there is no `replicate`. A command's `error.type` is
//! the code of a refusal, `in-doubt` or `abandoned`.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Instant;

use causeway_node::Incidents;
use causeway_observability::register::{counter, counter_by, counts_by_label, histogram_by};
use causeway_observability::requests::{RequestMetrics, SECONDS, is_sampled, note_key, span_context, trace_context};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::TraceContext;
use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, Opts, Registry};
use tracing::field::{Empty, display};
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::RedisOptions;
use super::commands::{Access, COMMANDS, CommandSpec};
use super::error::CommandError;
use super::limits::{RefusalLog, SETTINGS};
use super::pipeline::Step;
use super::reply::ReplyBuffer;

#[derive(Debug)]
pub struct RedisMetrics {
    pub(super) shared: RequestMetrics,
    pub(super) dropped_subscribers: IntCounterVec,
    pub(super) slow_scripts: IntCounter,
    pub(super) stopped_scripts: IntCounterVec,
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
    pub fn register(registry: &Registry, shared: RequestMetrics) -> Self {
        let durations = Opts::new(
            "causeway_redis_request_duration_seconds",
            "How long a command of the Redis protocol took, or several that ran together.",
        );
        let slow = Opts::new("causeway_redis_slow_scripts_total", "Scripts that had to wait for a long turn.");
        let stopped = Opts::new("causeway_redis_stopped_scripts_total", "Scripts that passed a limit.");
        let refusals =
            Opts::new("causeway_redis_limit_refusals_total", "Commands of the Redis protocol that a limit refused.");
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
            command_series: vec![OnceLock::new(); COMMANDS.len()],
            duration_series: vec![OnceLock::new(); COMMANDS.len() + 1],
        }
    }

    /// Returns the number of all commands since the start.
    pub fn calls(&self) -> u64 {
        self.command_series.iter().filter_map(OnceLock::get).map(IntCounter::get).sum()
    }

    pub(super) fn calls_of(&self, spec: &CommandSpec) -> u64 {
        self.command_series[spec.index()].get().map_or(0, IntCounter::get)
    }

    pub(super) fn errors_by_code(&self) -> BTreeMap<String, u64> {
        counts_by_label(&self.errors)
    }

    pub(super) fn count_ordered(&self, outcome: &str) {
        self.ordered_batches.with_label_values(&[outcome]).inc();
    }

    pub(super) fn record_refusals(&self, replies: &ReplyBuffer, incidents: &Incidents) {
        replies.refusals.iter().for_each(|refusal| self.refusals.record(refusal, incidents));
    }

    pub(super) fn record_replies(&self, steps: &[Step], replies: &ReplyBuffer, incidents: &Incidents) {
        for step in steps {
            let exec = matches!(step, Step::Exec(_)).then(CommandSpec::exec);
            for spec in step.commands().iter().map(|command| command.spec).chain(exec) {
                self.command_series[spec.index()].get_or_init(|| self.commands.with_label_values(&[spec.name])).inc();
            }
        }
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

pub(super) struct BatchTelemetry<'a> {
    metrics: &'a RedisMetrics,
    /// `None` if the batch uses no keys. Such batches are not timed, because connection pools and monitors send them all the time.
    duration: Option<&'a Histogram>,
    span: Option<Span>,
    began: Instant,
}

impl<'a> BatchTelemetry<'a> {
    pub(super) fn begin(
        RedisOptions { metrics, sampler, traces_keys, .. }: &'a RedisOptions,
        steps: &[Step],
        database: usize,
    ) -> Self {
        let began = Instant::now();
        let Some((index, name)) = label_of(steps) else { return Self { metrics, duration: None, span: None, began } };
        let duration = metrics.duration_series[index].get_or_init(|| metrics.durations.with_label_values(&[name]));
        let span = sampler.as_ref().filter(|sampler| is_sampled(sampler, None)).map(|_| span(name, steps, database));
        if let Some(span) = span.as_ref().filter(|_| *traces_keys)
            && let Some(key) = steps.iter().flat_map(Step::commands).find_map(|command| command.keys().next())
        {
            note_key(span, key);
        }
        Self { metrics, duration: Some(duration), span, began }
    }

    /// Continues the trace of the client's node. Records no duration, because the client's node does that.
    pub(super) fn begin_at_primary(
        options: &'a RedisOptions,
        steps: &[Step],
        database: usize,
        parent: Option<TraceContext>,
    ) -> Self {
        let span = parent.filter(|_| options.sampler.is_some()).and_then(|parent| {
            let span = span(label_of(steps)?.1, steps, database);
            span.set_parent(Context::new().with_remote_span_context(span_context(&parent))).ok().map(|()| span)
        });
        Self { metrics: &options.metrics, duration: None, span, began: Instant::now() }
    }

    pub(super) fn trace(&self) -> Option<TraceContext> {
        let context = self.span.as_ref()?.context();
        Some(context.span().span_context()).filter(|span| span.is_valid()).map(trace_context)
    }

    /// `outcome` has the dot of the batch's write, or its refusal.
    pub(super) fn end(self, outcome: Result<Option<Dot>, &CommandError>) {
        let dot = outcome.ok().flatten();
        if let Some(duration) = self.duration {
            let seconds = self.began.elapsed().as_secs_f64();
            duration.observe(seconds);
            if dot.is_some() {
                self.metrics.shared.writes.observe(seconds);
            }
        }
        let Some(span) = self.span else { return };
        span.record("causeway.dot", dot.map(display));
        if let Err(error) = outcome {
            span.record("error.type", error.code).record("otel.status_code", "ERROR");
        }
    }
}

/// The span from a batch's run on the tentative entry until the primary has applied that entry. If the span is dropped earlier,
/// the primary's term has ended.
pub(super) struct CommitSpan {
    span: Span,
    is_applied: bool,
}

impl CommitSpan {
    pub(super) fn begin(parent: TraceContext, dot: Option<Dot>) -> Self {
        let span = info_span!(
            parent: None,
            "commit",
            otel.status_code = Empty,
            error.type = Empty,
            causeway.dot = dot.map(display),
        );
        // Ignore the error: `set_parent` fails if tracing is off.
        let _ = span.set_parent(Context::new().with_remote_span_context(span_context(&parent)));
        Self { span, is_applied: false }
    }

    pub(super) fn end(mut self) {
        self.is_applied = true;
    }
}

impl Drop for CommitSpan {
    fn drop(&mut self) {
        if !self.is_applied {
            self.span.record("error.type", "term-ended").record("otel.status_code", "ERROR");
        }
    }
}

/// Returns the index and the name of a batch's label; `None` if the batch uses no keys.
fn label_of(steps: &[Step]) -> Option<(usize, &'static str)> {
    let mut with_keys = steps.iter().filter_map(|step| match step {
        Step::Command(command) if !matches!(command.spec.access, Access::Open | Access::Keyless) => Some(command.spec),
        Step::Exec(_) => Some(CommandSpec::exec()),
        _ => None,
    });
    let first = with_keys.next()?;
    Some(if with_keys.next().is_none() { (first.index(), first.name) } else { (COMMANDS.len(), "pipeline") })
}

fn span(name: &str, steps: &[Step], database: usize) -> Span {
    let name = name.to_ascii_uppercase();
    let commands = steps.iter().flat_map(Step::commands).count();
    info_span!(
        "request",
        otel.name = name,
        otel.kind = "server",
        otel.status_code = Empty,
        db.system.name = "redis",
        db.operation.name = name,
        db.operation.batch.size = (commands > 1).then_some(commands as i64),
        db.namespace = %database,
        error.type = Empty,
        causeway.dot = Empty,
        causeway.key = Empty,
    )
}
