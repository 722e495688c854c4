//! Finds out which of this node's records a [bulk delete](crate::types::BulkDelete) deletes, and which values survive it.
//!
//! The key's [`ElementCounts`] needs the number of removed records. Readers need the [gaps](Gap), or they would walk over all
//! removed records. If the deleting node had seen all values of the key, none survives, and the scan reads only the first and the
//! last record. Otherwise it reads every record once, a limited number (a *slice*) at a time. Other ops may change the key between
//! two slices; the scan then corrects its results.
//!
//! A client's write is deferred until its scan ends only if it has a causal context, as an HTTP delete does.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;

use super::effect::{AppliedDelete, Gap, KeyUpdate};
use crate::causality::Ancestry;
use crate::types::{
    BulkDelete, CollectionType, DeleteMask, ElementCounts, Key, KeyStates, Name, NameRange, RecordChange, RecordClass,
    RecordGroup, Siblings, Unreadable,
};

/// A scan remembers the ranges in which no value survives ([`Gap`]). If it has more than this many, it drops the shorter half.
const MAX_GAPS: usize = 4_096;
/// A scan may read only a limited number of records at a time. Against that limit, a record counts as 1 + its size divided by this.
const BYTES_PER_RECORD: usize = 4 << 10;

#[derive(Debug)]
pub(super) struct DeleteScan {
    pub(super) key: Key,
    pub(super) mask: Arc<DeleteMask>,
    progress: ScanProgress,
    /// A multiplier for the number of records that the scan may read at a time. It doubles whenever the scan must start over, so
    /// that the scan ends even if other bulk deletes keep making it start over.
    pace: usize,
    /// Counts of the records from which the delete removes values, by their [`RecordClass`] (for example live, or only tombstones).
    /// `taken` uses each record's class before the delete, and `left` its class afterwards.
    taken: ElementCounts,
    left: ElementCounts,
    /// The members of a sorted set that lose some of their values but not all, and so may get another score. This is an upper
    /// bound: it may also list members whose score does not change.
    pub(super) rescored: BTreeSet<Name>,
    ranges: Vec<ScannedRange>,
    /// The finished ranges in which no value survives the delete, in ascending order.
    gaps: Vec<Gap>,
    /// The [`Gap`] that is still growing: a range in which no value survives, up to the last record that the scan has read.
    open_gap: Option<Gap>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum ScanProgress {
    NotBegun,
    /// The scan has begun to read the records. Its results cover those that it has read so far.
    Reading,
    /// No value survives the delete, so the scan did not have to read the records. The results are valid until the key changes.
    Skipped,
}

#[derive(Debug)]
struct ScannedRange {
    all: NameRange,
    unread: Option<NameRange>,
    /// The range from the first to the last record that loses values.
    extent: Option<RangeInclusive<Name>>,
}

impl DeleteScan {
    pub(super) fn new(key: &Key, delete: &BulkDelete, ancestry: &Arc<Ancestry>) -> Self {
        Self::of_mask(key.clone(), DeleteMask { delete: delete.clone(), ancestry: ancestry.clone() }.into())
    }

    fn of_mask(key: Key, mask: Arc<DeleteMask>) -> Self {
        let unread = |all: NameRange| ScannedRange { unread: Some(all.clone()), all, extent: None };
        Self {
            ranges: mask.ranges().into_iter().map(unread).collect(),
            key,
            mask,
            progress: ScanProgress::NotBegun,
            pace: 1,
            taken: ElementCounts::default(),
            left: ElementCounts::default(),
            rescored: BTreeSet::new(),
            gaps: Vec::new(),
            open_gap: None,
        }
    }

    pub(super) fn restart(&mut self) {
        let pace = if self.progress == ScanProgress::Reading { self.pace.saturating_mul(2) } else { self.pace };
        *self = Self { pace, ..Self::of_mask(self.key.clone(), self.mask.clone()) };
    }

    pub(super) fn is_done(&self) -> bool {
        self.ranges.iter().all(|range| range.unread.is_none())
    }

    fn kind(&self) -> CollectionType {
        self.mask.delete.kind
    }

