//! No phantoms: every shown value comes from a write to that key that had begun and was not refused, and it has that
//! write's dot. Every dot in a vector belongs to a write.
//!
//! "No thin-air reads" of Cerone, Bernardi and Gotsman, "A Framework for Transactional Consistency Models with Atomic
//! Visibility" (CONCUR 2015), with the names that dotted version vectors give to writes (Preguiça, Baquero et al.,
//! 2010).

use crate::history::{Detail, Micros, Shown};
use crate::model::{Model, WriteOutcome};
use crate::origins::Entry;
use crate::report::{Property, Verdict};

/// Returns the write that a shown sibling comes from, or reports that none is possible. `end` is when the event ended.
/// If the outcome of the write was unknown, this learns its dot.
pub(crate) fn judge(
    model: &mut Model<'_>,
    (event, end, key): (u32, Micros, u32),
    sibling: &Shown,
    write: Option<u32>,
    verdict: &mut Verdict,
) -> Option<u32> {
    verdict.count(Property::NoPhantoms, 1);
    let key_name = model.keys[key as usize];
    let Some(number) = write else {
        verdict.fail(Property::NoPhantoms, &[event], || {
            format!("{key_name:?} shows a value that nobody wrote: {:?}", sibling.value)
        });
        return None;
    };
    let write = model.write(number);
    let wrong = if write.outcome == WriteOutcome::Refused {
        Some("of a write that was refused")
    } else if write.start > end {
        Some("of a write that had not begun")
    } else if !model.keys_of(write).iter().any(|written| written.key == key && written.has_value) {
        Some("that was not written to this key")
    } else {
        sibling.detail.and_then(|detail| learn(model, number, detail))
    };
    let Some(wrong) = wrong else { return Some(number) };
    verdict.fail(Property::NoPhantoms, &[event, model.event_of(number)], || {
        format!("{key_name:?} shows a value {wrong}: {:?}", sibling.value)
    });
    None
}

fn learn(model: &mut Model<'_>, write: u32, detail: Detail) -> Option<&'static str> {
    let origin = model.origins.place(detail.dot.origin).expect("the origins of all details were numbered");
    let said = Entry { origin, counter: detail.dot.counter };
    match &mut model.writes[write as usize].dot {
        Some(dot) if *dot != said => Some("with another name than its write's"),
        dot => {
            *dot = Some(said);
            None
        }
    }
}

/// Reports two writes of the same value, because reads can't distinguish them.
pub(crate) fn same_value(value: u64, one: u32, other: u32, verdict: &mut Verdict) {
    verdict
        .fail(Property::NoPhantoms, &[one, other], || format!("two writes of the value {value}: this is no history"));
}

/// Checks that a read answers every key that it was asked for.
pub(crate) fn check_all_keys_answered(event: u32, asked: usize, answered: usize, verdict: &mut Verdict) {
    if asked != answered {
        verdict.fail(Property::NoPhantoms, &[event], || format!("asked for {asked} keys, answered with {answered}"));
    }
}

/// Reports a dot that no write can have.
pub(crate) fn unknown_name(model: &Model<'_>, dot: Entry, verdict: &mut Verdict) {
    let covers = |vector| model.origins.covers(model.vector(vector), dot);
    let answers = model.answers.iter().filter(|answer| covers(answer.context)).map(|answer| answer.event);
    let finals = model.finals.iter().filter(|held| covers(held.vector)).map(|held| held.event);
    let first: Vec<u32> = answers.chain(finals).take(1).collect();
    verdict.fail(Property::NoPhantoms, &first, || {
        format!("{} is in a vector, but is no write's name", model.origins.dot_text(dot))
    });
}
