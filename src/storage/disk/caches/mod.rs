//! What spares a read the engine, or a part of its records. All of it is in memory, and may be lost at any time.

pub(super) mod empty_ranges;
pub(super) mod hot_keys;
pub(super) mod small;
