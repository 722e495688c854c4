//! The worker that searches the caches for values that may be stale, after a `FLUSHDB`, a `FLUSHALL` or a state transfer. The
//! replica decides [which values these are](causeway_protocol::replica::Suspects), and deletes their keys. The replica does so even
//! while the node is draining or its disk is full.

use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::replica::{Input, View};
use causeway_protocol::types::key_name::{DATABASES, database_of};
use causeway_protocol::types::{Key, Unreadable};
use causeway_util::background::{Worker, WorkerState};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::channels::command::Command;
use crate::handle::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The limits of one round. Other writes wait while the owner deletes the keys that the round has found.
const MAX_VISITS: usize = 4_096;
const MAX_RECORDS: u64 = 256;

/// The result of one round of a search. Each round takes a new snapshot, because a snapshot keeps replaced tables on the disk.
#[derive(Default)]
struct SearchPage {
    found: Vec<Key>,
    /// The last key that the search has read; `None` at the end of the database.
    after: Option<Key>,
}

pub(super) struct CleanUpWorker {
    pub(super) node: NodeHandle,
}

impl Worker for CleanUpWorker {
    const NAME: &str = "the clean-up of caches";

    async fn work(&mut self) -> WorkerState {
        let node = &self.node;
        let view = node.view();
        let databases = view.suspect_search(node.members().own).map(|search| Vec::from_iter(search.databases()));
        if let Some(databases) = databases.filter(|_| !view.read_only)
            && search(node, &view, databases).await.is_some()
        {
            node.shared.inbox.feed(Input::Searched(view.suspects.clone()));
        }
        WorkerState::Idle(CHECK_INTERVAL)
    }
}

/// Searches the databases for values that may be stale, and passes their keys to the owner to clean up. Returns `None` if the node
/// stops.
async fn search(node: &NodeHandle, view: &Arc<View>, databases: Vec<usize>) -> Option<()> {
    for database in databases {
        let mut after = None;
        loop {
            let searching = node.clone();
            let view = view.clone();
            let page = spawn_blocking(move || search_page(&searching, &view, database, after)).await.ok()?;
            // Ignores a read error, because the store itself reports the damaged record. The state transfer that repairs the damage
            // causes another search.
            let SearchPage { found, after: passed } = page.unwrap_or_default();
            if !found.is_empty() {
                let (reply, staged) = oneshot::channel();
                node.shared.inbox.send(Command::CleanUp(found, reply)).ok()?;
                node.views().until_published(staged.await.ok()?).await;
            }
            after = passed;
            if after.is_none() {
                break;
            }
        }
    }
    Some(())
}

fn search_page(node: &NodeHandle, view: &View, database: usize, after: Option<Key>) -> Result<SearchPage, Unreadable> {
    let search = view.suspect_search(node.members().own).expect("the caller has got a search from this view");
    let snapshot = node.snapshot()?;
    let mut found = Vec::new();
    let mut records = 0;
    for (visit, stored) in snapshot.walk(DATABASES[database], after.as_deref()).enumerate() {
        let (key, siblings) = stored?;
        if database_of(&key) == database && search.finds(&key, &siblings, snapshot.records())? {
            records += 1 + siblings.element_counts.records();
            found.push(key.clone());
        }
        if visit == MAX_VISITS || records >= MAX_RECORDS {
            return Ok(SearchPage { found, after: Some(key) });
        }
    }
    Ok(SearchPage { found, after: None })
}
