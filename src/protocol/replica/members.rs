//! Nodes that are not in the configured list.
//!
//! The pushes of an *unknown* node are accepted and reported, because the lists of a cluster change node by node.
//!
//! The pushes of a *removed* node are rejected. Its removal is *agreed* once a majority of the rejecting node's member list, and at
//! least two nodes, have configured it as removed. A node that learns of its agreed removal stops serving, because no peer would
//! accept its writes. The majority ensures that one wrong setting can't have that effect. Both the removed and the rejecting node
//! store an agreed removal. It ends when the rejecting node drops the id from its settings.

use std::collections::{BTreeMap, BTreeSet};

use super::ReplicaOptions;
use super::effect::{Effect, LinkId};
use super::link::Links;
use crate::causality::{NodeId, WallMs};

/// Returns the size of the smallest majority of `members` nodes.
pub fn majority(members: usize) -> usize {
    members / 2 + 1
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgreedRemovals {
    /// The other nodes whose removal is agreed.
    pub others: BTreeSet<NodeId>,
    /// The peers that have rejected a push because this node's removal is agreed, and have not accepted a push since.
    pub refusing_peers: BTreeSet<LinkId>,
}

impl AgreedRemovals {
    pub(super) fn at_start(options: &ReplicaOptions) -> Self {
        let stored = options.agreed_removals.clone();
        Self { others: &stored.others & &options.removed, ..stored }
    }

    pub fn has_this_node(&self) -> bool {
        !self.refusing_peers.is_empty()
    }

    /// Marks a member's removal as agreed if enough nodes list that member as removed. Call this when a peer state has arrived.
    pub(super) fn count_peers(&mut self, options: &ReplicaOptions, links: &Links) {
        let needed = majority(options.peers.len() + 1).max(2);
        for removed in &options.removed - &self.others {
            let peer_states = links.peer_states().filter(|peer_state| peer_state.removed.contains(&removed));
            let naming: BTreeSet<_> = peer_states.map(|peer_state| peer_state.node).chain([options.node]).collect();
            if naming.len() >= needed {
                self.others.insert(removed);
            }
        }
    }
}

/// How many unknown ids a node remembers. This many are enough to show an operator that something is wrong.
const MAX_UNKNOWN: usize = 16;

/// The nodes that have pushed to this node but are not in its list of members, and when each was last heard.
#[derive(Debug, Default)]
pub(super) struct UnknownMembers(BTreeMap<NodeId, WallMs>);

impl UnknownMembers {
    pub(super) fn record(&mut self, now: WallMs, sender: NodeId, links: &Links, effects: &mut Vec<Effect>) {
        // Don't record the sender if it is a configured peer, or could be one because this node has not learned all its peers' ids.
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
