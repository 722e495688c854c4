//! Warns of a wrong clock, from the answer of `GET /status`. Has no I/O.

use std::time::Duration;

use serde::Deserialize;

use super::view::duration;

/// Nodes accept this difference between their clocks.
const TOLERANCE: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
pub(super) struct StatusClock {
    node: u32,
    clock_offset_seconds: f64,
    clocks_agreed: bool,
}

impl StatusClock {
    pub(super) fn warning(&self) -> Option<String> {
        let Self { node, clock_offset_seconds, clocks_agreed } = *self;
        let offset = Duration::try_from_secs_f64(clock_offset_seconds.abs().round()).unwrap_or(Duration::MAX);
        let direction = if clock_offset_seconds > 0.0 { "ahead of" } else { "behind" };
        let wrong = format!("the clock of node {node} is {} {direction} the members' median", duration(offset));
        let alone = "no majority of clocks has agreed yet, so values expire by this node's own clock";
        match (offset > TOLERANCE, clocks_agreed) {
            (false, true) => None,
            (false, false) => Some(format!("node {node}: {alone}")),
            (true, true) => Some(format!("{wrong}: check the time service; values still expire by cluster time")),
            (true, false) => Some(format!("{wrong}: check the time service; {alone}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_reported_with_its_effect() {
        let warning = |clock_offset_seconds, clocks_agreed| {
            StatusClock { node: 1, clock_offset_seconds, clocks_agreed }.warning().unwrap_or_default()
        };
        assert_eq!(warning(-59.0, true), "");
        let (ahead, behind) = (warning(7_199.9, true), warning(-90.0, false));
        assert!(ahead.contains("node 1 is 2 h ahead of") && ahead.ends_with("cluster time"), "{ahead}");
        assert!(behind.contains("90 s behind") && behind.ends_with("own clock"), "{behind}");
    }
}
