//! Consumer groups and their consumers.
//!
//! A group's state is stored in a *note*, a metadata element of the stream. Each `XREADGROUP` writes that note, and the written value
//! survives a concurrent `XGROUP DESTROY`. To keep the group from coming back, `XGROUP CREATE` writes a second note, which nothing
//! writes again: the *creation*. A value of the group's note counts only while its creation exists.
//!
//! ```text
//! op   command                its node had   creation   group
//! a1   XGROUP CREATE s g 0                   a1: 7      a1: creation 7, no positions
//! b1   XREADGROUP gets 5      a1             a1: 7      b1: creation 7, at 5
//! a2   XGROUP DESTROY s g     a1                        b1, which does not count
//! a3   XGROUP CREATE s g 0    a1, a2         a3: 4      b1; a3: creation 4, no positions
//! ```
//!
//! Of the old group's pending entries, only those that the concurrent read delivered can be pending in the new group.

use super::decoded;
use crate::types::record::CollectionType::Stream;
use crate::types::record::{Cause, CompactBytes, ConsumerGroup, Lanes, NoteKind, StreamId, name_hash};
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;
use crate::types::view::Element;

/// Names a group, which need not exist.
#[derive(Clone, Copy)]
pub struct GroupName<'a> {
    pub key: &'a str,
    pub name: &'a [u8],
}

impl GroupName<'_> {
    fn own_note(self) -> Vec<u8> {
        NoteKind::Group.name(&[self.name])
    }

    /// Returns the name of a *note* (a metadata element of the stream) that belongs to the group. With an empty `rest`, that is the
    /// prefix of its notes of this kind.
    pub(super) fn note(self, kind: NoteKind, rest: &[u8]) -> Vec<u8> {
        kind.name(&[&name_hash(self.name), rest])
    }

    fn creation(self) -> Vec<u8> {
        self.note(NoteKind::Assignment, &[])
    }

    fn old_lanes_name(self, group: &ConsumerGroup) -> Vec<u8> {
        self.note(NoteKind::OldLanes, &group.epoch.to_be_bytes())
    }
}

/// Where a consumer group starts to deliver entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupStart {
    /// The group skips the entries that this node has now, and delivers all that arrive later, whatever their ids are.
    Unseen,
    After(StreamId),
}

