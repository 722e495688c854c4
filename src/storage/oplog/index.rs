//! The in-memory index of the op log. The index is sparse: it has an *anchor* for the first op of each origin in each block of a
//! segment. So finding an op or a position reads at most about one block. A log of 1 GiB with three origins needs about 2 MB.

use std::collections::BTreeMap;

use causeway_protocol::causality::{Dot, Origin, VersionVector};
use causeway_protocol::replica::OpRange;

use crate::{LogSize, StorageError};

/// The index divides each segment into blocks of this size, and has at most one [`Anchor`] for each origin in each block. Larger
/// blocks make the index smaller, but lengthen the scan from an anchor to an op.
const BLOCK_BYTES: u64 = 64 << 10;

/// A location in the log's files. Locations sort in the same order as the positions of their ops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogPlace {
    /// The segment, by the position of its first op.
    pub(super) segment: u64,
    pub(super) offset: u64,
}

/// An entry of the index: one op of an origin, and its location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Anchor {
    pub(super) counter: u64,
    pub(super) position: u64,
    pub(super) place: LogPlace,
    /// The total size of the origin's earlier ops in the log.
    pub(super) before: u64,
}

/// The index of one origin. The log has all ops of the origin from that of the first [`Anchor`] up to `last`, without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OriginIndex {
    pub(super) anchors: Vec<Anchor>,
    /// The counter of the last op.
    pub(super) last: u64,
    pub(super) bytes: u64,
}

/// The index of all origins that have ops in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogIndex {
    pub(super) origins: BTreeMap<Origin, OriginIndex>,
    leap: Option<StateLeap>,
}

/// The point in the log at which a state transfer installed another node's state. The log never had the ops that came with that
/// state, so an origin may have a gap here. The origin's ops before the gap are then useless, and count as dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StateLeap {
    /// The first segment after the state transfer, identified by the position of its first op.
    segment: u64,
    /// The version vector of the state that the state transfer has installed.
    vector: VersionVector,
}

impl LogIndex {
    /// Records that a state transfer has installed a state with the version vector `vector` just before the segment `segment`.
    pub(super) fn leap(&mut self, segment: u64, vector: VersionVector) {
        self.leap = Some(StateLeap { segment, vector });
    }

    /// Adds an op of size `bytes` at the end of the index.
    pub(super) fn record(&mut self, dot: Dot, position: u64, place: LogPlace, bytes: u64) -> Result<(), StorageError> {
        let of_origin = self.continued_by(dot, place.segment)?;
        let is_same_block = |anchor: &Anchor| {
            anchor.place.segment == place.segment && anchor.place.offset / BLOCK_BYTES == place.offset / BLOCK_BYTES
        };
        if !of_origin.anchors.last().is_some_and(is_same_block) {
            of_origin.anchors.push(Anchor { counter: dot.counter, position, place, before: of_origin.bytes });
        }
        of_origin.last = dot.counter;
        of_origin.bytes += bytes;
        Ok(())
    }

    /// Adds the index of the next segment.
    pub(super) fn extend(&mut self, segment: LogIndex) -> Result<(), StorageError> {
        for (origin, added) in segment.origins {
            let Some(first) = added.anchors.first() else { continue };
            let known = self.continued_by(origin.dot(first.counter), first.place.segment)?;
            let base = known.bytes;
            known.anchors.extend(added.anchors.iter().map(|anchor| Anchor { before: base + anchor.before, ..*anchor }));
            (known.last, known.bytes) = (added.last, base + added.bytes);
        }
        Ok(())
    }

    /// Returns the [`OriginIndex`] to which the caller must add the op `dot`. If a state transfer has left a gap between the origin's
    /// last op in the log and this one, first clears that index, because it may cover only consecutive ops.
    fn continued_by(&mut self, dot: Dot, segment: u64) -> Result<&mut OriginIndex, StorageError> {
        let known = self.origins.entry(dot.origin).or_default();
        if !known.anchors.is_empty() && goes_on(self.leap.as_ref(), known, dot, segment)? {
            *known = OriginIndex::default();
        }
        Ok(known)
    }

