//! The [dump](crate::types::transaction::dump) of a stream.

use super::{GroupName, GroupStart, NewId, StreamSummary};
use crate::types::record::{ConsumerGroup, End, EntryContent, PendingEntry, StreamId};
use crate::types::transaction::dump::{DumpItem, InvalidDump, RestoreResult};
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::{KeyspaceError, Result};

impl Keyspace<'_> {
    pub(in crate::types::transaction) fn dump_stream<E: From<KeyspaceError>>(
        &self,
        key: &str,
        mut write: impl FnMut(DumpItem<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let stream = self.stream_summary(key)?;
        write(DumpItem::Stream {
            last_id: stream.state.last_id,
            max_deleted_id: stream.state.max_deleted_id,
            entries_added: stream.entries_added,
        })?;
        for entry in self.entries(key, StreamId::ZERO..=StreamId::MAX, End::First)? {
            let entry = entry?;
            write(DumpItem::Entry(StreamId::of_name(&entry.name)))?;
            let mut words = EntryContent(&entry.value).words();
            while let Some((field, value)) = words.next().zip(words.next()) {
                write(DumpItem::Field(field.into(), value.into()))?;
            }
        }
        for group in self.groups(key)? {
            let (name, group) = group?;
            let at = GroupName { key, name: &name };
            write(self.dumped_group(at, &group, &stream)?)?;
            for consumer in self.consumers(at)? {
                write(DumpItem::Consumer(consumer?.0[..].into()))?;
            }
            for pending in self.pending_entries(at, None, StreamId::ZERO..=StreamId::MAX)? {
                let (id, PendingEntry { consumer, delivered_ms, deliveries, .. }) = pending?;
                write(DumpItem::Pending { id, consumer: consumer[..].into(), delivered_ms, deliveries })?;
            }
        }
        Ok(())
    }

    /// A restored group has one position. If the group still awaits an entry that has arrived late, that position is before this entry.
    /// So the restored group may deliver some entries again, but skips none.
    fn dumped_group<'a>(
        &self,
        at: GroupName<'a>,
        group: &ConsumerGroup,
        stream: &StreamSummary,
    ) -> Result<DumpItem<'a>> {
        let (last_delivered_id, entries_read) = match self.first_late_entry(at, group)? {
            Some(late) => (late.predecessor().unwrap_or_default(), None),
            None => (group.last_id, self.group_lag(at, group, stream)?.entries_read),
        };
        Ok(DumpItem::Group { name: at.name.into(), last_delivered_id, entries_read })
    }

    /// Writes a stream to a key that has no value.
    pub(in crate::types::transaction) fn restore_stream<'d>(
        &mut self,
        key: &str,
        items: impl Iterator<Item = DumpItem<'d>> + Clone,
    ) -> RestoreResult {
        let mut items = items.peekable();
        let Some(DumpItem::Stream { last_id, max_deleted_id, entries_added }) = items.next() else {
            return Ok(Err(InvalidDump));
        };
        while let Some(DumpItem::Entry(id)) = items.next_if(|item| matches!(item, DumpItem::Entry(_))) {
            let words = items.clone().map_while(field_and_value).flatten();
            if words.clone().next().is_none() || self.add_entry(key, NewId::Exact(id), words)?.is_none() {
                return Ok(Err(InvalidDump));
            }
            while items.next_if(|item| matches!(item, DumpItem::Field(..))).is_some() {}
        }
        // The rules of `XSETID`. A stream that was changed concurrently can break them, so this corrects the numbers.
        let last_id = last_id.max(self.stream_state(key)?.last_id);
        let entries_added = entries_added.max(self.stream_length(key)?.cast_signed());
        self.set_stream_ids(key, last_id, Some(max_deleted_id.min(last_id)), Some(entries_added))?;
        let mut group = None;
        for item in items {
            match (item, group) {
                (DumpItem::Group { name, last_delivered_id, entries_read }, _) => {
                    let at = *group.insert(GroupName { key, name });
                    self.start_group(at, GroupStart::After(last_delivered_id), entries_read.filter(|read| *read >= 0))?;
                }
                (DumpItem::Consumer(name), Some(at)) => self.see_consumer(at, name)?,
                (DumpItem::Pending { id, consumer, delivered_ms, deliveries }, Some(at)) => {
                    self.see_consumer(at, consumer)?;
                    self.put_pending(at, id, &PendingEntry::new(consumer, delivered_ms.min(self.now().0), deliveries))?;
                }
                _ => return Ok(Err(InvalidDump)),
            }
        }
        Ok(Ok(()))
    }
}

fn field_and_value(item: DumpItem<'_>) -> Option<[&[u8]; 2]> {
    if let DumpItem::Field(field, value) = item { Some([field, value]) } else { None }
}
