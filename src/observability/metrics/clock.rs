//! Logs when this node's clock is far behind the timestamp of its newest write, and again when the clock has caught up.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use causeway_node::wall_now;
use causeway_protocol::causality::{MAX_REMOTE_AHEAD_MS, WallMs};
use causeway_util::background::{Worker, WorkerState};

use super::NodeMetrics;

/// How often the clock is checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// The tolerance for small steps back of the clock, such as those of time synchronization. They cause no warning.
const NOISE_MS: u64 = 1_000;

pub struct ClockWorker {
    metrics: Arc<NodeMetrics>,
    clock: ClockWatch,
}

impl ClockWorker {
    pub fn new(metrics: Arc<NodeMetrics>) -> Self {
        Self { metrics, clock: ClockWatch::default() }
    }
}

impl Worker for ClockWorker {
    const NAME: &str = "the check of the clock";

    async fn work(&mut self) -> WorkerState {
        match self.clock.check(WallMs(self.metrics.newest_own_timestamp.load(Relaxed)), wall_now()) {
            Some(ClockChange::Behind { seconds }) => tracing::warn!(
                seconds,
                "this node's clock is {seconds} s behind its newest write; was it set back? Until the clock catches \
                 up, new writes get the timestamp of that write"
            ),
            Some(ClockChange::CaughtUp) => tracing::info!("this node's clock has caught up with its newest write"),
            None => {}
        }
        WorkerState::Idle(INTERVAL)
    }
}

#[derive(Debug, Default)]
struct ClockWatch {
    is_behind: bool,
}

#[derive(Debug, PartialEq)]
enum ClockChange {
    Behind { seconds: u64 },
    CaughtUp,
}

impl ClockWatch {
    fn check(&mut self, newest: WallMs, now: WallMs) -> Option<ClockChange> {
        let behind = newest.0.saturating_sub(now.0);
        // A peer's fast clock can move this node's timestamps ahead of its own clock by up to `MAX_REMOTE_AHEAD_MS`. So only a
        // larger gap shows that this node's clock was set back.
        let is_behind = if self.is_behind { behind > 0 } else { behind > MAX_REMOTE_AHEAD_MS + NOISE_MS };
        if is_behind == std::mem::replace(&mut self.is_behind, is_behind) {
            return None;
        }
        Some(if is_behind { ClockChange::Behind { seconds: behind / 1_000 } } else { ClockChange::CaughtUp })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_setback_and_recovery_are_reported_once() {
        let mut clock = ClockWatch::default();
        let mut check = |newest, now| clock.check(WallMs(newest), WallMs(now));
        assert_eq!(check(0, 1_000), None, "nothing was written yet");
        assert_eq!(check(61_000, 1_000), None, "another node's clock");
        assert_eq!(check(86_401_000, 1_000), Some(ClockChange::Behind { seconds: 86_400 }));
        assert_eq!(check(86_401_000, 2_000), None);
        assert_eq!(check(86_401_000, 86_400_000), None);
        assert_eq!(check(86_401_000, 86_401_000), Some(ClockChange::CaughtUp));
        assert_eq!(check(86_402_000, 86_402_000), None);
    }
}
