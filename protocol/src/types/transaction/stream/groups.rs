//! Consumer groups and their consumers.

use std::sync::Arc;

use super::decoded;
use crate::types::record::CollectionType::Stream;
use crate::types::record::{ConsumerGroup, Lanes, NoteKind, StreamId, name_hash};
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;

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

    /// Returns the name of a note that belongs to the group, or its beginning.
    pub(super) fn note(self, kind: NoteKind, rest: &[u8]) -> Vec<u8> {
        kind.name(&[&name_hash(self.name), rest])
    }

    fn archive(self, group: &ConsumerGroup) -> Vec<u8> {
        self.note(NoteKind::Archive, &group.epoch.to_be_bytes())
    }
}

/// The entries that a group delivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupStart {
    /// Those that this node lacks, whatever their ids are.
    Unseen,
    After(StreamId),
}

impl Keyspace<'_> {
    pub fn group(&self, at: GroupName<'_>) -> Result<Option<ConsumerGroup>> {
        self.note(at.key, &at.own_note())
    }

    pub(super) fn put_group(&mut self, at: GroupName<'_>, mut group: ConsumerGroup) -> Result<()> {
        self.archive(at.key, &at.archive(&group), &mut group.positions)?;
        self.put_note(at.key, &at.own_note(), &group)
    }

    pub(super) fn all_positions(&self, at: GroupName<'_>, group: &ConsumerGroup) -> Result<Lanes> {
        self.with_archive(at.key, &at.archive(group), &group.positions)
    }

    /// Iterates over the groups of a stream, by name.
    pub fn groups(&self, key: &str) -> Result<impl Iterator<Item = Result<(Arc<[u8]>, ConsumerGroup)>>> {
        self.named_notes(key, NoteKind::Group.name(&[]))
    }

    /// Iterates over the consumers of a group by name, each with the cluster time at which it was last seen.
    pub fn consumers(&self, at: GroupName<'_>) -> Result<impl Iterator<Item = Result<(Arc<[u8]>, u64)>>> {
        self.named_notes(at.key, at.note(NoteKind::Consumer, &[]))
    }

    fn named_notes<T: for<'b> minicbor::Decode<'b, ()>>(
        &self,
        key: &str,
        prefix: Vec<u8>,
    ) -> Result<impl Iterator<Item = Result<(Arc<[u8]>, T)>>> {
        Ok(self.notes(key, &prefix)?.map(move |note| {
            let note = note?;
            Ok((note.name.get(prefix.len()..).unwrap_or_default().into(), decoded(&note.value)?))
        }))
    }

    /// Sets where a group goes on. Creates the group and its stream if they are missing.
    pub fn start_group(&mut self, at: GroupName<'_>, start: GroupStart, entries_read: Option<i64>) -> Result<()> {
        self.keep_stream(at.key)?;
        self.remove_notes(at.key, &at.note(NoteKind::Archive, &[]), usize::MAX)?;
        let epoch = self.group(at)?.map_or(0, |group| group.epoch + 1);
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

    /// Lets a group skip all entries up to an id, unless it has come that far.
    pub fn advance_group(&mut self, at: GroupName<'_>, id: StreamId) -> Result<()> {
        match self.group(at)? {
            Some(group) if group.last_id < id => self.put_group(at, ConsumerGroup { last_id: id, floor: id, ..group }),
            _ => Ok(()),
        }
    }

    /// The ids after `last_id` will be given again. As in Redis, a group that has passed them does not deliver these entries.
    pub(super) fn bar_delivered_ids(&mut self, key: &str, last_id: StreamId) -> Result<()> {
        let groups = self.groups(key)?.collect::<Result<Vec<_>>>()?;
        for (name, group) in groups.into_iter().filter(|(_, group)| group.last_id > last_id) {
            self.put_group(GroupName { key, name: &name }, ConsumerGroup { floor: group.last_id, ..group })?;
        }
        Ok(())
    }

    /// Removes at most so many records of a group. Returns whether the group is gone.
    pub fn destroy_group(&mut self, at: GroupName<'_>, mut most: usize) -> Result<bool> {
        self.keep_stream(at.key)?;
        for kind in [NoteKind::Pending, NoteKind::Assignment, NoteKind::Consumer] {
            most -= self.remove_notes(at.key, &at.note(kind, &[]), most)?;
        }
        if most == 0 {
            return Ok(false);
        }
        self.remove_notes(at.key, &at.note(NoteKind::Archive, &[]), usize::MAX)?;
        self.remove_element(at.key, Stream, &at.own_note())?;
        Ok(true)
    }

    pub fn has_consumer(&self, at: GroupName<'_>, consumer: &[u8]) -> Result<bool> {
        Ok(self.element(at.key, Stream, &at.note(NoteKind::Consumer, consumer))?.is_some())
    }

    /// Notes that a consumer was seen now, and creates it if it is missing. Each op that gives it a pending entry must do so:
    /// a concurrent removal of the consumer then does not take it.
    pub fn see_consumer(&mut self, at: GroupName<'_>, consumer: &[u8]) -> Result<()> {
        self.put_note(at.key, &at.note(NoteKind::Consumer, consumer), &self.now().0)
    }

    /// Removes at most so many pending entries of a consumer, and returns their number. If they are fewer, removes the consumer.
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
