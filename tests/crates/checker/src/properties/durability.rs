//! Durability: a node that restarts with its volume still has everything that it acknowledged.
//!
//! Like Jepsen's set tests ("every acknowledged element is read"), but for each node alone, from its own answers.

use crate::model::{Answer, Model};
use crate::origins::Entry;
use crate::report::{Property, Verdict};

/// Checks that in one life of a volume, each answer includes everything that was answered before the request began.
pub(crate) fn check(model: &Model<'_>, verdict: &mut Verdict) {
    let mut by_end: Vec<&Answer> = model.answers.iter().filter(|answer| answer.life.is_some()).collect();
    by_end.sort_by_key(|answer| (answer.node, answer.life, answer.end));
    for life in by_end.chunk_by(|a, b| (a.node, a.life) == (b.node, b.life)) {
        check_life(model, life, verdict);
    }
}

fn check_life(model: &Model<'_>, by_end: &[&Answer], verdict: &mut Verdict) {
    let mut by_start: Vec<&Answer> = by_end.iter().copied().filter(|answer| answer.is_of_state()).collect();
    by_start.sort_by_key(|answer| answer.start);
    // The highest counter of each origin in the answers so far.
    let mut needed = vec![0; model.origins.len()];
    let mut closure = vec![0; model.origins.len()];
    let mut ended = by_end.iter().peekable();
    for answer in by_start {
        while let Some(before) = ended.next_if(|before| before.end < answer.start) {
            // This also holds for a write that replaced `Seen`: the node has the `wait` vector of its client, and the
            // write.
            for entry in model.vector(before.context) {
                let needed = &mut needed[entry.origin as usize];
                *needed = entry.counter.max(*needed);
            }
        }
        verdict.count(Property::Durability, 1);
        let vector = model.vector(answer.context);
        model.origins.close(vector, &mut closure);
        if closure.iter().zip(&needed).all(|(has, needed)| has >= needed) {
            continue;
        }
        let needed = (0..).zip(&needed).map(|(origin, counter)| Entry { origin, counter: *counter });
        let lost = needed.filter(|entry| entry.counter > 0).find(|entry| !model.origins.may_cover(vector, *entry));
        if let Some(lost) = lost {
            tell(model, by_end, answer, lost, verdict);
        }
    }
}

fn tell(model: &Model<'_>, by_end: &[&Answer], answer: &Answer, lost: Entry, verdict: &mut Verdict) {
    let had = |earlier: &&Answer| model.origins.covers(model.vector(earlier.context), lost);
    let events: Vec<u32> = by_end.iter().copied().find(had).into_iter().chain([answer]).map(|it| it.event).collect();
    verdict.fail(Property::Durability, &events, || {
        let (node, lost) = (model.nodes.id(answer.node), model.origins.dot_text(lost));
        format!("node {node} had {lost}, and later answered from {}", model.vector_text(answer.context))
    });
}
