//! The entry that a change becomes, in the forms of protocol 4.
//!
//! Invariant: a key that has records of elements has a sibling. An entry that replaces siblings and leaves such records
//! writes a tombstone if it has no other value.

use std::sync::Arc;

use super::change::{Change, Life, NextOp};
use super::collection::draft::ElementChanges;
use super::collection::write::RemovalBudget;
use super::counter::{Add, NotACounter, Restart};
use super::entry::{ElementEntry, Entry, Key};
use super::expiry::{Expiry, Horizon, Ttl};
use super::key_state::{KeyValue, Port, newest_value};
use super::legacy;
use super::meta::Meta;
use super::records::{KeyStates, Unreadable};
use super::resets::Replacement;
use super::siblings::{Sibling, Siblings};
use super::tally::{RecordClass, Tally};
use super::value::{CollectionType, MinProtocol, ShownValue, Value};
use crate::causality::{Dot, WallMs};

/// Why a change can't become an entry.
pub(crate) enum ChangeError {
    NotACounter(NotACounter),
    /// With the limit.
    OldMapTooLarge(usize),
    Unreadable(Unreadable),
}

impl From<Unreadable> for ChangeError {
    fn from(error: Unreadable) -> Self {
        Self::Unreadable(error)
    }
}

/// An entry of an op that is not staged yet.
pub(crate) struct PreparedEntry {
    pub(crate) entry: Entry,
    /// The present record of each of its elements.
    pub(crate) elements: Vec<Siblings>,
    /// The sum after an add.
    pub(crate) sum: Option<i128>,
}

impl PreparedEntry {
    /// Gives the entry's expiry to the siblings of a value that it keeps. Otherwise their old expiry would hold again if a
    /// concurrent write came after the new one.
    fn renewing(mut self, value: Option<&KeyValue<'_>>) -> Self {
        let members = value.into_iter().flat_map(|value| &value.members).map(|it| it.dot);
        self.entry.touches = members.filter(|dot| !self.entry.replaces.contains(dot)).collect();
        self
    }
}

impl From<Entry> for PreparedEntry {
    fn from(entry: Entry) -> Self {
        Self { entry, elements: Vec::new(), sum: None }
    }
}

/// What all entries of an op are made with.
pub(crate) struct EntryWriter<'a> {
    pub(crate) next: NextOp,
    /// As of the last staged op.
    pub(crate) records: &'a dyn KeyStates,
    /// Whether the client has seen an op. Its writes and deletes replace nothing else.
    pub(crate) is_seen: &'a dyn Fn(Dot) -> bool,
    /// The newest protocol that all peers speak.
    pub(crate) writable: MinProtocol,
    pub(crate) budget: RemovalBudget,
}

impl EntryWriter<'_> {
    /// Returns the entry of a change; `None` for a removal of expired values that finds none.
    pub(crate) fn entry(
        &mut self,
        key: Key,
        change: Change,
        siblings: &Siblings,
        horizon: impl FnOnce() -> Option<Horizon>,
    ) -> Result<Option<PreparedEntry>, ChangeError> {
        let Self { next, records, is_seen, writable, ref mut budget } = *self;
        let is_old = writable.max(change.min_protocol()) < MinProtocol::V4 && !siblings.has_new_forms();
        let (elements, before) = (Vec::new(), Vec::new());
        let mut rewrite = Rewrite { next, records, is_seen, budget, key, siblings, elements, before };
        Ok(Some(match change {
            Change::Set(value, life) => rewrite.overwrite(Some((value, life)))?,
            Change::Delete => rewrite.overwrite(None)?,
            Change::Touch(ttl) => rewrite.touch(ttl)?,
            Change::Add(add) if is_old => legacy::add(next, rewrite.key, siblings, add)?,
            Change::Add(add) => rewrite.add(add)?,
            Change::Restart(restart, life) if is_old => legacy::restart(next, rewrite.key, siblings, restart, life),
            Change::Restart(restart, life) => rewrite.restart(restart, life)?,
            Change::Elements(changes, life) if is_old => {
                legacy::write_map(next, rewrite.key, siblings, *changes, life)?
            }
            Change::Elements(changes, life) => rewrite.write_elements(*changes, life)?,
            Change::RemoveExpired(names) => {
                let Some(horizon) = horizon() else { return Ok(None) };
                rewrite.remove_garbage(names, horizon)?;
                return Ok(rewrite.remove_expired(horizon));
            }
        }))
    }
}

