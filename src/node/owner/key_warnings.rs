//! Reports duplicate deliveries, lost updates and concurrent ordered writes as *incidents* (faults that are single events), and
//! logs their counts. No line names a key, because a key can be a secret, such as a session id. Only findings name keys, to clients
//! whose tokens may read them.

use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{View, Visible};
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::database_of;
use causeway_util::throttle::Throttle;
use parking_lot::Mutex;

use crate::observer::{NodeIncident, Observer};
use crate::service::without_quorum::{Overlap, WithoutQuorumTracker};

/// The least time between two log lines about one kind of event.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

struct EventCount {
    since_start: u64,
    lines: Throttle,
}

impl EventCount {
    fn new() -> Self {
        Self { since_start: 0, lines: Throttle::new(LOG_INTERVAL) }
    }

    /// Counts an event. Returns the count if a log line is due.
    fn add(&mut self) -> Option<u64> {
        self.since_start += 1;
        self.lines.allows().then_some(self.since_start)
    }
}

pub(crate) struct KeyWarnings {
    observer: Arc<dyn Observer>,
    without_quorum: Arc<Mutex<WithoutQuorumTracker>>,
    duplicate_deliveries: EventCount,
    lost_updates: EventCount,
    writes_without_quorum: EventCount,
    concurrent_writes: EventCount,
}

impl KeyWarnings {
    pub(crate) fn new(observer: Arc<dyn Observer>, without_quorum: Arc<Mutex<WithoutQuorumTracker>>) -> Self {
        Self {
            observer,
            without_quorum,
            duplicate_deliveries: EventCount::new(),
            lost_updates: EventCount::new(),
            writes_without_quorum: EventCount::new(),
            concurrent_writes: EventCount::new(),
        }
    }

    pub(crate) fn duplicate_delivery(&mut self, key: &Key) {
        self.observer.incident(NodeIncident::DuplicateDelivery(key));
        if let Some(count) = self.duplicate_deliveries.add() {
            tracing::warn!(
                count,
                database = database_of(key),
                "duplicate delivery: consumers at this node and at a peer got the same element; see the finding 'double-pops'"
            );
        }
    }

    pub(crate) fn lost_update(&mut self, key: &Key) {
        self.observer.incident(NodeIncident::LostUpdate(key));
        if let Some(count) = self.lost_updates.add() {
            tracing::warn!(
                count,
                database = database_of(key),
                "an update was lost, because two nodes changed a key at once: see the finding 'lost-updates'"
            );
        }
    }

    /// If this node wrote the ordered op itself, records it as a write without a quorum. Otherwise compares the op with those
    /// writes, and reports concurrent writes to the same keys.
    pub(crate) fn ordered_op(&mut self, visible: &Visible, view: &View) {
        let op = &*visible.op;
        if visible.from.is_none() {
            if self.without_quorum.lock().record(op, visible.received) {
                self.writes_without_quorum.lines.reset();
            }
            if let Some(count) = self.writes_without_quorum.add() {
                tracing::info!(
                    count,
                    "this node has written without a quorum: the writes merge when it has a primary again"
                );
            }
            return;
        }
        // Two ops of the Raft group are concurrent only if two primaries have each had a quorum. A partition alone can't cause
        // that, so it is a fault even if the ops write different keys.
        let other_writer = visible.concurrent_with.map(|dot| dot.origin.node);
        if op.dot.origin.node == NodeId::GROUP && other_writer == Some(NodeId::GROUP) {
            let keys = op.entries.iter().map(|entry| &entry.key);
            self.concurrent_write("two primaries have written, each with a quorum", keys);
        }
        let overlap = self.without_quorum.lock().compare(op, &view.ancestry);
        match overlap {
            Overlap::None => {}
            Overlap::Merged(count) => {
                tracing::info!(count, "the writes that this node accepted without a quorum have merged")
            }
            Overlap::Keys(keys) => self.concurrent_write("both sides of a partition have written the same keys", keys),
            Overlap::Unknown => self.observer.incident(NodeIncident::UnknownOverlap),
        }
    }

    /// Call this after an incoming state transfer. Reports [`NodeIncident::UnknownOverlap`] if the transfer may contain writes that
    /// are concurrent with this node's writes without a quorum. A transfer carries keys and no ops, so the node can't check whether
    /// both sides wrote the same keys. `before` is the view from before the transfer was installed.
    pub(crate) fn state_transfer(&self, before: &View) {
        if self.without_quorum.lock().awaits_other_side(before) {
            self.observer.incident(NodeIncident::UnknownOverlap);
        }
    }

    fn concurrent_write<'a>(&mut self, cause: &'static str, keys: impl IntoIterator<Item = &'a Key>) {
        for key in keys {
            self.observer.incident(NodeIncident::ConcurrentOrderedWrite { key, cause });
            if let Some(count) = self.concurrent_writes.add() {
                tracing::warn!(
                    count,
                    database = database_of(key),
                    "{cause}: see the finding 'concurrent-ordered-writes'"
                );
            }
        }
    }
}

pub(crate) fn warn_of_resets(key: &str) {
    tracing::warn!(
        database = database_of(key),
        "a delete took more incremented elements than one write can name: concurrent increments of the rest may bring back earlier ones"
    );
}
