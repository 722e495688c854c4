//! Stores the end of the node's loading, and its cluster id. The replica has the rules for both.

use causeway_protocol::replica::{ClusterId, LinkView, View};
use causeway_storage::DiskStorage;

use super::catch_up::{CatchUp, StalledJoin};
use super::committer::IdentityChange;
use super::contacts::peer_name;

/// A request needs data that this node may still lack. Nothing changed.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "this node has a new data directory, and waits for the data of {awaited}. {}If a new cluster must start without some of its \
     hosts, run 'causeway bootstrap' at one node",
    stalled.map_or(String::new(), |stalled| format!("So far, {stalled}. "))
)]
pub struct Loading {
    /// Names the peers.
    pub awaited: String,
    stalled: Option<StalledJoin>,
}

impl Loading {
    /// Names the peers that this node has not caught up with. The others are loading themselves.
    pub(super) fn of(view: &View, addresses: &[String], catch_up: CatchUp) -> Self {
        let peers = || view.links.iter().zip(addresses);
        let is_awaited =
            |link: &LinkView| link.away_since.is_some() || link.contact.awaits_since.is_some() || !link.has_answered;
        let names = Vec::from_iter(
            peers().filter(|(link, _)| is_awaited(link)).map(|(link, address)| peer_name(link, address)),
        );
        let stalled = if let CatchUp::Stalled(peer) = catch_up { Some(StalledJoin { peer }) } else { None };
        Self { awaited: if names.is_empty() { "its peers".to_owned() } else { names.join(" or ") }, stalled }
    }
}

/// What the identity file says, or will say when the committer has written it.
pub(super) struct StoredMembership {
    is_loading: bool,
    cluster_id: Option<ClusterId>,
    /// The id that this node gives its cluster, if that is up to this node.
    new_id: ClusterId,
}

impl StoredMembership {
    pub(super) fn at_start(disk: &DiskStorage, new_id: ClusterId) -> Self {
        Self { is_loading: disk.is_loading(), cluster_id: disk.cluster_id(), new_id }
    }

    /// Returns what to store, if the view has changed since the last call.
    pub(super) fn take_change(&mut self, view: &View) -> Option<IdentityChange> {
        let wanted = view.cluster_id.or(view.makes_cluster_id.then_some(self.new_id));
        if let Some(id) = wanted.filter(|_| wanted != self.cluster_id) {
            tracing::info!("this node's cluster has the id {id}");
            self.cluster_id = wanted;
            return Some(IdentityChange::ClusterId(id));
        }
        let has_loaded = self.is_loading && !view.is_loading;
        self.is_loading = view.is_loading;
        has_loaded.then_some(IdentityChange::Loaded)
    }
}
