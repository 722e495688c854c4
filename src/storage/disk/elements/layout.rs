//! The layout of elements in the engine. The engine keys of all elements of one client's key begin with the same prefix. An element's
//! *address* is its [`Name`] as bytes.
//!
//! | after the prefix | holds |
//! |---|---|
//! | address | an element with a value, or a record of the score index |
//! | `0x90`, address | an element that has only tombstones. No walk over the values meets it |
//! | `0x91`, type, address | no value: says that the element [carries resets](ResetNeed::Carried) |
//! | `0x92`, type, origin, address | no value: says that the element has a counter shard of this origin |
//!
//! The last two rows are the *reset index*: it lets a bulk delete find the elements for which it must leave resets, without a scan.
//! Elements that await their [migration](crate::disk::migration::elements) use only the first row.

use std::borrow::Cow;
use std::ops::{Bound, Range};

use crate::disk::caches::cached_range::Addresses;
use causeway_protocol::causality::Origin;
use causeway_protocol::format;
use causeway_protocol::types::{CollectionType, Name, NameRange, ResetNeed, Siblings};
use itertools::{EitherOrBoth, Itertools};

use crate::disk::record::{self, RecordKey};

const TOMBSTONES: u8 = 0x90;
const CARRIED: u8 = 0x91;
const SHARDS: u8 = 0x92;

/// The prefix that all elements of one client's key have in the engine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ElementPrefix(Vec<u8>);

/// The kind of record that an engine key belongs to, with the name of its element.
pub(super) enum ElementPlace {
    Value(Name),
    Tombstone(Name),
    ResetIndex(Name),
}

/// Whether the record with this name can consist of only tombstones, or be listed in the [reset index](self). Both occur only for
/// elements that clients can increment, and never in the score index.
pub(super) fn may_have_resets(name: &Name) -> bool {
    name.element_type().is_some_and(CollectionType::has_increments) && !name.is_by_score()
}

/// Why the [reset index](self) lists an element. `Carried`: besides a value, the element has resets or tombstones from an earlier
/// delete, which the next delete must keep. `CounterShard`: the element has a counter shard of the given origin.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ResetListing {
    Carried,
    CounterShard(Origin),
}

/// Returns the reasons for which the [reset index](self) lists a record, sorted and without duplicates.
fn listings(record: &Siblings) -> impl Iterator<Item = ResetListing> {
    let mut all = Vec::from_iter(record.shards().map(|shard| ResetListing::CounterShard(shard.dot.origin)));
    all.extend(ResetNeed::Carried.applies_to(record).then_some(ResetListing::Carried));
    all.sort_unstable();
    all.into_iter().dedup()
}

fn is_listed(record: &Siblings) -> bool {
    ResetNeed::New { own: None }.applies_to(record) || ResetNeed::Carried.applies_to(record)
}

fn is_tombstone(record: &Siblings) -> bool {
    !record.is_empty() && !record.has_value()
}

impl ElementPrefix {
    pub(crate) fn new(key: &str) -> Self {
        Self(RecordKey::Element(key, &[]).encode().into())
    }