    /// Returns a copy of the index that covers only `segment`, which must be the last segment.
    pub(super) fn of_last_segment(&self, segment: u64) -> LogIndex {
        let of_segment = |(origin, all): (&Origin, &OriginIndex)| {
            let from = all.anchors.partition_point(|anchor| anchor.place.segment < segment);
            let base = all.anchors.get(from)?.before;
            let anchors = all.anchors[from..].iter().map(|anchor| Anchor { before: anchor.before - base, ..*anchor });
            Some((*origin, OriginIndex { anchors: anchors.collect(), last: all.last, bytes: all.bytes - base }))
        };
        Self { origins: self.origins.iter().filter_map(of_segment).collect(), leap: None }
    }

    /// Removes the index entries of all segments before `segment`.
    pub(super) fn forget_before(&mut self, segment: u64) {
        self.origins.retain(|_, of_origin| {
            let gone = of_origin.anchors.partition_point(|anchor| anchor.place.segment < segment);
            of_origin.anchors.drain(..gone);
            let Some(base) = of_origin.anchors.first().map(|anchor| anchor.before) else { return false };
            of_origin.anchors.iter_mut().for_each(|anchor| anchor.before -= base);
            of_origin.bytes -= base;
            true
        });
    }

    /// Clips a range to the ops that the log has.
    pub(super) fn clip(&self, range: &OpRange) -> Option<OpRange> {
        let of_origin = self.origins.get(&range.origin)?;
        let first = of_origin.anchors.first()?.counter.max(range.first);
        let last = of_origin.last.min(range.last);
        (first <= last).then_some(OpRange { first, last, ..*range })
    }

    /// Returns the index entry at which a scan for the op `dot` must begin.
    pub(super) fn anchor(&self, dot: Dot) -> Option<Anchor> {
        let anchors = &self.origins.get(&dot.origin)?.anchors;
        let behind = anchors.partition_point(|anchor| anchor.counter <= dot.counter);
        anchors.get(behind.checked_sub(1)?).copied()
    }

    /// The last index entry at or before a position.
    pub(super) fn anchor_before(&self, position: u64) -> Option<Anchor> {
        let of_origin = |of_origin: &OriginIndex| {
            let behind = of_origin.anchors.partition_point(|anchor| anchor.position <= position);
            of_origin.anchors.get(behind.checked_sub(1)?).copied()
        };
        self.origins.values().filter_map(of_origin).max_by_key(|anchor| anchor.position)
    }

    pub(super) fn size(&self) -> LogSize {
        let all = self.origins.values().filter_map(|all| Some((all.anchors.first()?.counter, all)));
        all.fold(LogSize::default(), |LogSize { ops, bytes }, (first, all)| LogSize {
            ops: ops + (all.last + 1 - first),
            bytes: bytes + all.bytes,
        })
    }

    /// The last op of every origin.
    pub(super) fn ends(&self) -> impl Iterator<Item = Dot> {
        self.origins.iter().map(|(origin, of_origin)| origin.dot(of_origin.last))
    }
}

/// Checks that the op `dot` may come next for its origin. Returns `false` if it directly follows the origin's last op in the log.
/// Returns `true` if a gap lies between the two ops, and the state transfer `leap` explains that gap. Fails in any other case.
fn goes_on(leap: Option<&StateLeap>, known: &OriginIndex, dot: Dot, segment: u64) -> Result<bool, StorageError> {
    let last = known.last;
    if dot.counter == last + 1 {
        return Ok(false);
    }
    if dot.counter <= last {
        let problem = "the log has it after a later op of the same origin";
        return Err(StorageError::damaged(format!("op {dot}"), problem));
    }
    let is_between = |leap: &&StateLeap| {
        leap.segment <= segment && known.anchors.last().is_some_and(|anchor| anchor.place.segment < leap.segment)
    };
    // A state transfer explains the gap if its version vector ends with the op just before this one. The vector may also lack the
    // origin altogether (a counter of 0), because a version vector omits a node's earlier incarnations once a later one implies their
    // ops.
    let goes_on = |leap: &StateLeap| [0, dot.counter - 1].contains(&leap.vector.get(dot.origin));
    if leap.filter(is_between).is_some_and(goes_on) { Ok(true) } else { Err(missing(dot.origin.dot(last + 1))) }
}

/// The error for an op that is missing between others.
pub(super) fn missing(dot: Dot) -> StorageError {
    StorageError::damaged(format!("op {dot}"), "it is missing from the log")
}
