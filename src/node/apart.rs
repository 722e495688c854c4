//! Counts the writes that this node has run apart. They are its own ops with the mark of an ordered write.

use std::sync::Arc;

use causeway_protocol::format::group::reports::ApartWrites;
use causeway_protocol::replica::Visible;
use parking_lot::Mutex;

/// An incident ends when the node has not written apart for so long.
const INCIDENT_GAP_MS: u64 = 60_000;

pub(super) struct ApartCounter {
    pub(super) writes: Arc<Mutex<Option<ApartWrites>>>,
}

impl ApartCounter {
    /// Counts the op if this node wrote it apart, and returns whether it did.
    pub(super) fn note(&self, visible: &Visible) -> bool {
        if !visible.op.is_ordered || visible.from.is_some() {
            return false;
        }
        let mut counted = self.writes.lock();
        let now_ms = visible.received.0;
        let apart = counted.get_or_insert_default();
        if now_ms.abs_diff(apart.last_written_ms) >= INCIDENT_GAP_MS {
            apart.first_written_ms = now_ms;
        }
        apart.last_written_ms = now_ms;
        apart.writes += 1;
        true
    }
}
