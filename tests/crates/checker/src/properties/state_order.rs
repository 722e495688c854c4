//! State order: of any two states that a node answers from, one includes the other, even if the requests overlap.
//!
//! A replica's visible set only grows, in one order: Burckhardt, "Principles of Eventual Consistency" (2014). If one
//! request ended before the other began, the difference is reported as durability.

use crate::model::Model;
use crate::replay::Station;
use crate::report::{Property, Verdict};

/// Reports two states of one node of which neither includes the other.
pub(crate) fn broken(model: &Model<'_>, one: &Station, other: &Station, verdict: &mut Verdict) {
    let overlap = one.start <= other.end && other.start <= one.end;
    let is_final = [one, other].iter().any(|station| station.property == Property::FinalState);
    if overlap && !is_final {
        verdict.fail(Property::StateOrder, &[one.event, other.event], || {
            format!("node {} was in two states of which neither includes the other", model.nodes.id(one.node))
        });
    }
}
