//! Chooses the path of each call to another node: direct, or through one peer that *relays* it.
//!
//! A relay forwards the call once, and returns the response. So a relayed call is like a direct one: it arrives at most once, and
//! its caller may not learn whether it has arrived. Raft and the forwarding of writes to the primary need no stronger guarantee,
//! and know nothing of relays.
//!
//! A call takes the direct path if the target answers the requests for its [status report](crate::reports), which this node sends
//! regularly. After a failure, the next calls avoid that path, because a link can carry small reports and still lose large packets.

use std::collections::BTreeMap;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use tokio::time::Instant;

/// How long calls avoid a path after it has failed. Each new try of a path that is still broken delays writes until the call times
/// out.
pub(crate) const AVOIDED_FOR: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallPath {
    Direct,
    Through(NodeId),
}

/// When a call last failed, by its target and its path.
#[derive(Default)]
pub(crate) struct FailedPaths(BTreeMap<(NodeId, CallPath), Instant>);

impl FailedPaths {
    /// Returns the first of `paths` that has not failed within [`AVOIDED_FOR`], or else the one whose failure is the oldest.
    pub(crate) fn choose(&self, target: NodeId, paths: impl Iterator<Item = CallPath>) -> CallPath {
        let last_failure = |path: &CallPath| self.0.get(&(target, *path)).filter(|at| at.elapsed() < AVOIDED_FOR);
        paths.min_by_key(last_failure).unwrap_or(CallPath::Direct)
    }

    pub(crate) fn record(&mut self, target: NodeId, path: CallPath) {
        self.0.retain(|_, at| at.elapsed() < AVOIDED_FOR);
        self.0.insert((target, path), Instant::now());
    }

    pub(crate) fn forget(&mut self, target: NodeId, path: CallPath) {
        self.0.remove(&(target, path));
    }
}
