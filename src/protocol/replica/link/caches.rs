//! Tracks which databases each member has reported as caches, so that a wrong setting at one node can't make any node delete data.
//!
//! A node can restart with other settings, and its writes can arrive through a third node before any peer state does. So a peer's
//! reported settings are *void* once this node has ops from an incarnation of the peer that the peer state does not include.

use super::{Link, Links};
use crate::causality::NodeId;
use crate::replica::caches::{CacheAgreement, CacheSettings};
use crate::replica::log::LogState;
use crate::replica::message::PeerState;
use crate::types::DatabaseSet;

/// Whether the peer state comes from its node's latest start, as far as this node can tell. It does not if this node has staged an
/// op that the peer wrote after a later start.
fn is_current(peer_state: &PeerState, log: &LogState) -> bool {
    let staged = &log.staged().vector;
    let has = |vector, origin| log.ancestry().covered_up_to(vector, origin) > 0;
    let is_ahead = peer_state.vector.entries_of(peer_state.node).any(|last| !has(staged, last.origin));
    is_ahead || staged.entries_of(peer_state.node).all(|last| has(&peer_state.vector, last.origin))
}

impl Link {
    pub(super) fn update_caches(&mut self, log: &LogState) {
        let peer_state = self.progress.as_ref().map(|progress| &progress.peer_state);
        self.caches = peer_state.filter(|peer_state| is_current(peer_state, log)).map(|peer_state| peer_state.caches);
    }

    /// Whether the peer may have commits that are not synced, because it has cache databases or ops of the consensus group.
    pub(super) fn may_skip_syncs(&self) -> bool {
        let peer_state = self.progress.as_ref().map(|progress| &progress.peer_state);
        let caches = peer_state.map(|peer_state| peer_state.caches).or(self.caches);
        caches.is_some_and(|caches| !caches.databases.is_empty())
            || peer_state.is_some_and(|peer_state| peer_state.vector.entries_of(NodeId::GROUP).next().is_some())
    }
}

impl Links {
    /// Discards the cache settings that `node` has reported if that node has restarted since, because it may have other settings
    /// now. Call this when the log has got a new incarnation of that node.
    pub(in crate::replica) fn record_incarnation(&mut self, node: NodeId, log: &LogState) {
        let is_known = node == self.options.node || node == NodeId::GROUP || self.nodes().any(|id| id == Some(node));
        // If `node` is not a known id, it may belong to any peer of which only the address is known. So check those links, too.
        for link in self.links.iter_mut().filter(|link| link.node.map_or(!is_known, |peer| peer == node)) {
            link.update_caches(log);
        }
    }

    /// Records the cache settings of the node that has sent a push. They are stored apart from the links, because this node may not
    /// know yet which link leads to the sender: a link may know only its peer's address, and not its id.
    pub(in crate::replica) fn record_sender(&mut self, caches: CacheSettings) {
        self.caches_of_sender = Some(caches.databases);
    }

    /// Returns the databases that all members last reported as caches.
    pub(in crate::replica) fn common_caches(&self) -> DatabaseSet {
        let reported = self.links.iter().map(|link| link.caches.unwrap_or_default().databases);
        reported.fold(self.options.caches.databases, DatabaseSet::common)
    }

    pub(in crate::replica) fn cache_agreement(&self) -> CacheAgreement {
        let named = self.options.caches.databases;
        if named.is_empty() || self.links.is_empty() {
            return CacheAgreement::default();
        }
        let reported = self.links.iter().filter_map(|link| Some(link.caches?.databases));
        let of_heard_peers = reported.reduce(DatabaseSet::common).or(self.caches_of_sender);
        let undisputed = of_heard_peers.unwrap_or(named).common(named);
        CacheAgreement { named, undisputed, confirmed: self.common_caches() }
    }

    /// Returns the largest size limit for caches that a member has reported. All nodes use this limit, because an eviction deletes
    /// the key at every node. If each used its own setting, one node with a tiny limit could empty the caches of all nodes.
    pub(in crate::replica) fn max_cache_bytes(&self) -> u64 {
        let reported = self.links.iter().filter_map(|link| Some(link.caches?.max_bytes));
        reported.fold(self.options.caches.max_bytes, u64::max)
    }
}
