//! The parts that all groups of routes use: access control, parsers, limits, errors, metrics and spans. They import no
//! handler.

pub(super) mod access;
pub(super) mod access_control;
pub(super) mod answers;
pub(super) mod blocking;
pub(super) mod body;
pub(super) mod encoding;
pub(super) mod headers;
pub(super) mod hosts;
pub(super) mod json;
pub(super) mod metrics;
pub(super) mod options;
pub(super) mod params;
pub(super) mod problem;
pub(super) mod query;
pub(super) mod refusals;
pub(super) mod routes;
pub(super) mod spans;
pub(super) mod sse;
pub(super) mod ttl;
pub(super) mod values;
pub(super) mod view;
