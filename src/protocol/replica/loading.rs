//! A node that has created its data directory is *loading*: it may lack all data, so it rejects most requests.
//!
//! | the node has all ops of | loading |
//! |---|---|
//! | a peer that is not loading | ends |
//! | all its peers, which answer and are all loading | ends: it is the cluster's first start |
//! | some peers, which are all loading | goes on: two wiped nodes must wait for the third, which may have the data |
//!
//! A node without peers never loads, and [`Input::EndLoading`](super::Input) ends the loading of any node.

use super::Replica;

impl Replica {
    /// Call this when a peer state has arrived, or ops have become visible.
    pub(super) fn check_loading(&mut self) {
        if !self.own_state.is_loading {
            return;
        }
        let has_data = self.links.horizons().any(|peer| peer.received.as_ref().is_some_and(|peer| !peer.is_loading));
        let has_all_peers = self.links.current_peer_states(self.now.mono).all(|peer| peer.is_some());
        let is_first_start = has_all_peers && self.links.peer_states().all(|peer| peer.is_loading);
        if has_data || is_first_start {
            self.end_loading();
        }
    }

    pub(super) fn end_loading(&mut self) {
        self.own_state.is_loading = false;
    }
}
