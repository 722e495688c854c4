//! The wall clock of this machine.

use std::time::{SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::WallMs;

/// The time by this machine's clock.
pub fn wall_now() -> WallMs {
    WallMs(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}
