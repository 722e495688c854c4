//! Lanes. The entries that one process adds to a stream are a *lane*. Their ids grow, and every node gets them in this order. So
//! one id for each lane says which entries a consumer group has delivered, however late a lane arrives:
//!
//! ```text
//! entries   1a  2b  3a  4b  5a      the stream's lanes: a through 5, b through 4
//! group     a through 5             b has arrived late: 2 and 4 are next
//! ```
//!
//! Each restart of a node begins a new lane. So that writes don't grow with the number of restarts, the metadata record (*note*) of
//! a stream or of a group has only the last lane of each node. The others move to the *old lanes*, a separate note that seldom
//! changes. A lane may be in both notes; then the copy that is further ahead counts.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::id::StreamId;

/// The progress of one *lane*, the entries that one process adds to a stream. It says which of them a stream has received, or which
/// a consumer group has moved past.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Lane {
    #[n(0)]
    pub(crate) id: u64,
    #[n(1)]
    pub(crate) node: u32,
    #[n(2)]
    pub(crate) first: StreamId,
    #[n(3)]
    pub(crate) last: StreamId,
    /// The number of the lane's entries up to `last`, including deleted ones.
    #[n(4)]
    pub(crate) count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Lanes {
    /// Sorted by lane id.
    #[n(0)]
    list: Vec<Lane>,
    #[n(1)]
    pub(crate) has_old_lanes: bool,
}

impl Lanes {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lane> {
        self.list.iter()
    }

    pub(crate) fn get(&self, id: u64) -> Option<Lane> {
        self.list.binary_search_by_key(&id, |lane| lane.id).ok().map(|index| self.list[index])
    }

    /// Inserts `lane`, the progress of the stream entries that one process adds. If a lane with its id exists, advances that lane at
    /// least as far as `lane`.
    pub(crate) fn raise(&mut self, lane: Lane) {
        match self.list.binary_search_by_key(&lane.id, |lane| lane.id) {
            Ok(index) => {
                let known = &mut self.list[index];
                known.last = known.last.max(lane.last);
                known.count = known.count.max(lane.count);
            }
            Err(index) => self.list.insert(index, lane),
        }
    }

    pub(crate) fn merged(mut self, other: &Self) -> Self {
        for lane in other.iter() {
            self.raise(*lane);
        }
        self.has_old_lanes |= other.has_old_lanes;
        self
    }

    /// Removes and returns all but the last lane (one process's series of stream entries) of each node; `None` if there are no others.
    pub(crate) fn take_old(&mut self) -> Option<Self> {
        if self.list.len() < 2 {
            return None;
        }
        let mut last_of_node = BTreeMap::new();
        for lane in self.iter() {
            let last = last_of_node.entry(lane.node).or_default();
            *last = lane.last.max(*last);
        }
        let list = Vec::from_iter(self.list.extract_if(.., |lane| lane.last < last_of_node[&lane.node]));
        self.has_old_lanes |= !list.is_empty();
        (!list.is_empty()).then_some(Self { list, has_old_lanes: false })
    }
}
