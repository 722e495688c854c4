//! This machine's clock.

use std::time::{SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::WallMs;

pub(crate) fn now() -> WallMs {
    of_system(SystemTime::now())
}

pub(crate) fn of_system(time: SystemTime) -> WallMs {
    WallMs(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}
