//! Counting keys: when the Redis port shows a key.

use super::expiry::Expiry;
use super::key_name::DATABASES;
use super::key_state::{Port, newest_value};
use super::records::{KeyStates, Unreadable};
use super::siblings::Siblings;
use crate::causality::WallMs;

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
    /// Returns the span of a key that is [shown until](Siblings::shown_until) then.
    pub fn until(end: WallMs) -> Self {
        let until = Expiry { at: end, ..Expiry::UNSET }.end();
        Self { from: WallMs(0), until, has_expiry: until.is_some() }
    }
}

impl Siblings {
    /// Returns the [end](Expiry::at) of a key that holds one value and nothing else, as most keys do; 0 if the key does not
    /// exist.
    pub fn shown_until(&self) -> Option<WallMs> {
        let only = self.only_value().or_else(|| Some(self.only_collection()?.0));
        only.map(|only| only.expiry.at).or(self.is_empty().then_some(WallMs(0)))
    }

    /// Passes on the times during which the Redis port shows the key. With old forms, a key may return after it expired.
    pub fn each_shown_span(
        &self,
        key: &str,
        records: &dyn KeyStates,
        mut note: impl FnMut(ShownSpan),
    ) -> Result<(), Unreadable> {
        if let Some(end) = self.shown_until() {
            note(ShownSpan::until(end));
            return Ok(());
        }
        // What is shown changes only when a sibling expires.
        let mut ends: Vec<_> = self.iter().filter_map(|sibling| sibling.expiry.end()).collect();
        ends.sort_unstable();
        ends.dedup();
        let mut from = WallMs(0);
        for until in ends.into_iter().map(Some).chain([None]) {
            if let Some(value) = newest_value(self.present_values(Port::Redis, from, key, records)?, from) {
                note(ShownSpan { from, until, has_expiry: value.life.expiry.end().is_some() });
            }
            from = until.unwrap_or(from);
        }
        Ok(())
    }
}
