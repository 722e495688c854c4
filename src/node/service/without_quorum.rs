//! The writes that this node has run without a quorum: its own ops that are marked as ordered.
//!
//! Such a write is normal in a partition. It matters only if another side has written the same key. An op that is concurrent with a
//! write of this node always arrives here after that write. So the writer alone can find all such keys, by comparing the ordered
//! ops of other origins with its own:
//!
//! ```text
//! g1 <- g2 (id) <- g3 (cart)      the group's ops lack a1 and a2
//!   ^-- a1 (id) <- a2 (page)      this node wrote without a quorum: it reports `id` when g2 arrives
//! ```
//!
//! In two cases, the node can't tell whether the keys overlap: if it no longer remembers the keys of an own op that the other side
//! lacked (it remembers at most [`MAX_KEYS`] keys), or if the other side's writes arrive in a state transfer, which has no ops to
//! compare.

use std::collections::HashMap;
use std::hash::BuildHasher;

use causeway_protocol::causality::{Ancestry, Dot, NodeId, Origin, VersionVector, WallMs};
use causeway_protocol::format;
use causeway_protocol::format::group::reports::WritesWithoutQuorum;
use causeway_protocol::replica::{Op, OpRange, View};
use causeway_protocol::types::Key;
use causeway_storage::{BatchLimit, DiskStorage};

/// If the node has not written without a quorum for this long, its next such write counts as the start of a new incident, and
/// resets `first_written_ms` in [`WritesWithoutQuorum`].
const INCIDENT_GAP_MS: u64 = 60_000;
/// The most keys that the node remembers. They take about 4 MiB.
const MAX_KEYS: usize = 100_000;
/// At its start, the node reads at most this many of its own latest ops and bytes from the log, to find its writes without a
/// quorum.
const RECOVERY_LIMIT: BatchLimit = BatchLimit { ops: 4_096, bytes: 8 << 20 };

#[derive(Default)]
pub(crate) struct WithoutQuorumTracker {
    /// Statistics of the writes without a quorum; `None` if the node has made none since its start.
    pub(crate) counts: Option<WritesWithoutQuorum>,
    /// The last write without a quorum to each key, by the key's hash.
    keys: HashMap<u64, Dot>,
    /// This node's ops that may have run without a quorum, but whose keys are not in `keys`, for example because that map was full.
    forgotten: VersionVector,
    /// All of this node's ops that may have run without a quorum: those in `keys`, and those in `forgotten`.
    all: VersionVector,
    /// The number of writes without a quorum that have not *merged* yet. The writes merge when an op of the Raft group depends on
    /// all of them.
    unmerged: u64,
    /// An origin with an op that is known to depend on all of this node's writes without a quorum. Its later ops can't be
    /// concurrent with these writes, so [`Self::compare`] skips them.
    informed: Option<Origin>,
}

/// How an ordered op of another origin relates to this node's writes without a quorum.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Overlap<'a> {
    None,
    /// The op is the group's first op that depends on all of this node's writes without a quorum. The value is the number of these
    /// writes.
    Merged(u64),
    /// The op and this node have written these keys concurrently.
    Keys(Vec<&'a Key>),
    Unknown,
}

impl WithoutQuorumTracker {
    /// Reads the last ops of the node's previous process from the log, because a node can restart during a partition.
    pub(crate) fn recover(own: NodeId, view: &View, disk: &DiskStorage) -> Self {
        let mut tracker = Self::default();
        let mut ops = Vec::new();
        for last in view.vector.entries_of(own) {
            let read = last_ops(last, RECOVERY_LIMIT.ops as u64, view, disk);
            match last.counter - read.len() as u64 {
                0 => view.ancestry.parents(last.origin).iter().for_each(|parent| tracker.forgotten.raise(*parent)),
                unread => tracker.forgotten.raise(last.origin.dot(unread)),
            }
            ops.extend(read.into_iter().filter(|op| op.is_ordered));
        }
        tracker.all = tracker.forgotten.clone();
        ops.iter().for_each(|op| tracker.remember(op));
        if !ops.is_empty() {
            // Call `compare` with the group's last ops, so that the tracker notices if the group already depends on the recovered
            // writes. Ignore the keys that it returns: the previous process has already reported the keys that both sides wrote.
            for op in view.vector.entries_of(NodeId::GROUP).flat_map(|last| last_ops(last, 1, view, disk)) {
                tracker.compare(&op, &view.ancestry);
            }
        }
        tracker
    }

    /// Records a write without a quorum. Returns whether it is this node's first such write in the current partition, as far as the
    /// node can tell.
    pub(crate) fn record(&mut self, op: &Op, now: WallMs) -> bool {
        let is_first = self.unmerged == 0 || self.counts.is_none();
        let counts = self.counts.get_or_insert_default();
        if now.0.abs_diff(counts.last_written_ms) >= INCIDENT_GAP_MS {
            counts.first_written_ms = now.0;
        }
        counts.last_written_ms = now.0;
        counts.writes += 1;
        self.remember(op);
        is_first
    }

    fn remember(&mut self, op: &Op) {
        if self.unmerged == 0 {
            self.forget();
        }
        self.all.raise(op.dot);
        self.unmerged += 1;
        self.informed = None;
        for entry in &op.entries {
            self.keys.insert(self.keys.hasher().hash_one(&entry.key), op.dot);
            if self.keys.len() > MAX_KEYS {
                return self.forget();
            }
        }
    }

