//! Logs and traces ([`telemetry`]), metrics ([`metrics`]), and the check for [`findings`]. Must not slow a node down.

pub mod findings;
pub mod metrics;
pub mod register;
pub mod requests;
pub mod sampler;
pub mod telemetry;
pub mod usage;

use std::time::Duration;

/// Nodes that are started together may take this long to listen. Until then, an unreachable peer causes no warning.
const START_TIMEOUT: Duration = Duration::from_secs(10);
