//! Siblings: the values of one key whose writes did not know of each other. This is a dotted version vector set, as in
//! Preguiça, Baquero et al., "Dotted Version Vectors", 2010. Because delivery is causal, one version vector for the
//! whole node is enough, instead of one for each key.
//!
//! The store holds a counter as one sibling for each origin, keeps concurrent maps apart, and keeps expired siblings for a
//! while. Clients see none of this: they get [`Siblings::live`].

use std::slice;
use std::sync::{Arc, LazyLock};

use super::expiry::Expiry;
use super::map::Map;
use super::op::Entry;
use super::removal::Removal;
use super::value::Value;
use crate::causality::{Dot, Hlc, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// The op that wrote the value.
    pub dot: Dot,
    /// When that op was accepted.
    pub hlc: Hlc,
    /// The log position at which the op arrived on this node. It differs from node to node; all other fields are the
    /// same everywhere.
    pub arrival: u64,
    pub value: Value,
    pub expiry: Expiry,
}

/// Stands for a value that was not loaded from the store. It is recognized by its address, which no other text has.
static IN_STORE: LazyLock<Arc<str>> = LazyLock::new(|| "(in the store)".into());

impl Sibling {
    /// Returns a sibling without an expiry.
    pub fn new(dot: Dot, hlc: Hlc, arrival: u64, value: Value) -> Self {
        Self { dot, hlc, arrival, value, expiry: Expiry::UNSET }
    }

    /// Returns a sibling whose value was not loaded. A write that keeps the sibling does not need the value.
    pub fn without_value(dot: Dot, hlc: Hlc, arrival: u64) -> Self {
        Self::new(dot, hlc, arrival, Value::Text(IN_STORE.clone()))
    }

    pub fn has_value(&self) -> bool {
        !matches!(&self.value, Value::Text(text) if Arc::ptr_eq(text, &IN_STORE))
    }

    /// Whether the sibling needs [`Feature::ExtendedValues`](super::Feature::ExtendedValues).
    pub fn is_extended(&self) -> bool {
        self.expiry.is_set() || self.value.is_extended()
    }

    fn is_map(&self) -> bool {
        self.value.map().is_some()
    }

    fn is_part(&self) -> bool {
        self.value.counter().is_some()
    }
}

/// What totals and indexes need to know about a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeySummary {
    /// See [`Siblings::value_count`].
    pub values: usize,
    pub removal: Option<Removal>,
    /// Whether a value is [large](Value::is_large), or was not loaded.
    pub has_large_value: bool,
}

/// A key without its values: enough for an op that replaces all of its siblings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SiblingDots {
    pub(super) dots: Vec<Dot>,
    pub(super) summary: KeySummary,
}

impl From<&Siblings> for SiblingDots {
    fn from(siblings: &Siblings) -> Self {
        Self { dots: siblings.dots().collect(), summary: siblings.summary() }
    }
}

/// All values of one key, in order of arrival, the latest last. Empty: the key does not exist. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Siblings(Option<Arc<[Sibling]>>);

impl Siblings {
    /// Sorts the siblings by arrival.
    pub fn new(mut siblings: Vec<Sibling>) -> Self {
        siblings.sort_by_key(|sibling| (sibling.arrival, sibling.dot));
        Self::of_sorted(siblings)
    }

    fn of_sorted(siblings: Vec<Sibling>) -> Self {
        Self((!siblings.is_empty()).then(|| siblings.into()))
    }

