//! Logs and traces ([`telemetry`]), metrics ([`metrics`]), and the check for [`findings`]. Must not slow a node down.

pub mod findings;
pub mod metrics;
pub mod register;
pub mod requests;
pub mod telemetry;
pub mod usage;

use std::time::Duration;

/// Nodes that are started together may take so long to listen. Until then, a peer that can't be reached is no cause for a warning.
const START_TIMEOUT: Duration = Duration::from_secs(10);
