//! Decides when to store two facts in the data directory's identity file: that the node has finished loading, and the id of its
//! cluster. The replica has the rules for both.

use causeway_protocol::replica::{ClusterId, View};
use causeway_storage::DiskStorage;

use super::committer::IdentityChange;

/// The loading state and the cluster id that the data directory stores, or will store once the committer has written them.
pub(crate) struct StoredMembership {
    is_loading: bool,
    cluster_id: Option<ClusterId>,
    /// The id that this node gives its cluster, if this node is the one that must create the id.
    new_id: ClusterId,
}

impl StoredMembership {
    pub(crate) fn at_start(disk: &DiskStorage, new_id: ClusterId) -> Self {
        Self { is_loading: disk.is_loading(), cluster_id: disk.cluster_id(), new_id }
    }

    /// Returns the next change to store in the identity file, if any: a new cluster id, or that the node has finished loading.
    pub(crate) fn take_change(&mut self, view: &View) -> Option<IdentityChange> {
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
