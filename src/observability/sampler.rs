//! Decides which requests get a span. That happens before the span is made, because a span that is not recorded costs as much as one
//! that is.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use opentelemetry::Context;
use opentelemetry::trace::{SpanKind, TraceContextExt};
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, Sampler, SamplingDecision, ShouldSample};

/// The token bucket gains a token in this time, so a node starts 100 traces a second.
const TOKEN_INTERVAL: Duration = Duration::from_millis(10);
const TOKENS: u32 = 200;
/// Only writes that follow a pause may take these last tokens. So a person's write is traced also while programs load the node.
const RESERVED_TOKENS: u32 = 100;

#[derive(Clone, Debug)]
pub enum RequestSampler {
    /// The default: follows the client's decision if there is one, and otherwise starts traces at a limited rate.
    RateLimited(Arc<TraceTokens>),
    /// The sampler of `OTEL_TRACES_SAMPLER`.
    Configured(Sampler),
}

impl RequestSampler {
    pub fn new(configured: Option<Sampler>) -> Self {
        configured.map_or_else(|| Self::RateLimited(TraceTokens::new(Instant::now()).into()), Self::Configured)
    }

    /// Returns whether a request gets a span. `parent` is the client's span.
    pub fn is_sampled(&self, parent: Option<&Context>, is_write_after_pause: bool, now: Instant) -> bool {
        let parent_span = parent.map(|parent| parent.span().span_context().clone());
        match (self, parent_span) {
            (Self::RateLimited(_), Some(span)) => span.is_sampled(),
            (Self::RateLimited(tokens), None) => {
                tokens.take(if is_write_after_pause { 0 } else { RESERVED_TOKENS }, now)
            }
            (Self::Configured(sampler), span) => {
                let trace_id = span.map_or_else(|| RandomIdGenerator::default().new_trace_id(), |span| span.trace_id());
                let result = sampler.should_sample(parent, trace_id, "", &SpanKind::Server, &[], &[]);
                result.decision == SamplingDecision::RecordAndSample
            }
        }
    }
}

/// A token bucket. A request that gets no token writes no shared memory.
#[derive(Debug)]
pub struct TraceTokens {
    start: Instant,
    /// When the bucket will be full again, in nanoseconds since `start`.
    full_at: AtomicU64,
}

impl TraceTokens {
    fn new(start: Instant) -> Self {
        Self { start, full_at: AtomicU64::new(0) }
    }

    /// Takes a token, unless fewer than `reserved` would be left.
    fn take(&self, reserved: u32, now: Instant) -> bool {
        let nanos = |time: Duration| time.as_nanos() as u64;
        let now = nanos(now.saturating_duration_since(self.start));
        let limit = now + nanos(TOKEN_INTERVAL * (TOKENS - reserved));
        let take = |full_at: u64| Some(full_at.max(now) + nanos(TOKEN_INTERVAL)).filter(|full_at| *full_at <= limit);
        self.full_at.fetch_update(Relaxed, Relaxed, take).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::replica::TraceContext;

    use super::*;
    use crate::requests::span_context;

    fn sampled_of_1000(sampler: &RequestSampler, is_write_after_pause: bool, now: Instant) -> usize {
        (0..1_000).filter(|_| sampler.is_sampled(None, is_write_after_pause, now)).count()
    }

    #[test]
    fn node_starts_a_hundred_traces_a_second_and_keeps_a_reserve_for_people() {
        let start = Instant::now();
        let sampler = RequestSampler::RateLimited(TraceTokens::new(start).into());
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!([0, 9, 10, 1_010].map(|ms| sampled_of_1000(&sampler, false, at(ms))), [100, 0, 1, 100]);
        assert_eq!([1_010, 1_510].map(|ms| sampled_of_1000(&sampler, true, at(ms))), [100, 50]);
        assert_eq!(
            [2_510, 2_520].map(|ms| sampled_of_1000(&sampler, false, at(ms))),
            [0, 1],
            "the reserve fills first"
        );
        assert_eq!(
            sampled_of_1000(&sampler, true, at(60_000)),
            200,
            "a long pause saves no more than the bucket holds"
        );
    }

    #[test]
    fn decision_of_the_client_holds_whatever_the_rate() {
        let now = Instant::now();
        let sampler = RequestSampler::new(None);
        let decisions = || {
            [0, 1].map(|flags| {
                let span = span_context(&TraceContext { trace_id: [1; 16], span_id: [1; 8], flags });
                sampler.is_sampled(Some(&Context::new().with_remote_span_context(span)), false, now)
            })
        };
        assert_eq!(decisions(), [false, true]);
        assert_eq!(sampled_of_1000(&sampler, true, now), 200);
        assert_eq!(decisions(), [false, true]);
    }

    #[test]
    fn configured_sampler_has_no_rate_limit() {
        assert_eq!(sampled_of_1000(&RequestSampler::new(Some(Sampler::AlwaysOn)), false, Instant::now()), 1_000);
    }
}