/// One entry while it is made.
pub(super) struct Rewrite<'a> {
    pub(super) next: NextOp,
    pub(super) records: &'a dyn KeyStates,
    pub(super) is_seen: &'a dyn Fn(Dot) -> bool,
    pub(super) budget: &'a mut RemovalBudget,
    pub(super) key: Key,
    pub(super) siblings: &'a Siblings,
    pub(super) elements: Vec<ElementEntry>,
    /// The present record of each of `elements`.
    pub(super) before: Vec<Siblings>,
}

impl<'a> Rewrite<'a> {
    /// Returns what the Redis port shows.
    fn newest_value(&self) -> Result<Option<KeyValue<'a>>, Unreadable> {
        let values = self.siblings.present_values(Port::Redis, self.next.now, &self.key, self.records)?;
        Ok(newest_value(values, self.next.now))
    }

    /// Returns what HTTP shows.
    fn live_values(&self) -> Result<Vec<KeyValue<'a>>, Unreadable> {
        let mut values = self.siblings.present_values(Port::Http, self.next.now, &self.key, self.records)?;
        values.retain(|value| value.is_live(self.next.now));
        Ok(values)
    }

    /// Adds an element to the entry, unless it changes nothing.
    pub(super) fn push(&mut self, element: ElementEntry, before: Siblings) {
        if element.value.is_some() || !element.replaces.is_empty() {
            self.elements.push(element);
            self.before.push(before);
        }
    }

    /// Returns the tally of an entry that only removes elements.
    pub(super) fn tally_after(&self) -> Tally {
        let mut tally = self.siblings.tally.clone();
        for (ElementEntry { name, value, replaces, meta, .. }, before) in self.elements.iter().zip(&self.before) {
            let mut after: Vec<_> = before.iter().filter(|it| !replaces.contains(&it.dot)).cloned().collect();
            // The dot does not matter for the class of a record.
            after.extend(value.clone().zip(self.siblings.latest()).map(|(value, any)| Sibling {
                value,
                meta: meta.clone(),
                ..any.clone()
            }));
            tally.change(name.kind(), RecordClass::of(name, before), RecordClass::of(name, &Siblings::new(after)));
        }
        tally
    }

    fn finish(self, value: Value, expiry: Expiry, replaces: Vec<Dot>, meta: Option<Arc<Meta>>) -> PreparedEntry {
        let entry = Entry { expiry, meta, elements: self.elements, ..Entry::new(self.key, Some(value), replaces) };
        PreparedEntry { entry, elements: self.before, sum: None }
    }

    /// Finishes an entry without a value.
    pub(super) fn finish_removal(self, Replacement { dots, resets }: Replacement) -> PreparedEntry {
        let adds_records = self.elements.iter().any(|element| element.value.is_some());
        if adds_records || !resets.is_empty() || (!dots.is_empty() && !self.tally_after().is_empty()) {
            let meta = Meta { written: self.next.now, resets, ..Meta::default() };
            return self.finish(Value::Tombstone, Expiry::UNSET, dots, meta.shared());
        }
        let entry = Entry { elements: self.elements, ..Entry::new(self.key, None, dots) };
        PreparedEntry { entry, elements: self.before, sum: None }
    }

    /// Removes the elements of all types, but those in `changes`; and none of its type if it continues a collection.
    /// Returns the time at which a collection of that type can begin anew.
    fn remove_collections(&mut self, changes: Option<&ElementChanges>) -> Result<WallMs, Unreadable> {
        let mut since = self.next.now;
        for kind in CollectionType::ALL.into_iter().filter(|_| !self.siblings.tally.is_empty()) {
            let same = changes.filter(|changes| changes.kind == kind);
            if same.is_none_or(|changes| changes.continued.is_none())
                && let Some(cleared) = self.remove_elements(kind, changes)?.filter(|_| same.is_some())
            {
                since = since.max(WallMs(cleared.0.saturating_add(1)));
            }
        }
        Ok(since)
    }

    fn overwrite(mut self, written: Option<(Value, Life)>) -> Result<PreparedEntry, Unreadable> {
        self.remove_collections(None)?;
        let replacement = self.next.replace(self.siblings, |it| (self.is_seen)(it.dot));
        let Some((value, life)) = written else { return Ok(self.finish_removal(replacement)) };
        let is_apart = self.siblings.iter().any(|it| it.value.part().is_some() && !(self.is_seen)(it.dot));
        let meta = Meta { resets: replacement.resets, is_apart, ..Meta::default() };
        let expiry = self.next.expiry_of(life);
        Ok(self.finish(value, expiry, replacement.dots, meta.shared()))
    }

    /// Returns the expiry of a head that gives a value another life, or else keeps its end.
    fn expiry_after(&self, value: &KeyValue<'_>, ttl: Option<Ttl>) -> Expiry {
        let newest = || self.siblings.iter().map(|it| it.expiry).max().unwrap_or(Expiry::UNSET);
        match ttl {
            Some(ttl) => self.next.expiry(ttl, newest()),
            None if self.siblings.has_new_forms() => value.life.expiry,
            None => legacy::kept_expiry(value),
        }
    }

    fn times_after(&self, value: &KeyValue<'_>) -> Meta {
        Meta { since: value.life.since, written: self.next.now.max(value.life.written), ..Meta::default() }
    }

    /// A touch names its siblings by dot, so it can't bring back a deleted value. For a counter or a collection it also
    /// writes a renewal, which holds if another node replaces these siblings meanwhile.
    fn touch(self, ttl: Ttl) -> Result<PreparedEntry, Unreadable> {
        let (siblings, values) = (self.siblings, self.live_values()?);
        let live = siblings.iter().filter(|it| values.iter().any(|value| value.has(it)));
        // The Redis port may count an expired sibling as a head of what it shows.
        let rivals = siblings.iter().filter(|it| siblings.has_new_forms() || values.iter().any(|value| value.has(it)));
        let expiry = self.next.expiry(ttl, rivals.map(|it| it.expiry).max().unwrap_or(Expiry::UNSET));
        let combined =
            values.iter().filter(|_| siblings.has_new_forms()).filter_map(|it| Some((it, it.combined.as_ref()?)));
        let Some((value, shown)) = combined.max_by_key(|(value, _)| value.newest.age()) else {
            let touches = live.map(|it| it.dot).collect();
            return Ok(Entry { expiry, touches, ..Entry::new(self.key, None, Vec::new()) }.into());
        };
        let Replacement { dots, resets } = self.next.replace(siblings, |it| it.value.is_renewal() && value.has(it));
        let touches = live.map(|it| it.dot).filter(|dot| !dots.contains(dot)).collect();
        let meta = Meta { resets, ..self.times_after(value) };
        let mut prepared = self.finish(Value::Renewal(shown.data_type()), expiry, dots, meta.shared());
        prepared.entry.touches = touches;
        Ok(prepared)
    }

    fn add(mut self, Add { amount, ttl, replaces_others }: Add) -> Result<PreparedEntry, ChangeError> {
        let siblings = self.siblings;
        let shown = if replaces_others {
            self.newest_value()?.filter(|value| value.number().is_some())
        } else {
            let mut values = self.live_values()?.into_iter();
            match (values.next(), values.next()) {
                (None, _) => None,
                (Some(only @ KeyValue { combined: Some(ShownValue::Counter(_)), .. }), None) => Some(only),
                _ => return Err(ChangeError::NotACounter(NotACounter(self.key))),
            }
        };
        let Some(value) = shown else {
            let life = ttl.map_or(Life::UNLIMITED, |ttl| Life::Until(self.next.expiry(ttl, Expiry::UNSET)));
            return Ok(self.restart(Restart { base: None, amount }, life)?);
        };
        self.remove_collections(None)?;
        let own = value.members.iter().copied().find(|it| self.next.is_own_part(it));
        let base = value.members.iter().filter(|it| it.value.is_string()).max_by_key(|it| it.age()).map(|it| it.dot);
        let is_beaten = |it: &Sibling| !value.has(it) || (it.value.is_string() && Some(it.dot) != base);
        let is_replaced = |it: &Sibling| is_beaten(it) || self.next.is_own_part(it) || it.value.is_renewal();
        let Replacement { dots, resets } = self.next.replace(siblings, is_replaced);
        let (part, meta) = (self.next.part(own, amount, base), Meta { resets, ..self.times_after(&value) });
        let expiry = self.expiry_after(&value, ttl);
        let sum = value.number().map(|sum| sum.wrapping_add(amount));
        Ok(PreparedEntry { sum, ..self.finish(part, expiry, dots, meta.shared()).renewing(ttl.map(|_| &value)) })
    }

    /// Begins the key anew, as a counter. An add takes no causal context: it replaces all that the node holds.
    fn restart(mut self, restart: Restart, life: Life) -> Result<PreparedEntry, Unreadable> {
        self.is_seen = &|_| true;
        self.remove_collections(None)?;
        let (next, Replacement { dots, resets }) = (self.next, self.next.replace(self.siblings, |_| true));
        let meta = Meta { since: next.now, written: next.now, resets, ..Meta::default() };
        let prepared = self.finish(next.restarted_part(restart), next.expiry_of(life), dots, meta.shared());
        Ok(PreparedEntry { sum: Some(restart.sum()), ..prepared })
    }

    /// `life` is `None` if no element is left.
    fn write_elements(mut self, mut changes: ElementChanges, life: Option<Life>) -> Result<PreparedEntry, Unreadable> {
        let (siblings, kind) = (self.siblings, changes.kind);
        let shown = self.newest_value()?.filter(|_| life.is_some() && changes.continued.is_some());
        changes.continued = changes.continued.filter(|_| shown.is_some());
        let since = self.remove_collections(Some(&changes))?;
        let (times, expiry) = match (&shown, life) {
            (Some(value), Some(Life::For(ttl))) => (self.times_after(value), self.expiry_after(value, Some(ttl))),
            (Some(value), _) => (self.times_after(value), self.expiry_after(value, None)),
            (None, _) => {
                let expiry = life.map_or(Expiry::UNSET, |life| self.next.expiry_of(life));
                (Meta { since, written: since, ..Meta::default() }, expiry)
            }
        };
        let times = Arc::new(times);
        self.change_elements(changes, &times);
        // The heads of an earlier life stay as long as its elements, and old maps stay beneath the elements.
        let stays = |it: &Sibling, value: &KeyValue<'_>| {
            it.value.collection_type() == Some(kind) && if it.meta.is_some() { !value.has(it) } else { value.has(it) }
        };
        let replacement = self.next.replace(siblings, |it| shown.as_ref().is_none_or(|value| !stays(it, value)));
        if life.is_none() {
            return Ok(self.finish_removal(replacement));
        }
        let Replacement { dots, resets } = replacement;
        let meta = if resets.is_empty() { times } else { Meta { resets, ..Meta::clone(&times) }.into() };
        let renewed = shown.as_ref().filter(|_| matches!(life, Some(Life::For(_))));
        Ok(self.finish(Value::Head(kind), expiry, dots, Some(meta)).renewing(renewed))
    }
}
