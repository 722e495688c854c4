//! No cycles: no two writes depend on each other, directly or through others.
//!
//! Cerone, Bernardi and Gotsman (CONCUR 2015): visibility is acyclic; Burckhardt, "Principles of Eventual Consistency"
//! (2014), "no causality cycles".

use crate::model::{Model, Write};
use crate::origins::Entry;
use crate::report::{Property, Verdict};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    New,
    Open,
    Done,
}

/// Ranks the writes whose dots are known so that causes come before effects, and reports cycles. The depth-first search
/// uses its own stack, because chains of causes are long.
pub(crate) fn rank(model: &Model<'_>, verdict: &mut Verdict) -> Vec<u32> {
    let mut ranks = vec![0; model.writes.len()];
    let mut visits = vec![Visit::New; model.writes.len()];
    let mut next = 0;
    let mut stack = Vec::new();
    let mut causes = Vec::new();
    for start in 0..model.writes.len() as u32 {
        if model.write(start).dot.is_none() {
            continue;
        }
        stack.push(start);
        while let Some(write) = stack.last().copied() {
            match visits[write as usize] {
                Visit::New => {
                    visits[write as usize] = Visit::Open;
                    causes.clear();
                    collect_causes(model, write, &mut causes);
                    verdict.count(Property::NoCycles, causes.len());
                    for cause in causes.drain(..) {
                        match visits[cause as usize] {
                            Visit::New => stack.push(cause),
                            Visit::Open => tell(model, cause, write, verdict),
                            Visit::Done => {}
                        }
                    }
                }
                Visit::Open => {
                    visits[write as usize] = Visit::Done;
                    ranks[write as usize] = next;
                    next += 1;
                    stack.pop();
                }
                Visit::Done => _ = stack.pop(),
            }
        }
    }
    ranks
}

/// For each entry that a write is known to depend on: the last write that it includes and whose dot is known.
fn collect_causes(model: &Model<'_>, number: u32, causes: &mut Vec<u32>) {
    let write = model.write(number);
    let Some(dot) = write.dot else { return };
    let before = Entry { origin: dot.origin, counter: dot.counter.saturating_sub(1) };
    causes.extend(model.last_known(before));
    causes.extend(model.origins.implied(dot.origin).filter_map(|parent| model.last_known(parent)));
    for entry in knowledge(model, write) {
        // The context contains the write's own dot. A later dot of the same origin would be a cycle.
        if entry != dot {
            causes.extend(model.last_known(entry));
        }
    }
    causes.retain(|cause| *cause != number);
}

/// All entries that a write is known to depend on: those that its client had seen, and those that its node held.
fn knowledge<'m>(model: &'m Model<'_>, write: &'m Write) -> impl Iterator<Item = Entry> + 'm {
    let sent = write.sent.map_or([&[][..]; 3], |sent| [sent.wait, sent.seen, sent.dots].map(|span| model.vector(span)));
    sent.into_iter().flatten().chain(model.vector(write.context)).copied()
}

/// Reports a cycle: `write` depends on `cause`, which depends on `write`.
fn tell(model: &Model<'_>, cause: u32, write: u32, verdict: &mut Verdict) {
    verdict.fail(Property::NoCycles, &[model.event_of(cause), model.event_of(write)], || {
        format!("{} and {} each know the other", model.write_text(cause), model.write_text(write))
    });
}
