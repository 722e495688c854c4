//! Reads OpenTelemetry's variables for traces. As the specification demands, an invalid value is ignored with a
//! warning.
//!
//! The SDK reads `OTEL_EXPORTER_OTLP_HEADERS` and `OTEL_SPAN_*` itself. This module reads the other variables, because
//! version 0.33 of the SDK gets them wrong:
//!
//! | the SDK | test |
//! |---|---|
//! | ignores the variables for certificates | `spans_go_to_a_collector_over_tls` |
//! | ignores `OTEL_SDK_DISABLED` and `OTEL_TRACES_EXPORTER` | `traces_are_off_until_a_collector_is_named` |
//! | leaves `%2C` in attributes, and knows samplers only in lower case | `standard_otel_variables_apply` |
//! | accepts a queue of size 0, and ignores an invalid number silently | `invalid_value_is_ignored_with_a_warning` |
//! | takes a timeout of 0 literally | `zero_export_timeout_uses_the_batch_timeout` |

use std::time::Duration;

use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;

/// Which spans are made, and where they are sent.
#[derive(Clone, Debug)]
pub struct TraceOptions {
    /// The collector: `http://HOST:PORT` or `https://HOST:PORT`, OTLP over gRPC.
    pub endpoint: String,
    /// For `https://`, a PEM file with the CA to trust instead of the system's CAs.
    pub authority: Option<String>,
    /// For `https://`, the PEM files with the client certificate and its key.
    pub identity: Option<(String, String)>,
    /// How long one export may take.
    pub timeout: Duration,
    /// Which traces are recorded, if the user has chosen that.
    pub sampler: Option<Sampler>,
    /// Attributes of this process. They override those that the node sets.
    pub resource: Vec<(String, String)>,
    /// How many spans can wait for an export; more are dropped.
    pub max_queue: usize,
    /// How many spans one export has at most.
    pub max_batch: usize,
    /// How long spans are batched before an export.
    pub delay: Duration,
}

impl TraceOptions {
    /// The defaults, for this collector.
    pub fn new(endpoint: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            authority: None,
            identity: None,
            timeout: Duration::from_secs(10),
            sampler: None,
            resource: Vec::new(),
            max_queue: 2048,
            max_batch: 512,
            delay: Duration::from_secs(5),
        }
    }

    /// Reads the options with `read`, which returns the value of a variable. Returns `None` if no collector is named,
    /// traces are off, or the transport is not built in. Also returns a warning for each value that is ignored.
    pub(crate) fn from_environment(read: impl Fn(&str) -> Option<String>) -> (Option<Self>, Vec<String>) {
        let mut variables = Variables { read: &read, warnings: Vec::new() };
        (variables.options(), variables.warnings)
    }
}

struct Variables<'a> {
    read: &'a dyn Fn(&str) -> Option<String>,
    warnings: Vec<String>,
}