    /// Reads as many records as `budget` allows, and reduces `budget` accordingly.
    pub(super) fn advance(&mut self, records: &dyn KeyStates, budget: &mut usize) -> Result<(), Unreadable> {
        if self.progress == ScanProgress::NotBegun {
            self.progress = ScanProgress::Reading;
            // Each write of an element also leaves a sibling in the key's record, and only an op that has seen that write replaces
            // the sibling. So if the node that wrote the delete had seen all siblings of the key, it had seen all elements. A
            // delete of the whole collection then leaves no value, and the scan need not read the elements.
            let key = records.siblings_in_line(&self.key)?;
            if self.mask.delete.is_total && key.iter().all(|sibling| self.mask.has_seen(sibling)) {
                return self.skip(key.element_counts.value_groups(self.kind()).into(), records);
            }
        }
        let mut left = budget.saturating_mul(self.pace);
        for index in 0..self.ranges.len() {
            self.read_range(index, records, &mut left)?;
        }
        *budget = left.div_ceil(self.pace);
        Ok(())
    }

    /// Tries to finish the scan of a *trim* without reading the deleted records. A trim is a bulk delete that keeps one range of
    /// the elements, as `LTRIM` does; it must be this node's own write. The results are derived from the element counts, or by
    /// reading the kept records if they are at most half of all. If neither works, this function does nothing. `count` has the
    /// lower and the upper bound for the number of kept records.
    pub(super) fn skip_own_trim(
        &mut self,
        count: &RangeInclusive<u64>,
        records: &dyn KeyStates,
    ) -> Result<(), Unreadable> {
        let Some((first, last)) = self.mask.delete.spared.clone().map(RangeInclusive::into_inner) else {
            return Ok(());
        };
        let mut taken =
            ElementCounts::from(records.siblings_in_line(&self.key)?.element_counts.value_groups(self.kind()));
        // A trim deletes only the entries of a stream, and never its notes: the records with metadata, such as consumer groups.
        let mut groups = taken.groups().iter().filter(|group| !matches!(group.class, RecordClass::Note(_)));
        if let (Some(&only), None) = (groups.next(), groups.next())
            && count.start() == count.end()
        {
            let count = taken.records() - count.end();
            taken = Vec::from_iter((count > 0).then_some(RecordGroup { count, ..only })).into();
        } else if *count.end() <= taken.records() / 2 {
            for record in records.elements(&self.key, &NameRange::inclusive(first, last)) {
                let (name, record) = record?;
                taken.change(self.kind(), record.class(&name), None);
            }
        } else {
            return Ok(());
        }
        self.skip(taken, records)
    }

    /// Finishes the scan of a delete that leaves no value in its ranges.
    fn skip(&mut self, taken: ElementCounts, records: &dyn KeyStates) -> Result<(), Unreadable> {
        for range in &mut self.ranges {
            range.unread = None;
            if let Some((first, _)) = records.elements(&self.key, &range.all).next().transpose()?
                && let Some((last, _)) =
                    records.elements(&self.key, &range.all.clone().reversed()).next().transpose()?
            {
                range.extent = Some(first.clone()..=last.clone());
                self.gaps.push(Gap { names: NameRange::inclusive(first, last), records: taken.records() });
            }
        }
        self.taken = taken;
        self.progress = ScanProgress::Skipped;
        Ok(())
    }

    fn read_range(&mut self, index: usize, records: &dyn KeyStates, budget: &mut usize) -> Result<(), Unreadable> {
        let Some(unread) = self.ranges[index].unread.take_if(|_| *budget > 0) else { return Ok(()) };
        for record in records.elements(&self.key, &unread) {
            let (name, record) = record?;
            if self.count(index, &name, &record) {
                self.close_gap();
            } else {
                self.extend_gap(&name);
            }
            *budget = budget.saturating_sub(1 + record.size() / BYTES_PER_RECORD);
            if *budget == 0 {
                self.ranges[index].unread = Some(unread.after(name));
                return Ok(());
            }
        }
        self.close_gap();
        Ok(())
    }

    /// Adds a record that lies in `self.ranges[index]` to the scan's results. Returns whether a value of the record survives the
    /// delete.
    fn count(&mut self, index: usize, name: &Name, record: &Siblings) -> bool {
        let left = self.mask.apply(name, record.clone());
        if left.unpacked_len() == record.unpacked_len() {
            return left.has_value();
        }
        let extent = &mut self.ranges[index].extent;
        *extent = Some(match extent.take().map(RangeInclusive::into_inner) {
            Some((first, last)) => first.min(name.clone())..=last.max(name.clone()),
            None => name.clone()..=name.clone(),
        });
        if !name.is_by_score() {
            self.taken.change(name.kind(), None, record.class(name));
            self.left.change(name.kind(), None, left.class(name));
            if name.kind() == CollectionType::SortedSet && left.has_value() {
                self.rescored.insert(name.clone());
            }
        }
        left.has_value()
    }

