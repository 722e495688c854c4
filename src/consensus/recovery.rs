//! Recovers the ops that this node may have shown before a crash, and that its store has lost because they were
//! [applied early](crate::early_apply). The node serves no client until then.
//!
//! The journal has the entries with these ops, but does not say which of them are committed. So the node first waits for a primary,
//! whose log decides. It applies the entries by itself only if it is partitioned, or is about to delete its journal.
//!
//! It then applies them even if its store has received concurrent ops of a group. Those can be from a later term, which has replaced
//! the entries. But they can also be from a [second group](crate::rules::rivalry), which proves nothing, and an op does not name its group.

use std::sync::Arc;

use causeway_protocol::format::group::journal::{self, JournalRecord};
use causeway_protocol::format::group::{GroupEntry, GroupEntryId};
use causeway_protocol::replica::View;
use tokio::task::JoinSet;

use crate::context::GroupContext;
use crate::host::GroupHost;
use crate::machine::apply_without_primary;
use crate::options::GroupOptions;

pub(crate) struct JournalRecovery {
    context: Arc<GroupContext>,
    /// The entries whose ops may have been shown, and are not in the store. Empty once the node has begun to apply them.
    entries: Vec<GroupEntry>,
    applying: JoinSet<()>,
}

impl JournalRecovery {
    /// Begins the recovery, if the journal `stored` needs one.
    pub(crate) fn begin(context: &Arc<GroupContext>, stored: Option<&JournalRecord>) -> Self {
        let entries = stored.map(|stored| lost_entries(stored, &context.replica_view())).unwrap_or_default();
        context.is_recovering.send_replace(!entries.is_empty());
        Self { context: context.clone(), entries, applying: JoinSet::new() }
    }

    /// Ends the recovery if Raft has applied or replaced the entries, or if peers have brought their ops. Otherwise, if
    /// `is_partitioned`, begins to apply them. `applied` is the last entry that this node has applied.
    pub(crate) fn tick(&mut self, applied: Option<GroupEntryId>, is_partitioned: bool) {
        let Some(last) = self.entries.last() else { return };
        if Some(last.id) <= applied || !is_lost(last, &self.context.replica_view()) {
            self.entries.clear();
            self.context.is_recovering.send_replace(false);
        } else if is_partitioned {
            self.begin_to_apply();
        }
    }

    fn begin_to_apply(&mut self) {
        if self.entries.is_empty() {
            return;
        }
        tracing::warn!("recovering the last ordered writes from this node's journal, without a primary");
        let (context, entries) = (self.context.clone(), std::mem::take(&mut self.entries));
        self.applying.spawn(async move {
            for entry in entries {
                if !apply_without_primary(&context, entry).await {
                    break;
                }
            }
            context.is_recovering.send_replace(false);
        });
    }

    /// Applies the entries without a primary, and returns when they are synced.
    pub(crate) async fn finish(&mut self) {
        self.begin_to_apply();
        self.applying.join_next().await;
    }
}

fn is_lost(entry: &GroupEntry, view: &View) -> bool {
    entry.writes().and_then(|writes| writes.last_op).is_some_and(|last| !view.is_visible(last))
}

fn lost_entries(stored: &JournalRecord, view: &View) -> Vec<GroupEntry> {
    let may_be_shown = |entry: &&GroupEntry| Some(entry.id) <= stored.recovery_limit;
    let unsynced = stored.entries.iter().filter(|entry| Some(entry.id) > stored.applied.last);
    unsynced.take_while(may_be_shown).filter(|entry| is_lost(entry, view)).cloned().collect()
}

/// Recovers the ops of a journal that this node will not use again. Returns when that journal may be deleted.
pub async fn recover_from_retired_journal(options: GroupOptions, host: Arc<dyn GroupHost>, file: &[u8]) {
    let context = Arc::new(GroupContext::new(options, host));
    JournalRecovery::begin(&context, journal::decode(file).ok().as_ref()).finish().await;
}
