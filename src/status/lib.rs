//! What a node tells people about itself and its cluster: node reports, findings, receipts and latencies.
//!
//! The [`Recorder`] observes the node, and keeps its recent events. The [`Inspector`] combines these with the node's current state
//! and with the reports of its peers. `http`, `redis`, `replication` and `observability` share one inspector.
//!
//! Promise: no read or write of a key waits for this crate. It must not know HTTP, sockets or telemetry.

mod availability;
mod findings;
mod inspector;
mod peer_reports;
mod recorder;
mod timings;

pub use availability::Availability;
pub use findings::{
    ConflictWalk, EndedFinding, Finding, FindingKind, Incidents, OngoingFinding, PastEvents, PrimaryChange,
    SHARDS_SETTING, Severity,
};
pub use inspector::{Inspector, NodeStatus, ProcessUsage};
pub use peer_reports::{PeerReport, PendingReport, REPORT_TIMEOUT};
pub use recorder::{Recorder, StatusOptions};
pub use timings::STEP_MS;
