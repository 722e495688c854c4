//! Makes this node's [`PeerState`]s, and tracks the faults that they report: damaged keys and a full disk.

use std::collections::BTreeSet;

use super::ReplicaOptions;
use super::caches::{CacheCapacity, CacheSettings};
use super::cluster_clock::ClusterTime;
use super::cluster_id::{ClusterId, WithoutClusterId};
use super::deferred::DeferredWork;
use super::effect::Now;
use super::log::LogState;
use super::message::{Echo, PeerState};
use super::own_ops::OwnOps;
use super::reaping::DiskShortage;
use crate::causality::NodeId;
use crate::types::DatabaseSet;

#[derive(Debug)]
pub(super) struct OwnState {
    node: NodeId,
    boot: u64,
    pub(super) count: u64,
    /// Whether stored keys are damaged, so that this node needs a state transfer from a peer.
    pub(super) is_damaged: bool,
    pub(super) disk_shortage: DiskShortage,
    caches: CacheSettings,
    sessions: DatabaseSet,
    removed: BTreeSet<NodeId>,
    pub(super) cache_capacity: CacheCapacity,
    pub(super) is_loading: bool,
    pub(super) is_receiving_state: bool,
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) without_cluster_id: WithoutClusterId,
}

impl OwnState {
    pub(super) fn new(options: &ReplicaOptions, boot: u64, log: &LogState) -> Self {
        let members = options.peers.iter().flatten().copied().chain([options.node]).collect();
        let first_ops = || log.ancestry().first_ops(&log.applied().vector);
        let restored_ops = options.is_restored.then(first_ops).unwrap_or_default();
        Self {
            node: options.node,
            boot,
            count: 0,
            is_damaged: false,
            disk_shortage: DiskShortage::Nothing,
            caches: options.caches,
            sessions: options.sessions,
            removed: options.removed.clone(),
            cache_capacity: CacheCapacity::Free,
            is_loading: options.is_loading && !options.peers.is_empty(),
            is_receiving_state: false,
            cluster_id: options.cluster_id,
            without_cluster_id: WithoutClusterId { members, restored_ops },
        }
    }

    /// Identifies the next [`PeerState`] that this node makes: returns the id of this process (`boot`) and that state's sequence
    /// number.
    pub(super) fn next_echo(&self) -> Echo {
        Echo { boot: self.boot, number: self.count + 1 }
    }

    pub(super) fn next(
        &mut self,
        now: Now,
        time: ClusterTime,
        log: &LogState,
        own: &OwnOps,
        deferred: &DeferredWork,
    ) -> PeerState {
        self.count += 1;
        let is_full = self.disk_shortage == DiskShortage::PeerOps;
        PeerState {
            wants_state: self.is_damaged || deferred.has_oversized_op() || is_full,
            is_full,
            incarnation: own.origin().map(|origin| origin.incarnation),
            clock: Some(now.wall),
            confirmed_time: time.is_confirmed.then(|| time.at(now.mono)),
            removed: self.removed.clone(),
            synced: log.synced().map(|synced| synced.vector.clone()),
            caches: self.caches,
            sessions: self.sessions,
            cache_capacity: self.cache_capacity,
            is_loading: self.is_loading,
            is_receiving_state: self.is_receiving_state,
            cluster_id: self.cluster_id,
            without_cluster_id: self.cluster_id.is_none().then(|| self.without_cluster_id.clone()),
            ..PeerState::new(self.node, self.boot, self.count, log.applied().vector.clone())
        }
    }
}
