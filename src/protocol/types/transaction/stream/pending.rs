//! Pending entries. Each has two *notes* (metadata records of the stream): one under its id, and an *assignment* under its consumer.
//!
//! If two nodes deliver an entry to different consumers, one consumer keeps it, and the other is a *rival*. `XINFO CONSUMERS`
//! and the summary form of `XPENDING` take longer for each such entry.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use super::groups::GroupName;
use super::{addresses, decoded};
use crate::types::record::CollectionType::Stream;
use crate::types::record::{CompactBytes, NoteKind, PendingEntry, StreamId, encode_note, name_hash};
use crate::types::transaction::elements::NewElement;
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;
use crate::types::view::Element;

/// The number of records in a range is the difference between the ranks of its ends. Finding these two ranks costs about as much as
/// reading this many records.
const COUNT_COST: u64 = 128;

/// For each consumer that has pending entries, their number.
type PendingCounts = BTreeMap<CompactBytes, u64>;

impl GroupName<'_> {
    fn pending(self, id: StreamId) -> Vec<u8> {
        self.note(NoteKind::Pending, &id.to_bytes())
    }

    fn assignment(self, consumer: &[u8], id: StreamId) -> Vec<u8> {
        self.note(NoteKind::Assignment, [name_hash(consumer), id.to_bytes()].as_flattened())
    }
}

