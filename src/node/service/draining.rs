//! Draining: a node that is to be stopped permanently accepts no more client writes, so that the other nodes can get all its ops.
//! Reads and replication go on. Draining is not stored: a restart ends it.
//!
//! A value in a cache database is stale if it is concurrent with a delete. Only the node that wrote such a value is sure to delete
//! it (the *clean-up*). So a node with caches drains in three stages. First the peers get its writes. Then the node gets all ops
//! that the peers have by then, and cleans up. These ops include each delete that is concurrent with the node's writes. The drain
//! ends when the peers have the deletes of that clean-up.

use std::sync::atomic::Ordering;

use causeway_protocol::causality::{NodeId, VersionVector, WallMs};
use causeway_protocol::replica::{LinkId, OpRange, View};
use parking_lot::Mutex;

use crate::admission::Admission;
use crate::clock::wall_now;
use crate::peers::contacts::Contacts;

#[derive(Clone, Debug)]
pub struct DrainProgress {
    pub since: WallMs,
    /// The number of writes that were accepted before the drain and have no response yet. While the drain waits for the clean-up of
    /// stale values in cache databases, that clean-up counts as one more write.
    pub writes_under_way: usize,
    /// The configured peers that are unreachable, or that lack ops which they must get before the drain ends.
    pub behind: Vec<PeerBehind>,
    /// Whether the drain has ended: no write is under way, the node has peers, and all of them are known to have the ops that they
    /// must get.
    pub done: bool,
}

/// A peer that is not known to have all ops that it must get before the drain ends.
#[derive(Clone, Debug)]
pub struct PeerBehind {
    /// The peer's id, if known.
    pub node: Option<NodeId>,
    /// The peer's configured address.
    pub address: String,
    /// How many ops the peer lacks, according to its last peer state; `None` if it has never sent one. An unreachable peer counts
    /// as behind even if this is 0.
    pub ops: Option<u64>,
    /// The time since which the peer has been unreachable.
    pub unreachable_since: Option<WallMs>,
    /// Why the peer is unreachable.
    pub why: Option<String>,
}

/// The drain of this node, if one is in progress.
#[derive(Debug, Default)]
pub(crate) struct Drain(Mutex<Option<DrainStart>>);

#[derive(Debug)]
struct DrainStart {
    since: WallMs,
    stage: DrainStage,
}

#[derive(Debug)]
enum DrainStage {
    /// Some writes from before the drain are still in flight.
    Writing,
    /// Only with cache databases: the node waits until the peers have these ops, which include all its writes. `CleaningUp`
    /// follows.
    Sending(VersionVector),
    /// The node waits until it has all ops in these version vectors of its peers, and has deleted the cache values that these ops
    /// make stale.
    CleaningUp(Vec<VersionVector>),
    /// The last stage: the drain ends once the peers have these ops.
    Ending(VersionVector),
}

impl DrainStage {
    /// Returns the stage that follows, if this one has ended.
    fn next(&self, view: &View, writes_under_way: usize) -> Option<Self> {
        match self {
            Self::Writing if writes_under_way > 0 => None,
            Self::Writing if view.cache_agreement.undisputed.is_empty() => Some(Self::Ending(view.vector.clone())),
            Self::Writing => Some(Self::Sending(view.vector.clone())),
            Self::Sending(ops) => {
                let of_peers = view.links.iter().filter_map(|link| link.vector.clone());
                view.all_have(ops).then(|| Self::CleaningUp(of_peers.collect()))
            }
            Self::CleaningUp(of_peers) => {
                let is_clean = of_peers.iter().all(|ops| view.includes(ops))
                    && !view.suspects.concern(view.cache_agreement.undisputed);
                (is_clean || view.read_only).then(|| Self::Ending(view.vector.clone()))
            }
            Self::Ending(_) => None,
        }
    }
}

impl Drain {
    pub(crate) fn set(&self, admission: &Admission, is_draining: bool) {
        let mut began = self.0.lock();
        admission.is_draining.store(is_draining, Ordering::SeqCst);
        let since = began.take().map_or_else(wall_now, |before| before.since);
        *began = is_draining.then_some(DrainStart { since, stage: DrainStage::Writing });
    }

    /// Returns `None` if the node is not being drained.
    pub(crate) fn progress(
        &self,
        admission: &Admission,
        addresses: &[String],
        contacts: &Contacts,
    ) -> Option<DrainProgress> {
        let Admission { views, writes, .. } = admission;
        let mut began = self.0.lock();
        let DrainStart { since, stage } = began.as_mut()?;
        let mut writes_under_way = writes.requests();
        // Counts the writes in flight first, and reads the view afterwards. So no write is missed: one that ended before the count
        // is already in the view.
        let view = views.latest().clone();
        if !view.cache_agreement.undisputed.is_empty() {
            // Asks the peers to sync their last writes to caches at once, so that the drain need not wait for their timers.
            views.hurry();
        }
        while let Some(next) = stage.next(&view, writes_under_way) {
            *stage = next;
        }
        let all = match &*stage {
            DrainStage::Sending(ops) | DrainStage::Ending(ops) => ops,
            DrainStage::Writing | DrainStage::CleaningUp(_) => &view.vector,
        };
        writes_under_way += usize::from(matches!(stage, DrainStage::CleaningUp(_)));
        let behind = peers_behind(&view, all, addresses, contacts);
        let done = writes_under_way == 0 && behind.is_empty() && !view.links.is_empty();
        Some(DrainProgress { since: *since, writes_under_way, behind, done })
    }
}

fn peers_behind(view: &View, all: &VersionVector, addresses: &[String], contacts: &Contacts) -> Vec<PeerBehind> {
    let behind = view.links.iter().enumerate().filter_map(|(index, link)| {
        let lacks = view.lacks_of(link, all);
        let has_all = link.vector.is_some() && lacks.is_empty();
        // An unreachable peer counts as behind even if its last peer state had all ops, because it may have lost its disk since
        // then.
        let is_heard = link.unreachable_since.is_none();
        (!has_all || !is_heard).then(|| PeerBehind {
            node: link.node,
            address: addresses.get(index).cloned().unwrap_or_default(),
            ops: link.vector.as_ref().map(|_| lacks.iter().map(OpRange::count).sum()),
            unreachable_since: link.unreachable_since,
            why: link.unreachable_since.and_then(|_| contacts.failure(LinkId(index))),
        })
    });
    behind.collect()
}