    pub fn as_slice(&self) -> &[Sibling] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Iterates in order of arrival, the latest last.
    pub fn iter(&self) -> slice::Iter<'_, Sibling> {
        self.as_slice().iter()
    }

    /// Iterates over the names of the ops that wrote the values.
    pub fn dots(&self) -> impl Iterator<Item = Dot> {
        self.iter().map(|sibling| sibling.dot)
    }

    pub fn get(&self, dot: Dot) -> Option<&Sibling> {
        self.iter().find(|sibling| sibling.dot == dot)
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Whether the key does not exist.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the sibling that arrived last on this node. A plain read shows it.
    pub fn latest(&self) -> Option<&Sibling> {
        self.as_slice().last()
    }

    /// Returns the sibling with the highest clock reading, then node, incarnation, counter. It is the same on every
    /// node.
    pub fn newest(&self) -> Option<&Sibling> {
        self.iter().max_by_key(|sibling| (sibling.hlc, sibling.dot))
    }

    /// Moves the sibling that the op `dot` wrote, if it is there, to this position in the order of arrival.
    pub fn arrived(&mut self, dot: Dot, arrival: u64) {
        let mut all = self.as_slice().to_vec();
        all.iter_mut().filter(|sibling| sibling.dot == dot).for_each(|sibling| sibling.arrival = arrival);
        *self = Self::new(all);
    }

    /// Applies one entry of the op `dot`: removes the siblings that it replaces, renews those that it touches, and adds
    /// its value if it has one.
    pub fn apply(&mut self, dot: Dot, hlc: Hlc, arrival: u64, entry: &Entry) {
        let mut kept: Vec<_> = self.iter().filter(|sibling| !entry.replaces.contains(&sibling.dot)).cloned().collect();
        for sibling in kept.iter_mut().filter(|sibling| entry.touches.contains(&sibling.dot)) {
            sibling.expiry = sibling.expiry.max(entry.expiry);
        }
        *self = match entry.value.clone().map(|value| Sibling { dot, hlc, arrival, value, expiry: entry.expiry }) {
            Some(added) => Self(Some(kept.into_iter().chain([added]).collect())),
            None => Self::of_sorted(kept),
        };
    }

    pub fn is_extended(&self) -> bool {
        self.iter().any(Sibling::is_extended)
    }

    /// Returns the number of values, expired ones included. All parts of a counter are one value, and so are all maps.
    pub fn value_count(&self) -> usize {
        let parts = self.iter().filter(|sibling| sibling.is_part()).count();
        let maps = self.iter().filter(|sibling| sibling.is_map()).count();
        self.as_slice().len() - parts.saturating_sub(1) - maps.saturating_sub(1)
    }

    pub fn summary(&self) -> KeySummary {
        let due = self.iter().filter_map(|it| Some((self.own_expiry(it).removable_at()?, it.dot.origin.node)));
        KeySummary {
            values: self.value_count(),
            removal: due.min().map(|(at, writer)| Removal { writer, at }),
            has_large_value: self.iter().any(|sibling| sibling.value.is_large() || !sibling.has_value()),
        }
    }

    /// Returns what clients see at the cluster time `now`: no expired siblings, a counter as one sibling with its sum, and
    /// all maps as one, unless that has no fields.
    pub fn live(self, now: WallMs) -> Self {
        let is_as_stored = match self.as_slice() {
            [only] => only.expiry.is_live(now) && !only.value.is_empty_map(),
            _ => !self.is_extended(),
        };
        if is_as_stored {
            return self;
        }
        let live = self.unexpired(now).map(|(sibling, expiry)| Sibling { expiry, ..sibling.clone() });
        let (parts, others): (Vec<_>, Vec<_>) = live.partition(Sibling::is_part);
        let (maps, mut shown): (Vec<_>, Vec<_>) = others.into_iter().partition(Sibling::is_map);
        shown.extend(combined(parts, self.sum(now).map(Value::Counter)));
        shown.extend(combined(maps, self.merged_map(now).filter(|map| !map.is_empty()).map(Value::Map)));
        Self::new(shown)
    }

    /// Returns the merge of the maps that are live at `now`, with their marks.
    pub fn merged_map(&self, now: WallMs) -> Option<Arc<Map>> {
        let mut maps = self.unexpired(now).filter_map(|(sibling, _)| sibling.value.map());
        let mut merged = maps.next()?.clone();
        maps.for_each(|map| Arc::make_mut(&mut merged).merge(map));
        Some(merged)
    }

    /// Returns the greatest expiry of the values that are live at `now`.
    pub fn newest_expiry(&self, now: WallMs) -> Expiry {
        let values = self.unexpired(now).filter(|(sibling, _)| !sibling.value.is_empty_map());
        values.map(|(_, expiry)| expiry).max().unwrap_or(Expiry::UNSET)
    }

    /// Returns the sum of the counter's parts that are live at `now`, if there are any.
    pub(super) fn sum(&self, now: WallMs) -> Option<i128> {
        self.unexpired(now).filter_map(|(sibling, _)| sibling.value.counter()).reduce(i128::wrapping_add)
    }

    /// Iterates over the siblings, each with the expiry that holds for it. A part that never got one has the greatest
    /// of the other parts, because one node may count while another sets the expiry.
    pub(super) fn with_expiries(&self) -> impl Iterator<Item = (&Sibling, Expiry)> {
        let of_counter = self.iter().filter(|sibling| sibling.is_part()).map(|part| part.expiry).max();
        self.iter().map(move |sibling| {
            let inherited = of_counter.filter(|_| sibling.is_part() && !sibling.expiry.is_set());
            (sibling, inherited.unwrap_or(self.own_expiry(sibling)))
        })
    }

    /// A map that has only marks lasts as long as the other maps of its key, or its deleted fields would come back.
    fn own_expiry(&self, sibling: &Sibling) -> Expiry {
        if !sibling.value.is_empty_map() {
            return sibling.expiry;
        }
        let with_fields = self.iter().filter(|other| other.is_map() && !other.value.is_empty_map());
        with_fields.map(|other| other.expiry).reduce(last_to_end).unwrap_or(sibling.expiry)
    }

    /// Iterates over the siblings that are live at `now`, each with the expiry that holds for it.
    pub fn unexpired(&self, now: WallMs) -> impl Iterator<Item = (&Sibling, Expiry)> {
        self.with_expiries().filter(move |(_, expiry)| expiry.is_live(now))
    }
}

/// Returns one sibling that stands for several. It has the dot of the newest, the latest arrival and the latest end.
fn combined(siblings: Vec<Sibling>, value: Option<Value>) -> Option<Sibling> {
    let all = siblings.into_iter().reduce(|earlier, later| {
        let (hlc, dot) = (earlier.hlc, earlier.dot).max((later.hlc, later.dot));
        Sibling { dot, hlc, expiry: last_to_end(earlier.expiry, later.expiry), ..later }
    });
    Some(Sibling { value: value?, ..all? })
}

fn last_to_end(one: Expiry, other: Expiry) -> Expiry {
    std::cmp::max_by_key(one, other, |expiry| (expiry.at, *expiry))
}
