//! Pending entries. Each has a note by its id, and an *assignment* by its consumer.

use std::ops::RangeInclusive;

use super::groups::GroupName;
use super::{addresses, decoded};
use crate::types::record::CollectionType::Stream;
use crate::types::record::{NoteKind, PendingEntry, StreamId, encode_note, name_hash};
use crate::types::transaction::elements::NewElement;
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;
use crate::types::view::Element;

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
                // Another node may have delivered the entry to a rival.
                Some(consumer) => self.pending_entry(at, id)?.filter(|pending| **pending.consumer == *consumer),
            };
            Ok(pending.map(|pending| (id, pending)))
        };
        Ok(self.elements(at.key, Stream, &range)?.map(read).filter_map(Result::transpose))
    }

    /// Returns the number of a group's pending entries, without reading them all.
    pub fn pending_count(&self, at: GroupName<'_>) -> Result<u64> {
        let ranks = self.ranks_in(at.key, Stream, &addresses(StreamId::ZERO..=StreamId::MAX, |id| at.pending(id)))?;
        Ok(ranks.end - ranks.start)
    }

    /// The caller must also [see the consumer](Self::see_consumer).
    pub fn put_pending(&mut self, at: GroupName<'_>, id: StreamId, pending: &PendingEntry) -> Result<()> {
        self.replace_pending(at, id, Some(&encode_note(pending)))?;
        self.put_note(at.key, &at.assignment(&pending.consumer, id), &())
    }

    /// Returns whether the entry was pending.
    pub fn acknowledge(&mut self, at: GroupName<'_>, id: StreamId) -> Result<bool> {
        self.replace_pending(at, id, None)
    }

    /// Writes or removes the note of a pending entry, and removes its assignments. Returns whether it existed.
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
