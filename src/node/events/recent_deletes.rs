//! The keys that recent ops have deleted. `WATCH` needs them for a key that has no value: if another client writes that key and
//! deletes it again, the store shows no trace of the change.

use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;

use causeway_protocol::causality::{Ancestry, Dot, VersionVector};
use causeway_protocol::replica::Append;
use parking_lot::Mutex;

/// The most deletes that are remembered. If a client watches a missing key and more deletes than this follow, the node can't tell
/// whether that key was written and deleted meanwhile, so the client's transaction aborts.
const MAX_DELETES: usize = 65_536;

pub(crate) struct RecentDeletes(Mutex<Deletes>);

#[derive(Default)]
struct Deletes {
    /// The last delete of each key, by the key's hash.
    last: HashMap<u64, Dot>,
    /// The key's hash and the op of each remembered delete, the oldest first.
    order: VecDeque<(u64, Dot)>,
    /// Covers the ops whose deletes are not remembered in `order`. Any of these ops may have deleted any key.
    forgotten: VersionVector,
}

impl RecentDeletes {
    /// `stored` is the node's version vector at its start. The deletes of these ops are unknown, so they may have deleted any key.
    pub(crate) fn new(stored: VersionVector) -> Self {
        Self(Mutex::new(Deletes { forgotten: stored, ..Deletes::default() }))
    }

    pub(crate) fn record(&self, append: &Append) {
        let mut deleted = append.states.iter().filter(|update| update.after.values == 0).peekable();
        if deleted.peek().is_none() {
            return;
        }
        let Deletes { last, order, forgotten } = &mut *self.0.lock();
        for update in deleted {
            if order.len() == MAX_DELETES
                && let Some((hash, dot)) = order.pop_front()
            {
                forgotten.raise(dot);
                if last.get(&hash) == Some(&dot) {
                    last.remove(&hash);
                }
            }
            let hash = last.hasher().hash_one(&*update.key);
            last.insert(hash, append.op.dot);
            order.push_back((hash, append.op.dot));
        }
    }

    /// Records that any of these ops may have deleted any key, as after a state transfer.
    pub(crate) fn forget_through(&self, ops: &VersionVector) {
        *self.0.lock() = Deletes { forgotten: ops.clone(), ..Deletes::default() };
    }

    /// Whether an op that `seen` lacks may have deleted the key.
    pub(crate) fn may_have(&self, key: &str, seen: &VersionVector, ancestry: &Ancestry) -> bool {
        let Deletes { last, forgotten, .. } = &*self.0.lock();
        let last_delete = last.get(&last.hasher().hash_one(key));
        last_delete.is_some_and(|dot| !ancestry.covers(seen, *dot)) || !ancestry.includes(seen, forgotten)
    }
}
