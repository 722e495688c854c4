//! Detects a primary that can't make progress. Raft does not detect this, because its heartbeats need neither the disk nor large
//! packets.
//!
//! A node is *sick* if a write to its journal takes too long, or if a quorum acknowledges its heartbeats but not the entry that it
//! has proposed. A sick node *rests*: it transfers the leadership, sends no heartbeats, and does not campaign. If the disk was the
//! cause, the node stops resting as soon as the disk works again. Nodes on one host share a disk and may all rest at once, so a
//! longer rest would leave the group without a primary.
//!
//! A long script or a long wait for the store does not make a node sick. But the store may be waiting for a hung disk, so the
//! watchdog probes the disk with a write to the journal.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::CALL_TIMEOUT;
use crate::journal::Journal;

/// How long a node stays out of elections after its entry was not committed in time. This is long enough for the other voters to
/// elect a primary.
pub(crate) const REST: Duration = Duration::from_secs(3);
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// The lowest bandwidth that a working link is assumed to have. The timeout for a commit grows with the entry's size at this rate.
const LINK_BYTES_PER_SECOND: f64 = (256 << 10) as f64;

#[derive(Default)]
pub(crate) struct Watchdog(Mutex<WatchdogState>);

#[derive(Default)]
struct WatchdogState {
    /// When the proposer began its current round.
    round_began: Option<Instant>,
    /// Since when the primary has waited for its oldest uncommitted entry, and the timeout for the commit.
    proposed: Option<(Instant, Duration)>,
    rests_until: Option<Instant>,
    has_sick_disk: bool,
    /// Whether this node has tried to transfer the leadership, but is still the primary after the transfer's timeout.
    is_deposed: bool,
}

/// A guard for one round of the proposer, in which it computes an entry, or waits for one to be applied. Dropping the guard ends the round.
pub(crate) struct WatchedRound<'a>(&'a Watchdog);

impl Drop for WatchedRound<'_> {
    fn drop(&mut self) {
        self.0.0.lock().round_began = None;
    }
}

impl Watchdog {
    pub(crate) fn begin_round(&self) -> WatchedRound<'_> {
        self.0.lock().round_began = Some(Instant::now());
        WatchedRound(self)
    }

    pub(crate) fn record_proposed(&self, bytes: usize) {
        let limit = CALL_TIMEOUT + Duration::from_secs_f64(bytes as f64 / LINK_BYTES_PER_SECOND);
        self.0.lock().proposed = Some((Instant::now(), limit));
    }

    pub(crate) fn record_committed(&self) {
        self.0.lock().proposed = None;
    }

    pub(crate) fn is_resting(&self) -> bool {
        let state = self.0.lock();
        state.has_sick_disk || state.rests_until.is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn set_deposed(&self, is_deposed: bool) {
        self.0.lock().is_deposed = is_deposed;
    }

    /// Whether this node must send no heartbeats or entries to its followers, so that they can elect another primary.
    pub(crate) fn is_silent(&self) -> bool {
        self.is_resting() || self.0.lock().is_deposed
    }

    /// Checks whether this node is sick: its disk fails or hangs, or its entry was not committed in time. If so, returns the
    /// reason, and makes the node rest (send no heartbeats, and not campaign). There is one exception: after a commit timeout, the
    /// node does not rest if the other voters have no quorum without it. It then only gives up its current term.
    pub(crate) fn check(
        &self,
        journal: &Journal,
        is_read_only: bool,
        has_majority: bool,
        has_other_majority: bool,
    ) -> Option<&'static str> {
        let mut state = self.0.lock();
        let now = Instant::now();
        if state.round_began.is_some_and(|began| now - began >= PROBE_AFTER) {
            journal.probe();
        }
        state.has_sick_disk = is_read_only || journal.is_hung();
        if let Some((since, _)) = state.proposed.as_mut().filter(|_| !has_majority) {
            *since = now;
        }
        if state.has_sick_disk {
            return Some("its disk accepts no writes");
        }
        state.proposed.take_if(|(since, limit)| now - *since > *limit)?;
        state.rests_until = has_other_majority.then_some(now + REST);
        Some("a quorum responds to it, but does not accept its writes")
    }
}
