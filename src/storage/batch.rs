//! The ops of one commit. Adding an op encodes it, which can happen while the previous commit waits for the disk.

use causeway_protocol::format;
use causeway_protocol::replica::{Append, Op};
use causeway_protocol::types::{Entry, Key, Value};

use super::StoredOp;

#[derive(Default)]
pub struct CommitBatch {
    pub(super) appends: Vec<Append>,
    /// The encoded ops, one for each of `appends`.
    pub(super) ops: Vec<StoredOp>,
    pub(super) large_values: Vec<LargeValue>,
    /// Whether the commit may end before its ops are on the disk.
    pub skips_sync: bool,
}

/// The place of a [large](Value::large_bytes) value in the bytes of its op.
pub(super) struct LargeValue {
    /// The index of the value's op among the ops of this commit.
    pub(super) op: usize,
    pub(super) key: Key,
    pub(super) offset: u64,
    pub(super) length: u32,
    pub(super) checksum: u32,
}

impl CommitBatch {
    pub fn push(&mut self, append: Append) {
        self.record_large_values(&append.op);
        self.ops.push(StoredOp::from(&append));
        self.appends.push(append);
    }

    fn record_large_values(&mut self, op: &Op) {
        fn large(entry: &Entry) -> Option<&[u8]> {
            entry.value.as_ref().and_then(Value::large_bytes)
        }
        if op.entries.iter().all(|entry| large(entry).is_none()) {
            return;
        }
        for (entry, end) in op.entries.iter().zip(format::op::value_ends(op)) {
            self.large_values.extend(large(entry).map(|bytes| LargeValue {
                op: self.ops.len(),
                key: entry.key.clone(),
                offset: (end - bytes.len()) as u64,
                length: bytes.len() as u32,
                checksum: crc32fast::hash(bytes),
            }));
        }
    }

    pub fn appends(&self) -> &[Append] {
        &self.appends
    }

    pub fn len(&self) -> usize {
        self.ops.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    pub(super) fn entry_count(&self) -> usize {
        self.appends.iter().map(|append| append.states.len()).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        self.ops.iter().map(|op| op.bytes.len()).sum()
    }
}

impl<T: IntoIterator<Item = Append>> From<T> for CommitBatch {
    fn from(appends: T) -> Self {
        let mut batch = Self::default();
        appends.into_iter().for_each(|append| batch.push(append));
        batch
    }
}
