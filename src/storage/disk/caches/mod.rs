//! The caches that save reads of the engine. They are only in memory, and may lose an entry at any time.
//!
//! | cache | the work that it saves | the effect of a write |
//! |---|---|---|
//! | hot keys | finding and decoding the record of a key | updates the entry |
//! | elements | seeks and walks in the tree, for the ranges of collections that were read | updates the entry |
//! | packed collections | the same, for whole small collections, once that cache is full | drops the entry |
//! | empty ranges | walks over the engine's tombstones, masked records and hidden elements | splits the range at the written key |

pub(super) mod cached_range;
pub(super) mod elements;
pub(super) mod empty_ranges;
pub(super) mod hot_keys;
pub(super) mod packed;

/// Decides whether a full cache takes a new entry. An insert and its eviction cost a quarter of a quick read, which is wasted if reads
/// spread over far more data than the cache holds. So only some reads insert, and what is read often still gets in soon. Slow reads
/// always do: the read pool loads records into the caches for other threads.
pub(super) fn is_admitted(speed: &crate::ReadSpeed) -> bool {
    const ONE_IN: u8 = 8;
    speed.is_slow() || fastrand::u8(..ONE_IN) == 0
}
