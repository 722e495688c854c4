//! How long a script may run now. However many slow scripts wait, other work waits for one of them at a time.

use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout};

use super::ScriptLimits;
use crate::redis::error::{CommandError, Result, Shortage, refusal};

/// The time of a script without a long turn. A rate limiter needs a hundredth of it.
const TRIAL: Duration = Duration::from_millis(2);
/// After a long turn, the next one waits for as long as that one took beyond this. So a peer's push, which needs the owner
/// before and after its commit, meets only one very long turn.
const WITHOUT_PAUSE: Duration = Duration::from_millis(100);
/// A script waits for its long turn at most so many times the time limit.
const WAIT_FACTOR: u32 = 10;

/// What the scripts of a batch may do.
#[derive(Default)]
pub(in crate::redis) struct ScriptTurn {
    pub(in crate::redis) is_long: bool,
    /// Why the node takes no writes, if the batch runs on a snapshot for that reason.
    pub(in crate::redis) write_refusal: Option<CommandError>,
}

impl ScriptTurn {
    pub(super) fn time(&self, limits: ScriptLimits) -> Duration {
        if self.is_long { limits.time } else { TRIAL }
    }

    /// Ends a trial.
    pub(super) fn require_long(&self) -> Result<()> {
        if self.is_long { Ok(()) } else { Err(Shortage::Time.into()) }
    }
}

/// Holds the time at which the next long turn may begin.
#[derive(Default)]
pub(in crate::redis) struct LongTurns(Mutex<Option<Instant>>);

pub(in crate::redis) struct LongTurn<'a> {
    next: MutexGuard<'a, Option<Instant>>,
    began: Instant,
}

impl LongTurns {
    pub(in crate::redis) fn is_taken(&self) -> bool {
        self.0.try_lock().is_err()
    }

    pub(in crate::redis) async fn wait(&self, limits: ScriptLimits) -> Result<LongTurn<'_>> {
        let busy = |_| refusal("BUSY", "too many slow scripts wait for their turn; this one wrote nothing");
        let next = timeout(WAIT_FACTOR * limits.time, self.0.lock()).await.map_err(busy)?;
        if let Some(next) = *next {
            sleep_until(next).await;
        }
        Ok(LongTurn { next, began: Instant::now() })
    }
}

impl Drop for LongTurn<'_> {
    fn drop(&mut self) {
        *self.next = self.began.elapsed().checked_sub(WITHOUT_PAUSE).map(|pause| Instant::now() + pause);
    }
}