    fn uncount(&mut self, name: &Name, record: &Siblings) {
        let left = self.mask.apply(name, record.clone());
        if left.unpacked_len() < record.unpacked_len() && !name.is_by_score() {
            self.taken.change(name.kind(), record.class(name), None);
            self.left.change(name.kind(), left.class(name), None);
        }
    }

    fn extend_gap(&mut self, name: &Name) {
        match &mut self.open_gap {
            Some(gap) => {
                gap.names.end = Bound::Included(name.clone());
                gap.records += 1;
            }
            None => self.open_gap = Some(Gap { names: NameRange::inclusive(name.clone(), name.clone()), records: 1 }),
        }
    }

    fn close_gap(&mut self) {
        self.gaps.extend(self.open_gap.take());
        self.drop_short_gaps();
    }

    fn drop_short_gaps(&mut self) {
        if self.gaps.len() > MAX_GAPS {
            let mut lengths: Vec<_> = self.gaps.iter().map(|gap| gap.records).collect();
            let median = *lengths.select_nth_unstable(MAX_GAPS / 2).1;
            self.gaps.retain(|gap| gap.records > median);
        }
    }

    /// Splits the range without surviving values that contains `name`, because that record now has a value that survives.
    fn split_gap(&mut self, name: &Name) {
        if self.open_gap.as_ref().is_some_and(|gap| gap.names.contains(name)) {
            self.close_gap();
        }
        let place = self.gaps.partition_point(|gap| !(Bound::Unbounded, gap.names.end.as_ref()).contains(name));
        let Some(Gap { names, records }) = self.gaps.get(place).filter(|gap| gap.names.contains(name)).cloned() else {
            return;
        };
        let subranges = names.without(&NameRange::inclusive(name.clone(), name.clone()));
        self.gaps.splice(place..=place, subranges.map(|names| Gap { names, records: records / 2 }));
        self.drop_short_gaps();
    }

    /// Corrects the results after another op has changed the key.
    pub(super) fn record(&mut self, update: &KeyUpdate) {
        if self.progress == ScanProgress::Skipped || !update.bulk_deletes.is_empty() {
            return self.restart();
        }
        for RecordChange { name, before, after } in &update.elements {
            let Some(index) = self.ranges.iter().position(|range| range.all.contains(name)) else { continue };
            if self.ranges[index].unread.as_ref().is_some_and(|unread| unread.contains(name)) {
                continue;
            }
            self.uncount(name, before);
            if self.count(index, name, after) {
                self.split_gap(name);
            }
        }
    }

    /// Applies the bulk delete to the record of an element that the same op also writes, and returns the siblings that survive.
    ///
    /// It also corrects the counts of a scan that did not read the records. Such a scan assumes that the deleted records disappear
    /// entirely. But a record that the op writes can keep a tombstone, and must then be counted as remaining.
    pub(super) fn apply_to_named(&mut self, name: &Name, record: Siblings) -> Siblings {
        let siblings = record.unpacked_len();
        let left = self.mask.apply(name, record);
        if self.progress == ScanProgress::Skipped && left.unpacked_len() < siblings {
            debug_assert!(!left.has_value(), "the writer has seen all values");
            self.left.change(name.kind(), None, left.class(name));
        }
        left
    }

    /// Applies the results of the scan to the key's element counts.
    pub(super) fn finish(self, element_counts: &mut ElementCounts) -> AppliedDelete {
        debug_assert!(self.is_done() && self.open_gap.is_none());
        for group in self.taken.groups() {
            element_counts.subtract(*group);
        }
        for group in self.left.groups() {
            element_counts.add(*group);
        }
        let extents = self.ranges.into_iter().filter_map(|range| range.extent.map(RangeInclusive::into_inner));
        let extents = extents.map(|(first, last)| NameRange::inclusive(first, last)).collect();
        AppliedDelete { mask: self.mask, extents, gaps: self.gaps }
    }
}
