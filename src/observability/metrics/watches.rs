//! Logs once when a limit is reached and once on recovery, not for each rejected request.

use std::time::Duration;

use causeway_node::DiskReserveReached;
use causeway_status::{FindingKind, Inspector};
use causeway_util::background::{Worker, WorkerState};
use tokio::time::Instant;

/// How often limits are checked.
const INTERVAL: Duration = Duration::from_secs(1);

/// An overload is over after this time without a rejection.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// A limit beyond which the node rejects requests.
pub struct LimitWatch {
    /// Completes the phrase "too many …" in log lines.
    pub what: &'static str,
    /// Returns the number of rejections so far.
    pub refused: Box<dyn Fn() -> u64 + Send>,
}

/// Logs when a node begins or ceases to reject requests because of a limit or its disk reserve, and when its disk stalls.
pub struct LimitWorker {
    inspector: Inspector,
    limits: Vec<(LimitWatch, OverloadWatch)>,
    reserve: DiskReserveWatch,
    was_stalled: bool,
}

impl LimitWorker {
    pub fn new(limits: Vec<LimitWatch>, inspector: Inspector) -> Self {
        // The count begins at 0, so rejections before the first check are included.
        let limits = limits.into_iter().map(|limit| (limit, OverloadWatch::default())).collect();
        Self { inspector, limits, reserve: DiskReserveWatch::default(), was_stalled: false }
    }
}

impl Worker for LimitWorker {
    const NAME: &str = "the check of the limits";

    async fn work(&mut self) -> WorkerState {
        let node = self.inspector.node();
        // This worker logs a stalled disk itself. It can't leave that to the check for findings, which reads from the disk and so
        // may hang before it logs anything.
        let is_stalled = node.health().disk_stall().is_some();
        if is_stalled && !self.was_stalled {
            tracing::error!("the disk is stalled: writes wait until it responds");
        }
        self.was_stalled = is_stalled;
        for (limit, overload) in &mut self.limits {
            let refused = (limit.refused)();
            if refused > overload.refused {
                let text = format!("requests were rejected, because too many {}", limit.what);
                self.inspector.incidents().record(FindingKind::Overloaded, &text, None, refused - overload.refused);
            }
            match overload.check(refused, Instant::now()) {
                Some(LimitChange::Began) => tracing::warn!("overloaded: too many {}; some are rejected", limit.what),
                Some(LimitChange::Ended { refused, seconds }) => {
                    let what = limit.what;
                    tracing::info!(
                        refused,
                        "no longer overloaded: {refused} rejections in {seconds:.0} s because too many {what}"
                    );
                }
                None => {}
            }
        }
        self.reserve.check(node.health().has_capacity(), Instant::now());
        WorkerState::Idle(INTERVAL)
    }
}

#[derive(Debug, Default)]
struct OverloadWatch {
    refused: u64,
    /// When the overload began, the number of rejections before it, and when the last rejection was seen.
    since: Option<(Instant, u64, Instant)>,
}

#[derive(Debug, PartialEq)]
enum LimitChange {
    Began,
    Ended { refused: u64, seconds: f64 },
}

impl OverloadWatch {
    fn check(&mut self, refused: u64, now: Instant) -> Option<LimitChange> {
        let before = std::mem::replace(&mut self.refused, refused);
        match &mut self.since {
            None if refused > before => {
                self.since = Some((now, before, now));
                Some(LimitChange::Began)
            }
            Some((.., last)) if refused > before => {
                *last = now;
                None
            }
            Some((began, before, last)) if now - *last >= RECOVERY_TIME => {
                let ended = LimitChange::Ended { refused: refused - *before, seconds: (*last - *began).as_secs_f64() };
                self.since = None;
                Some(ended)
            }
            _ => None,
        }
    }
}

/// Logs when the node reaches its disk reserve and rejects writes, and when it accepts them again.
#[derive(Debug, Default)]
struct DiskReserveWatch {
    /// When the disk reserve was last reached; `None` after the recovery was logged.
    refused: Option<Instant>,
}

impl DiskReserveWatch {
    fn check(&mut self, reserve: Result<(), DiskReserveReached>, now: Instant) {
        match (reserve, self.refused) {
            (Err(DiskReserveReached { free, min_free }), refused) => {
                if refused.is_none() {
                    tracing::warn!(
                        free_bytes = free,
                        min_free_bytes = min_free,
                        "no disk space for writes: {} MiB of the disk are free, and {} MiB must stay free; reads and \
                         deletes still work",
                        free >> 20,
                        min_free >> 20
                    );
                }
                self.refused = Some(now);
            }
            (Ok(()), Some(last)) if now - last >= RECOVERY_TIME => {
                self.refused = None;
                tracing::info!("there is disk space for writes again");
            }
            (Ok(()), _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_is_reported_once_and_ends_when_quiet() {
        let start = Instant::now();
        let mut overload = OverloadWatch::default();
        let mut check = |refused, seconds| overload.check(refused, start + Duration::from_secs(seconds));
        assert_eq!(check(0, 0), None);
        assert_eq!(check(1, 1), Some(LimitChange::Began));
        assert_eq!(check(6, 2), None);
        assert_eq!(check(6, 6), None);
        assert_eq!(check(7, 7), None, "it goes on");
        assert_eq!(check(7, 11), None);
        assert_eq!(check(7, 12), Some(LimitChange::Ended { refused: 7, seconds: 6.0 }));
        assert_eq!(check(7, 13), None);
        assert_eq!(check(8, 14), Some(LimitChange::Began));
    }

    #[test]
    fn refusals_before_the_first_check_count() {
        let start = Instant::now();
        let mut overload = OverloadWatch::default();
        assert_eq!(overload.check(2, start), Some(LimitChange::Began));
        let ended = overload.check(2, start + RECOVERY_TIME);
        assert_eq!(ended, Some(LimitChange::Ended { refused: 2, seconds: 0.0 }));
    }
}
