//! The rules for reading a stream's records that go beyond those for a list. A stream stores its entries, and *notes*: records with
//! its metadata, such as its last id, its consumer groups and their pending entries.

use rmp::encode::ByteBuf;

use super::collection::Element;
use crate::types::record::{
    Cause, CollectionType, CompactBytes, ConsumerGroup, ElementEntry, Entry, EntryContent, NoteKind, Sibling, Siblings,
    StreamId, StreamState, decode_note, merged_note, name_hash, write_msgpack,
};

/// Returns the value of a stream's entry or [note](crate::types::Name::is_note) (a metadata record) from its shown siblings.
pub(super) fn value<'a>(name: &[u8], shown: impl Iterator<Item = &'a Sibling>) -> Option<CompactBytes> {
    let mut shown = Vec::from_iter(shown);
    shown.sort_unstable_by_key(|sibling| sibling.age());
    let values = Vec::from_iter(shown.into_iter().map(bytes));
    match NoteKind::of(name).and_then(|kind| merged_note(kind, &values)) {
        Some(merged) => Some(merged.into()),
        None => values.last().copied().map(Into::into),
    }
}

fn bytes(sibling: &Sibling) -> &[u8] {
    sibling.value.string().map_or(&[], |string| string.as_bytes())
}

/// Appends the id of an entry, and an array of its fields and values.
pub(super) fn write_entry(to: &mut ByteBuf, entry: &Element) {
    write_msgpack(to, StreamId::of_name(&entry.name).to_string().as_bytes());
    let words = EntryContent(&entry.value).words();
    let Ok(_) = rmp::encode::write_array_len(to, words.clone().count() as u32);
    words.for_each(|word| write_msgpack(to, word));
}

/// Returns the name of the keyspace notification for a changed element.
pub(super) fn event_name(element: &ElementEntry) -> Option<&'static str> {
    let is_new = element.replaces.is_empty();
    Some(match (NoteKind::at(&element.name), element.is_delete()) {
        (None, false) => "xadd",
        (None, true) if element.cause == Some(Cause::Trim) => "xtrim",
        (None, true) => "xdel",
        (Some(NoteKind::Group), false) if is_new => "xgroup-create",
        (Some(NoteKind::Group), true) => "xgroup-destroy",
        (Some(NoteKind::Consumer), false) if is_new => "xgroup-createconsumer",
        (Some(NoteKind::Consumer), true) if element.cause.is_none() => "xgroup-delconsumer",
        _ => return None,
    })
}

fn writes_group(element: &ElementEntry) -> bool {
    NoteKind::at(&element.name) == Some(NoteKind::Group) && !element.is_delete()
}

impl Entry {
    /// Whether this entry of an op may come from an `XREADGROUP`: it writes the record of a consumer group, and its `cause` names no
    /// other command.
    pub(crate) fn advances_group(&self) -> bool {
        self.collection_type() == Some(CollectionType::Stream)
            && self.cause.is_none()
            && self.elements.iter().any(writes_group)
    }

    /// Counts the stream ids that were delivered twice: by the `XREADGROUP` that made this part of an op, and by a concurrent read
    /// of the same consumer group. `before` has the earlier records of the elements that this part changes.
    pub(crate) fn repeated_deliveries(&self, before: &[Siblings]) -> u64 {
        let mut count = 0;
        for (write, record) in self.elements.iter().zip(before).filter(|(element, _)| writes_group(element)) {
            let concurrent = record.iter().filter(|sibling| !write.replaces.contains(&sibling.dot));
            let concurrent: Vec<ConsumerGroup> = concurrent.map(bytes).filter_map(decode_note).collect();
            if !concurrent.is_empty()
                && let Some(group) = write.value.as_ref().and_then(|value| decode_note(value.string()?.as_bytes()))
            {
                let is_repeated = |id: &StreamId| concurrent.iter().any(|other| other.has_passed(*id, &group));
                count += self.delivered_ids(write, &group).into_iter().filter(is_repeated).count() as u64;
            }
        }
        count
    }

    /// Returns the stream ids that this entry of an op has delivered to a consumer group. `write` is the entry's write to the
    /// group's record. The ids are those that become pending. A read with `NOACK` makes none pending, so the result then has only
    /// the group's last id.
    fn delivered_ids(&self, write: &ElementEntry, group: &ConsumerGroup) -> Vec<StreamId> {
        let long_name = write.meta.as_ref().and_then(|meta| meta.name.as_deref());
        let name = long_name.or(write.name.short()).and_then(|note| note.get(1..)).unwrap_or_default();
        let prefix = NoteKind::Pending.name(&[&name_hash(name)]);
        let new = self.elements.iter().filter(|element| element.replaces.is_empty() && !element.is_delete());
        let pending = new.filter_map(|element| element.name.short()).filter(|name| name.starts_with(&prefix));
        let ids = Vec::from_iter(pending.map(StreamId::of_name));
        if ids.is_empty() && !write.replaces.is_empty() { vec![group.last_id] } else { ids }
    }

    /// Counts the stream ids that this entry of an op adds out of order: ids that are not greater than the last id of a concurrent
    /// write. `before` has the earlier records of the entry's elements.
    pub(crate) fn late_ids(&self, before: &[Siblings]) -> u64 {
        if self.collection_type() != Some(CollectionType::Stream) {
            return 0;
        }
        let mut records = self.elements.iter().zip(before);
        let Some((write, record)) = records.find(|(element, _)| NoteKind::at(&element.name) == Some(NoteKind::State))
        else {
            return 0;
        };
        let concurrent = record.iter().filter(|sibling| !write.replaces.contains(&sibling.dot));
        let last = concurrent.map(bytes).filter_map(decode_note).map(|state: StreamState| state.last_id).max();
        let added = self.elements.iter().filter(|element| !element.name.is_note() && !element.is_delete());
        added.filter(|element| Some(StreamId::of_name(element.name.as_bytes())) <= last).count() as u64
    }
}