    /// Extracts the prefix from the engine key of an element.
    pub(super) fn of_stored(stored: &[u8]) -> Option<Self> {
        Some(Self(record::element_prefix(stored)?.into()))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes an engine key that has this prefix.
    pub(super) fn place(&self, stored: &[u8]) -> Option<ElementPlace> {
        match stored.get(self.0.len()..)? {
            [TOMBSTONES, name @ ..] => Name::from_bytes(name).map(ElementPlace::Tombstone),
            [CARRIED, _, name @ ..] => Name::from_bytes(name).map(ElementPlace::ResetIndex),
            [SHARDS, _, rest @ ..] => Name::from_bytes(rest.get(record::PAIR_BYTES..)?).map(ElementPlace::ResetIndex),
            name => Name::from_bytes(name).map(ElementPlace::Value),
        }
    }

    /// Returns the client's key for an error message, or "…" for a long key, of which the prefix has only a hash.
    pub(super) fn key_text(&self) -> &str {
        std::str::from_utf8(&self.0[1..self.0.len() - 1]).unwrap_or("…")
    }

    #[inline]
    fn with(&self, area: &[u8], rest: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(self.0.len() + area.len() + rest.len());
        key.extend_from_slice(&self.0);
        key.extend_from_slice(area);
        key.extend_from_slice(rest);
        key
    }

    pub(super) fn value(&self, name: &Name) -> Vec<u8> {
        self.with(&[], name.as_bytes())
    }

    pub(super) fn tombstone(&self, name: &Name) -> Vec<u8> {
        self.with(&[TOMBSTONES], name.as_bytes())
    }

    pub(super) fn values(&self, names: &NameRange) -> Range<Vec<u8>> {
        self.range(&[], names)
    }

    /// Returns the range of encoded element names (addresses) that `names` covers. This is the range of [`values`](Self::values)
    /// without the key's prefix.
    pub(super) fn addresses(names: &NameRange) -> Addresses {
        Self(Vec::new()).values(names)
    }

    pub(super) fn stored(&self, addresses: &Addresses) -> Range<Vec<u8>> {
        self.with(&[], &addresses.start)..self.with(&[], &addresses.end)
    }

    /// Strips this prefix from the engine key `stored`, and returns the rest.
    pub(super) fn address<'a>(&self, stored: &'a [u8]) -> &'a [u8] {
        &stored[self.0.len()..]
    }

    pub(super) fn tombstones(&self, names: &NameRange) -> Range<Vec<u8>> {
        self.range(&[TOMBSTONES], names)
    }

    fn range(&self, area: &[u8], names: &NameRange) -> Range<Vec<u8>> {
        let after = |name: &Name| [&self.0, area, name.as_bytes(), &[0]].concat();
        let start = match &names.start {
            Bound::Included(name) => self.with(area, name.as_bytes()),
            Bound::Excluded(name) => after(name),
            Bound::Unbounded => self.with(area, &[]),
        };
        let end = match &names.end {
            Bound::Included(name) => after(name),
            Bound::Excluded(name) => self.with(area, name.as_bytes()),
            Bound::Unbounded => self.with(area, &[TOMBSTONES]),
        };
        start..end
    }

    pub(super) fn reset_index(&self) -> Range<Vec<u8>> {
        self.with(&[CARRIED], &[])..self.with(&[SHARDS + 1], &[])
    }

    /// Returns the key ranges of the [reset index](self) that list the elements for which a bulk delete must leave resets, for the
    /// reason `need`.
    pub(super) fn listed_for(&self, need: ResetNeed, kind: CollectionType) -> Vec<Range<Vec<u8>>> {
        let area = if let ResetNeed::Carried = need { CARRIED } else { SHARDS };
        let all = self.with(&[area, kind as u8], &[])..self.with(&[area, kind as u8 + 1], &[]);
        match need {
            ResetNeed::New { own: Some(own) } => {
                vec![all.start..self.shard(kind, own, &[]), self.shard(kind, own, &[u8::MAX])..all.end]
            }
            _ => vec![all],
        }
    }

    fn shard(&self, kind: CollectionType, origin: Origin, name: &[u8]) -> Vec<u8> {
        [&self.0[..], &[SHARDS, kind as u8], &record::pair(origin.node, origin.incarnation.0), name].concat()
    }

    /// Returns the engine keys under which the [reset index](self) lists an element's record.
    pub(super) fn listings(&self, name: &Name, record: &Siblings) -> Vec<Vec<u8>> {
        listings(&record.unpacked()).map(|listing| self.listing(name, listing)).collect()
    }

    fn listing(&self, name: &Name, listing: ResetListing) -> Vec<u8> {
        match listing {
            ResetListing::Carried => self.with(&[CARRIED, name.kind() as u8], name.as_bytes()),
            ResetListing::CounterShard(origin) => self.shard(name.kind(), origin, name.as_bytes()),
        }
    }

    /// Calls `put` for each engine record that changes when an element changes from `before` to `after`. A value of
    /// `None` deletes the record.
    pub(super) fn change(
        &self,
        name: &Name,
        before: &Siblings,
        after: &Siblings,
        mut put: impl FnMut(&[u8], Option<&[u8]>),
    ) {
        let encoded = (!after.is_empty()).then(|| format::siblings::encode(after));
        if !may_have_resets(name) {
            return put(&self.value(name), encoded.as_deref());
        }
        if is_tombstone(after) {
            put(&self.value(name), None);
            put(&self.tombstone(name), encoded.as_deref());
        } else {
            put(&self.value(name), encoded.as_deref());
            if is_tombstone(before) {
                put(&self.tombstone(name), None);
            }
        }
        if !is_listed(before) && !is_listed(after) {
            return;
        }
        // Compares the element's entries in the reset index before and after the change. If its packed counter shards are unchanged,
        // as after most increments, their entries are unchanged, too. The comparison can then skip unpacking them.
        let [before, after] = match before.all_packed_shards().eq(after.all_packed_shards()) {
            true => [before, after].map(Cow::Borrowed),
            false => [before, after].map(Siblings::unpacked),
        };
        for listing in listings(&before).merge_join_by(listings(&after), Ord::cmp) {
            match listing {
                EitherOrBoth::Left(old) => put(&self.listing(name, old), None),
                EitherOrBoth::Right(new) => put(&self.listing(name, new), Some(&[])),
                EitherOrBoth::Both(..) => {}
            }
        }
    }
}
