//! The lag of a consumer group. Redis derives it from the group's last id, and reports it as unknown if entries after that id were
//! deleted. If several nodes add entries, one id does not determine which entries are delivered. So the lag is computed for each
//! *lane* (the entries that one process has added), from the numbers of its added and its delivered entries.
//!
//! As in Valkey 9, a removed entry counts as read once the group's position has moved beyond it.

use super::delivery::OpenLane;
use super::groups::GroupName;
use crate::types::record::{ConsumerGroup, End, StreamId, StreamState};
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;
use crate::types::view::Element;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSummary {
    pub state: StreamState,
    pub length: u64,
    pub first_id: Option<StreamId>,
    pub entries_added: i64,
}

/// The progress of a consumer group. A field is `None` if its number is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLag {
    pub entries_read: Option<i64>,
    pub lag: Option<i64>,
}

impl StreamSummary {
    /// Whether a client has deleted a stream entry whose id is at least `id`, and that came after the stream's current first entry.
    fn has_hole_from(&self, id: StreamId) -> bool {
        self.first_id.is_some_and(|first| first.max(id) <= self.state.max_deleted_id)
    }

    /// Returns how many entries were added up to and including `id`. Returns `None` unless that follows from the stream's first and
    /// last ids.
    fn added_through(&self, id: StreamId) -> Option<i64> {
        if self.entries_added == 0 || id == self.state.last_id {
            return Some(self.entries_added);
        }
        let Some(first) = self.first_id else { return (id < self.state.last_id).then_some(self.entries_added) };
        let trimmed = self.entries_added.wrapping_sub(self.length.cast_signed());
        (id <= first && !self.has_hole_from(first)).then_some(trimmed.wrapping_add((id == first).into()))
    }
}

impl Keyspace<'_> {
    pub fn stream_summary(&self, key: &str) -> Result<StreamSummary> {
        let state = self.stream_state(key)?;
        let in_lanes: u64 = self.all_lanes(key, &state)?.iter().map(|lane| lane.count).sum();
        Ok(StreamSummary {
            length: self.stream_length(key)?,
            first_id: self.outermost_id(key, End::First)?,
            entries_added: state.added_offset.wrapping_add_unsigned(in_lanes),
            state,
        })
    }

    pub fn group_lag(&self, at: GroupName<'_>, group: &ConsumerGroup, stream: &StreamSummary) -> Result<GroupLag> {
        let added = stream.entries_added;
        let open = self.open_lanes(at, group, &stream.state)?;
        let mut nodes = stream.state.lanes.iter().map(|lane| lane.node);
        let has_several_nodes = nodes.next().is_some_and(|first| nodes.any(|node| node != first));
        // Even if only one node adds entries, some can arrive with ids below the group's last id. That happens if the node loses
        // its data, adds new entries, and later gets its older entries back.
        if has_several_nodes || open.iter().any(|open| open.lane.last <= group.last_id) {
            // For each process that has added entries, the stream gives only an upper bound for its undelivered entries: the bound
            // includes removed entries, and entries that the group was told to skip. So cap the lag at the number of entries that
            // exist from the first undelivered id on.
            let present = match open.iter().map(|open| open.next).min() {
                Some(next) => stream.length - self.entries_before(at.key, next)?,
                None => 0,
            };
            let lag = present.min(open.iter().map(OpenLane::rest).sum()).cast_signed();
            return Ok(GroupLag { entries_read: Some(added.wrapping_sub(lag)), lag: Some(lag) });
        }
        if open.is_empty() && group.last_id <= stream.state.last_id {
            return Ok(GroupLag { entries_read: group.entries_read.map(|_| added), lag: Some(0) });
        }
        let counted = group.entries_read.filter(|_| added != 0 && !stream.has_hole_from(group.last_id));
        let by_ends = stream.added_through(group.last_id);
        // Entries that were trimmed before their delivery don't count as lag.
        let is_behind_all = stream.first_id.is_none_or(|first| group.last_id < first);
        let read = if is_behind_all { by_ends.or(counted) } else { counted.or(by_ends) };
        Ok(GroupLag { entries_read: group.entries_read, lag: read.map(|read| added.wrapping_sub(read)) })
    }

    /// Updates the group's `entries_read` and `last_id` after it has delivered these entries.
    pub(super) fn count_delivered(&self, key: &str, group: &mut ConsumerGroup, entries: &[Element]) -> Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let stream = self.stream_summary(key)?;
        for id in entries.iter().map(|entry| StreamId::of_name(&entry.name)) {
            let counted = group.entries_read.filter(|_| !stream.has_hole_from(group.last_id));
            group.entries_read = stream.added_through(id).or(counted.map(|read| read.wrapping_add(1)));
            group.last_id = group.last_id.max(id);
        }
        Ok(())
    }
}
