//! A key as a whole: which values its siblings form, what readers see of them, and what totals and indexes know of it. A
//! key may hold values of several types.

use super::expiry::{Expiry, Removal};
use super::lifetime::Lifetime;
use super::records::{KeyStates, Unreadable};
use super::siblings::{Sibling, Siblings};
use super::value::{CollectionType, MinProtocol, ShownValue, Value};
use super::{collection, counter, legacy};
use crate::causality::{Dot, Hlc, WallMs};

/// What totals and indexes need to know about a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeySummary {
    /// See [`Siblings::value_count`].
    pub values: usize,
    pub removal: Option<Removal>,
    /// Whether a value is [large](Value::large_bytes), or was not loaded.
    pub has_large_value: bool,
    /// Whether the key needs protocol 4. A write must then know more than the dots that it replaces.
    pub has_new_forms: bool,
    /// See [`Siblings::shown_until`].
    pub shown_until: Option<WallMs>,
}

/// The two ports differ in which strings are the base of a counter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Http,
    Redis,
}

/// One value of a key, which may have expired.
pub(super) struct KeyValue<'a> {
    /// `None` for a string, which may not be loaded.
    pub(super) combined: Option<ShownValue>,
    /// The siblings that form the value, in order of arrival.
    pub(super) members: Vec<&'a Sibling>,
    /// The newest of them that is no renewal.
    pub(super) newest: &'a Sibling,
    pub(super) life: Lifetime,
}

impl<'a> KeyValue<'a> {
    pub(super) fn new(combined: Option<ShownValue>, members: Vec<&'a Sibling>, life: Lifetime) -> Option<Self> {
        let newest = *members.iter().max_by_key(|it| (!it.value.is_renewal(), it.age()))?;
        Some(Self { combined, members, newest, life })
    }

    pub(super) fn has(&self, sibling: &Sibling) -> bool {
        self.members.iter().any(|member| member.dot == sibling.dot)
    }

    pub(super) fn is_live(&self, now: WallMs) -> bool {
        self.life.expiry.is_live(now)
    }

    /// Returns the value of a counter, or of a string that is a whole number.
    pub(super) fn number(&self) -> Option<i128> {
        match &self.combined {
            Some(ShownValue::Counter(sum)) => Some(*sum),
            Some(_) => None,
            None => self.newest.value.whole_number().map(Into::into),
        }
    }

    /// Returns one sibling that stands for all members: with the dot of the newest, and the latest arrival.
    pub(super) fn show(self) -> Option<Sibling<ShownValue>> {
        let arrival = self.members.iter().filter(|it| !it.value.is_renewal()).map(|it| it.arrival).max().unwrap_or(0);
        let value = self.combined.or_else(|| self.newest.value.show())?;
        Some(Sibling { arrival, ..self.newest.with(value, self.life.expiry) })
    }
}

