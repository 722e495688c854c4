//! The result of a check, and how it is collected: counts and violations for each property.

use std::collections::BTreeMap;

use serde::Serialize;

/// The result of checking a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Ordered by when the checker found them; at most [`MAX_VIOLATIONS`] for each property.
    pub violations: Vec<Violation>,
    /// How often each property was checked; 0 if the history had nothing to check it with.
    pub checked: BTreeMap<&'static str, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    pub property: &'static str,
    /// The indices of the events that show it.
    pub events: Vec<usize>,
    pub message: String,
}

/// The most violations that are reported for one property. The first ones are enough to understand it.
pub const MAX_VIOLATIONS: usize = 20;

/// The files in `properties` describe these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Property {
    ExactReads,
    NoPhantoms,
    DotReuse,
    NoCycles,
    ReadYourWrites,
    MonotonicReads,
    MonotonicWrites,
    WritesFollowReads,
    CausalDelivery,
    FinalState,
    Convergence,
    Atomicity,
    Durability,
    OnlySeen,
    StateOrder,
    ArrivalOrder,
    Availability,
    Bounds,
}

const NAMES: [&str; 18] = [
    "exact-reads",
    "no-phantoms",
    "dot-reuse",
    "no-cycles",
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
    "causal-delivery",
    "final-state",
    "convergence",
    "atomicity",
    "durability",
    "only-seen",
    "state-order",
    "arrival-order",
    "availability",
    "bounds",
];

#[derive(Default)]
pub(crate) struct Verdict {
    violations: Vec<Violation>,
    checked: [u64; NAMES.len()],
    failed: [usize; NAMES.len()],
}

impl Verdict {
    pub(crate) fn count(&mut self, property: Property, checks: usize) {
        self.checked[property as usize] += checks as u64;
    }

    /// Adds a violation. Calls `message` only if the limit is not reached.
    pub(crate) fn fail(&mut self, property: Property, events: &[u32], message: impl FnOnce() -> String) {
        let failed = &mut self.failed[property as usize];
        *failed += 1;
        if *failed <= MAX_VIOLATIONS {
            let events = events.iter().map(|event| *event as usize).collect();
            self.violations.push(Violation { property: NAMES[property as usize], events, message: message() });
        }
    }

    /// Counts one check, and adds a violation unless the property `holds`.
    pub(crate) fn require(&mut self, property: Property, holds: bool, events: &[u32], message: impl Fn() -> String) {
        self.count(property, 1);
        if !holds {
            self.fail(property, events, message);
        }
    }

    pub(crate) fn into_report(self) -> Report {
        Report { violations: self.violations, checked: NAMES.into_iter().zip(self.checked).collect() }
    }
}
