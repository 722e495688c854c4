//! Notices that two primaries have written to ordered databases.
//!
//! In normal operation, the writer of each [ordered op](Op::is_ordered) has all earlier ordered ops, also across a handover. So a
//! node counts each ordered op whose writer lacked an ordered op that is already visible at this node:
//!
//! ```text
//! a1 <- a2             node b was partitioned, and wrote without a quorum
//!   ^-- b1 <- b2       node b counts a2, and the other side counts b1 and b2
//! ```
//!
//! An ordered op names its writer's whole version vector, so the count has no false alarms. But the count can be too low. A node
//! does not count the ops that it found on its disk, or got in a state transfer. Nor does it compare later ops with them, except
//! for the ops of the consensus group, which it recognizes in its version vector.
//!
//! The two ops need not share a key. An op that was written without a quorum does not count if it arrives before any other side has
//! written. The writes of a node whose group state is `unordered` never count, because they are not ordered ops.

use std::collections::BTreeSet;

use super::effect::{MonoMs, Now};
use super::op::Op;
use crate::causality::{Ancestry, Dot, NodeId, VersionVector, WallMs};

/// An *incident* is a period in which two primaries write. It ends when the node has found no concurrent ordered op for this long.
const INCIDENT_GAP_MS: u64 = 60_000;

/// The report of two primaries names at most `MAX_KEYS` keys as examples, each of at most `MAX_KEY_BYTES`, because each node report
/// carries them.
const MAX_KEYS: usize = 5;
const MAX_KEY_BYTES: usize = 1 << 10;

/// The concurrent ordered ops that a node has counted. All fields but the first describe the latest *incident*: a series of such
/// ops without a pause of `INCIDENT_GAP_MS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TwoPrimaries {
    /// The number of concurrent ordered ops that the node has counted since its start.
    pub writes: u64,
    /// The nodes that wrote the concurrent ops, on any side of the partition. The id of the consensus group is left out.
    pub nodes: BTreeSet<NodeId>,
    /// A few examples: the first keys that the concurrent ops wrote, as the store names them.
    pub keys: Vec<String>,
    /// When the first and the last of the counted ops were written, by their writers' clocks.
    pub first_written: WallMs,
    pub last_written: WallMs,
    /// When this node last detected a concurrent ordered op.
    pub noticed: WallMs,
}

#[derive(Debug, Default)]
pub(super) struct OrderedOps {
    /// The latest visible ordered ops: those on which no other ordered op depends. Each other visible ordered op is a dependency of
    /// one of these, so it is enough to check that a writer had these ops.
    frontier: Vec<Dot>,
    last_counted: MonoMs,
    pub(super) two_primaries: Option<TwoPrimaries>,
}

impl OrderedOps {
    /// Records an op that becomes visible. If it is an ordered op whose writer lacked another visible ordered op, counts it and
    /// returns that other op.
    pub(super) fn record(&mut self, now: Now, op: &Op, visible: &VersionVector, ancestry: &Ancestry) -> Option<Dot> {
        if !op.is_ordered {
            return None;
        }
        for of_group in visible.entries_of(NodeId::GROUP).filter(|last| last.origin != op.dot.origin) {
            if !self.frontier.contains(&of_group) {
                self.frontier.push(of_group);
            }
        }
        self.frontier.retain(|earlier| earlier.origin != op.dot.origin);
        if !self.frontier.is_empty() {
            let of_writer: VersionVector = op.deps.iter().copied().chain([op.dot]).collect();
            self.frontier.retain(|earlier| !ancestry.covers(&of_writer, *earlier));
        }
        let lacked = self.frontier.last().copied();
        self.frontier.push(op.dot);
        if lacked.is_some() {
            self.count(now, op);
        }
        lacked
    }

    fn count(&mut self, now: Now, op: &Op) {
        let nodes = self.frontier.iter().map(|dot| dot.origin.node).filter(|node| *node != NodeId::GROUP).collect();
        let written = op.hlc.wall();
        let mut new = TwoPrimaries {
            writes: 1,
            nodes,
            keys: Vec::new(),
            first_written: written,
            last_written: written,
            noticed: now.wall,
        };
        if let Some(old) = self.two_primaries.take() {
            new.writes += old.writes;
            if now.mono.since(self.last_counted) < INCIDENT_GAP_MS {
                new.nodes.extend(old.nodes);
                new.keys = old.keys;
                new.first_written = old.first_written.min(written);
                new.last_written = old.last_written.max(written);
            }
        }
        for key in op.entries.iter().map(|entry| &*entry.key).filter(|key| key.len() <= MAX_KEY_BYTES) {
            if new.keys.len() < MAX_KEYS && !new.keys.iter().any(|named| named == key) {
                new.keys.push(key.to_owned());
            }
        }
        self.two_primaries = Some(new);
        self.last_counted = now.mono;
    }
}
