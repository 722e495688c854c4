//! The tombstones that this node has written, until a worker reaps them. The queue is bounded, and is kept only in memory.

use std::collections::VecDeque;

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Visible;
use causeway_protocol::types::{Address, StableOps, Value};
use parking_lot::Mutex;

/// The limit for the memory of the queue.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// The approximate memory of a queued tombstone, besides its key and name.
const TOMBSTONE_BYTES: usize = 96;
/// The limits of one op that reaps tombstones. Client writes wait while the owner reads the op's records.
const MAX_RECORDS: usize = 512;
const MAX_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct TombstoneQueue(Mutex<QueuedTombstones>);

#[derive(Default)]
struct QueuedTombstones {
    /// The address of each tombstone with the op that wrote it, in the order of the log.
    addresses: VecDeque<(Dot, Address)>,
    bytes: usize,
    /// The last op whose tombstones are missing from the queue, for example because the queue was full.
    missed: Option<Dot>,
}

fn bytes_of(Address { key, element }: &Address) -> usize {
    TOMBSTONE_BYTES + key.len() + element.as_ref().map_or(0, |name| name.as_bytes().len())
}

impl TombstoneQueue {
    /// Queues the tombstones of an op that this node has written.
    pub(crate) fn record(&self, Visible { op, from, .. }: &Visible) {
        if from.is_some() {
            return;
        }
        for entry in &op.entries {
            let elements = entry.elements.iter().filter(|element| element.value == Some(Value::Tombstone));
            let of_key = (entry.value == Some(Value::Tombstone)).then_some(None);
            for element in elements.map(|element| Some(element.name.clone())).chain(of_key) {
                self.push(op.dot, Address { key: entry.key.clone(), element });
            }
        }
    }

    fn push(&self, op: Dot, address: Address) {
        let mut queue = self.0.lock();
        if queue.bytes > MAX_QUEUED_BYTES {
            queue.missed = Some(op);
        } else {
            queue.bytes += bytes_of(&address);
            queue.addresses.push_back((op, address));
        }
    }

    /// Dequeues the next tombstones whose ops are [stable](StableOps), which implies that all peers have them. Takes at most as
    /// many as one op may reap. Returns the op that wrote the last of these tombstones, and their addresses.
    pub(crate) fn take(&self, stable: &StableOps) -> Option<(Dot, Vec<Address>)> {
        let mut queue = self.0.lock();
        let mut batch = TombstoneBatch::default();
        let mut last = None;
        while !batch.is_full()
            && let Some((op, address)) = queue.addresses.pop_front_if(|(op, _)| stable.has(*op))
        {
            queue.bytes -= bytes_of(&address);
            batch.push(address);
            last = Some(op);
        }
        if queue.addresses.is_empty() {
            queue.addresses.shrink_to(MAX_RECORDS);
        }
        Some((last?, batch.addresses))
    }

    /// Returns and forgets the last op whose tombstones are missing from the queue, once that op is [stable](StableOps). The caller
    /// must then scan all keys for these tombstones.
    pub(crate) fn take_missed(&self, stable: &StableOps) -> Option<Dot> {
        self.0.lock().missed.take_if(|op| stable.has(*op))
    }

    pub(crate) fn record_missed(&self, op: Dot) {
        self.0.lock().missed.get_or_insert(op);
    }
}

#[derive(Default)]
pub(crate) struct TombstoneBatch {
    pub(crate) addresses: Vec<Address>,
    bytes: usize,
}

impl TombstoneBatch {
    pub(crate) fn push(&mut self, address: Address) {
        self.bytes += bytes_of(&address);
        self.addresses.push(address);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.addresses.len() >= MAX_RECORDS || self.bytes >= MAX_BYTES
    }
}
