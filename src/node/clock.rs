//! The wall clock of this machine.

use std::time::{SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::WallMs;

/// Returns the current time of the system clock.
pub fn wall_now() -> WallMs {
    WallMs(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}
