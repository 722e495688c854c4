//! The *tail*: the newest ops of the log, kept in memory so that peers and watching clients get them without a read from disk.

use std::collections::{BTreeMap, VecDeque};

use causeway_protocol::causality::{Dot, Origin};
use causeway_protocol::replica::OpRange;

use crate::StoredOp;

/// The memory that an op takes besides its bytes.
const OP_BYTES: usize = 120;

fn memory_of(op: &StoredOp) -> usize {
    OP_BYTES + op.bytes.len() + size_of_val(op.notes.as_slice())
}

#[derive(Debug)]
pub(super) struct LogTail {
    /// The ops in order of their positions, without a gap.
    ops: VecDeque<StoredOp>,
    /// An index for each origin that has ops in the tail.
    origins: BTreeMap<Origin, OriginTail>,
    bytes: usize,
    max_bytes: usize,
}

/// The ops of one origin in the tail, which have consecutive counters.
#[derive(Debug)]
struct OriginTail {
    /// The counter of the origin's first op in the tail.
    first: u64,
    /// The log positions of the origin's ops.
    positions: VecDeque<u64>,
}

impl LogTail {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { ops: VecDeque::new(), origins: BTreeMap::new(), bytes: 0, max_bytes }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max_bytes);
    }

    pub(super) fn push(&mut self, op: StoredOp) {
        self.bytes += memory_of(&op);
        let new = || OriginTail { first: op.dot.counter, positions: VecDeque::new() };
        self.origins.entry(op.dot.origin).or_insert_with(new).positions.push_back(op.position);
        self.ops.push_back(op);
        while self.bytes > self.max_bytes {
            let Some(oldest) = self.ops.pop_front() else { return };
            self.bytes -= memory_of(&oldest);
            let Some(of_origin) = self.origins.get_mut(&oldest.dot.origin) else { return };
            of_origin.positions.pop_front();
            of_origin.first += 1;
            if of_origin.positions.is_empty() {
                self.origins.remove(&oldest.dot.origin);
            }
        }
    }

    pub(super) fn get(&self, dot: Dot) -> Option<&StoredOp> {
        let of_origin = self.origins.get(&dot.origin)?;
        let index = usize::try_from(dot.counter.checked_sub(of_origin.first)?).ok()?;
        self.ops.get(self.index(*of_origin.positions.get(index)?)?)
    }

    /// Whether the tail (the log's newest ops, in memory) has all ops of these ranges that the log has.
    pub(super) fn has(&self, ranges: &[OpRange]) -> bool {
        ranges.iter().all(|range| self.get(range.origin.dot(range.first)).is_some())
    }

    /// Returns the ops from `position` onwards. Returns `None` if the tail does not have the op at that position.
    pub(super) fn from(&self, position: u64) -> Option<impl Iterator<Item = &StoredOp>> {
        let index = self.index(position).filter(|index| *index < self.ops.len())?;
        Some(self.ops.range(index..))
    }

    fn index(&self, position: u64) -> Option<usize> {
        usize::try_from(position.checked_sub(self.ops.front()?.position)?).ok()
    }
}
