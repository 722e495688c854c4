//! A process can stand still, for example in a paused container. Its timeouts then end at once, through no fault of its peers.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// If this much time passes between two checks, the process has stood still.
const FREEZE: Duration = Duration::from_secs(1);

/// Makes an attempt, and a second one if the first fails after this process has stood still during it.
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
