//! The memory of a node, and the settings that derive from it. Their defaults in [`SETTINGS`](super::SETTINGS) are those for 1 GiB.
//!
//! The [memory pool](causeway_util::budget::MemoryPool) gets half of the memory. The caches, the write buffers and the executable
//! take most of the other half. The pool's budgets are not exact limits: each budget lets one command, reply or push exceed it. And
//! if open transactions fill the budget for request bodies, the allocator's overhead adds about 40 %.
//!
//! A table in docs/operating/limits.md lists the memory that a node needs in addition. Two of its figures are derived as follows:
//!
//! - "One to five bytes" for each key or element: the filters of the store's tables need one to two bytes, and twice that in a sorted
//!   set. An element of a large list, stream or sorted set needs less than a byte more. The "four more" for a key with an expiry are
//!   for `DBSIZE`, which needs four bytes for each millisecond in which keys expire.
//! - "Up to 32 MiB": 16 MiB for `SCAN` cursors and keyspace notifications, 8 MiB for the queue of tombstones, and 8 MiB for the recent
//!   reads of cache databases.

use std::ops::RangeInclusive;

use causeway_protocol::types::OpSize;
use causeway_util::budget::WRITE_FACTOR;

use super::Limits;
use super::layers::MergedValues;
use super::system_memory::SystemMemory;

const USUAL_BYTES: u64 = 1 << 30;
/// The smallest memory that a node can plan with. With less, the longest request would not fit.
const MIN_BYTES: u64 = 256 << 20;
const MAX_BYTES: u64 = 1 << 40;

const USUAL_REQUEST_BYTES: usize = 16 << 20;
const USUAL_PORT_BYTES: u64 = 160 << 20;
const USUAL_WRITE_BUFFER_BYTES: u64 = 32 << 20;

/// The bytes that a node may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory(pub u64);

impl Memory {
    pub(super) fn take(values: &mut MergedValues, system: SystemMemory) -> Self {
        let configured = values.optional_limit("memory_bytes", MIN_BYTES..=MAX_BYTES);
        let least = system.least.unwrap_or(u64::MAX);
        let by_default = system.own.unwrap_or(USUAL_BYTES).min(least);
        let bytes = configured.unwrap_or(by_default).clamp(MIN_BYTES, MAX_BYTES);
        if least < bytes {
            values.warnings.push(format!(
                "this process may use {least} bytes of memory, but the node is configured for {bytes} \
                 (CAUSEWAY_MEMORY_BYTES): under load, the kernel may kill it. With Compose, CAUSEWAY_MEMORY sets the \
                 container's limit"
            ));
        }
        Self(bytes)
    }

    fn scale(self, usual: u64) -> u64 {
        (u128::from(usual) * u128::from(self.0) / u128::from(USUAL_BYTES)) as u64
    }

    /// Reads the size of a cache or a budget. Its default scales in proportion to the node's memory.
    pub(super) fn share(self, values: &mut MergedValues, key: &str, range: RangeInclusive<u64>) -> usize {
        let value = values.limit(key, range);
        (if values.is_default(key) { self.scale(value) } else { value }) as usize
    }

    /// Like [`share`](Self::share), for a limit on writes. A node with more than 1 GiB of memory gets the default for 1 GiB,
    /// because its peers must apply its writes, and may have less memory.
    pub(super) fn limit(self, values: &mut MergedValues, key: &str, range: RangeInclusive<u64>) -> usize {
        self.at_most_usual().share(values, key, range)
    }

    /// Like [`share`](Self::share), for a buffer that only improves speed. Below 1 GiB of memory, its default shrinks
    /// quadratically: half the memory gives a quarter of the size. That leaves more space for the executable, the allocator and
    /// single large values, which don't shrink with the memory.
    pub(super) fn spare(self, values: &mut MergedValues, key: &str, range: RangeInclusive<u64>) -> usize {
        self.for_spares().share(values, key, range)
    }

    fn for_spares(self) -> Self {
        Self(self.at_most_usual().scale(self.0))
    }

    fn at_most_usual(self) -> Self {
        Self(self.0.min(USUAL_BYTES))
    }

    /// Reads the size limit for the data that one Redis command writes, and for its reply. The default is five times the default
    /// limit for a request, or five times `request_bytes` if that is higher. That fits any write that a request can cause. With less
    /// than 1 GiB of memory and no raised request limit, the default shrinks in proportion to the memory.
    pub(super) fn result_bytes(self, values: &mut MergedValues, request_bytes: usize) -> usize {
        match values.optional_limit("max_result_bytes", 1 << 16..=640 << 20) {
            Some(configured) => configured as usize,
            None if request_bytes > USUAL_REQUEST_BYTES => 5 * request_bytes,
            None => self.at_most_usual().scale(5 * USUAL_REQUEST_BYTES as u64) as usize,
        }
    }

    /// Returns the size of a write buffer. A node with more than 1 GiB of memory gets the size for 1 GiB, because a larger buffer
    /// would slow down the recovery after a crash.
    pub fn write_buffer_bytes(self) -> u64 {
        self.for_spares().at_most_usual().scale(USUAL_WRITE_BUFFER_BYTES)
    }

    /// Returns the size of the [memory pool](causeway_util::budget::MemoryPool): half of the node's memory, or more if the configured
    /// limits need more. `port_bytes` is the sum of the limits for request bodies and for responses.
    pub(super) fn memory_pool_bytes(self, limits: Limits, result_bytes: usize, port_bytes: usize) -> usize {
        let largest_request = OpSize { bytes: limits.request_bytes, keys: limits.entries, elements: 0 }.weight();
        // The pool must fit the largest op that a peer with the same limits can send. An op is a little larger than the data that
        // its command writes, so add a quarter to `result_bytes`.
        let largest_write = largest_request.max(result_bytes + result_bytes / 4);
        let raised = port_bytes.saturating_sub(self.scale(USUAL_PORT_BYTES) as usize);
        (WRITE_FACTOR * largest_write).max(self.0 as usize / 2) + raised
    }
}