    fn forget(&mut self) {
        self.keys.clear();
        self.forgotten = self.all.clone();
    }

    /// Compares an ordered op from a peer or from the group with this node's writes without a quorum, to find keys that both have
    /// written concurrently.
    pub(crate) fn compare<'a>(&mut self, op: &'a Op, ancestry: &Ancestry) -> Overlap<'a> {
        if self.all.is_empty() || self.informed == Some(op.dot.origin) {
            return Overlap::None;
        }
        // The dependencies of an ordered op are the whole version vector of the node that wrote it.
        let of_writer: VersionVector = op.deps.iter().copied().chain([op.dot]).collect();
        if ancestry.includes(&of_writer, &self.all) {
            self.informed = Some(op.dot.origin);
            let has_merged = op.dot.origin.node == NodeId::GROUP && self.unmerged > 0;
            return if has_merged { Overlap::Merged(std::mem::take(&mut self.unmerged)) } else { Overlap::None };
        }
        let is_concurrent = |key: &&Key| {
            self.keys.get(&self.keys.hasher().hash_one(key)).is_some_and(|own| !ancestry.covers(&of_writer, *own))
        };
        let keys = Vec::from_iter(op.entries.iter().map(|entry| &entry.key).filter(is_concurrent));
        if !keys.is_empty() {
            Overlap::Keys(keys)
        } else if ancestry.includes(&of_writer, &self.forgotten) {
            Overlap::None
        } else {
            Overlap::Unknown
        }
    }

    /// Whether the other side of a partition may still send ordered ops that are concurrent with this node's writes without a
    /// quorum.
    pub(crate) fn awaits_other_side(&self, view: &View) -> bool {
        let is_stable = |dot| view.stable_ops.as_ref().is_some_and(|stable| stable.has(dot));
        self.unmerged > 0 && !self.all.entries().all(is_stable)
    }
}

/// Returns up to `count` ops that end with `last`. Returns fewer if they are large, and none if they can't be read.
fn last_ops(last: Dot, count: u64, view: &View, disk: &DiskStorage) -> Vec<Op> {
    let in_log = last.counter.saturating_sub(view.ancestry.covered_up_to(&view.log_start_vector, last.origin));
    let range = |count: u64| [OpRange { origin: last.origin, first: last.counter - count + 1, last: last.counter }];
    let mut counts = std::iter::successors(Some(count.min(in_log)), |count| Some(count / 2)).take_while(|it| *it > 0);
    let is_short = |bytes| bytes <= RECOVERY_LIMIT.bytes as u64;
    let fits = |count: &u64| disk.has_ops(&range(*count)) && disk.op_bytes(&range(*count)).is_ok_and(is_short);
    let stored = counts.find(fits).and_then(|count| disk.ops(&range(count), RECOVERY_LIMIT).ok()).unwrap_or_default();
    let ops: Result<Vec<Op>, _> = stored.iter().map(|op| format::op::decode(&op.bytes)).collect();
    ops.ok().filter(|ops| ops.last().is_some_and(|op| op.dot == last)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation};
    use causeway_protocol::types::Entry;

    use super::*;

    fn op(node: NodeId, counter: u64, deps: &[&Op], keys: impl IntoIterator<Item = usize>) -> Op {
        let entries = keys.into_iter().map(|key| Entry::new(key.to_string().into(), None, Vec::new())).collect();
        let plain = Op::new(Origin::new(node, Incarnation(1)).dot(counter), Hlc::default(), entries);
        Op { deps: deps.iter().map(|op| op.dot).collect(), is_ordered: true, ..plain }
    }

    #[test]
    fn only_concurrent_writes_of_one_key_overlap() {
        let mut tracker = WithoutQuorumTracker::default();
        let ancestry = Ancestry::new();
        let first = op(NodeId(2), 1, &[], [1]);
        let second = op(NodeId(2), 2, &[], [2]);
        assert!(tracker.record(&first, WallMs(1)));
        assert!(!tracker.record(&second, WallMs(2)));

        assert_eq!(tracker.compare(&op(NodeId::GROUP, 1, &[], [3]), &ancestry), Overlap::None);
        let both = op(NodeId::GROUP, 2, &[&first], [1, 2]);
        assert_eq!(tracker.compare(&both, &ancestry), Overlap::Keys(vec![&"2".into()]));
        assert_eq!(tracker.compare(&op(NodeId::GROUP, 3, &[&second], [2]), &ancestry), Overlap::Merged(2));

        assert!(tracker.record(&op(NodeId(2), 3, &[], [4]), WallMs(3)));
        assert_eq!(tracker.compare(&op(NodeId::GROUP, 4, &[&second], [2]), &ancestry), Overlap::None);
        assert_eq!(tracker.compare(&op(NodeId(1), 1, &[], [2]), &ancestry), Overlap::Unknown);
    }

    #[test]
    fn overlap_is_unknown_beyond_the_limit_of_keys() {
        let other = op(NodeId::GROUP, 1, &[], [0]);
        for (keys, overlap) in [(MAX_KEYS, Overlap::None), (MAX_KEYS + 1, Overlap::Unknown)] {
            let mut tracker = WithoutQuorumTracker::default();
            tracker.record(&op(NodeId(2), 1, &[], 1..=keys), WallMs(1));
            assert_eq!(tracker.compare(&other, &Ancestry::new()), overlap);
        }
    }
}
