//! Formats log lines for standard error, and passes `tracing` spans to OpenTelemetry.

use std::fmt;
use std::io::IsTerminal;

use causeway_node::wall_now;
use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;
use opentelemetry_sdk::trace::SdkTracer;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::{FilterExt, Targets, filter_fn};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{self as lines, FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, Registry};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people who watch a terminal: the time of day and the message. Lines of other levels than `INFO` have their fields, too.
    Short,
    /// For people, with all fields.
    Pretty,
    /// One JSON object on each line.
    Json,
}

/// Returns a subscriber that writes log lines and passes spans to `tracer`. `filter` selects the lines, such as `info`
/// or `causeway=debug,warn`. Also returns a message for each invalid directive of the filter.
pub fn subscriber<W>(
    filter: &str,
    format: LogFormat,
    writer: W,
    tracer: Option<SdkTracer>,
) -> (impl Subscriber + Send + Sync, Vec<String>)
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let (filter, warnings) = targets(filter);
    let lines = lines::layer().with_writer(writer);
    let ansi = format == LogFormat::Pretty && std::io::stderr().is_terminal();
    let lines: Box<dyn Layer<Registry> + Send + Sync> = match format {
        LogFormat::Short => lines.with_ansi(false).event_format(ShortLineFormat).boxed(),
        LogFormat::Pretty => {
            lines.with_ansi(ansi).map_event_format(|line| TraceIdFormat { line: line.with_ansi(ansi), format }).boxed()
        }
        LogFormat::Json => {
            lines.json().flatten_event(true).map_event_format(|line| TraceIdFormat { line, format }).boxed()
        }
    };
    // Hides Causeway's own spans from the formatter. So a line shows only the ids of its span, and not the span's fields, at
    // every log level.
    let is_no_own_span = filter_fn(|metadata| !is_own_span(metadata));
    // `tracing` skips disabled levels cheaply only if both filters give a level hint. Otherwise each debug line of each library
    // would run the filters.
    let lines = lines.with_filter(filter.and(is_no_own_span.with_max_level_hint(LevelFilter::TRACE)));
    // Log lines are not added to spans: they may name keys, and people who read traces may have no access to the store.
    let spans = tracer.map(|tracer| {
        let layer = tracing_opentelemetry::layer().with_location(false).with_threads(false).with_target(false);
        let layer = layer.with_tracked_inactivity(false).with_tracer(tracer);
        layer.with_filter(filter_fn(is_own_span).with_max_level_hint(LevelFilter::INFO))
    });
    (Registry::default().with(lines).with(spans), warnings)
}

/// Returns whether this is a span of Causeway, as opposed to an event or a library's span.
fn is_own_span(metadata: &Metadata<'_>) -> bool {
    metadata.is_span() && metadata.target().starts_with("causeway")
}

/// Parses a filter, and returns a warning for each invalid directive. If a directive is invalid and the filter sets no default
/// level, the default level is `info`.
///
/// [`Targets`] parses one directive at a time here, because it would reject a whole filter for one mistake.
fn targets(filter: &str) -> (Targets, Vec<String>) {
    // `openraft` is off by default, because it logs each lost call as an error. The node logs the important events itself.
    let mut targets = Targets::new().with_target("openraft", LevelFilter::OFF);
    let mut default = None;
    let mut warnings = Vec::new();
    for directive in filter.replace(char::is_whitespace, "").split(',').filter(|directive| !directive.is_empty()) {
        // Rejects directives with brackets, which select spans or fields. The log filter does not support them.
        let parsed = directive.parse::<Targets>().ok().filter(|_| !directive.contains('['));
        let level = parsed.as_ref().and_then(Targets::default_level);
        // `Targets` treats any word without `=` as the name of a module, but the word may be a misspelled level.
        let is_unknown_word = level.is_none() && !directive.contains('=') && !directive.starts_with("causeway");
        if parsed.is_none() || is_unknown_word {
            warnings.push(format!("'{directive}' is neither off, error, warn, info, debug or trace, nor MODULE=LEVEL"));
        }
        default = level.or(default);
        targets.extend(parsed.into_iter().flatten());
    }
    let default = default.unwrap_or(if warnings.is_empty() { LevelFilter::OFF } else { LevelFilter::INFO });
    (targets.with_default(default), warnings)
}

struct ShortLineFormat;

impl<S, N> FormatEvent<S, N> for ShortLineFormat
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let level = *event.metadata().level();
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
            "message" => text.insert_str(0, &format!("{value:?}")),
            _ if level == Level::INFO => {}
            name => text += &format!(" {name}={value:?}"),
        });
        let seconds = wall_now().0 / 1_000;
        write!(writer, "{:02}:{:02}:{:02} {level:5} ", seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60)?;
        // Escapes control characters, so that text from a client can't forge a log line or control the terminal.
        for letter in text.chars() {
            if letter.is_control() {
                write!(writer, "{}", letter.escape_default())?
            } else {
                writer.write_char(letter)?
            }
        }
        writeln!(writer)
    }
}

/// Adds the ids of the current span to a line, under OpenTelemetry's names for logs.
struct TraceIdFormat<F> {
    line: F,
    format: LogFormat,
}

impl<S, N, F> FormatEvent<S, N> for TraceIdFormat<F>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let span = Context::map_current(|context| context.span().span_context().clone());
        if !span.is_valid() {
            return self.line.format_event(context, writer, event);
        }
        let mut line = String::new();
        self.line.format_event(context, Writer::new(&mut line), event)?;
        let line = line.trim_end();
        let trace_id = span.trace_id();
        let span_id = span.span_id();
        match (self.format, line.strip_suffix('}')) {
            (LogFormat::Json, Some(open)) => {
                writeln!(writer, r#"{open},"trace_id":"{trace_id}","span_id":"{span_id}"}}"#)
            }
            _ => writeln!(writer, "{line} trace_id={trace_id} span_id={span_id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the level of this program, that of another module, and the number of invalid directives.
    fn levels(filter: &str) -> (Option<Level>, Option<Level>, usize) {
        let (targets, unusable) = targets(filter);
        let levels = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];
        let level = |target| levels.into_iter().rev().find(|level| targets.would_enable(target, level));
        (level("causeway_http"), level("lsm_tree"), unusable.len())
    }

    #[test]
    fn lines_below_the_level_ask_no_filter() {
        let hint = |filter| subscriber(filter, LogFormat::Json, std::io::sink, None).0.max_level_hint();
        assert_eq!([hint("info"), hint("info,h2=debug")], [Some(LevelFilter::INFO), Some(LevelFilter::DEBUG)]);
    }

    #[test]
    fn log_filter_sets_levels() {
        let [warn, info, debug, trace] = [Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE].map(Some);
        for (filter, own, other, unusable) in [
            ("info,lsm_tree=warn", info, warn, 0),
            (" Info , lsm_tree = warn ", info, warn, 0),
            ("causeway=debug,warn", debug, warn, 0),
            ("causeway=debug", debug, None, 0),
            ("causeway", trace, None, 0),
            ("off", None, None, 0),
            // An unknown word may be a misspelled level.
            ("warning", info, info, 1),
            ("lsm_tree", info, trace, 1),
            ("causeway=debg,warn", warn, warn, 1),
            ("causeway[request]=debug", info, info, 1),
            ("a=b=c", info, info, 1),
        ] {
            assert_eq!(levels(filter), (own, other, unusable), "{filter}");
        }
    }
}
