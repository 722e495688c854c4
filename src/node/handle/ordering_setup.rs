//! Turns the ordered databases of a node on or off, at its start.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use causeway_consensus::{ConsensusGroup, GroupOptions, recover_from_retired_journal};
use causeway_protocol::format::role::OrderedSettings;
use causeway_storage::JournalFile;
use tokio::task::spawn_blocking;

use super::NodeHandle;
use crate::service::ordering::NodeHost;
use crate::service::roles::OrderedRole;
use crate::service::without_quorum::WithoutQuorumTracker;

impl NodeHandle {
    /// Turns ordered databases on, and reads the Raft journal. Call this before any peer can ask for this node's role report, which
    /// says whether the node has ordered databases. `address` is this node's own URL, and `seed` is a random number of this
    /// process. `has_setting` says whether `CAUSEWAY_REDIS_ORDERED` is set.
    pub fn enable_ordering(
        &self,
        settings: OrderedSettings,
        has_setting: bool,
        address: String,
        seed: u64,
    ) -> io::Result<()> {
        let members = self.members();
        let ids = self.view().links.iter().map(|link| link.node).collect::<Vec<_>>();
        let options = GroupOptions {
            address,
            peers: ids.into_iter().zip(members.addresses.iter().cloned()).collect(),
            removed: (*members.removed).clone(),
            needs_majority: settings.needs_majority,
            memory_pool: self.memory_pool().clone(),
            ..GroupOptions::new(members.own, seed)
        };
        let mut journal = self.disk().journal();
        if !self.check_setting(&journal, has_setting)? {
            journal.set_needs_majority(settings.needs_majority)?;
        }
        if !settings.needs_majority && members.count > 1 {
            let tracker = WithoutQuorumTracker::recover(members.own, &self.view(), self.disk());
            *self.ordering().without_quorum.lock() = tracker;
        }
        let stored = journal.read()?;
        let group = ConsensusGroup::new(options, self.group_host(journal), stored.as_deref());
        let mut is_recovering = group.is_recovering();
        if *is_recovering.borrow() {
            self.hold_clients_during(async move { drop(is_recovering.wait_for(|is_recovering| !is_recovering).await) });
        }
        self.roles().order(OrderedRole { settings, group: group.into() });
        Ok(())
    }

    fn group_host(&self, journal: JournalFile) -> Arc<NodeHost> {
        NodeHost::new(self.ordering(), self.shared.inbox.clone(), self.shared.storage.clone(), journal).into()
    }

    /// Runs a recovery in the background, and makes clients [wait for it](crate::NodeHealth::until_recovered).
    fn hold_clients_during(&self, recovery: impl Future<Output = ()> + Send + 'static) {
        let recoveries = self.health().recoveries.clone();
        recoveries.send_modify(|count| *count += 1);
        tokio::spawn(async move {
            recovery.await;
            recoveries.send_modify(|count| *count -= 1);
        });
    }

    /// Recovers the last ordered writes from a journal that this node or its operator has retired, and then empties that file.
    /// Deletes it, unless `keeps_mark` is set.
    fn clear_retired_journal(&self, keeps_mark: bool) -> io::Result<()> {
        let journal = self.disk().journal();
        let retired = journal.read_retired()?;
        if retired.is_empty() {
            return journal.clear_retired(keeps_mark);
        }
        let options =
            GroupOptions { memory_pool: self.memory_pool().clone(), ..GroupOptions::new(self.members().own, 0) };
        let host = self.group_host(self.disk().journal());
        self.hold_clients_during(async move {
            recover_from_retired_journal(options, host, &retired).await;
            if let Ok(Err(error)) = spawn_blocking(move || journal.clear_retired(keeps_mark)).await {
                tracing::warn!(%error, "can't free a file: the retired journal of the ordered databases");
            }
        });
        Ok(())
    }

    /// Retires the Raft journal. Call this when the node starts without ordered databases. The peers then consider this node's
    /// voter id permanently gone, so the node must never vote under that id again. `has_setting` says whether
    /// `CAUSEWAY_REDIS_ORDERED` is set, even if only to `none`.
    pub fn disable_ordering(&self, has_setting: bool) -> io::Result<()> {
        let journal = self.disk().journal();
        let was_ordered = journal.retire()?;
        if !self.check_setting(&journal, has_setting)? && was_ordered {
            tracing::info!("this node has no ordered databases any more, and has left their Raft group");
        }
        Ok(())
    }

    /// Returns whether `CAUSEWAY_REDIS_ORDERED` is missing, although the node's ordered writes may have required a quorum before.
    /// In that case the node reports a finding. It also keeps the marker file which says that it once had a journal, so that the
    /// next start detects the same problem.
    fn check_setting(&self, journal: &JournalFile, has_setting: bool) -> io::Result<bool> {
        let lacks_setting = !has_setting && journal.may_have_needed_majority()?;
        self.ordering().lacks_setting.store(lacks_setting, Ordering::Relaxed);
        self.clear_retired_journal(lacks_setting)?;
        Ok(lacks_setting)
    }
}