impl Variables<'_> {
    fn options(&mut self) -> Option<TraceOptions> {
        let endpoint = self.text("OTEL_EXPORTER_OTLP_ENDPOINT")?;
        if self.one_of("OTEL_SDK_DISABLED", &["true", "false"]) == Some("true")
            || self.one_of("OTEL_TRACES_EXPORTER", &["otlp", "none"]) == Some("none")
        {
            return None;
        }
        let protocol = self.one_of("OTEL_EXPORTER_OTLP_PROTOCOL", &["grpc", "http/protobuf", "http/json"]);
        if let Some(protocol) = protocol.filter(|protocol| *protocol != "grpc") {
            let remedy = "set OTEL_EXPORTER_OTLP_PROTOCOL=grpc, and name the collector's port for it, usually 4317";
            self.warnings.push(format!("there are no traces: OTLP over {protocol} is not built in; {remedy}"));
            return None;
        }
        self.one_of("OTEL_EXPORTER_OTLP_COMPRESSION", &["none"]);
        let mut options = TraceOptions::new(&endpoint);
        options.authority = self.text("OTEL_EXPORTER_OTLP_CERTIFICATE");
        let certificate = self.text("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE");
        let key = self.text("OTEL_EXPORTER_OTLP_CLIENT_KEY");
        options.identity = certificate.zip(key);
        options.timeout = self.timeout();
        options.sampler = self.sampler();
        self.batch(&mut options);
        options.resource = self.resource();
        // The SDK reads these variables itself, but does not warn of an invalid value. They are parsed here only for that warning.
        for limit in ["OTEL_SPAN_EVENT_COUNT_LIMIT", "OTEL_SPAN_LINK_COUNT_LIMIT", "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT"] {
            self.number(limit, 0, u32::MAX);
        }
        (!matches!(options.sampler, Some(Sampler::AlwaysOff))).then_some(options)
    }

    /// Parses a variable; an empty one counts as not set. A valid `OTEL_EXPORTER_OTLP_TRACES_X` overrides
    /// `OTEL_EXPORTER_OTLP_X`.
    fn value<T>(&mut self, name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let for_traces = name.contains("_OTLP_").then(|| name.replace("_OTLP_", "_OTLP_TRACES_"));
        for_traces.as_deref().into_iter().chain([name]).find_map(|name| {
            let value = (self.read)(name).filter(|value| !value.is_empty())?;
            let parsed = parse(&value);
            if parsed.is_none() {
                self.warnings.push(format!("{name} is '{value}', and is ignored: expected {expected}"));
            }
            parsed
        })
    }

    fn text(&mut self, name: &str) -> Option<String> {
        self.value(name, "", |value| Some(value.to_owned()))
    }

    fn one_of(&mut self, name: &str, known: &[&'static str]) -> Option<&'static str> {
        let find = |value: &str| known.iter().copied().find(|known| known.eq_ignore_ascii_case(value));
        self.value(name, &known.join(" or "), find)
    }

    fn number(&mut self, name: &str, least: u32, most: u32) -> Option<u32> {
        let parse = |value: &str| value.parse().ok().filter(|number| (least..=most).contains(number));
        self.value(name, &format!("a whole number from {least} to {most}"), parse)
    }

    /// Returns the timeout for one export: the shorter of the OTLP exporter's timeout and the batch span processor's timeout.
    fn timeout(&mut self) -> Duration {
        // 0 means no timeout.
        let duration = |ms| Duration::from_millis(if ms == 0 { u32::MAX } else { ms }.into());
        let export = self.number("OTEL_EXPORTER_OTLP_TIMEOUT", 0, u32::MAX);
        let batch = self.number("OTEL_BSP_EXPORT_TIMEOUT", 0, u32::MAX);
        duration(export.unwrap_or(10_000)).min(duration(batch.unwrap_or(30_000)))
    }

    fn batch(&mut self, options: &mut TraceOptions) {
        const MAX: u32 = 1_000_000;
        let queue = self.number("OTEL_BSP_MAX_QUEUE_SIZE", 1, MAX);
        options.max_queue = queue.map_or(options.max_queue, |queue| queue as usize);
        let batch = self.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, MAX);
        options.max_batch = batch.map_or(options.max_batch, |batch| batch as usize).min(options.max_queue);
        let delay = self.number("OTEL_BSP_SCHEDULE_DELAY", 1, u32::MAX);
        options.delay = delay.map_or(options.delay, |ms| Duration::from_millis(ms.into()));
    }

    fn sampler(&mut self) -> Option<Sampler> {
        let ratio = |value: &str| value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        let ratio = self.value("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1", ratio).unwrap_or(1.0);
        let expected = "always_on, always_off or traceidratio, each also with parentbased_ before it";
        self.value("OTEL_TRACES_SAMPLER", expected, |value| {
            let name = value.to_ascii_lowercase();
            let root = match name.strip_prefix("parentbased_").unwrap_or(&name) {
                "always_on" => Sampler::AlwaysOn,
                "always_off" => Sampler::AlwaysOff,
                "traceidratio" => Sampler::TraceIdRatioBased(ratio),
                _ => return None,
            };
            Some(if name.starts_with("parentbased_") { Sampler::ParentBased(Box::new(root)) } else { root })
        })
    }

    fn resource(&mut self) -> Vec<(String, String)> {
        let decoded = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
        let pair = |item: &str| {
            let (key, value) = item.split_once('=')?;
            Some((decoded(key).filter(|key| !key.is_empty())?, decoded(value)?))
        };
        let pairs = |list: &str| list.split(',').filter(|item| !item.trim().is_empty()).map(pair).collect();
        let pairs: Option<Vec<_>> = self.value("OTEL_RESOURCE_ATTRIBUTES", "KEY=VALUE, separated by commas", pairs);
        let name = self.text("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name));
        // If a key occurs twice, the later value counts.
        pairs.into_iter().flatten().chain(name).collect()
    }
}
