//! Decides whether clients may write what needs a newer protocol. An older peer could not read such an op, and
//! so could not get any later op of this node either.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::NodeHandle;
use crate::causality::NodeId;
use crate::replica::{LinkView, MonoMs, View};
use crate::storage::StoredVersions;
use crate::types::{Change, Key, MinProtocol};

/// How long a node with a new directory waits to hear a peer, before it takes its cluster for a new one.
const NEW_CLUSTER_WAIT: Duration = Duration::from_secs(10);

/// A configured peer is not known to speak the version that a write needs. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} need the new release on every node, but {} at {address} {}",
    if *needed > MinProtocol::V3 { "sets" } else { "binary values, expiry and counters" },
    node.map_or("the node".to_owned(), |node| format!("node {node}")),
    if *was_heard { "runs an older one: upgrade it" } else { "has not answered yet: start it, or remove it" },
)]
pub struct OlderPeer {
    pub node: Option<NodeId>,
    pub address: String,
    was_heard: bool,
    needed: MinProtocol,
}

impl NodeHandle {
    /// Checks that all peers can read the op. Once this node holds an op of a version, refusing others would help no peer.
    pub(super) fn check_peers_can_read(&self, changes: &[(Key, Change)]) -> Result<(), OlderPeer> {
        let needed = changes.iter().map(|(_, change)| change.min_protocol()).max().unwrap_or_default();
        if needed as u32 <= self.shared.held_protocol.load(Ordering::Relaxed) {
            return Ok(());
        }
        let stored = self.shared.storage.versions();
        self.shared.held_protocol.fetch_max(stored.held as u32, Ordering::Relaxed);
        if needed <= stored.held {
            return Ok(());
        }
        check(needed, &stored, &self.members().addresses, &self.view().links, self.shared.epoch.elapsed())
    }
}

fn check(
    needed: MinProtocol,
    stored: &StoredVersions,
    addresses: &[String],
    links: &[LinkView],
    uptime: Duration,
) -> Result<(), OlderPeer> {
    let known = last_spoken(&stored.peers, addresses, links);
    let unheard_are_current = are_unheard_current(stored.began_empty, &known, uptime);
    let is_current = |newest: &u32| *newest >= needed as u32;
    for (address, link) in addresses.iter().zip(links) {
        let version = known.get(address);
        if !version.map_or(unheard_are_current, is_current) {
            return Err(OlderPeer { node: link.node, address: address.clone(), was_heard: version.is_some(), needed });
        }
    }
    Ok(())
}

fn are_unheard_current(began_empty: bool, known: &BTreeMap<String, u32>, uptime: Duration) -> bool {
    began_empty && (!known.is_empty() || uptime >= NEW_CLUSTER_WAIT)
}

/// Returns the version that each configured peer last spoke, since the start or else before it.
fn last_spoken(stored: &BTreeMap<String, u32>, addresses: &[String], links: &[LinkView]) -> BTreeMap<String, u32> {
    let version = |address, link: &LinkView| link.protocol.map(|spoken| spoken.newest).or(stored.get(address).copied());
    addresses.iter().zip(links).filter_map(|(address, link)| Some((address.clone(), version(address, link)?))).collect()
}

/// Notices when the versions of the peers must be stored again.
pub(super) struct PeerVersions {
    addresses: Arc<[String]>,
    known: BTreeMap<String, u32>,
    is_stored: bool,
    began_empty: bool,
}

impl PeerVersions {
    pub(super) fn new(addresses: Arc<[String]>, stored: StoredVersions) -> Self {
        Self { addresses, known: stored.peers, is_stored: true, began_empty: stored.began_empty }
    }

    /// Returns the protocol in whose forms counters and hashes are written, by the same rule as
    /// [`check_peers_can_read`](NodeHandle::check_peers_can_read). `held` is that of [`StoredVersions`].
    pub(super) fn writable(&self, uptime: MonoMs, held: impl FnOnce() -> MinProtocol) -> MinProtocol {
        let unheard_are_current = are_unheard_current(self.began_empty, &self.known, Duration::from_millis(uptime.0));
        let is_current = |at| self.known.get(at).map_or(unheard_are_current, |it| *it >= MinProtocol::V4 as u32);
        if self.addresses.iter().all(is_current) { MinProtocol::V4 } else { held().max(MinProtocol::V3) }
    }

    pub(super) fn note(&mut self, before: &View, view: &View) {
        if before.links.iter().zip(&view.links).any(|(before, link)| before.protocol != link.protocol) {
            let known = last_spoken(&self.known, &self.addresses, &view.links);
            self.is_stored &= known == self.known;
            self.known = known;
        }
    }

    /// Returns the versions if they changed since the last call.
    pub(super) fn take_changed(&mut self) -> Option<BTreeMap<String, u32>> {
        (!std::mem::replace(&mut self.is_stored, true)).then(|| self.known.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::Protocol;

    /// Returns the address of the peer, `a` or `b`, that a refusal names.
    fn older(began_empty: bool, stored: &[(&str, u32)], heard: [Option<u32>; 2], uptime_s: u64) -> Option<String> {
        let peers = stored.iter().map(|(address, version)| (address.to_string(), *version)).collect();
        let stored = StoredVersions { held: MinProtocol::V1, began_empty, peers };
        let links = heard.map(|newest| LinkView {
            protocol: newest.map(|newest| Protocol { oldest: 1, newest }),
            ..LinkView::default()
        });
        check(MinProtocol::V3, &stored, &["a".into(), "b".into()], &links, Duration::from_secs(uptime_s))
            .err()
            .map(|peer| peer.address)
    }

    #[test]
    fn the_last_version_of_each_peer_counts() {
        assert_eq!(older(false, &[("a", 3), ("b", 3)], [None, None], 0), None);
        assert_eq!(older(false, &[("a", 2), ("b", 3)], [Some(3), None], 0), None);
        assert_eq!(older(false, &[("a", 3), ("b", 3)], [None, Some(2)], 0).as_deref(), Some("b"));
        assert_eq!(older(true, &[("b", 2)], [Some(3), None], 60).as_deref(), Some("b"));
    }

    #[test]
    fn unheard_peer_is_current_only_for_a_new_directory() {
        assert_eq!(older(false, &[], [Some(3), None], 60).as_deref(), Some("b"));
        assert_eq!(older(true, &[], [Some(3), None], 0), None);
        assert_eq!(older(true, &[], [None, None], 9).as_deref(), Some("a"));
        assert_eq!(older(true, &[], [None, None], 10), None);
    }
}
