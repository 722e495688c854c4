//! Logs and traces ([`telemetry`]), and metrics ([`metrics`]). Must not slow a node down.

pub mod metrics;
pub mod register;
pub mod requests;
pub mod telemetry;
pub mod usage;
