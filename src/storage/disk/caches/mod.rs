//! The caches that save reads of the engine. They are only in memory, and may lose an entry at any time.
//!
//! | cache | saves | a write |
//! |---|---|---|
//! | hot keys | finding and decoding the record of a key | updates the entry |
//! | elements | seeks and walks in the tree, for the ranges of collections that were read | updates the entry |
//! | empty ranges | walks over the engine's tombstones, masked records and hidden elements | cuts the range |

pub(super) mod cached_range;
pub(super) mod elements;
pub(super) mod empty_ranges;
pub(super) mod hot_keys;
