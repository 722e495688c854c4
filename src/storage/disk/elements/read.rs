//! Reads the records of elements. All reads apply the masks, so no caller sees a value that a bulk delete has deleted.

use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::format;
use causeway_protocol::format::siblings::EncodedRecord;
use causeway_protocol::types::{CollectionType, Name, NameRange, ResetNeed, Siblings};
use itertools::{Either, Itertools};

use super::layout::{ElementPlace, ElementPrefix, may_have_resets};
use super::masks::KeyMasks;
use crate::StorageError;
use crate::disk::caches::empty_ranges::{Listing, ShownListing};
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::tree_reader::TreeReader;
use crate::disk::engine::{Engine, UserKey, UserValue};

type Result<T> = std::result::Result<T, StorageError>;
type StoredElements = Box<dyn Iterator<Item = Result<(Name, Siblings)>>>;

impl Engine {
    /// Returns the record of one element. Unless `needs_tombstones` is set, a record with only tombstones may be returned as empty.
    pub(crate) fn element(
        &self,
        version: &ReadVersion,
        key: &str,
        name: &Name,
        needs_tombstones: bool,
    ) -> Result<Siblings> {
        let prefix = ElementPrefix::new(key);
        if !version.elements.is_settled(&prefix) {
            return element(&self.reader, version, &prefix, name);
        }
        let record = match self.element_cache.around(&prefix, name.as_bytes(), version.seqno) {
            Some(cached_range) => {
                let cached = cached_range.get(name.as_bytes()).map(EncodedRecord::siblings).transpose();
                cached.map_err(|error| record_damage(&self.reader, &prefix, error))?.unwrap_or_default()
            }
            None => get(&self.reader, version, &prefix, &prefix.value(name))?,
        };
        if needs_tombstones && record.is_empty() && may_have_resets(name) {
            return get(&self.reader, version, &prefix, &prefix.tombstone(name));
        }
        Ok(record)
    }

    pub(crate) fn elements(&self, version: &ReadVersion, key: &str, names: &NameRange) -> StoredElements {
        self.elements_at(version, ElementPrefix::new(key), names)
    }

    pub(super) fn elements_at(
        &self,
        version: &ReadVersion,
        prefix: ElementPrefix,
        names: &NameRange,
    ) -> StoredElements {
        let walk = ElementWalk::new(self, version, prefix);
        let is_reverse = names.is_reverse;
        // Reads normally skip the *gaps*, the ranges that are known to have no values. Elements that have only tombstones belong in a
        // separate range of engine keys, which is read below. But after a bulk delete, or in the layout of an older release, they lie
        // among the values until a GC pass moves them to that range. Until then, a reader that needs tombstones must not skip the
        // gaps.
        let values: StoredElements = if names.has_tombstones && !version.elements.is_settled(&walk.prefix) {
            let values = walk.prefix.values(names);
            Box::new(walk.read(&*values.start..&*values.end, is_reverse, true).map_ok(|(_, element)| element))
        } else {
            let reader = walk.clone();
            let range = names.clone();
            let read = move |subrange: Range<&[u8]>| reader.read(subrange, is_reverse, false);
            let is_hidden = move |_: &UserKey, (name, record): &(Name, Siblings)| range.hides(name, record);
            Box::new(walk.listing(self, names, read, is_hidden).map_ok(|(_, element)| element))
        };
        if !names.has_tombstones {
            return values;
        }
        let tombstones = walk.prefix.tombstones(names);
        let tombstones =
            walk.read(&*tombstones.start..&*tombstones.end, is_reverse, true).map_ok(|(_, element)| element);
        Box::new(values.merge_by(tombstones, move |value, tombstone| match (value, tombstone) {
            (Ok((value, _)), Ok((tombstone, _))) => (value < tombstone) != is_reverse,
            _ => value.is_err(),
        }))
    }

    /// See [`KeyStates::elements_with`](causeway_protocol::types::KeyStates::elements_with).
    pub(crate) fn elements_with(
        &self,
        version: &ReadVersion,
        need: ResetNeed,
        key: &str,
        kind: CollectionType,
    ) -> StoredElements {
        if version.elements.is_migrating {
            return self.elements(version, key, &NameRange::of(kind));
        }
        let walk = ElementWalk::new(self, version, ElementPrefix::new(key));
        let ranges = walk.prefix.listed_for(need, kind);
        let listed: Vec<_> = ranges.into_iter().map(|range| self.range(version, range)).collect();
        Box::new(listed.into_iter().flatten().map(move |listing| {
            let name = walk.name(&listing?.0)?;
            let record = element(&walk.reader, &walk.version, &walk.prefix, &name)?;
            Ok((name, record))
        }))
    }
}

pub(super) fn element(
    reader: &TreeReader,
    version: &ReadVersion,
    prefix: &ElementPrefix,
    name: &Name,
) -> Result<Siblings> {
    let get = |stored: Vec<u8>| get(reader, version, prefix, &stored);
    let record = version.elements.masks_of(prefix).apply(name, get(prefix.value(name))?);
    if record.is_empty() && may_have_resets(name) { get(prefix.tombstone(name)) } else { Ok(record) }
}

