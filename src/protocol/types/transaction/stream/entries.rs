//! The entries of a stream, and its *state*: metadata such as its last id.

use std::ops::RangeInclusive;

use super::addresses;
use crate::types::record::CollectionType::Stream;
use crate::types::record::{
    Cause, CompactBytes, End, EntryContent, Lane, Lanes, NameRange, NoteKind, StreamId, StreamState,
};
use crate::types::transaction::draft::Item;
use crate::types::transaction::elements::NewElement;
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::{Limit, Result};
use crate::types::transaction::span::Span;
use crate::types::transaction::walk::Elements;

const STATE: &[u8] = &[NoteKind::State as u8];
const OLD_LANES: &[u8] = &[NoteKind::OldLanes as u8];

/// The id that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewId {
    Any,
    InMillisecond(u64),
    Exact(StreamId),
}

impl Keyspace<'_> {
    /// Returns the number of entries.
    pub fn stream_length(&self, key: &str) -> Result<u64> {
        let notes = self.collection(key, Stream)?.as_ref().and_then(Item::collection).map_or(0, |stream| stream.notes);
        Ok(self.len(key, Stream)?.saturating_sub(notes))
    }

    /// Returns a stream's metadata, such as its last id, or the defaults if the stream does not exist.
    pub fn stream_state(&self, key: &str) -> Result<StreamState> {
        Ok(self.note(key, STATE)?.unwrap_or_default())
    }

    pub(super) fn put_state(&mut self, key: &str, mut state: StreamState) -> Result<()> {
        self.retire_lanes(key, OLD_LANES, &mut state.lanes)?;
        self.put_note(key, STATE, &state)
    }

    /// Writes the stream's metadata record if it is missing, so that the stream exists even without entries and groups.
    pub(super) fn keep_stream(&mut self, key: &str) -> Result<()> {
        if self.element(key, Stream, STATE)?.is_some() { Ok(()) } else { self.put_state(key, StreamState::default()) }
    }

    pub(super) fn all_lanes(&self, key: &str, state: &StreamState) -> Result<Lanes> {
        self.with_old_lanes(key, OLD_LANES, &state.lanes)
    }

    /// Returns the [content](EntryContent) of an entry.
    pub fn entry(&self, key: &str, id: StreamId) -> Result<Option<CompactBytes>> {
        self.element(key, Stream, &id.entry_name())
    }

    /// Iterates over entries. The name of each has its [id](StreamId::of_name), and the value is its [content](EntryContent).
    pub fn entries(&self, key: &str, ids: RangeInclusive<StreamId>, from: End) -> Result<Elements<'_>> {
        self.elements(key, Stream, &addresses(ids, StreamId::entry_name).read_from(from))
    }

    /// Returns the id of the entry at one end.
    pub fn outermost_id(&self, key: &str, end: End) -> Result<Option<StreamId>> {
        let mut walk = match end {
            // A walk from the start of the whole collection is quickest. Entries sort before the stream's metadata (its *notes*),
            // so it finds the first entry.
            End::First => self.elements(key, Stream, &NameRange::of(Stream))?,
            End::Last => self.entries(key, StreamId::ZERO..=StreamId::MAX, end)?,
        };
        let entry = walk.next().transpose()?.filter(|element| !element.address.is_note());
        Ok(entry.map(|entry| StreamId::of_name(&entry.name)))
    }

    /// Returns the number of entries with smaller ids.
    pub fn entries_before(&self, key: &str, id: StreamId) -> Result<u64> {
        if self.outermost_id(key, End::First)?.is_none_or(|first| first >= id) {
            return Ok(0);
        }
        self.count(key, &Span::before(Stream, &id.entry_name()))
    }

    /// Adds an entry with these fields and values. Returns its id. Returns `None` and does nothing if `wanted` allows no id after
    /// the stream's last id.
    pub fn add_entry<'w>(
        &mut self,
        key: &str,
        wanted: NewId,
        words: impl Iterator<Item = &'w [u8]> + Clone,
    ) -> Result<Option<StreamId>> {
        let mut state = self.stream_state(key)?;
        let Some(id) = self.id_after(state.last_id, wanted) else { return Ok(None) };
        self.check(Limit::ValueBytes, words.clone().map(<[u8]>::len).sum())?;
        let mut lane = self.own_lane(key, &state, id)?;
        lane.last = id;
        lane.count += 1;
        let content = EntryContent::encode(&lane, words);
        self.write_element(key, Stream, &id.entry_name(), NewElement::written(Some(&content), None))?;
        state.last_id = id;
        state.lanes.raise(lane);
        self.put_state(key, state)?;
        Ok(Some(id))
    }

    /// Returns the id of a new entry, or `None` if `wanted` allows no id after `last`. If none of the ids reserved for this node
    /// is left, a generated id is the successor of `last`, as in Redis.
    fn id_after(&self, last: StreamId, wanted: NewId) -> Option<StreamId> {
        match wanted {
            NewId::Any => last.next_at(self.now(), self.op.node).or(last.successor()),
            NewId::InMillisecond(ms) => last.next_in(ms, self.op.node).or(last.successor().filter(|id| id.ms == ms)),
            NewId::Exact(id) => (id > last).then_some(id),
        }
    }

    /// Returns this process's *lane* (the series of entries that it adds, with growing ids) for a new entry with the id `next`.
    /// Begins a new lane if the process has none that ends before `next`.
    fn own_lane(&mut self, key: &str, state: &StreamState, next: StreamId) -> Result<Lane> {
        let writer = NoteKind::Writer.name(&[&self.op.process.to_be_bytes()]);
        if let Some(id) = self.note(key, &writer)? {
            let lane = match state.lanes.get(id) {
                // A lane is one process's series of entries. `state` keeps only the last lane of each node, so another lane of this
                // node has taken the place of this one. Look in the separate record that holds the older lanes.
                None => self.all_lanes(key, state)?.get(id),
                recent => recent,
            };
            if let Some(lane) = lane.filter(|lane| lane.last < next) {
                return Ok(lane);
            }
        }
        let id = self.op.id.wrapping_add(self.positions.into());
        self.positions += 1;
        self.put_note(key, &writer, &id)?;
        Ok(Lane { id, node: self.op.node.0, first: next, last: next, count: 0 })
    }

    /// Deletes an entry, and returns whether it existed.
    pub fn delete_entry(&mut self, key: &str, id: StreamId) -> Result<bool> {
        if self.entry(key, id)?.is_none() {
            return Ok(false);
        }
        let state = self.stream_state(key)?;
        if id > state.max_deleted_id {
            self.put_state(key, StreamState { max_deleted_id: id, ..state })?;
        }
        self.remove_element(key, Stream, &id.entry_name())
    }

    /// Removes the first `count` entries. The stream must have at least `count` entries.
    pub fn trim_entries(&mut self, key: &str, count: u64) -> Result<()> {
        if count == 0 || self.trim_in_bulk(key, Stream, count..self.len(key, Stream)?)? {
            return Ok(());
        }
        self.check_capacity_for(count as usize)?;
        let first = self.elements(key, Stream, &NameRange::of(Stream))?.take(count as usize);
        for name in first.map(|entry| Ok(entry?.name)).collect::<Result<Vec<_>>>()? {
            debug_assert!(NoteKind::of(&name).is_none());
            self.remove_element_for(Some(Cause::Trim), key, Stream, &name)?;
        }
        Ok(())
    }

    /// Implements `XSETID`. No entry may have an id after `last_id`.
    pub fn set_stream_ids(
        &mut self,
        key: &str,
        last_id: StreamId,
        max_deleted_id: Option<StreamId>,
        entries_added: Option<i64>,
    ) -> Result<()> {
        let mut state = self.stream_state(key)?;
        if last_id < state.last_id {
            self.bar_delivered_ids(key, last_id)?;
        }
        state.last_id = last_id;
        state.max_deleted_id = max_deleted_id.unwrap_or(state.max_deleted_id);
        if let Some(wanted) = entries_added {
            let change = wanted.wrapping_sub(self.stream_summary(key)?.entries_added);
            state.added_offset = state.added_offset.wrapping_add(change);
            state.epoch += 1;
        }
        self.put_state(key, state)
    }
}
