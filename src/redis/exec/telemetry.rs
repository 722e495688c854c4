//! Records the metrics and the spans of a batch (docs/operating/observability.md). A span never shows a value, and names a key
//! only with `CAUSEWAY_TRACE_KEYS`.
//!
//! The trace of an ordered write begins with the command's span at the client's node. Its child is a span of the same name at the
//! primary, which has the child span `commit`. Other writes have a span `replicate` instead of `commit`. Each node adds a span
//! `apply`.
//!
//! The attribute `error.type` of a command's span is the code of the error that rejected the command. It is `in-doubt` if the
//! command's outcome is unknown, and `abandoned` if the node cancelled the command because its client had left.

use std::time::Instant;

use causeway_net::listen::LastRequest;
use causeway_observability::requests::{record_key, span_context, trace_context};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::TraceContext;
use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;
use prometheus::Histogram;
use tracing::field::{Empty, display};
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::commands::{Access, COMMANDS, CommandSpec, Step};
use crate::error::CommandError;
use crate::server::metrics::RedisMetrics;
use crate::server::{RedisOptions, ServerState};
use crate::wire::reply::ReplyBuffer;

/// Counts the commands of these steps, and the errors among their replies.
pub(crate) fn record_replies(server: &ServerState, steps: &[Step], replies: &ReplyBuffer) {
    let metrics = &server.options.metrics;
    for step in steps {
        let exec = matches!(step, Step::Exec(_)).then(CommandSpec::exec);
        for spec in step.commands().iter().map(|command| command.spec).chain(exec) {
            metrics.count_call(spec.index(), spec.name);
        }
    }
    metrics.record_errors(replies, server.inspector.incidents());
}

pub(crate) struct BatchTelemetry<'a> {
    metrics: &'a RedisMetrics,
    /// `None` if the batch uses no keys. Such batches are not timed, because connection pools and monitors send them all the time.
    duration: Option<&'a Histogram>,
    span: Option<Span>,
    began: Instant,
}

impl<'a> BatchTelemetry<'a> {
    pub(crate) fn begin(
        RedisOptions { metrics, sampler, traces_keys, .. }: &'a RedisOptions,
        steps: &[Step],
        database: usize,
        last_request: &mut LastRequest,
    ) -> Self {
        let began = Instant::now();
        let Some((index, name)) = label_of(steps) else { return Self { metrics, duration: None, span: None, began } };
        let duration = metrics.duration_of(index, name);
        let is_sampled = sampler.as_ref().is_some_and(|sampler| {
            let writes = || steps.iter().any(|step| step.has(|spec| spec.access.writes()));
            sampler.is_sampled(None, last_request.follows_pause(began) && writes(), began)
        });
        let span = is_sampled.then(|| span(name, steps, database));
        if let Some(span) = span.as_ref().filter(|_| *traces_keys)
            && let Some(key) = steps.iter().flat_map(Step::commands).find_map(|command| command.keys().next())
        {
            record_key(span, key);
        }
        Self { metrics, duration: Some(duration), span, began }
    }

    /// Continues the trace of the client's node. Records no duration, because the client's node does that.
    pub(crate) fn begin_at_primary(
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

    pub(crate) fn trace(&self) -> Option<TraceContext> {
        let context = self.span.as_ref()?.context();
        Some(context.span().span_context()).filter(|span| span.is_valid()).map(trace_context)
    }

    /// Records the batch's duration, and ends its span. `outcome` is the dot of the batch's op (`None` if it wrote nothing), or the
    /// error that rejected the batch.
    pub(crate) fn end(self, outcome: Result<Option<Dot>, &CommandError>) {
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
pub(crate) struct CommitSpan {
    span: Span,
    is_applied: bool,
}

impl CommitSpan {
    pub(crate) fn begin(parent: TraceContext, dot: Option<Dot>) -> Self {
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

    pub(crate) fn end(mut self) {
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

/// Returns the label of a batch in the metrics, as an index and a name. If only one step uses keys, returns its command's index in
/// the command table, and that command's name. If several do, the name is `pipeline`. Returns `None` if the batch uses no keys.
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
