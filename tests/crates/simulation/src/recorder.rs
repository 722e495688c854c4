//! The results of a simulation: the history of its clients, a readable trace, and which situations occurred.

use std::fmt::Write;

use causeway_checker::history::{Event, NodeEvent, What};
use causeway_checker::values::journal::Observation;
use causeway_protocol::causality::{Dot, Origin};
use causeway_protocol::replica::OpRange;

use crate::Micros;
use crate::coverage::Coverage;

#[derive(Default)]
pub struct Record {
    /// The history for the checker.
    pub history: Vec<Event>,
    /// The journal for the checker; empty unless the schedule is extended.
    pub journal: Vec<Observation>,
    /// The readable trace; empty unless requested.
    pub trace: String,
    /// Which faults and rare situations occurred.
    pub coverage: Coverage,
    /// How many events were simulated.
    pub events: u64,
    /// How many requests clients made.
    pub requests: u64,
    /// How many faults were injected.
    pub faults: u64,
    /// The simulated time that passed.
    pub length: Micros,
    /// The message of the panic that ended the simulation early.
    pub panic: Option<String>,
    traced: bool,
}

impl Record {
    /// An empty record. `traced` says whether to write a trace.
    pub fn new(traced: bool) -> Self {
        Self { traced, ..Self::default() }
    }

    /// Adds a line to the trace.
    pub fn say(&mut self, at: Micros, line: impl FnOnce() -> String) {
        if self.traced {
            let (seconds, micros) = (at / 1_000_000, at % 1_000_000);
            writeln!(self.trace, "{seconds:3}.{micros:06}  {}", line()).expect("a String takes everything");
        }
    }

    pub fn record_node(&mut self, at: Micros, machine: usize, what: What) {
        self.history.push(Event::Node(NodeEvent { at, node: machine as u32, what }));
    }
}

/// Abbreviates an origin.
pub fn short(origin: Origin) -> String {
    format!("{}.{:04x}", origin.node, origin.incarnation.0 >> 48)
}

pub fn short_dot(dot: Dot) -> String {
    format!("{}.{}", short(dot.origin), dot.counter)
}

pub fn short_dots(dots: impl Iterator<Item = Dot>) -> String {
    format!("{{{}}}", dots.map(short_dot).collect::<Vec<_>>().join(" "))
}

pub fn short_ranges(ranges: &[OpRange]) -> String {
    let range = |range: &OpRange| format!("{}.{}..{}", short(range.origin), range.first, range.last);
    ranges.iter().map(range).collect::<Vec<_>>().join(" ")
}