impl Keyspace<'_> {
    pub fn group(&self, at: GroupName<'_>) -> Result<Option<ConsumerGroup>> {
        let creations: Vec<u32> = self.concurrent_notes(at.key, &at.creation())?;
        let mut values: Vec<ConsumerGroup> = self.concurrent_notes(at.key, &at.own_note())?;
        let is_current = |value: &ConsumerGroup| creations.contains(&value.creation());
        if values.iter().any(is_current) {
            values.retain(is_current);
        } else if creations.is_empty() {
            values.retain(ConsumerGroup::predates_creations);
        }
        // If nodes have concurrently created groups of the same name, these merge into one group. It exists for as long as the
        // creation note of any of them does.
        //
        // A group has one read position for each process that has added entries. It stores the positions for earlier processes in a
        // separate metadata element, whose name includes the group's `epoch` (its random id and version). The merged group keeps
        // only one epoch, so it would find only one of these elements. Therefore load the positions from all of them before the
        // merge.
        if values.windows(2).any(|pair| pair[0].epoch != pair[1].epoch) {
            for value in &mut values {
                value.positions = self.all_positions(at, value)?;
            }
        }
        Ok(values.into_iter().reduce(ConsumerGroup::merged))
    }

    /// Writes the *note* (a metadata element) that marks the creation of a group. Returns the new group's [`ConsumerGroup::epoch`],
    /// which contains a random id that tells it from other groups of the same name.
    fn put_creation(&mut self, at: GroupName<'_>) -> Result<u64> {
        let creation = (self.op.id as u32).max(1);
        self.put_note(at.key, &at.creation(), &creation)?;
        Ok(ConsumerGroup::first_epoch(creation))
    }

    pub(super) fn put_group(&mut self, at: GroupName<'_>, mut group: ConsumerGroup) -> Result<()> {
        self.retire_lanes(at.key, &at.old_lanes_name(&group), &mut group.positions)?;
        self.put_note(at.key, &at.own_note(), &group)
    }

    pub(super) fn all_positions(&self, at: GroupName<'_>, group: &ConsumerGroup) -> Result<Lanes> {
        self.with_old_lanes(at.key, &at.old_lanes_name(group), &group.positions)
    }

    /// Iterates over the groups of a stream, by name.
    pub fn groups(&self, key: &str) -> Result<impl Iterator<Item = Result<(CompactBytes, ConsumerGroup)>>> {
        let read = move |note: Result<(CompactBytes, ConsumerGroup)>| {
            let (name, _) = note?;
            Ok(self.group(GroupName { key, name: &name })?.map(|group| (name, group)))
        };
        Ok(self.named_notes(key, NoteKind::Group.name(&[]))?.map(read).filter_map(Result::transpose))
    }

    /// Iterates over the consumers of a group by name, each with the cluster time at which it was last seen.
    pub fn consumers(&self, at: GroupName<'_>) -> Result<impl Iterator<Item = Result<(CompactBytes, u64)>>> {
        self.named_notes(at.key, at.note(NoteKind::Consumer, &[]))
    }

    fn named_notes<T: for<'b> minicbor::Decode<'b, ()>>(
        &self,
        key: &str,
        prefix: Vec<u8>,
    ) -> Result<impl Iterator<Item = Result<(CompactBytes, T)>>> {
        Ok(self.notes(key, &prefix)?.map(move |note| {
            let note = note?;
            Ok((note.name.get(prefix.len()..).unwrap_or_default().into(), decoded(&note.value)?))
        }))
    }

    /// Sets which entries a group delivers from now on. Creates the group and its stream if they are missing.
    pub fn start_group(&mut self, at: GroupName<'_>, start: GroupStart, entries_read: Option<i64>) -> Result<()> {
        self.keep_stream(at.key)?;
        let epoch = match self.group(at)? {
            Some(group) => group.epoch + 1,
            None => self.put_creation(at)?,
        };
        self.remove_notes(at, NoteKind::OldLanes, usize::MAX)?;
        let mut group = ConsumerGroup { epoch, entries_read, ..ConsumerGroup::default() };
        match start {
            GroupStart::Unseen => {
                let state = self.stream_state(at.key)?;
                group.last_id = state.last_id;
                group.positions = self.all_lanes(at.key, &state)?;
            }
            GroupStart::After(id) => {
                group.last_id = id;
                group.floor = id;
            }
        }
        self.put_group(at, group)
    }

    /// Copies the groups of the stream `from` to the stream `to`. Each copy counts as a newly created group, with a new note that
    /// marks its creation. Otherwise, if another node concurrently read from a group of the overwritten stream, that read could
    /// advance the copy.
    pub(in crate::types::transaction) fn copy_groups(&mut self, from: &str, to: &str) -> Result<()> {
        let groups = self.groups(from)?.collect::<Result<Vec<_>>>()?;
        for (name, mut group) in groups {
            let copy = GroupName { key: to, name: &name };
            group.positions = self.all_positions(GroupName { key: from, name: &name }, &group)?;
            group.epoch = self.put_creation(copy)?;
            self.remove_notes(copy, NoteKind::OldLanes, usize::MAX)?;
            self.put_group(copy, group)?;
        }
        Ok(())
    }

    /// Makes a group skip all entries up to `id`. Does nothing if the group's last id is already at least `id`.
    pub fn advance_group(&mut self, at: GroupName<'_>, id: StreamId) -> Result<()> {
        match self.group(at)? {
            Some(group) if group.last_id < id => self.put_group(at, ConsumerGroup { last_id: id, floor: id, ..group }),
            _ => Ok(()),
        }
    }

    /// Prepares the groups for an `XSETID` that lowers the stream's last id to `last_id`, so that new entries can reuse ids. Each
    /// group that has read beyond `last_id` will skip the new entries up to its own last id, as in Redis.
    pub(super) fn bar_delivered_ids(&mut self, key: &str, last_id: StreamId) -> Result<()> {
        let groups = self.groups(key)?.collect::<Result<Vec<_>>>()?;
        for (name, group) in groups.into_iter().filter(|(_, group)| group.last_id > last_id) {
            self.put_group(GroupName { key, name: &name }, ConsumerGroup { floor: group.last_id, ..group })?;
        }
        Ok(())
    }

    /// Removes up to `most` of a group's pending entries, their index records ([`NoteKind::Assignment`]) and its consumers. If
    /// there were fewer, removes the group itself. Returns whether the group is gone.
    pub fn destroy_group(&mut self, at: GroupName<'_>, mut most: usize) -> Result<bool> {
        self.keep_stream(at.key)?;
        for kind in [NoteKind::Pending, NoteKind::Assignment, NoteKind::Consumer] {
            most -= self.remove_notes(at, kind, most)?;
        }
        if most == 0 {
            return Ok(false);
        }
        self.remove_notes(at, NoteKind::OldLanes, usize::MAX)?;
        self.remove_element(at.key, Stream, &at.creation())?;
        self.remove_element(at.key, Stream, &at.own_note())?;
        Ok(true)
    }

    /// Removes up to `most` of a group's *notes* (metadata elements) of one kind, and returns how many it has removed. Never
    /// removes the note that marks the group's creation. These deletes cause no keyspace notifications.
    fn remove_notes(&mut self, at: GroupName<'_>, kind: NoteKind, most: usize) -> Result<usize> {
        let creation = at.creation();
        let is_taken = |note: &Result<Element>| !note.as_ref().is_ok_and(|note| *note.name == *creation);
        let notes = self.notes(at.key, &at.note(kind, &[]))?.filter(is_taken).take(most).collect::<Result<Vec<_>>>()?;
        for note in &notes {
            self.remove_element_for(Some(Cause::Trim), at.key, Stream, &note.name)?;
        }
        Ok(notes.len())
    }

    pub fn has_consumer(&self, at: GroupName<'_>, consumer: &[u8]) -> Result<bool> {
        Ok(self.element(at.key, Stream, &at.note(NoteKind::Consumer, consumer))?.is_some())
    }

    /// Records that a consumer was seen now, and creates it if it is missing. Each op that gives the consumer a pending entry must
    /// call this, so that the consumer survives a concurrent delete, as the pending entry does.
    pub fn see_consumer(&mut self, at: GroupName<'_>, consumer: &[u8]) -> Result<()> {
        self.put_note(at.key, &at.note(NoteKind::Consumer, consumer), &self.now().0)
    }

    /// Removes up to `most` pending entries of a consumer, and returns their number. If there were fewer, removes the consumer, too.
    pub fn delete_consumer(&mut self, at: GroupName<'_>, consumer: &[u8], most: usize) -> Result<usize> {
        let pending = self.pending_entries(at, Some(consumer), StreamId::ZERO..=StreamId::MAX)?;
        let ids = pending.take(most).map(|pending| Ok(pending?.0)).collect::<Result<Vec<_>>>()?;
        for id in &ids {
            self.acknowledge(at, *id)?;
        }
        if ids.len() < most {
            self.remove_element(at.key, Stream, &at.note(NoteKind::Consumer, consumer))?;
        }
        Ok(ids.len())
    }
}
