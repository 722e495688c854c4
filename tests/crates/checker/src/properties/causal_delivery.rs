//! Causal delivery: a state that includes a write includes everything that its node had when it accepted the write.
//!
//! "Causal visibility" (visibility contains happens-before): Burckhardt, "Principles of Eventual Consistency" (2014);
//! Cerone, Bernardi and Gotsman (CONCUR 2015). If the state lacks something that the writer's *client* had seen, that
//! is reported as monotonic-writes or writes-follow-reads.

use super::session_guarantees;
use crate::model::Model;
use crate::report::{Property, Verdict};

/// Checks all three properties for a write that a state newly includes.
pub(crate) fn check(model: &Model<'_>, closure: &[u64], number: u32, event: u32, verdict: &mut Verdict) {
    if !session_guarantees::check_write(model, closure, number, event, verdict) {
        return;
    }
    let Some(held) = model.write(number).held() else { return };
    verdict.count(Property::CausalDelivery, 1);
    if let Some(missing) = model.vector(held).iter().find(|entry| closure[entry.origin as usize] < entry.counter) {
        verdict.fail(Property::CausalDelivery, &[model.event_of(number), event], || {
            let missing = model.origins.dot_text(*missing);
            format!("{} is included, but not {missing}, which its node had", model.write_text(number))
        });
    }
}
