//! What a node logs about its caches: settings that differ between the members, a small disk, and large evictions.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use causeway_protocol::replica::{CacheDatabases, View};
use tokio::time::sleep;

use super::Caches;
use crate::NodeHandle;

/// A peer that starts at the same time has reported its caches by then.
const WARNING_DELAY: Duration = Duration::from_secs(10);
/// The least time between two warnings of an excess. Each write of a very large value makes one.
const EXCESS_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn keep_warning(node: &NodeHandle) {
    let caches = node.caches();
    let mut has_warned_of_disk = false;
    let mut logged_databases = caches.configured;
    let mut logged_limits = None;
    loop {
        sleep(WARNING_DELAY).await;
        let view = node.view();
        let differing = Vec::from_iter(CacheDatabases(caches.configured.0 & !view.caches.0).numbers());
        match std::mem::replace(&mut logged_databases, view.caches) {
            before if before == view.caches => {}
            _ if differing.is_empty() => tracing::info!("all members have this node's cache databases"),
            _ => tracing::warn!(
                "nothing is evicted from the databases {differing:?}, because a member has not reported them as caches: \
                 give all nodes this release and the same CAUSEWAY_REDIS_CACHE"
            ),
        }
        let limits = differing_limits(node, &view);
        if let Some(limits) = limits.as_ref().filter(|_| limits != logged_limits) {
            tracing::warn!(
                "the members differ in CAUSEWAY_REDIS_CACHE_MAX_BYTES ({limits}): the largest limit counts; give all nodes the \
                 same one"
            );
        }
        logged_limits = limits;
        if caches.is_near_headroom.load(Relaxed) && !std::mem::replace(&mut has_warned_of_disk, true) {
            tracing::warn!("the disk is too small for CAUSEWAY_REDIS_CACHE_MAX_BYTES, so the caches hold less");
        }
    }
}

/// Lists the limits of the members, unless they are all equal.
fn differing_limits(node: &NodeHandle, view: &View) -> Option<String> {
    let own = (node.members().own, node.caches().own_max_bytes);
    let of_peers = view.links.iter().filter_map(|link| Some((link.node?, link.caches?.max_bytes)));
    let mut limits = Vec::from_iter(of_peers.filter(|(_, bytes)| *bytes > 0).chain([own]));
    limits.sort_unstable();
    let listed = limits.iter().map(|(member, bytes)| format!("node {member}: {bytes}"));
    limits.iter().any(|(_, bytes)| *bytes != own.1).then(|| Vec::from_iter(listed).join(", "))
}

/// Logs when the caches are far over their limit, as when a database has become a cache, and what that has cost.
#[derive(Default)]
pub(super) struct ExcessLog {
    warned: Option<Instant>,
    /// While the excess lasts, the number of keys that were evicted before it.
    evicted_before: Option<u64>,
}

impl ExcessLog {
    pub(super) fn note(&mut self, caches: &Caches) {
        let bytes = caches.size.bytes();
        let limit = caches.max_bytes();
        let evicted = caches.evicted_keys.load(Relaxed);
        let may_warn = self.evicted_before.is_none() && self.warned.is_none_or(|at| at.elapsed() > EXCESS_INTERVAL);
        if may_warn && bytes > limit + limit / 4 {
            tracing::warn!(
                "the caches hold {bytes} bytes, and their limit is {limit} (CAUSEWAY_REDIS_CACHE_MAX_BYTES): about {} % of \
                 their keys are evicted",
                100 - limit * 100 / bytes
            );
            *self = Self { warned: Some(Instant::now()), evicted_before: Some(evicted) };
        } else if let Some(before) = self.evicted_before.take_if(|_| bytes <= super::shared_limit(limit)) {
            tracing::info!("the caches are within their limit again: {} keys were evicted", evicted - before);
        }
    }
}
