//! The caches that save reads of the engine. They are only in memory, and may lose an entry at any time.
//!
//! | cache | the work that it saves | the effect of a write |
//! |---|---|---|
//! | hot keys | finding and decoding the record of a key | updates the entry |
//! | elements | seeks and walks in the tree, for the ranges of collections that were read | updates the entry |
//! | empty ranges | walks over the engine's tombstones, masked records and hidden elements | splits the range at the written key |

pub(super) mod cached_range;
pub(super) mod elements;
pub(super) mod empty_ranges;
pub(super) mod hot_keys;
