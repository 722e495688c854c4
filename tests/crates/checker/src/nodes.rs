//! The story of each node: when it was up, when its volume was replaced, and what its volume has kept.
//!
//! A *life* is the time from a start on an empty or copied volume to the next such start.

use crate::history::{Event, Micros, NodeId, Volume, What};

#[derive(Default)]
pub(crate) struct Nodes {
    ids: Vec<NodeId>,
    stories: Vec<Story>,
}

/// The story of one node, ordered by time.
#[derive(Default)]
struct Story {
    changes: Vec<(Micros, What)>,
    /// The starts on an empty or copied volume.
    creation_dots: Vec<(Micros, Volume)>,
}

impl Nodes {
    pub(crate) fn of(events: &[Event]) -> Self {
        let mut nodes = Self::default();
        for event in events {
            match event {
                Event::Request(request) => _ = nodes.number(request.node),
                Event::Final(held) => _ = nodes.number(held.node),
                Event::Bound(_) => {}
                Event::Node(event) => {
                    let node = nodes.number(event.node);
                    nodes.stories[node as usize].changes.push((event.at, event.what));
                }
            }
        }
        for story in &mut nodes.stories {
            story.changes.sort_by_key(|(at, _)| *at);
            let creation_dots = story.changes.iter().filter_map(|(at, what)| match what {
                What::Up(volume @ (Volume::Empty | Volume::Copy { .. })) => Some((*at, *volume)),
                What::Up(Volume::Kept) | What::Down => None,
            });
            story.creation_dots = creation_dots.collect();
        }
        nodes
    }

    /// The index of a node, which is added if it is new. A linear search is enough for a few nodes.
    pub(crate) fn number(&mut self, id: NodeId) -> u32 {
        if let Some(number) = self.ids.iter().position(|other| *other == id) {
            return number as u32;
        }
        self.ids.push(id);
        self.stories.push(Story::default());
        self.ids.len() as u32 - 1
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn id(&self, node: u32) -> NodeId {
        self.ids[node as usize]
    }

    /// Whether some node's first volume was a copy. The history does not say from which node.
    pub(crate) fn some_node_began_on_a_copy(&self) -> bool {
        self.stories.iter().any(|story| matches!(story.creation_dots.first(), Some((_, Volume::Copy { .. }))))
    }

    /// The life of the node's volume during an interval; `None` if a new life began in it.
    pub(crate) fn life(&self, node: u32, start: Micros, end: Micros) -> Option<u32> {
        let creation_dots = &self.stories[node as usize].creation_dots;
        let life = creation_dots.partition_point(|(at, _)| *at <= start);
        (creation_dots.get(life).is_none_or(|(at, _)| *at > end)).then_some(life as u32)
    }

    pub(crate) fn last_life(&self, node: u32) -> u32 {
        self.stories[node as usize].creation_dots.len() as u32
    }

    /// Whether the node was up, without a restart, from start to end.
    pub(crate) fn is_up(&self, node: u32, start: Micros, end: Micros) -> bool {
        let changes = &self.stories[node as usize].changes;
        let before = changes.partition_point(|(at, _)| *at <= start);
        let Some((at, what)) = before.checked_sub(1).map(|last| changes[last]) else { return false };
        // If the node went down and up at the same time as the request began, the request may have come first.
        let fell = changes[..before].iter().rev().any(|(other, what)| *other == at && *what == What::Down);
        matches!(what, What::Up(_)) && !(fell && at == start) && changes.get(before).is_none_or(|(at, _)| *at > end)
    }

    /// Whether the node's last volume still has what the node acknowledged between start and end.
    pub(crate) fn keeps(&self, node: u32, start: Micros, end: Micros) -> bool {
        let mut moment = Micros::MAX;
        for (at, volume) in self.stories[node as usize].creation_dots.iter().rev() {
            if *at > moment {
                continue;
            }
            match volume {
                _ if start >= *at => return true,
                Volume::Copy { taken } if *taken >= end => moment = *taken,
                Volume::Empty | Volume::Copy { .. } | Volume::Kept => return false,
            }
        }
        true
    }
}
