//! Bounds: no measured quantity exceeds its limit, and causal contexts stay small.
//!
//! After Corrosion's unbounded queues (PR #198) and Riak's sibling explosions (riak_kv #746).

use crate::history::{Context, Event, Outcome};
use crate::report::{Property, Verdict};

const MAX_DOTS: usize = 8;
/// The longest context for a state with at most this many entries: (entries, characters).
const MAX_CHARS: [(usize, usize); 2] = [(1, 40), (10, 250)];

pub(crate) fn check(events: &[Event], verdict: &mut Verdict) {
    for (index, event) in (0..).zip(events) {
        match event {
            Event::Bound(bound) => verdict.require(Property::Bounds, bound.value <= bound.limit, &[index], || {
                format!("{} of node {} is {}, at most {}", bound.what, bound.node, bound.value, bound.limit)
            }),
            Event::Request(request) => match &request.outcome {
                Outcome::Read { context, .. }
                | Outcome::Written { context, .. }
                | Outcome::Repeated { context, .. } => check_context(index, context, verdict),
                Outcome::Refused { .. } | Outcome::Unknown | Outcome::Lost => {}
            },
            Event::Node(_) | Event::Final(_) => {}
        }
    }
}

fn check_context(event: u32, context: &Context, verdict: &mut Verdict) {
    verdict.require(Property::Bounds, context.dots.len() <= MAX_DOTS, &[event], || {
        format!("the context has {} dots, at most {MAX_DOTS}", context.dots.len())
    });
    let is_of_state = context.dots.is_empty() && context.seen == context.wait;
    let limit = MAX_CHARS.iter().find(|(entries, _)| context.wait.len() <= *entries).filter(|_| is_of_state);
    if let Some((_, chars)) = limit.filter(|(_, chars)| context.chars > *chars) {
        verdict.fail(Property::Bounds, &[event], || {
            format!("a context of {} entries is {} long, at most {chars}", context.wait.len(), context.chars)
        });
    }
}
