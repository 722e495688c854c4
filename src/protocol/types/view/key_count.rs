//! Counting keys: when the Redis port shows a key.

use crate::causality::WallMs;
use crate::types::record::key_name::DATABASES;

/// The keys that the Redis port shows in one database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCount {
    pub keys: u64,
    /// How many of them have an expiry.
    pub expiring: u64,
    /// The mean time that these have left.
    pub mean_ttl_ms: u64,
}

pub type KeyCounts = [KeyCount; DATABASES.len()];

/// A time during which the Redis port shows a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShownSpan {
    pub from: WallMs,
    /// The first moment after it.
    pub until: Option<WallMs>,
    pub has_expiry: bool,
}

impl ShownSpan {
    /// Returns the span of a key that is [shown until](crate::types::Siblings::shown_until) then.
    pub fn until(end: WallMs) -> Self {
        let until = (end < WallMs::NEVER).then_some(end);
        Self { from: WallMs(0), until, has_expiry: until.is_some() }
    }
}