/// Returns what the Redis port shows: the newest value, and nothing if that has expired.
pub(super) fn newest_value(values: Vec<KeyValue<'_>>, now: WallMs) -> Option<KeyValue<'_>> {
    values.into_iter().max_by_key(|value| value.newest.age()).filter(|value| value.is_live(now))
}

impl Sibling {
    /// Orders siblings from the oldest to the newest, alike on every node.
    pub(super) fn age(&self) -> (Hlc, Dot) {
        (self.hlc, self.dot)
    }

    pub fn min_protocol(&self) -> MinProtocol {
        let of_meta = if self.meta.is_some() { MinProtocol::V4 } else { MinProtocol::V1 };
        self.value.min_protocol().max(self.expiry.min_protocol()).max(of_meta)
    }

    /// Returns how many bytes the sibling counts for limits of memory, besides its own size.
    pub fn size(&self) -> usize {
        self.value.size() + self.meta.as_ref().map_or(0, |meta| meta.memory_bytes())
    }

    /// Passes on all that must be equal on every node, field by field. Nodes of different releases compare hashes of it.
    pub fn fingerprint(&self, field: &mut impl FnMut(&[u8])) {
        field(self.dot.to_string().as_bytes());
        field(&self.value.bytes());
        legacy::fingerprint(&self.value, field);
        if self.min_protocol() > MinProtocol::V1 {
            let (is_old_part, Expiry { stamp, at, ttl_ms }) = (matches!(self.value, Value::OldPart(_)), self.expiry);
            field([is_old_part.into(), stamp.0, at.0, ttl_ms].map(u64::to_be_bytes).as_flattened());
        }
        if self.min_protocol() > MinProtocol::V3 {
            self.meta().fingerprint(field);
        }
    }
}

impl Siblings {
    /// Returns the sibling of a key that holds one string and nothing else, as most keys do.
    pub(super) fn only_string(&self) -> Option<&Sibling> {
        match self.as_slice() {
            [only] if only.value.is_string() && self.tally.is_empty() => Some(only),
            _ => None,
        }
    }

    /// Like [`only_string`](Self::only_string), but also for a counter that has one part.
    pub(super) fn only_value(&self) -> Option<&Sibling> {
        match self.as_slice() {
            [only] if (only.value.is_string() || only.value.part().is_some()) && self.tally.is_empty() => Some(only),
            _ => None,
        }
    }

    /// Returns the values of the key. Only old forms depend on `now`: those that have expired are left out.
    pub(super) fn values(&self, port: Port, now: WallMs) -> Vec<KeyValue<'_>> {
        if let Some((head, collection)) = self.only_collection() {
            let (combined, life) = (Some(ShownValue::Collection(collection)), Lifetime::of_head(head));
            return vec![KeyValue { combined, members: vec![head], newest: head, life }];
        }
        let mut values = Vec::with_capacity(1);
        if self.has_new_forms() {
            values.extend(counter::values(self, port).into_iter().flatten());
            values.extend(CollectionType::ALL.into_iter().filter_map(|kind| collection::value(self, kind)));
        } else {
            values.extend(legacy::values(self, now).into_iter().flatten());
        }
        let has_counter = values.iter().any(|value| matches!(value.combined, Some(ShownValue::Counter(_))));
        let combined = values.len();
        for string in self.iter().filter(|it| it.value.is_string()) {
            let is_base = || self.is_continued(string) || values[..combined].iter().any(|value| value.has(string));
            if !(has_counter && is_base()) {
                values.extend(KeyValue::new(None, vec![string], Lifetime::of_plain(string)));
            }
        }
        values
    }

    /// Like [`values`](Self::values), but without collections of which only their elements tell that they are empty.
    pub(super) fn present_values(
        &self,
        port: Port,
        now: WallMs,
        key: &str,
        records: &dyn KeyStates,
    ) -> Result<Vec<KeyValue<'_>>, Unreadable> {
        let mut values = self.values(port, now);
        for index in (0..values.len()).rev() {
            if let Some(ShownValue::Collection(collection)) = &values[index].combined
                && collection.is_empty(key, records)?
            {
                values.remove(index);
            }
        }
        Ok(values)
    }

    /// Iterates over the values that HTTP shows.
    pub(super) fn live_values(&self, now: WallMs) -> impl Iterator<Item = KeyValue<'_>> {
        self.values(Port::Http, now).into_iter().filter(move |value| value.is_live(now))
    }

    /// Returns what HTTP shows at the cluster time `now`.
    pub fn show(&self, now: WallMs) -> Siblings<ShownValue> {
        if let Some(only) = self.only_string() {
            let value = only.value.show().filter(|_| only.expiry.is_live(now));
            return value.map(|value| only.with(value, only.expiry).into()).unwrap_or_default();
        }
        Siblings::new(self.live_values(now).filter_map(KeyValue::show).collect())
    }

    /// Returns the sum that HTTP shows, if the key has a counter.
    pub(crate) fn sum(&self, now: WallMs) -> Option<i128> {
        self.parts().next()?;
        self.live_values(now).filter(|value| value.combined.is_some()).find_map(|value| value.number())
    }

    /// Returns the number of values, expired ones included. A counter is one value, and so is a collection.
    pub fn value_count(&self) -> usize {
        if self.only_value().is_some() || self.only_collection().is_some() {
            return 1;
        }
        if self.has_new_forms() { self.values(Port::Http, WallMs(0)).len() } else { legacy::value_count(self) }
    }

    /// Iterates over the siblings that a delete would take. It leaves a tombstone in place of a tombstone.
    pub fn deletable(&self) -> impl Iterator<Item = Dot> {
        self.iter().filter(|sibling| sibling.value != Value::Tombstone).map(|sibling| sibling.dot)
    }

    pub fn summary(&self) -> KeySummary {
        KeySummary {
            values: self.value_count(),
            removal: self.removal(),
            has_large_value: self.iter().any(|it| it.value.large_bytes().is_some() || !it.value.is_loaded()),
            has_new_forms: self.has_new_forms(),
            shown_until: self.shown_until(),
        }
    }

    pub fn min_protocol(&self) -> MinProtocol {
        let of_siblings = || self.iter().map(Sibling::min_protocol).max().unwrap_or_default();
        if self.tally.is_empty() { of_siblings() } else { MinProtocol::V4 }
    }

    pub(super) fn has_new_forms(&self) -> bool {
        self.min_protocol() == MinProtocol::V4
    }

    /// Whether all values [are loaded](Value::NotLoaded).
    pub fn is_loaded(&self) -> bool {
        self.iter().all(|sibling| sibling.value.is_loaded())
    }

    /// Puts empty strings in place of those that are not loaded. These are too long to be numbers, so the key shows the same
    /// types and lives.
    pub fn blanked(self) -> Self {
        if self.is_loaded() {
            return self;
        }
        self.blank_where(|value| !value.is_loaded())
    }

    /// Puts empty strings in place of the long ones.
    pub(super) fn without_long_strings(self) -> Self {
        let is_long = |value: &Value| value.is_string() && value.size() > size_of::<Sibling>();
        if self.iter().any(|it| is_long(&it.value)) { self.blank_where(is_long) } else { self }
    }

    fn blank_where(&self, is_blanked: impl Fn(&Value) -> bool) -> Self {
        let blank = |it: &Sibling| if is_blanked(&it.value) { it.with("".into(), it.expiry) } else { it.clone() };
        self.with(self.iter().map(blank).collect())
    }
}
