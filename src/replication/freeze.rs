//! Retries a call that has failed because this process was frozen, for example in a paused container. After a freeze, all
//! timeouts expire at once, although the peers may be healthy.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// If this much time passes between two checks, the process was frozen.
const FREEZE: Duration = Duration::from_secs(1);

/// Runs `attempt`. If it fails, and this process was frozen while it ran, runs it once more.
pub(super) async fn repeat_after_freeze<T, E, F: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    let mut first = pin!(attempt());
    let mut checked = Instant::now();
    let mut was_frozen = false;
    loop {
        let outcome = timeout(CHECK_INTERVAL, &mut first).await;
        let now = Instant::now();
        was_frozen |= now - checked >= FREEZE;
        checked = now;
        match outcome {
            Ok(Err(_)) if was_frozen => break,
            Ok(outcome) => return outcome,
            Err(_) => {}
        }
    }
    Box::pin(attempt()).await
}
