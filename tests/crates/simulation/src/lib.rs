//! Simulates whole Causeway clusters in one thread: the real replica and formats with a simulated network, disks,
//! clocks and clients. A seed decides everything. The checker judges what the clients saw. In *extended* schedules,
//! clients also use bytes, expiries and counters, and the checker judges a journal of the nodes. Schedules with
//! *messages* are extended ones whose clients also publish. Schedules with *caches* are plain ones with power cuts.
//!
//! - [`schedule`]: client steps and faults with their times, all generated from the seed before the simulation starts.
//! - [`world`]: carries out a schedule, event by event; [`machine`], [`volume`], [`network`] and [`session`] are its
//!   parts.
//! - [`data_types`]: a second, smaller simulation for counters, collections and caches, with its own schedules.
//! - [`membership`]: a third one, for new, wiped and foreign nodes.
//! - [`recorder`]: the history for the checker, the trace for people, and which faults and rare situations occurred.
//! - [`shrink`]: finds a small part of a schedule that still fails.
//!
//! This crate must not use a clock, a thread, or the order of a hash map: the same seed gives the same trace, to the
//! byte.

pub mod coverage;
pub mod data_types;
pub mod machine;
pub mod membership;
pub mod network;
pub mod recorder;
pub mod records;
pub mod schedule;
pub mod session;
pub mod shrink;
#[cfg(test)]
mod tests;
pub mod volume;
pub mod world;

use std::any::Any;

use causeway_checker::{Report, Violation, check, values};
use causeway_protocol::types::Change;
use data_types::{hyperloglogs, mixed};

/// Microseconds of simulated time.
pub type Micros = u64;

/// The kinds of schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    Plain,
    Extended,
    Messages,
    Caches,
    Types,
    HyperLogLogs,
    Streams,
    Invalidations,
    Mixed,
    Membership,
}

impl Suite {
    /// Returns the number of steps in the schedule of a seed.
    pub fn steps(self, seed: u64) -> usize {
        match self {
            Self::Plain => schedule::generate(seed).steps.len(),
            Self::Extended => schedule::generate_extended(seed).steps.len(),
            Self::Messages => schedule::generate_with_messages(seed).steps.len(),
            Self::Caches => schedule::generate_with_caches(seed).steps.len(),
            Self::HyperLogLogs => hyperloglogs::generate(seed).moves.len(),
            Self::Invalidations => mixed::generate_invalidations(seed).steps(),
            Self::Mixed => mixed::generate(seed).steps(),
            Self::Membership => membership::generate(seed).moves.len(),
            Self::Types => data_types::scenario::generate(seed).moves.len(),
            Self::Streams => data_types::streams::generate(seed).moves.len(),
        }
    }

    /// Plays the schedule of a seed and judges it. `only` has the indices of the steps to play; without it, all are played.
    pub fn play(self, seed: u64, only: Option<&[usize]>, traced: bool) -> (recorder::Record, Report) {
        let mut schedule = match self {
            Self::Plain => schedule::generate(seed),
            Self::Extended => schedule::generate_extended(seed),
            Self::Messages => schedule::generate_with_messages(seed),
            Self::Caches => schedule::generate_with_caches(seed),
            Self::Streams => return data_types::streams::play(&data_types::streams::generate(seed), only, traced),
            Self::HyperLogLogs => return hyperloglogs::play(&hyperloglogs::generate(seed), only, traced),
            Self::Invalidations => return mixed::play(&mixed::generate_invalidations(seed), only, traced),
            Self::Mixed => return mixed::play(&mixed::generate(seed), only, traced),
            Self::Membership => return membership::play(&membership::generate(seed), only, traced),
            Self::Types => {
                let mut scenario = data_types::scenario::generate(seed);
                only.inspect(|places| scenario.keep_only(places));
                return data_types::play(&scenario, traced);
            }
        };
        if let Some(places) = only {
            schedule.steps = places.iter().filter_map(|place| schedule.steps.get(*place)).cloned().collect();
        }
        let record = world::play(&schedule, traced);
        let report = judge(&record);
        (record, report)
    }
}

/// Judges the history of a plain schedule, or the journal of an extended one. A panic is a violation of its own: no
/// fault may make a node panic.
fn judge(record: &recorder::Record) -> Report {
    let Some(message) = &record.panic else {
        return if record.journal.is_empty() { check(&record.history) } else { values::check(&record.journal) };
    };
    Report { violations: vec![no_panic(message)], ..Report::default() }
}

fn no_panic(message: &str) -> Violation {
    Violation { property: "no-panic", events: Vec::new(), message: message.to_owned() }
}

fn message_of(panic: &dyn Any) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it has no message").to_owned()
}

fn without_cause(change: &Change) -> &Change {
    match change {
        Change::Caused(_, change) | Change::OfSession(_, change) => without_cause(change),
        change => change,
    }
}
