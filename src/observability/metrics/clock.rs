//! Logs when this node's clock is far behind its newest write, when a member's clock is far from the others, and when that has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use causeway_node::{NodeHandle, wall_now};
use causeway_protocol::causality::{MAX_REMOTE_AHEAD_MS, WallMs};
use causeway_protocol::replica::CLOCK_AGREEMENT_MS;
use tokio::time::{MissedTickBehavior, interval};

use super::NodeMetrics;

/// How often the clock is checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time synchronization may set a clock back by so much.
const NOISE_MS: u64 = 1_000;

/// Watches the clock of a node until the future is dropped.
pub async fn watch(metrics: Arc<NodeMetrics>, node: NodeHandle) {
    let mut clock = ClockWatch::default();
    let mut peers = Vec::from_iter(node.members().addresses.iter().map(|_| ClockWatch::default()));
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let view = node.view();
        match clock.check(WallMs(metrics.newest_own_timestamp.load(Relaxed)), wall_now()) {
            Some(ClockChange::Behind { seconds }) => tracing::warn!(
                seconds,
                "this node's clock is {seconds} s behind its newest write; was it set back? Until the clock catches \
                 up, new writes get the timestamp of that write"
            ),
            Some(ClockChange::CaughtUp) => tracing::info!("this node's clock has caught up with its newest write"),
            None => {}
        }
        match clock.check_offset(view.time.own_skew_ms) {
            Some(OffsetChange::Off { seconds }) => tracing::warn!(
                seconds,
                "this node's clock is {} s {} the median of the members' clocks; check the time synchronization. \
                 Values expire by the clocks of a majority, once these have agreed",
                seconds.abs(),
                if seconds > 0 { "ahead of" } else { "behind" },
            ),
            Some(OffsetChange::Agrees) => tracing::info!("this node's clock agrees with the members' clocks again"),
            None => {}
        }
        for (peer, link) in peers.iter_mut().zip(&view.links) {
            let Some(id) = link.node else { continue };
            match peer.check_offset(link.clock_skew_ms) {
                Some(OffsetChange::Off { seconds }) => tracing::warn!(
                    seconds,
                    "the clock of node {id} is {} s {} the median of the members' clocks; check its time synchronization",
                    seconds.abs(),
                    if seconds > 0 { "ahead of" } else { "behind" },
                ),
                Some(OffsetChange::Agrees) => tracing::info!("the clock of node {id} agrees with the others again"),
                None => {}
            }
        }
    }
}

#[derive(Debug, Default)]
struct ClockWatch {
    is_behind: bool,
    /// 1 while the clock is far ahead of the members' median, -1 while it is far behind, else 0.
    offset_sign: i64,
}

#[derive(Debug, PartialEq)]
enum ClockChange {
    Behind { seconds: u64 },
    CaughtUp,
}

#[derive(Debug, PartialEq)]
enum OffsetChange {
    Off { seconds: i64 },
    Agrees,
}

impl ClockWatch {
    fn check(&mut self, newest: WallMs, now: WallMs) -> Option<ClockChange> {
        let behind = newest.0.saturating_sub(now.0);
        // A peer's clock never takes this node's writes further ahead than this.
        let is_behind = if self.is_behind { behind > 0 } else { behind > MAX_REMOTE_AHEAD_MS + NOISE_MS };
        if is_behind == std::mem::replace(&mut self.is_behind, is_behind) {
            return None;
        }
        Some(if is_behind { ClockChange::Behind { seconds: behind / 1_000 } } else { ClockChange::CaughtUp })
    }

    fn check_offset(&mut self, offset_ms: i64) -> Option<OffsetChange> {
        // Two limits keep a clock that stays near one of them from filling the log.
        let limit_ms = if self.offset_sign == offset_ms.signum() { CLOCK_AGREEMENT_MS / 2 } else { CLOCK_AGREEMENT_MS };
        let sign = if offset_ms.unsigned_abs() > limit_ms { offset_ms.signum() } else { 0 };
        if sign == std::mem::replace(&mut self.offset_sign, sign) {
            return None;
        }
        Some(if sign == 0 { OffsetChange::Agrees } else { OffsetChange::Off { seconds: offset_ms / 1_000 } })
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

    #[test]
    fn clock_offset_is_reported_once_per_change() {
        let mut clock = ClockWatch::default();
        assert_eq!(clock.check_offset(60_000), None);
        assert_eq!(clock.check_offset(60_001), Some(OffsetChange::Off { seconds: 60 }));
        assert_eq!(clock.check_offset(59_000), None);
        assert_eq!(clock.check_offset(7_200_000), None);
        assert_eq!(clock.check_offset(-86_400_000), Some(OffsetChange::Off { seconds: -86_400 }));
        assert_eq!(clock.check_offset(-30_000), Some(OffsetChange::Agrees));
        assert_eq!(clock.check_offset(0), None);
    }
}
