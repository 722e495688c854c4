//! A key as a whole: what readers see of it, and what totals and indexes know of it.

use super::garbage::{self, DueGarbage};
use super::key_event::ShownKey;
use super::shown::{KeyValue, Port, ShownValue};
use super::{heads, legacy, values};
use crate::causality::{Dot, WallMs};
use crate::types::record::key_name::DATABASES;
use crate::types::record::{
    KeyStates, Number, Precision, ReapHorizon, ReapTime, Sibling, Siblings, StringDigest, Unreadable,
};

/// What the store needs to know about a key to update its totals, such as the number of values, and its indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeySummary {
    /// See [`Siblings::value_count`].
    pub values: usize,
    pub reap_time: Option<ReapTime>,
    /// Whether a value is [large](crate::types::Value::large_bytes), or was not loaded.
    pub has_large_value: bool,
    /// Whether the key holds a stored form that release 0.2.0 did not have. To prepare a write to such a key, the node must read the
    /// key's record; knowing the dots that the write replaces is not enough.
    pub has_new_forms: bool,
    /// See [`Siblings::shown_until`].
    pub shown_until: Option<WallMs>,
}

/// The keys that the Redis port shows in one database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCount {
    pub keys: u64,
    /// How many of them have an expiry.
    pub expiring: u64,
    /// The mean time to live of the keys that have an expiry.
    pub mean_ttl_ms: u64,
}

pub type KeyCounts = [KeyCount; DATABASES.len()];

/// A time span during which the Redis port shows a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShownSpan {
    pub from: WallMs,
    /// The first moment after the span; `None` if the span never ends.
    pub until: Option<WallMs>,
    pub has_expiry: bool,
}

impl ShownSpan {
    /// Returns the time span from 0 to `end`, for a key whose [`shown_until`](Siblings::shown_until) is `end`.
    pub fn until(end: WallMs) -> Self {
        let until = (end < WallMs::NEVER).then_some(end);
        Self { from: WallMs(0), until, has_expiry: until.is_some() }
    }
}

impl Siblings {
    /// Returns what HTTP shows at the cluster time `now`.
    pub fn show(&self, now: WallMs) -> Siblings<ShownValue> {
        let Some(only) = self.only_string() else {
            return Siblings::new(values::on_http(self, now).filter_map(KeyValue::into_sibling).collect());
        };
        match ShownValue::of_string(&only.value) {
            Some(value) if only.expiry.is_live(now) => only.with(value, only.expiry).into(),
            _ => Siblings::default(),
        }
    }

    /// Whether HTTP shows values that differ and don't merge. Long strings need not be loaded: their digests are compared.
    pub fn needs_choice(&self, now: WallMs, key: &str, records: &dyn KeyStates) -> Result<bool, Unreadable> {
        let mut live = values::present(self, Port::Http, now, key, records)?;
        live.retain(|value| value.is_live(now));
        if live.len() < 2 || live.iter().all(KeyValue::is_hyperloglog) {
            return Ok(false);
        }
        // A key's counter shards combine into one value, and so do its siblings of each collection type. So only strings can equal
        // another value of the key, and a counter or a collection beside another value is always a conflict.
        if live.iter().any(|value| value.combined.is_some()) {
            return Ok(true);
        }
        if self.is_loaded() {
            return Ok(live.iter().any(|value| value.newest.value != live[0].newest.value));
        }
        let mut digests = Vec::new();
        for Sibling { dot, value, .. } in live.iter().map(|value| value.newest) {
            digests.push(if value.is_loaded() {
                Some(StringDigest::of(&value.bytes()))
            } else {
                records.digest(key, *dot)?
            });
        }
        Ok(digests.iter().any(|digest| digest.is_none() || *digest != digests[0]))
    }

