//! Convergence: equal vectors mean equal siblings, on all nodes and at any time. At the end, all nodes are equal.
//!
//! "Strong eventual consistency" of Shapiro, Preguiça, Baquero and Zawirski (2011); Burckhardt (2014) for replicated
//! data types whose value follows from what is visible.

use crate::QuickMap;
use crate::history::{Event, Final, Resolve, Shown};
use crate::model::{Answer, Kind, Model, PHANTOM, ShownRecord, StateRecord};
use crate::report::{Property, Verdict};

/// Compares all reads with each other, and the final states of the nodes.
pub(crate) fn check(model: &Model<'_>, verdict: &mut Verdict) {
    check_reads(model, verdict);
    check_clock_readings(model, verdict);
    check_finals(model, verdict);
}

fn check_reads(model: &Model<'_>, verdict: &mut Verdict) {
    // The first read of each key at each vector.
    let mut firsts = QuickMap::default();
    for Answer { event, context, kind, .. } in &model.answers {
        // Nodes may disagree about which sibling arrived last.
        let &Kind::Read { resolve: resolve @ (Resolve::Newest | Resolve::All), states } = kind else { continue };
        for state in model.states(states) {
            let read = (resolve == Resolve::All, model.vector(*context), state.key);
            let (first_event, first) = *firsts.entry(read).or_insert((*event, state));
            verdict.require(Property::Convergence, are_equal(model, first, state), &[first_event, *event], || {
                let key = model.keys[state.key as usize];
                format!("{key:?} differs between two states at {}", model.vector_text(*context))
            });
        }
    }
}

fn are_equal(model: &Model<'_>, one: &StateRecord, other: &StateRecord) -> bool {
    let count = |state: &StateRecord, write| model.shown(state.shown).iter().filter(|it| it.write == write).count();
    let is_in_both = |shown: &ShownRecord| count(one, shown.write) == count(other, shown.write);
    one.siblings == other.siblings
        && one.shown.len() == other.shown.len()
        && model.shown(one.shown).iter().all(is_in_both)
}

/// A write must have the same clock reading in every answer.
fn check_clock_readings(model: &Model<'_>, verdict: &mut Verdict) {
    let mut firsts: Vec<Option<(u64, u32)>> = vec![None; model.writes.len()];
    let reads = model.answers.iter().filter_map(|answer| match answer.kind {
        Kind::Read { states, .. } => Some((answer.event, states)),
        Kind::Held { .. } | Kind::Seen { .. } => None,
    });
    for (event, states) in reads {
        for shown in model.states(states).iter().flat_map(|state| model.shown(state.shown)) {
            let Some(detail) = shown.detail.filter(|_| shown.write != PHANTOM) else { continue };
            let (reading, first) = *firsts[shown.write as usize].get_or_insert((detail.written_at, event));
            if reading != detail.written_at {
                verdict.fail(Property::Convergence, &[first, event], || {
                    let write = model.write_text(shown.write);
                    format!("{write} has the clock readings {reading} and {}", detail.written_at)
                });
            }
        }
    }
}

fn check_finals(model: &Model<'_>, verdict: &mut Verdict) {
    let mut finals = model.finals.iter().filter_map(|held| match &model.events[held.event as usize] {
        Event::Final(content) => Some((held.event, content)),
        _ => None,
    });
    let Some((first_event, first)) = finals.next() else { return };
    for (event, other) in finals {
        verdict.count(Property::Convergence, 1 + first.keys.len());
        let difference = if first.vector != other.vector {
            Some("hold different vectors".to_owned())
        } else {
            different_key(first, other).map(|key| format!("hold different siblings of {key:?}"))
        };
        if let Some(difference) = difference {
            verdict.fail(Property::Convergence, &[first_event, event], || {
                format!("in the end nodes {} and {} {difference}", first.node, other.node)
            });
        }
    }
}

fn different_key<'h>(first: &'h Final, other: &'h Final) -> Option<&'h str> {
    let mut others = other.keys.iter();
    for (key, siblings) in &first.keys {
        match others.next() {
            Some((other, others)) if key == other && are_same_siblings(siblings, others) => {}
            Some((other, _)) => return Some(key.min(other)),
            None => return Some(key),
        }
    }
    others.next().map(|(key, _)| &**key)
}

/// Whether two lists have the same siblings. Their order may differ, because each node has its own order of arrival.
fn are_same_siblings(one: &[Shown], other: &[Shown]) -> bool {
    let same = |a: &Shown, b: &Shown| {
        let parts = |shown: &Shown| (shown.value, shown.detail.map(|detail| (detail.dot, detail.written_at)));
        parts(a) == parts(b)
    };
    one.len() == other.len() && one.iter().all(|a| other.iter().any(|b| same(a, b)))
}
