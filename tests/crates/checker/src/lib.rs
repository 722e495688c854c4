//! Checks recorded requests and answers of a Causeway cluster against the promises of Causeway.
//!
//! The input is a [`history`], the result a [`Report`]: how often each property was checked, and where it was violated.
//! The run time is nearly linear in the length of the history. The checker shares no code with the product. It judges
//! by what clients were told (dots, vectors, values), and uses the clock only to see whether one request ended before
//! another began.
//!
//! [`values`] checks expiries and counters, which takes a view into the nodes. [`data_types`] judges what nodes show
//! of strings, counters, hashes and sets. [`linearizability`] judges the replies that clients get from ordered databases.
//! [`streams`] judges a stream and its consumer groups, [`invalidations`] the deletes in a cache, and [`renewals`] an outage.

mod build;
pub mod data_types;
mod ghosts;
pub mod history;
pub mod hyperloglogs;
pub mod invalidations;
pub mod linearizability;
mod model;
mod nodes;
mod origins;
mod properties;
pub mod renewals;
mod replaced;
mod replay;
mod report;
pub mod sessions;
pub mod streams;
pub mod values;

use history::Event;
use properties::{availability, bounds, convergence, durability, final_state, only_seen, session_guarantees};
use report::Verdict;
pub use report::{MAX_VIOLATIONS, Report, Violation};

/// Nothing may depend on the order of such a map.
type QuickMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

/// Checks a complete history: everything that clients did to a cluster since it was empty.
pub fn check(events: &[Event]) -> Report {
    let mut verdict = Verdict::default();
    bounds::check(events, &mut verdict);
    only_seen::check(events, &mut verdict);
    let mut model = build::build(events, &mut verdict);
    availability::check(&mut model, &mut verdict);
    let model = model;
    session_guarantees::check_answers(&model, &mut verdict);
    durability::check(&model, &mut verdict);
    replay::run(&model, &mut verdict);
    convergence::check(&model, &mut verdict);
    final_state::check_acknowledged(&model, &mut verdict);
    verdict.into_report()
}
