//! Follows the log for all watches, and wakes only those whose prefix an op changes. So a write costs nothing for the other watches.
//!
//! The dispatcher runs while the node has watches. It only says where in the log a watch must read. The watch reads the ops itself.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use causeway_node::NodeHandle;
use causeway_util::background::PanicGuard;
use causeway_util::prefixes::PrefixIndex;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::cursor::Cursor;
use super::log::{ChangeBatch, WatchedLog};

/// The dispatcher collects changes for this long. So under load, a watch sends a hundred times a second, and not once for each commit.
const GATHER_TIME: Duration = Duration::from_millis(10);

/// The dispatcher of a node, if one runs.
#[derive(Default)]
pub(crate) struct WatchDispatcher(Mutex<Weak<RunningDispatcher>>);

struct RunningDispatcher {
    watches: Arc<Mutex<RegisteredWatches>>,
    task: AbortHandle,
}

impl Drop for RunningDispatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
struct RegisteredWatches {
    /// The position up to which the dispatcher has handled the log.
    position: u64,
    /// The cursor at that position, if the dispatcher has read the op there.
    cursor: Option<Cursor>,
    prefixes: PrefixIndex,
    by_id: HashMap<u64, RegisteredWatch>,
    next_id: u64,
}

struct RegisteredWatch {
    unread: Option<UnreadOps>,
    wakeup: Arc<Notify>,
}

/// The part of the log that a watch must read next.
#[derive(Clone, Copy)]
pub(super) struct UnreadOps {
    /// The watch may skip all ops up to this cursor.
    pub(super) after: Option<Cursor>,
    pub(super) through: u64,
}

/// The registration of one watch, which ends when this is dropped.
pub(super) struct WatchRegistration {
    dispatcher: Arc<RunningDispatcher>,
    id: u64,
    prefix: Arc<[u8]>,
    wakeup: Arc<Notify>,
}

impl WatchDispatcher {
    pub(super) fn register(&self, node: &NodeHandle, log: &Arc<WatchedLog>, prefix: &str) -> WatchRegistration {
        let mut running = self.0.lock();
        let dispatcher = running.upgrade().unwrap_or_else(|| {
            let watches =
                Arc::new(Mutex::new(RegisteredWatches { position: node.view().position, ..Default::default() }));
            let task = tokio::spawn(dispatch(node.clone(), log.clone(), watches.clone())).abort_handle();
            Arc::new(RunningDispatcher { watches, task })
        });
        *running = Arc::downgrade(&dispatcher);
        let prefix = Arc::from(prefix.as_bytes());
        let wakeup = Arc::new(Notify::new());
        let id = dispatcher.watches.lock().insert(&prefix, wakeup.clone());
        WatchRegistration { dispatcher, id, prefix, wakeup }
    }
}

impl WatchRegistration {
    /// Returns the ops that may concern the watch and that no earlier call has returned. The range may be empty.
    pub(super) fn take_unread(&self) -> UnreadOps {
        let mut watches = self.dispatcher.watches.lock();
        let unread = watches.by_id.get_mut(&self.id).and_then(|watch| watch.unread.take());
        unread.unwrap_or(UnreadOps { after: watches.cursor, through: watches.position })
    }

    /// Waits until there may be unread ops, or the node has ended.
    pub(super) async fn woken(&self) {
        self.wakeup.notified().await;
    }
}

impl Drop for WatchRegistration {
    fn drop(&mut self) {
        let mut watches = self.dispatcher.watches.lock();
        watches.prefixes.remove(&self.prefix, self.id);
        watches.by_id.remove(&self.id);
    }
}

impl RegisteredWatches {
    fn insert(&mut self, prefix: &Arc<[u8]>, wakeup: Arc<Notify>) -> u64 {
        self.next_id += 1;
        // The new watch may begin at an earlier position, and nobody has looked for its prefix there.
        let unread = Some(UnreadOps { after: None, through: self.position });
        self.by_id.insert(self.next_id, RegisteredWatch { unread, wakeup });
        self.prefixes.insert(prefix, self.next_id);
        self.next_id
    }

    fn advance(&mut self, batch: &ChangeBatch) {
        // Many keys and many watches may have the same prefix, so each watch is visited only once, after all keys.
        let mut matched = HashMap::new();
        for change in &batch.changes {
            self.position = change.position();
            for (prefix, ids) in change.keys().flat_map(|key| self.prefixes.matches(key.as_bytes())) {
                let (_, unread) = matched.entry(prefix).or_insert((ids, UnreadOps { after: self.cursor, through: 0 }));
                unread.through = self.position;
            }
            self.cursor = Some(change.cursor());
        }
        for (ids, unread) in matched.into_values() {
            for id in ids {
                self.by_id.entry(*id).and_modify(|watch| watch.add_unread(unread));
            }
        }
    }

    /// Makes all watches read the ops up to `position`, which the dispatcher could not read.
    fn skip_to(&mut self, position: u64) {
        self.by_id.values_mut().for_each(|watch| watch.add_unread(UnreadOps { after: self.cursor, through: position }));
        self.position = position;
        self.cursor = None;
    }
}

impl RegisteredWatch {
    fn add_unread(&mut self, later: UnreadOps) {
        match &mut self.unread {
            Some(unread) => unread.through = later.through,
            None => {
                self.unread = Some(later);
                self.wakeup.notify_one();
            }
        }
    }
}

async fn dispatch(node: NodeHandle, log: Arc<WatchedLog>, watches: Arc<Mutex<RegisteredWatches>>) {
    let _guard = PanicGuard::new("the dispatcher of watches");
    let all_keys = Arc::from("");
    let mut position = watches.lock().position;
    while let Some(view) = node.views().advanced(position).await {
        let began = Instant::now();
        match log.after(&node, position, view.position, &all_keys).await {
            Ok(Some(batch)) => watches.lock().advance(&batch),
            // Each watch finds out for itself why the ops can't be read, and tells its client.
            Ok(None) | Err(_) => watches.lock().skip_to(view.position),
        }
        position = watches.lock().position;
        if position >= view.position {
            sleep_until(began + GATHER_TIME).await;
        }
    }
    watches.lock().by_id.values().for_each(|watch| watch.wakeup.notify_one());
}