    /// Returns the dots of the siblings that form the value which the Redis port shows.
    pub fn dots_on_redis(&self, now: WallMs, key: &str, records: &dyn KeyStates) -> Result<Vec<Dot>, Unreadable> {
        let shown = values::on_redis(self, now, key, records)?;
        Ok(shown.iter().flat_map(|value| &value.members).map(|member| member.dot).collect())
    }

    /// Returns the sum that HTTP shows, if the key has a counter.
    pub fn sum(&self, now: WallMs) -> Option<Number> {
        self.shards().next()?;
        values::on_http(self, now).find(KeyValue::is_counter)?.number(Precision::Decimal)
    }

    /// Returns the sibling of a key that holds one value and nothing else, as most keys do.
    fn only(&self) -> Option<&Sibling> {
        self.only_value().or_else(|| heads::only_head(self))
    }

    /// Returns the number of values, expired ones included. A counter is one value, and so is a collection.
    pub fn value_count(&self) -> usize {
        if self.only().is_some() {
            return 1;
        }
        legacy::value_count(self).unwrap_or_else(|| values::all(self, Port::Http, WallMs(0)).len())
    }

    pub fn summary(&self) -> KeySummary {
        let is_large = |sibling: &Sibling| sibling.value.large_bytes().is_some() || !sibling.value.is_loaded();
        let (values, shown_until) = match self.only() {
            Some(only) => (1, Some(only.expiry.at)),
            None => (self.value_count(), self.shown_until()),
        };
        KeySummary {
            values,
            reap_time: garbage::first_reap_time(self),
            has_large_value: self.iter().any(is_large),
            has_new_forms: self.has_new_forms(),
            shown_until,
        }
    }

    /// Returns the data of the key that may be reaped at this horizon.
    pub fn garbage(&self, horizon: ReapHorizon) -> DueGarbage {
        DueGarbage::of(self, horizon)
    }

    /// Returns the expiry time of a key that holds one value and nothing else. Returns 0 if the key does not exist or is
    /// [ended](Self::is_ended) (a deleted session), and `None` for all other keys.
    pub fn shown_until(&self) -> Option<WallMs> {
        match self.only() {
            Some(only) => Some(only.expiry.at),
            None => (self.is_empty() || self.is_ended()).then_some(WallMs(0)),
        }
    }

    /// Calls `record` for each time span during which the Redis port shows the key. A key with data of earlier releases may
    /// reappear after it has expired, so there can be gaps between the spans.
    pub fn each_shown_span(
        &self,
        key: &str,
        records: &dyn KeyStates,
        mut record: impl FnMut(ShownSpan),
    ) -> Result<(), Unreadable> {
        if let Some(end) = self.shown_until() {
            record(ShownSpan::until(end));
            return Ok(());
        }
        // What is shown changes only when a sibling expires.
        let mut ends: Vec<_> = self.iter().filter_map(|sibling| sibling.expiry.end()).collect();
        ends.sort_unstable();
        ends.dedup();
        let mut from = WallMs(0);
        for until in ends.into_iter().map(Some).chain([None]) {
            if let Some(value) = values::on_redis(self, from, key, records)? {
                record(ShownSpan { from, until, has_expiry: value.life.expiry.end().is_some() });
            }
            from = until.unwrap_or(from);
        }
        Ok(())
    }

    /// Returns the time at which the key finally expires on the Redis port; 0 if the key has no value.
    pub fn last_end(&self, key: &str, records: &dyn KeyStates) -> Result<WallMs, Unreadable> {
        let mut end = WallMs(0);
        self.each_shown_span(key, records, |span| end = span.until.unwrap_or(WallMs::NEVER))?;
        Ok(end)
    }

    /// Returns what the Redis port shows for the key just before `end`, the time at which the key [finally expires](Self::last_end).
    pub fn shown_before(
        &self,
        end: WallMs,
        key: &str,
        records: &dyn KeyStates,
    ) -> Result<Option<ShownKey>, Unreadable> {
        let last = WallMs(end.0.saturating_sub(1));
        Ok(values::on_redis(self, last, key, records)?.map(ShownKey::of))
    }
}