impl Keyspace<'_> {
    pub fn pending_entry(&self, at: GroupName<'_>, id: StreamId) -> Result<Option<PendingEntry>> {
        self.note(at.key, &at.pending(id))
    }

    /// Iterates by id over the pending entries of a group, or of one of its consumers.
    pub fn pending_entries(
        &self,
        at: GroupName<'_>,
        consumer: Option<&[u8]>,
        ids: RangeInclusive<StreamId>,
    ) -> Result<impl Iterator<Item = Result<(StreamId, PendingEntry)>>> {
        let range =
            addresses(ids, |id| consumer.map_or_else(|| at.pending(id), |consumer| at.assignment(consumer, id)));
        let read = move |note: Result<Element>| {
            let note = note?;
            let id = StreamId::of_name(&note.name);
            let pending = match consumer {
                None => Some(decoded(&note.value)?),
                // The record under this consumer's name may be outdated: another node may have delivered the entry to another
                // consumer, which now owns it.
                Some(consumer) => self.pending_entry(at, id)?.filter(|pending| **pending.consumer == *consumer),
            };
            Ok(pending.map(|pending| (id, pending)))
        };
        Ok(self.elements(at.key, Stream, &range)?.map(read).filter_map(Result::transpose))
    }

    /// Returns the number of a group's pending entries, without reading them all.
    pub fn pending_count(&self, at: GroupName<'_>) -> Result<u64> {
        let ranks = self.pending_ranks(at)?;
        Ok(ranks.end - ranks.start)
    }

    /// Returns the ranks of a group's pending entries among all elements of the stream.
    fn pending_ranks(&self, at: GroupName<'_>) -> Result<Range<u64>> {
        self.ranks_in(at.key, Stream, &addresses(StreamId::ZERO..=StreamId::MAX, |id| at.pending(id)))
    }

    /// Returns the first and the last id of a group's pending entries.
    pub fn pending_ids(&self, at: GroupName<'_>) -> Result<Option<RangeInclusive<StreamId>>> {
        self.ids_at(at.key, self.pending_ranks(at)?)
    }

    fn ids_at(&self, key: &str, ranks: Range<u64>) -> Result<Option<RangeInclusive<StreamId>>> {
        if ranks.is_empty() {
            return Ok(None);
        }
        let id_at =
            |rank| -> Result<_> { Ok(self.element_at(key, Stream, rank)?.map(|it| StreamId::of_name(&it.name))) };
        Ok(id_at(ranks.start)?.zip(id_at(ranks.end - 1)?).map(|(first, last)| first..=last))
    }

    /// Counts the pending entries of each consumer, without reading them all.
    pub fn pending_counts(&self, at: GroupName<'_>) -> Result<PendingCounts> {
        let consumers = self.consumers(at)?.map(|consumer| Ok(consumer?.0)).collect::<Result<Vec<_>>>()?;
        let mut counts = PendingCounts::new();
        self.count_pending(at, &consumers, self.pending_ranks(at)?, &mut counts)?;
        Ok(counts)
    }

    /// Counts the pending entries with these ranks for each consumer, and adds the result to `counts`. `consumers` must include all
    /// owners of these entries.
    ///
    /// Each entry has an *assignment*, a record under its consumer's name, and assignments can be counted without reading them. But
    /// an entry that two nodes have delivered to different consumers has two. So if the range has more assignments than entries,
    /// the function halves it, until a part either has no such entry or is cheaper to read entry by entry.
    fn count_pending(
        &self,
        at: GroupName<'_>,
        consumers: &[CompactBytes],
        ranks: Range<u64>,
        counts: &mut PendingCounts,
    ) -> Result<()> {
        let Some(ids) = self.ids_at(at.key, ranks.clone())? else { return Ok(()) };
        let entries = ranks.end - ranks.start;
        let cost = COUNT_COST * consumers.len().max(1) as u64;
        if entries > cost {
            let assigned = self.assignments(at, consumers, &ids)?;
            let rivals = assigned.values().sum::<u64>().abs_diff(entries);
            if rivals == 0 {
                assigned.into_iter().for_each(|(consumer, count)| *counts.entry(consumer).or_default() += count);
                return Ok(());
            }
            if entries > cost.saturating_mul(rivals) {
                let consumers = Vec::from_iter(assigned.into_keys());
                let middle = ranks.start.midpoint(ranks.end);
                self.count_pending(at, &consumers, ranks.start..middle, counts)?;
                return self.count_pending(at, &consumers, middle..ranks.end, counts);
            }
        }
        for pending in self.pending_entries(at, None, ids)? {
            *counts.entry(pending?.1.consumer[..].into()).or_default() += 1;
        }
        Ok(())
    }

    fn assignments(
        &self,
        at: GroupName<'_>,
        consumers: &[CompactBytes],
        ids: &RangeInclusive<StreamId>,
    ) -> Result<PendingCounts> {
        let mut counts = PendingCounts::new();
        for consumer in consumers {
            let ranks = self.ranks_in(at.key, Stream, &addresses(ids.clone(), |id| at.assignment(consumer, id)))?;
            counts.extend((!ranks.is_empty()).then(|| (consumer.clone(), ranks.end - ranks.start)));
        }
        Ok(counts)
    }

    /// Writes a pending entry, and the record that assigns it to its consumer. The caller must also call
    /// [`see_consumer`](Self::see_consumer).
    pub fn put_pending(&mut self, at: GroupName<'_>, id: StreamId, pending: &PendingEntry) -> Result<()> {
        self.replace_pending(at, id, Some(&encode_note(pending)))?;
        self.put_note(at.key, &at.assignment(&pending.consumer, id), &())
    }

    /// Acknowledges an entry, as `XACK` does. Returns whether the entry was pending.
    pub fn acknowledge(&mut self, at: GroupName<'_>, id: StreamId) -> Result<bool> {
        self.replace_pending(at, id, None)
    }

    /// Writes or removes the record of a pending entry, and removes the records that assigned it to consumers. Returns whether it
    /// existed.
    fn replace_pending(&mut self, at: GroupName<'_>, id: StreamId, value: Option<&[u8]>) -> Result<bool> {
        let name = at.pending(id);
        let slot = self.find_element(at.key, Stream, &name)?;
        let old: Option<PendingEntry> = slot.value.as_deref().map(decoded).transpose()?;
        if old.is_some() || value.is_some() {
            self.change_element(slot, NewElement::written(value, None))?;
        }
        let Some(old) = old else { return Ok(false) };
        for consumer in old.rivals.iter().chain([&old.consumer]) {
            self.remove_element(at.key, Stream, &at.assignment(consumer, id))?;
        }
        Ok(true)
    }
}
