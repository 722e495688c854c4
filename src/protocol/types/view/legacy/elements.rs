//! Reads the elements of a collection that also has data of earlier releases. A *legacy map* is a whole hash in one sibling, and
//! element records override its fields. A *clearing* is a delete that hides elements by their time.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::clearing::Clearing;
use super::forms::merged_map;
use crate::causality::{Hlc, WallMs};
use crate::types::record::{
    CollectionType, CompactBytes, ElementCounts, ElementRecords, Field, Map, Name, NameRange, Sibling, Siblings,
    Unreadable,
};
use crate::types::view::number::{self, WrittenNumber};
use crate::types::view::{Walk, scores};

/// Bounds the walk that checks whether a collection is empty, if a legacy delete ([`Clearing`]) hides some of its records. After
/// this many hidden records, the collection is assumed to have an element.
const MAX_SKIPPED_RECORDS: usize = 1_000;

/// The data that earlier releases may have written to a collection: a *legacy map* (a whole hash in one sibling of the key), and a
/// [`Clearing`] (a delete that hides elements by their time). Most collections have neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LegacyLayer {
    clearing: Option<Clearing>,
    map: Option<Arc<Map>>,
}

impl LegacyLayer {
    pub(crate) fn new(element_counts: &ElementCounts, kind: CollectionType, heads: &[&Sibling]) -> Self {
        Self { clearing: Clearing::latest(element_counts, kind), map: merged_map(heads.iter().copied()) }
    }

    /// Returns the number of fields in the legacy map (a whole hash in one sibling). Element records may override them.
    pub(crate) fn len(&self) -> u64 {
        self.map.as_ref().map_or(0, |map| map.len() as u64)
    }

    /// Whether the collection has no legacy data: neither a hash that is stored in one sibling, nor a delete that hides elements.
    pub(crate) fn is_absent(&self) -> bool {
        self.clearing.is_none() && self.map.is_none()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.map.as_ref().map_or(0, |map| map.memory_bytes())
    }

    /// Whether the collection has a legacy map (a whole hash in one sibling). Element records lie on top of that map, and can
    /// replace or remove its fields.
    pub(crate) fn lies_beneath(&self) -> bool {
        self.map.is_some()
    }

    /// Whether a legacy delete (a *clearing*) may hide elements of the collection that was created at `since`.
    pub(crate) fn hides_some_of(&self, since: WallMs) -> bool {
        self.clearing.is_some_and(|clearing| clearing.through >= since)
    }

    /// Whether the key's element counts may differ from the number of shown elements, because legacy data adds or hides some.
    /// `since` is when the shown collection was created: the start of its [life](crate::types::view::life).
    pub(crate) fn obscures_count(&self, since: WallMs) -> bool {
        self.lies_beneath() || self.hides_some_of(since)
    }

    pub(crate) fn hides(&self, sibling: &Sibling) -> bool {
        self.clearing.is_some_and(|clearing| clearing.hides(sibling))
    }

    /// Whether the legacy map (a whole hash in one sibling) has more fields than the collection has element records (`records`).
    /// Each record can delete at most one of those fields, so the collection then can't be empty.
    fn outlasts(&self, records: u64) -> bool {
        self.len() > records
    }

