//! Notes double pops, lost updates, writes apart and concurrent ordered writes as incidents, and logs their keys. A program with
//! many keys must not flood the log.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use causeway_protocol::causality::{Dot, NodeId, Origin};
use causeway_protocol::replica::Op;
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::{database_of, name_of};

use super::{FindingKind, Incidents};

/// The most keys that the log names: for double pops and for lost updates since the start, and for ordered writes in one [`PERIOD`].
const MAX_KEYS: usize = 100;
const PERIOD: Duration = Duration::from_secs(60);
/// The end of the year 9999. RFC 3339 has no later times.
const LAST_MS: u64 = 253_402_300_799_999;

pub(super) struct KeyWarnings {
    incidents: Arc<Incidents>,
    double_pop_keys: BTreeSet<Key>,
    lost_update_keys: BTreeSet<Key>,
    period_began: Option<Instant>,
    /// The keys of ordered writes that were logged in this period, each with its writer.
    ordered_keys: BTreeSet<(Origin, Key)>,
}

impl KeyWarnings {
    pub(super) fn new(incidents: Arc<Incidents>) -> Self {
        Self {
            incidents,
            double_pop_keys: BTreeSet::new(),
            lost_update_keys: BTreeSet::new(),
            period_began: None,
            ordered_keys: BTreeSet::new(),
        }
    }

    pub(super) fn double_pop(&mut self, key: &Key) {
        self.incidents.note(
            FindingKind::DoublePops,
            "consumers got elements that another node gave out, too",
            Some(key),
            1,
        );
        if self.double_pop_keys.len() < MAX_KEYS && self.double_pop_keys.insert(key.clone()) {
            tracing::warn!(
                key = &**key,
                "consumers at this node and at a peer got the same element: keep queues in an ordered database \
                 (CAUSEWAY_REDIS_ORDERED, docs/redis/ordered.md)"
            );
        }
    }

    pub(super) fn lost_update(&mut self, key: &Key) {
        self.incidents.note(
            FindingKind::LostUpdates,
            "updates were lost, because two nodes changed a key at once",
            Some(key),
            1,
        );
        if self.lost_update_keys.len() < MAX_KEYS && self.lost_update_keys.insert(key.clone()) {
            tracing::warn!(
                key = &*String::from_utf8_lossy(&name_of(key)),
                database = database_of(key),
                "an update was lost, because two nodes changed this key at once: write it at one node, or keep it in an \
                 ordered database (CAUSEWAY_REDIS_ORDERED, docs/redis/ordered.md)"
            );
        }
    }

    pub(super) fn apart_write(&mut self, op: &Op) {
        self.note_op(FindingKind::WroteApart, "ordered writes have run without a majority", op);
        self.ordered_write(
            op,
            "this node has written apart",
            format_args!("the write merges when the node has a primary again"),
        );
    }

    pub(super) fn concurrent_ordered_write(&mut self, op: &Op, concurrent_with: Dot) {
        self.note_op(FindingKind::ConcurrentOrderedWrites, "the writes of two primaries have met", op);
        let writer = writer_of(op.dot);
        let other = writer_of(concurrent_with);
        self.ordered_write(
            op,
            "two primaries have written",
            format_args!("{writer} wrote this key without an ordered write of {other}"),
        );
    }

    fn note_op(&self, kind: FindingKind, text: &str, op: &Op) {
        for entry in &op.entries {
            self.incidents.note(kind, text, Some(&entry.key), 1);
        }
    }

    fn ordered_write(&mut self, op: &Op, headline: &str, detail: fmt::Arguments<'_>) {
        if self.period_began.is_none_or(|began| began.elapsed() >= PERIOD) {
            self.period_began = Some(Instant::now());
            self.ordered_keys.clear();
        }
        for entry in &op.entries {
            if self.ordered_keys.len() == MAX_KEYS {
                return;
            }
            if !self.ordered_keys.insert((op.dot.origin, entry.key.clone())) {
                continue;
            }
            tracing::warn!(
                key = &*String::from_utf8_lossy(&name_of(&entry.key)),
                database = database_of(&entry.key),
                written = %humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(op.hlc.wall().0.min(LAST_MS))),
                dot = %op.dot,
                "{headline}: {detail}",
            );
            if self.ordered_keys.len() == MAX_KEYS {
                tracing::warn!("{headline}: the log names no more than {MAX_KEYS} keys a minute");
            }
        }
    }
}

fn writer_of(dot: Dot) -> String {
    if dot.origin.node == NodeId::GROUP { "the majority".to_owned() } else { format!("node {}", dot.origin.node) }
}

pub(super) fn warn_of_resets(key: &str) {
    tracing::warn!(
        key,
        "a delete took more incremented elements than one write can name: concurrent increments of the rest may bring back earlier ones"
    );
}
