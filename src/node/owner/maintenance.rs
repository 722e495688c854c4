//! The owner's work between commits: it trims the log, and reacts to damage and to a full disk.
//!
//! On a low disk, the owner first drops the ops that all peers have. It then drops more, until the log is no larger than the
//! keys. A peer that lacks the dropped ops gets a state transfer.

use std::time::{Duration, Instant};

use causeway_protocol::causality::VersionVector;
use causeway_protocol::replica::{DiskShortage, Input, LinkId};
use causeway_storage::{Damage, StorageError};

use super::Owner;
use super::committer::{IdentityChange, Work};
use crate::clock::wall_now;

/// How long the disk must be low before the owner tells the replica, which then reaps expired values without waiting for all
/// members. Until then, trimming the log may free enough space.
const TRIM_FIRST: Duration = Duration::from_secs(3);

impl Owner {
    pub(super) fn maintenance(&mut self) -> Option<Work> {
        let work = self.identity_change().map(Work::Identity).or_else(|| self.trim());
        work.or_else(|| std::mem::take(&mut self.state.is_directory_check_due).then_some(Work::CheckDirectory))
    }

    fn identity_change(&mut self) -> Option<IdentityChange> {
        if self.catch_up.take_joined() {
            return Some(IdentityChange::Joined);
        }
        if let Some(removals) = self.removed_nodes.take_changed(&self.view.borrow().agreed_removals) {
            return Some(IdentityChange::AgreedRemovals(removals));
        }
        if let Some(change) = self.membership.take_change(&self.view.borrow()) {
            return Some(change);
        }
        if let Some(peers) = self.peer_versions.take_changed_caches(&self.view) {
            return Some(IdentityChange::PeerCaches(peers));
        }
        if let Some(peers) = self.peer_versions.take_changed_sessions(&self.view) {
            return Some(IdentityChange::PeerSessions(peers));
        }
        self.peer_versions.take_changed().map(IdentityChange::PeerVersions)
    }

    /// If this node has generated the cluster's id, passes that id to the replica, but only once it is stored on the disk.
    pub(super) fn record_stored_identity(&mut self) {
        let lacks_id = self.view.borrow().cluster_id.is_none();
        if let Some(id) = self.storage.disk().cluster_id().filter(|_| lacks_id) {
            self.feed(Input::ClusterId(id));
        }
    }

    /// Reacts to newly found damage, and to its repair.
    pub(super) fn record_damage(&mut self) {
        let damage = self.storage.damage();
        let before = std::mem::replace(&mut self.state.damage, damage);
        let Damage { keys, log, .. } = damage;
        if log && !before.log {
            tracing::error!(
                "ops in the log are DAMAGED: the node drops the log up to the damage; peers that lack these ops get a state transfer"
            );
        }
        if keys == before.keys {
            return;
        }
        if keys {
            tracing::error!("stored keys are DAMAGED: reads of them fail until a state transfer replaces them");
        } else {
            tracing::info!("the damaged keys were replaced by a peer's state: no key is known to be damaged any more");
        }
        self.trimming.keeps_what_peers_lack = keys;
        self.feed(Input::WantsState(keys));
    }

    /// Tells the replica, the store and the trim policy whether the disk is short of space, so that they can free some.
    pub(super) fn record_shortage(&mut self) {
        let shortage = self.disk_reserve.shortage(self.transfer_receiver.is_receiving());
        let is_low = shortage != DiskShortage::Nothing
            || self.disk_reserve.lacks_capacity_for_a_write()
            || self.caches.is_short_of_disk();
        self.replica.set_time(self.now());
        self.state.low_since =
            (shortage != DiskShortage::Nothing).then(|| self.state.low_since.unwrap_or_else(Instant::now));
        let is_trimming =
            shortage == DiskShortage::Low && self.state.low_since.is_some_and(|since| since.elapsed() < TRIM_FIRST);
        self.replica.set_disk_shortage(if is_trimming { DiskShortage::Nothing } else { shortage });
        self.storage.disk().set_low_on_space(is_low);
        self.trimming.has_capacity_for_backlogs = self.disk_reserve.has_capacity_for_backlogs();
        self.trimming.low_on_space = is_low.then(|| self.storage.disk().key_bytes());
    }

    fn trim(&mut self) -> Option<Work> {
        if !self.trimming.is_due() {
            return None;
        }
        self.record_damage();
        self.record_shortage();
        self.storage.disk().lend_cache_memory(self.replica.spare_cache_bytes());
        // An idle node without peers gets no inputs, but the times in its view must advance.
        self.publish();
        let view = self.view.borrow().clone();
        let held = self.storage.disk().versions().held;
        self.peer_versions.warn_of_older(&view, held);
        self.storage.disk().set_common_protocol(self.peer_versions.writable(|| held));
        // Drops a stalled or needless state transfer, because an unfinished transfer pins ops in the log.
        self.transfer_receiver.end_if_over(&view);
        let sections = self.storage.disk().log_sections();
        self.trimming.follow_peers(&sections, &view, Instant::now());
        self.observer.catching_up(&Vec::from_iter(self.trimming.backlogs.links().map(LinkId)));
        // A store that failed accepts no more changes.
        if view.read_only {
            return None;
        }
        self.state.is_directory_check_due = true;
        if self.state.damage.log {
            return Some(Work::DropDamagedLog);
        }
        if self.trimming.closes(self.storage.disk().open_section_bytes(), self.replica.checkpoint().hlc, wall_now()) {
            return Some(Work::CloseLogSection);
        }
        let through = self.trimming.through(&sections, &view, wall_now());
        let is_worth_it = through.is_some() || self.storage.disk().has_garbage();
        is_worth_it.then(|| Work::Trim { through: through.unwrap_or_default() })
    }

    pub(super) fn trimmed(&mut self, outcome: Result<VersionVector, StorageError>) {
        let is_news = self.trimming.is_news(outcome.is_err());
        match outcome {
            Ok(log_start_vector) => self.feed(Input::Trimmed { log_start_vector }),
            Err(error) if is_news => tracing::error!(%error, "old ops could not be dropped from the log"),
            Err(_) => {}
        }
    }
}
