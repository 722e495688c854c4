//! Senders that are not configured here. Their pushes are accepted and reported, because the lists of a cluster change node by
//! node.

use std::collections::BTreeMap;

use super::effect::Effect;
use super::link::Links;
use crate::causality::{NodeId, WallMs};

/// How many unknown ids are remembered. If there are more, something is wrong, and these show it.
const MAX_UNKNOWN: usize = 16;

/// When each was last heard.
#[derive(Debug, Default)]
pub(super) struct UnknownMembers(BTreeMap<NodeId, WallMs>);

impl UnknownMembers {
    pub(super) fn note(&mut self, now: WallMs, sender: NodeId, links: &Links, effects: &mut Vec<Effect>) {
        // A peer of which only the address is known may have any id.
        if links.nodes().any(|node| node.is_none_or(|node| node == sender)) {
            return;
        }
        let is_full = self.0.len() >= MAX_UNKNOWN;
        match self.0.get_mut(&sender) {
            Some(heard) => *heard = now,
            None if is_full => {}
            None => {
                self.0.insert(sender, now);
                effects.push(Effect::UnknownMember { node: sender });
            }
        }
    }

    pub(super) fn view(&self, links: &Links) -> BTreeMap<NodeId, WallMs> {
        let is_listed = |id: &NodeId| links.nodes().any(|node| node == Some(*id));
        self.0.iter().filter(|(id, _)| !is_listed(id)).map(|(id, heard)| (*id, *heard)).collect()
    }
}
