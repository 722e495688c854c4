//! The delivery buffer: ops that arrived before an op that they depend on.
//!
//! The buffer is bounded and volatile. Its ops were not acknowledged, so losing them is safe. A full buffer rejects new ops and
//! keeps the old ones.
//!
//! Each op waits for one missing dot at a time. When the op of that dot is staged, the replica examines the op again.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::effect::Now;
use super::op::Op;
use crate::causality::{Dot, NodeId};

#[derive(Clone, Debug)]
pub(super) struct ReceivedOp {
    pub(super) op: Arc<Op>,
    pub(super) from: NodeId,
    pub(super) at: Now,
}

#[derive(Debug)]
pub(super) struct DeliveryBuffer {
    /// The buffered ops, each with the missing dot that it waits for.
    waiting: BTreeMap<Dot, (ReceivedOp, Dot)>,
    /// Missing dot → the ops that wait for it.
    blocked: BTreeMap<Dot, Vec<Dot>>,
    bytes: usize,
    max_ops: usize,
    max_bytes: usize,
    /// Whether an op was rejected since the buffer was last half empty. Only `insert` updates this. Taking ops out does not clear
    /// it, because the caller may put them back.
    refused: bool,
}

/// The op does not fit into the buffer. Nothing changed.
#[derive(Debug)]
pub(super) struct BufferFull;

impl DeliveryBuffer {
    pub(super) fn new(max_ops: usize, max_bytes: usize) -> Self {
        Self { waiting: BTreeMap::new(), blocked: BTreeMap::new(), bytes: 0, max_ops, max_bytes, refused: false }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether an op was rejected and the buffer is still more than half full. This is more stable than the free capacity, which
    /// changes with every op.
    pub(super) fn is_full(&self) -> bool {
        self.refused && self.is_over_half_full()
    }

    pub(super) fn contains(&self, dot: Dot) -> bool {
        self.waiting.contains_key(&dot)
    }

    /// Iterates over the buffered ops that follow `dot` at its origin, up to the first gap.
    pub(super) fn following(&self, dot: Dot) -> impl Iterator<Item = &Op> + Clone {
        (dot.counter + 1..).map_while(move |counter| Some(&*self.waiting.get(&dot.origin.dot(counter))?.0.op))
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = Dot> + '_ {
        self.blocked.keys().copied()
    }

    /// Follows the chain of waiting ops from `dot`, and returns the first dot that is not in the buffer. That op must arrive first.
    pub(super) fn root_of(&self, mut dot: Dot) -> Dot {
        // The loop is bounded, because a faulty peer could send ops that wait for each other.
        for _ in 0..self.waiting.len() {
            match self.waiting.get(&dot) {
                Some((_, missing)) => dot = *missing,
                None => break,
            }
        }
        dot
    }

    /// Buffers a new op until `missing` is staged.
    pub(super) fn insert(&mut self, received: ReceivedOp, missing: Dot) -> Result<(), BufferFull> {
        let has_capacity =
            self.waiting.len() < self.max_ops && self.bytes + received.op.memory_bytes() <= self.max_bytes;
        self.refused = (self.refused || !has_capacity) && self.is_over_half_full();
        if !has_capacity {
            return Err(BufferFull);
        }
        self.put_back(received, missing);
        Ok(())
    }

    /// Buffers an op again that the caller has taken out, until `missing` is staged. The op always fits, because it was in the
    /// buffer before.
    pub(super) fn put_back(&mut self, received: ReceivedOp, missing: Dot) {
        self.bytes += received.op.memory_bytes();
        self.blocked.entry(missing).or_default().push(received.op.dot);
        self.waiting.insert(received.op.dot, (received, missing));
    }

    /// Takes out the ops that waited for `dot`, in order. The caller puts back those that also wait for another op.
    pub(super) fn take_blocked_on(&mut self, dot: Dot) -> Vec<ReceivedOp> {
        let mut dots = self.blocked.remove(&dot).unwrap_or_default();
        dots.sort();
        let taken: Vec<ReceivedOp> =
            dots.iter().filter_map(|dot| self.waiting.remove(dot)).map(|(received, _)| received).collect();
        self.bytes -= taken.iter().map(|received| received.op.memory_bytes()).sum::<usize>();
        taken
    }

    /// Takes out all ops, in order of their dots.
    pub(super) fn take_all(&mut self) -> Vec<ReceivedOp> {
        self.blocked.clear();
        self.bytes = 0;
        std::mem::take(&mut self.waiting).into_values().map(|(received, _)| received).collect()
    }

    fn is_over_half_full(&self) -> bool {
        self.waiting.len() > self.max_ops / 2 || self.bytes > self.max_bytes / 2
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max_ops, self.max_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Hlc, Incarnation, Origin, WallMs};
    use crate::replica::MonoMs;
    use crate::types::Entry;

    const ORIGIN: Origin = Origin { node: NodeId(0), incarnation: Incarnation(7) };

    fn received(counter: u64, kibibytes: usize) -> ReceivedOp {
        let value = "v".repeat((kibibytes << 10) - size_of::<Entry>() - 1);
        let entries = vec![Entry::new("k".into(), Some(value.as_str().into()), vec![])];
        let op = Op::new(ORIGIN.dot(counter), Hlc(counter), entries);
        ReceivedOp { op: Arc::new(op), from: NodeId(0), at: Now { mono: MonoMs(0), wall: WallMs(0) } }
    }

    #[test]
    fn buffer_stays_full_until_half_is_free() {
        let mut buffer = DeliveryBuffer::new(100, 100 << 10);
        let missing = |counter| ORIGIN.dot(counter);
        assert!(buffer.insert(received(9, 101), missing(1)).is_err());
        assert!(!buffer.is_full(), "what never fits does not fill it");
        for counter in [11, 21, 31] {
            assert!(buffer.insert(received(counter, 30), missing(counter - 1)).is_ok());
        }
        assert!(!buffer.is_full(), "nothing was refused that would have fitted");
        assert!(buffer.insert(received(41, 30), missing(40)).is_err());
        assert!(buffer.is_full());
        buffer.take_blocked_on(missing(10));
        assert!(buffer.is_full(), "60 of 100 are taken");
        buffer.take_blocked_on(missing(20));
        assert!(!buffer.is_full());
    }

    #[test]
    fn ops_that_are_put_back_keep_the_buffer_full() {
        let missing = |counter| ORIGIN.dot(counter);
        let mut buffer = DeliveryBuffer::new(100, 100 << 10);
        for counter in [11, 12] {
            assert!(buffer.insert(received(counter, 40), missing(1)).is_ok());
        }
        assert!(buffer.insert(received(41, 30), missing(40)).is_err());
        let takes: [fn(&mut DeliveryBuffer) -> Vec<ReceivedOp>; 2] =
            [|buffer| buffer.take_blocked_on(ORIGIN.dot(1)), DeliveryBuffer::take_all];
        for take in takes {
            for received in take(&mut buffer) {
                buffer.put_back(received, missing(2));
            }
            assert_eq!((buffer.len(), buffer.is_full()), (2, true));
        }
        buffer.take_all();
        assert!(!buffer.is_full());
        assert!(buffer.insert(received(51, 60), missing(50)).is_ok());
        assert!(!buffer.is_full(), "nothing was refused since it had room");
    }
}
