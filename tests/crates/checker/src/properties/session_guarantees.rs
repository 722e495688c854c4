//! The four session guarantees. They hold for requests that carry the session's context.
//!
//! - Read your writes: a request is answered from a state that has the session's own writes, and the answer to a write
//!   includes the write.
//! - Monotonic reads: that state also has everything that the session has read.
//! - Monotonic writes: a state that includes a write includes the session's earlier writes.
//! - Writes follow reads: that state also includes everything that the session had read before the write.
//!
//! Terry, Demers, Petersen, Spreitzer, Theimer and Welch, "Session Guarantees for Weakly Consistent Replicated Data"
//! (PDIS 1994).

use crate::model::{Answer, Kind, Model};
use crate::origins::Entry;
use crate::report::{Property, Verdict};

/// Checks read-your-writes and monotonic-reads for every answer.
pub(crate) fn check_answers(model: &Model<'_>, verdict: &mut Verdict) {
    for answer in &model.answers {
        let answered = model.vector(answer.context);
        if let Kind::Held { write } | Kind::Seen { write } = answer.kind
            && let Some(dot) = model.write(write).dot
        {
            verdict.require(Property::ReadYourWrites, model.origins.covers(answered, dot), &[answer.event], || {
                format!("the context of {} does not include it", model.write_text(write))
            });
        }
        let Some(sent) = answer.sent else { continue };
        verdict.count(Property::ReadYourWrites, 1);
        verdict.count(Property::MonotonicReads, 1);
        for missing in model.vector(sent.wait).iter().filter(|entry| !model.origins.may_cover(answered, **entry)) {
            tell_answer(model, answer, *missing, verdict);
        }
    }
}

/// Reports an answer that lacks an entry of the request's context.
fn tell_answer(model: &Model<'_>, answer: &Answer, missing: Entry, verdict: &mut Verdict) {
    let Answer { event, session, context, .. } = *answer;
    let mut closure = vec![0; model.origins.len()];
    model.origins.close(model.vector(context), &mut closure);
    match missing_own_write(model, session, &closure, missing) {
        Some(own) => verdict.fail(Property::ReadYourWrites, &[model.event_of(own), event], || {
            format!("session {session} was answered without its own {}", model.write_text(own))
        }),
        None => verdict.fail(Property::MonotonicReads, &[event], || {
            let missing = model.origins.dot_text(missing);
            format!("session {session} had seen {missing}, and was answered from {}", model.vector_text(context))
        }),
    }
}

/// Checks monotonic-writes and writes-follow-reads for a write that a state newly includes. Returns whether both hold.
pub(crate) fn check_write(model: &Model<'_>, closure: &[u64], number: u32, event: u32, verdict: &mut Verdict) -> bool {
    let write = model.write(number);
    let Some(sent) = write.sent else { return true };
    verdict.count(Property::MonotonicWrites, 1);
    verdict.count(Property::WritesFollowReads, 1);
    let mut known = [sent.wait, sent.seen, sent.dots].into_iter().flat_map(|span| model.vector(span));
    let Some(&missing) = known.find(|entry| closure[entry.origin as usize] < entry.counter) else { return true };
    let included = model.write_text(number);
    match missing_own_write(model, write.session, closure, missing) {
        Some(own) => verdict.fail(Property::MonotonicWrites, &[model.event_of(own), write.event, event], || {
            format!("{included} is included, but not {}, which its session wrote before", model.write_text(own))
        }),
        None => verdict.fail(Property::WritesFollowReads, &[write.event, event], || {
            format!("{included} is included, but not {}, which its session had seen", model.origins.dot_text(missing))
        }),
    }
    false
}

/// Returns a write of the session that the entry `missing` includes, and that the state with this closure lacks.
fn missing_own_write(model: &Model<'_>, session: u32, closure: &[u64], missing: Entry) -> Option<u32> {
    let lacking = model.known_between(closure[missing.origin as usize], missing);
    lacking.iter().map(|(_, write)| *write).find(|write| model.write(*write).session == session)
}