    /// Whether a collection with `records` records has no element. Skips the `walk` if the legacy map (a whole hash in one sibling)
    /// has more fields than those records can delete.
    pub(crate) fn shows_nothing<'a>(&self, records: u64, walk: impl FnOnce() -> Walk<'a>) -> Result<bool, Unreadable> {
        if self.outlasts(records) {
            return Ok(false);
        }
        for (skipped, record) in walk().enumerate() {
            if record?.1.is_some() || (self.map.is_none() && skipped >= MAX_SKIPPED_RECORDS) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the number of elements of a collection that has `records` element records. The caller mainly needs to know whether
    /// that number is 0. So for a non-empty collection, this returns `None` where an exact count could take long:
    ///
    /// - The legacy map (a whole hash in one sibling) has more fields than there are records.
    /// - There is no such map, but a legacy delete (a *clearing*), which may hide any number of records.
    pub(crate) fn count<'a>(&self, records: u64, walk: impl FnOnce() -> Walk<'a>) -> Result<Option<u64>, Unreadable> {
        if self.map.is_none() || self.outlasts(records) {
            return Ok(self.shows_nothing(records, walk)?.then_some(0));
        }
        walk().map(|record| Ok(u64::from(record?.1.is_some()))).sum::<Result<_, _>>().map(Some)
    }

    /// Returns the encoded and the plain name of each field in `range` that the legacy map (a whole hash in one sibling) has, in the
    /// order in which `range` is read.
    pub(crate) fn names_in(&self, range: &NameRange) -> Vec<(Name, Arc<[u8]>)> {
        self.map.as_ref().map(|map| map.names_in(range)).unwrap_or_default()
    }

    fn field(&self, name: &[u8]) -> Option<&Field> {
        self.map.as_ref()?.field(name)
    }

    /// Returns the value of a field of a hash, from the shown siblings of its record and from the legacy map (a whole hash in one
    /// sibling). If both have a value, the one with the later clock reading wins.
    pub(crate) fn value<'a>(
        &self,
        name: &[u8],
        record: &Siblings,
        shown: impl Iterator<Item = &'a Sibling> + Clone,
    ) -> Option<CompactBytes> {
        let unreplaced = self.field(name).filter(|field| record.is_empty() || replaced_through(record) < field.stamp);
        let Some(Field { stamp, value }) = unreplaced else { return number::element_value(record, shown, None) };
        let Some(value) = value else {
            // In a legacy map (a whole hash in one sibling), a field without a value marks a delete. That marker hides the record's
            // older values, but not its counter shards.
            let unmarked = shown.filter(|sibling| sibling.value.is_shard() || sibling.hlc >= *stamp);
            return number::element_value(record, unmarked, None);
        };
        let precision = number::precision_of(shown.clone());
        let base = precision.parse_base(value).map(|number| WrittenNumber { hlc: *stamp, dot: None, number });
        if shown.clone().any(|sibling| sibling.hlc >= *stamp) {
            number::element_value(record, shown, base)
        } else if base.is_some() {
            Some(number::sum(record, shown, base).to_string().as_bytes().into())
        } else {
            Some(value.clone().into())
        }
    }

    /// Returns the value of [`Meta::over`](crate::types::Meta::over) for the next sibling of a field. It says which versions of the
    /// field in legacy maps (whole hashes in one sibling) the new sibling overrides. `overwritten` is the op's clock reading for a
    /// write or a delete, and `None` for an increment.
    pub(crate) fn stamp_over(&self, name: &[u8], record: &Siblings, overwritten: Option<Hlc>) -> Hlc {
        match overwritten {
            _ if self.map.is_none() => Hlc(0),
            None => replaced_through(record),
            Some(hlc) => replaced_through(record).max(hlc).max(self.field(name).map_or(Hlc(0), |field| field.stamp)),
        }
    }
}

/// Returns the clock reading up to which a field's record overrides legacy maps (whole hashes in one sibling). A version of the
/// field in such a map no longer counts if its own clock reading (`stamp`) is at most the result.
fn replaced_through(record: &Siblings) -> Hlc {
    record.iter().map(|sibling| sibling.meta().over).max().unwrap_or_default()
}

/// Builds a range of the score index in memory. The stored index ignores legacy deletes (*clearings*). So it has the wrong score for
/// a sorted set's member if such a delete hides some of the member's siblings.
pub(crate) fn score_index<'a>(
    members: ElementRecords<'a>,
    range: &NameRange,
    is_shown: impl Fn(&Sibling) -> bool,
) -> ElementRecords<'a> {
    let mut sorted = BTreeMap::new();
    for record in members {
        let (member, record) = match record {
            Ok(record) => record,
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };
        let record = scores::for_index(&member, &record);
        let Some(score) = scores::score(&record, &is_shown) else { continue };
        let address = member.by_score(score);
        if range.contains(&address) {
            sorted.insert(address, record);
        }
    }
    if range.is_reverse { Box::new(sorted.into_iter().rev().map(Ok)) } else { Box::new(sorted.into_iter().map(Ok)) }
}
