//! Stores the replica's [agreed removals](AgreedRemovals), and logs when this node stops serving because it is removed, and when it
//! serves again.

use std::sync::Arc;

use causeway_protocol::format::identity::StoredRemovals;
use causeway_protocol::replica::{AgreedRemovals, LinkId};

/// This node is removed from its cluster. It accepts no writes, because no peer would accept them from it. Nothing changed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this node is REMOVED from its cluster (CAUSEWAY_REMOVED of its peers), and rejects writes: use another node")]
pub struct NodeRemoved;

pub(crate) struct RemovedNodes {
    /// The addresses of the peers, in the configured order. The data directory stores peers by address, because their order can
    /// change.
    addresses: Arc<[String]>,
    pub(crate) stored: AgreedRemovals,
}

impl RemovedNodes {
    pub(crate) fn at_start(
        addresses: Arc<[String]>,
        StoredRemovals { others, refusing_peers }: StoredRemovals,
    ) -> Self {
        let links = (0..addresses.len()).filter(|link| refusing_peers.contains(&addresses[*link]));
        let stored = AgreedRemovals { others, refusing_peers: links.map(LinkId).collect() };
        log_change(false, stored.has_this_node());
        Self { addresses, stored }
    }

    /// Returns the agreed removals of nodes in the form for the data directory, if they have changed since the last call.
    pub(crate) fn take_changed(&mut self, present: &AgreedRemovals) -> Option<StoredRemovals> {
        if *present == self.stored {
            return None;
        }
        log_change(self.stored.has_this_node(), present.has_this_node());
        for node in present.others.difference(&self.stored.others) {
            tracing::info!("most nodes list node {node} as removed: if it runs again, it rejects writes");
        }
        self.stored.clone_from(present);
        let addresses = present.refusing_peers.iter().filter_map(|link| self.addresses.get(link.0));
        Some(StoredRemovals { others: present.others.clone(), refusing_peers: addresses.cloned().collect() })
    }
}

fn log_change(was_removed: bool, is_removed: bool) {
    if is_removed && !was_removed {
        tracing::error!(
            "this node is REMOVED from its cluster, and rejects writes. Stop it, or see the finding 'removed' to bring it back"
        );
    } else if was_removed && !is_removed {
        tracing::info!("this node is no longer removed, and accepts writes again");
    }
}
