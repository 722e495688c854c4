//! Which nodes may push: all of the same cluster, except ids that are named as removed. Senders that are not configured
//! here are accepted and reported, because the lists of a cluster change node by node.

use std::collections::BTreeMap;

use super::Replica;
use super::effect::{Effect, Now};
use super::message::Rejection;
use crate::causality::{NodeId, WallMs};

/// How many unknown ids are remembered. If there are more, something is wrong, and these show it.
const MAX_UNKNOWN: usize = 16;

impl Replica {
    pub(super) fn check_sender(&self, sender: NodeId) -> Result<(), Rejection> {
        match self.options.removed.contains(&sender) {
            true => Err(Rejection::Removed { by: self.options.node }),
            false => Ok(()),
        }
    }

    /// Remembers a sender that is not configured here.
    pub(super) fn note_sender(&mut self, now: Now, sender: NodeId, effects: &mut Vec<Effect>) {
        // A peer of which only the address is known may have any id.
        let may_be_listed = self.links.iter().any(|link| link.node().is_none_or(|node| node == sender));
        if may_be_listed || sender == self.options.node {
            return;
        }
        let is_full = self.unknown.len() >= MAX_UNKNOWN;
        match self.unknown.get_mut(&sender) {
            Some(heard) => *heard = now.wall,
            None if is_full => {}
            None => {
                self.unknown.insert(sender, now.wall);
                effects.push(Effect::UnknownMember { node: sender });
            }
        }
    }

    /// Returns the senders that are not configured here, and when each was last heard.
    pub(super) fn unknown_members(&self) -> BTreeMap<NodeId, WallMs> {
        let is_listed = |id: &NodeId| self.links.iter().any(|link| link.node() == Some(*id));
        self.unknown.iter().filter(|(id, _)| !is_listed(id)).map(|(id, heard)| (*id, *heard)).collect()
    }
}