fn get(reader: &TreeReader, version: &ReadVersion, prefix: &ElementPrefix, stored: &[u8]) -> Result<Siblings> {
    match reader.get(version, stored)? {
        Some(record) => decode(reader, prefix, &record),
        None => Ok(Siblings::default()),
    }
}

/// Reads the elements of one key. Holds a snapshot of the engine, which would otherwise drop records that an iterator still needs.
pub(super) struct ElementWalk {
    reader: Arc<TreeReader>,
    version: ReadVersion,
    prefix: ElementPrefix,
    masks: KeyMasks,
}

impl ElementWalk {
    pub(super) fn new(engine: &Engine, version: &ReadVersion, prefix: ElementPrefix) -> Arc<Self> {
        let masks = version.elements.masks_of(&prefix);
        Arc::new(Self { reader: engine.reader.clone(), version: version.clone(), prefix, masks })
    }

    /// Iterates over the records of a range, each with its engine key, and applies the masks to them. Skips records that the masks
    /// leave empty. Unless `has_tombstones` is set, also skips records that have no value.
    fn read(
        self: &Arc<Self>,
        range: Range<&[u8]>,
        is_reverse: bool,
        has_tombstones: bool,
    ) -> impl Iterator<Item = Result<(UserKey, (Name, Siblings))>> + use<> {
        let walk = self.clone();
        let masked = move |record: Result<(UserKey, UserValue)>| {
            let (stored, bytes) = record?;
            let (name, record) = walk.decode(&stored, &bytes)?;
            let is_wanted = if has_tombstones { !record.is_empty() } else { record.has_value() };
            Ok(is_wanted.then_some((stored, (name, record))))
        };
        self.reader.range(&self.version, range, is_reverse).filter_map(move |record| masked(record).transpose())
    }

    pub(super) fn is_masked(&self) -> bool {
        !self.masks.is_empty()
    }

    /// Iterates in ascending order over the undecoded records in a range. Skips the subranges that are known to have no visible
    /// values. Outside of these, it also returns records that a bulk delete has masked, or that date from before the collection
    /// expired.
    pub(super) fn undecoded<'a>(
        &'a self,
        engine: &Engine,
        names: &'a NameRange,
    ) -> impl Iterator<Item = Result<(UserKey, UserValue)>> + use<'a> {
        let read = |subrange: Range<&[u8]>| self.reader.range(&self.version, subrange, false);
        let is_hidden = |stored: &UserKey, bytes: &UserValue| {
            self.decode(stored, bytes).is_ok_and(|(name, record)| names.hides(&name, &record))
        };
        self.listing(engine, names, read, is_hidden)
    }

    /// Reads a range, and skips its *gaps*, which are known to have no values. If `names.life` is set, also skips the known runs of
    /// hidden records, which the collection had before it expired.
    fn listing<V, R, I, H>(
        &self,
        engine: &Engine,
        names: &NameRange,
        read: R,
        is_hidden: H,
    ) -> impl Iterator<Item = Result<(UserKey, V)>> + use<V, R, I, H>
    where
        R: FnMut(Range<&[u8]>) -> I + Clone,
        I: Iterator<Item = Result<(UserKey, V)>>,
        H: Fn(&UserKey, &V) -> bool,
    {
        let gaps = engine.element_gaps.clone();
        let keys = self.prefix.values(names);
        let is_reverse = names.is_reverse;
        let seqno = self.version.seqno;
        let Some(life) = names.life else { return Either::Left(Listing::new(gaps, keys, is_reverse, seqno, read)) };
        let around_gaps = move |subrange: Range<&[u8]>| {
            Listing::new(gaps.clone(), subrange.start.into()..subrange.end.into(), is_reverse, seqno, read.clone())
        };
        let around_runs = Listing::new(engine.hidden_runs.clone(), keys, is_reverse, seqno, around_gaps);
        Either::Right(ShownListing::new(around_runs, life, is_hidden))
    }

    /// Decodes a stored record, and applies the masks to it.
    pub(super) fn decode(&self, stored: &[u8], bytes: &[u8]) -> Result<(Name, Siblings)> {
        let name = self.name(stored)?;
        let record = self.masks.apply(&name, decode(&self.reader, &self.prefix, bytes)?);
        Ok((name, record))
    }

    pub(super) fn name(&self, stored: &[u8]) -> Result<Name> {
        match self.prefix.place(stored) {
            Some(ElementPlace::Value(name) | ElementPlace::Tombstone(name) | ElementPlace::ResetIndex(name)) => {
                Ok(name)
            }
            None => Err(record_damage(&self.reader, &self.prefix, "its address is invalid")),
        }
    }
}

pub(super) fn decode(reader: &TreeReader, prefix: &ElementPrefix, record: &[u8]) -> Result<Siblings> {
    format::siblings::decode(record).map_err(|error| record_damage(reader, prefix, error))
}

#[cold]
pub(super) fn record_damage(
    reader: &TreeReader,
    prefix: &ElementPrefix,
    problem: impl std::fmt::Display,
) -> StorageError {
    reader.damage.record(StorageError::damaged_key(prefix.key_text(), "an element", problem))
}
