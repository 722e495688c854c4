//! Simulates whole Causeway clusters in one thread: the real replica and formats with a simulated network, disks,
//! clocks and clients. A seed decides everything. The checker judges what the clients saw. In *extended* schedules,
//! clients also use bytes, expiries and counters, and the checker judges a journal of the nodes.
//!
//! - [`schedule`]: client steps and faults with their times, all generated from the seed before the simulation starts.
//! - [`world`]: carries out a schedule, event by event; [`machine`], [`volume`], [`network`] and [`session`] are its
//!   parts.
//! - [`recorder`]: the history for the checker, the trace for people, and which faults and rare situations occurred.
//! - [`shrink`]: finds a small part of a schedule that still fails.
//!
//! This crate must not use a clock, a thread, or the order of a hash map: the same seed gives the same trace, to the
//! byte.

pub mod coverage;
pub mod machine;
pub mod network;
pub mod recorder;
pub mod schedule;
pub mod session;
pub mod shrink;
#[cfg(test)]
mod tests;
pub mod volume;
pub mod world;

use causeway_checker::{Report, Violation, check, values};

/// Microseconds of simulated time.
pub type Micros = u64;

/// Judges the history of a plain schedule, or the journal of an extended one. A panic is a violation of its own: no
/// fault may make a node panic.
pub fn judge(record: &recorder::Record) -> Report {
    let Some(message) = &record.panic else {
        return if record.journal.is_empty() { check(&record.history) } else { values::check(&record.journal) };
    };
    let violation = Violation { property: "no-panic", events: Vec::new(), message: message.clone() };
    Report { violations: vec![violation], ..Report::default() }
}

/// Plays a schedule and returns the violations that the checker found.
pub fn violations(schedule: &schedule::Schedule) -> Vec<Violation> {
    judge(&world::play(schedule, false)).violations
}
