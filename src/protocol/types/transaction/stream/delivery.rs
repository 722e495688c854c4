//! Finds the stream entries that a consumer group has not delivered. The group has a position in each [`Lane`] (the entries that
//! one process has added). A single walk in the order of ids serves all lanes. It begins at the lowest position among the lanes
//! with undelivered entries, and skips the entries of other lanes that were already delivered.
//!
//! So a read takes longer if one node adds entries only seldom: the read walks once over all entries that the other nodes have
//! added meanwhile. Outside `MULTI` and scripts, the walk is [split up](DeliveryLimits), so that other writes can run in between.

use super::groups::GroupName;
use crate::types::record::{ConsumerGroup, End, EntryContent, Lane, StreamId, StreamState};
use crate::types::transaction::keyspace::Keyspace;
use crate::types::transaction::limits::Result;
use crate::types::view::Element;

/// The limits of one delivery to a consumer group. The delivery ends as soon as it reaches any of them.
#[derive(Clone, Copy)]
pub struct DeliveryLimits {
    pub entries: usize,
    pub bytes: usize,
    pub skipped: usize,
}

#[derive(Default)]
pub struct GroupDelivery {
    pub entries: Vec<Element>,
    /// Whether the delivery stopped at one of its [`DeliveryLimits`], so that more entries may be undelivered.
    pub may_have_more: bool,
}

/// A *lane* (the entries that one process has added) that a consumer group has not read to its end. The remaining entries may have
/// been deleted.
pub(super) struct OpenLane {
    pub(super) lane: Lane,
    /// A lower bound for the ids of the lane's undelivered entries.
    pub(super) next: StreamId,
    /// A lower bound for how many of the lane's entries have an id below `next`.
    passed: u64,
}

impl OpenLane {
    /// Returns an upper bound for the number of the lane's undelivered entries.
    pub(super) fn rest(&self) -> u64 {
        self.lane.count.saturating_sub(self.passed)
    }

    /// Returns the group's position in this lane after a walk up to the id `reached`. The position is at most the lane's last entry
    /// on this node. Later entries of the lane may still be on their way from another node, and the group must not skip them.
    fn position_at(&self, reached: StreamId) -> Lane {
        if self.lane.last <= reached { self.lane } else { Lane { last: reached, count: self.passed, ..self.lane } }
    }
}

/// Returns whether the consumer group has yet to deliver a stream entry. If so, also counts the entry as passed in its *lane* (the
/// entries that one process has added).
fn take(open: &mut [OpenLane], entry: &Element) -> bool {
    let Some((lane, number)) = EntryContent(&entry.value).lane_and_number() else { return false };
    match open.binary_search_by_key(&lane, |open| open.lane.id) {
        Ok(index) if StreamId::of_name(&entry.name) >= open[index].next => {
            open[index].passed = number;
            true
        }
        _ => false,
    }
}

impl Keyspace<'_> {
    /// Returns the *lanes* (one for each process that has added entries) that the group has not read to their end, in the order of
    /// their ids.
    pub(super) fn open_lanes(
        &self,
        at: GroupName<'_>,
        group: &ConsumerGroup,
        state: &StreamState,
    ) -> Result<Vec<OpenLane>> {
        let positions = self.all_positions(at, group)?;
        let mut open = Vec::new();
        for &lane in self.all_lanes(at.key, state)?.iter() {
            let (position, passed) = positions.get(lane.id).map_or((StreamId::ZERO, 0), |it| (it.last, it.count));
            if let Some(next) = position.max(group.floor).successor().filter(|next| *next <= lane.last) {
                open.push(OpenLane { lane, next: next.max(lane.first), passed });
            }
        }
        Ok(open)
    }

    /// Returns an upper bound for the number of entries that a group can deliver. It is 0 after a delivery that did not stop at a
    /// limit.
    pub fn most_undelivered(&self, at: GroupName<'_>, group: &ConsumerGroup) -> Result<u64> {
        Ok(self.open_lanes(at, group, &self.stream_state(at.key)?)?.iter().map(OpenLane::rest).sum())
    }

    /// Returns the first undelivered entry whose id is not above the group's last id.
    pub(super) fn first_late_entry(&self, at: GroupName<'_>, group: &ConsumerGroup) -> Result<Option<StreamId>> {
        let mut open = self.open_lanes(at, group, &self.stream_state(at.key)?)?;
        let start = open.iter().map(|open| open.next).min();
        let Some(start) = start.filter(|start| *start <= group.last_id) else { return Ok(None) };
        for entry in self.entries(at.key, start..=group.last_id, End::First)? {
            let entry = entry?;
            if take(&mut open, &entry) {
                return Ok(Some(StreamId::of_name(&entry.name)));
            }
        }
        Ok(None)
    }

    /// Returns the next undelivered entries by id, and moves the group past them. It does not make them pending.
    pub fn deliver(
        &mut self,
        at: GroupName<'_>,
        mut group: ConsumerGroup,
        limits: DeliveryLimits,
    ) -> Result<GroupDelivery> {
        let state = self.stream_state(at.key)?;
        let mut open = self.open_lanes(at, &group, &state)?;
        let mut delivery = GroupDelivery::default();
        let Some(start) = open.iter().map(|open| open.next).min() else { return Ok(delivery) };
        let mut reached = open.iter().map(|open| open.lane.last).fold(start, StreamId::max);
        let mut bytes = 0;
        let mut skipped = 0;
        for entry in self.entries(at.key, start..=reached, End::First)? {
            let entry = entry?;
            let id = StreamId::of_name(&entry.name);
            if take(&mut open, &entry) {
                bytes += entry.value.len();
                delivery.entries.push(entry);
            } else {
                skipped += 1;
            }
            if delivery.entries.len() >= limits.entries || bytes >= limits.bytes || skipped >= limits.skipped {
                delivery.may_have_more = true;
                reached = id;
                break;
            }
        }
        for open in open.iter().filter(|open| open.next <= reached) {
            group.positions.raise(open.position_at(reached));
        }
        self.count_delivered(at.key, &mut group, &delivery.entries)?;
        self.put_group(at, group)?;
        Ok(delivery)
    }
}
