//! Decides whether clients may write what needs a newer protocol. An older peer could not read such an op, and
//! so could not get any later op of this node either.
//!
//! Only a peer that is *known* to be older causes a refusal: a node needs no other node to accept a write. If a peer that
//! was never heard turns out to be older, it gets nothing from this node until it is upgraded. It then gets everything,
//! like a peer that was away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{LinkView, View, Write};
use causeway_protocol::types::MinProtocol;
use causeway_storage::{Storage, StoredVersions};
use tokio::sync::watch;

use super::views::Views;

/// The newest protocol of release 0.1.0, which did not store the versions of its peers.
const FIRST_RELEASE_PROTOCOL: u32 = 2;

/// For the address of a peer, the newest version of the protocol that it last spoke.
type KnownVersions = BTreeMap<String, u32>;

/// A configured peer last spoke an older version than a write needs. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} need the new release on every node, but {} at {address} was last seen with an older one: upgrade it, or remove it",
    match needed {
        MinProtocol::V1 | MinProtocol::V3 => "binary values, expiry and counters",
        MinProtocol::V4 => "sets and messages",
        MinProtocol::V5 => "streams and HyperLogLogs",
    },
    node.map_or("the node".to_owned(), |node| format!("node {node}")),
)]
pub struct OlderPeer {
    pub node: Option<NodeId>,
    pub address: String,
    needed: MinProtocol,
}

/// Tells which forms this node may write.
pub(super) struct VersionCheck {
    storage: Arc<dyn Storage>,
    views: Arc<Views>,
    addresses: Arc<[String]>,
    /// A lower bound of [`StoredVersions::held`], which saves a lock.
    held: AtomicU32,
}

impl VersionCheck {
    pub(super) fn new(storage: Arc<dyn Storage>, views: Arc<Views>, addresses: Arc<[String]>) -> Self {
        Self { storage, views, addresses, held: (MinProtocol::V1 as u32).into() }
    }

    /// Right after the start, lets a write that needs a newer protocol wait until each peer of unknown version has
    /// answered or failed. So a new node in an older cluster learns that in time.
    pub(super) async fn wait_for_versions(&self, write: &Write) {
        let Some(left) = self.views.start_wait_left().filter(|_| write.min_protocol() > MinProtocol::V1) else {
            return;
        };
        let addresses = &self.addresses;
        let stored = known_at_start(self.storage.disk().versions(), addresses);
        let is_settled = |(address, link): (&String, &LinkView)| {
            stored.contains_key(address) || link.protocol.is_some() || link.away_since.is_some()
        };
        self.views.until(left, |view| addresses.iter().zip(&view.links).all(is_settled)).await;
    }

    /// Checks that no peer is known to be too old for the op. Once this node holds an op of a version, refusing others
    /// would help no peer.
    pub(super) fn check_peers_can_read(&self, write: &Write) -> Result<(), OlderPeer> {
        let needed = write.min_protocol();
        if needed as u32 <= self.held.load(Ordering::Relaxed) {
            return Ok(());
        }
        let stored = self.storage.disk().versions();
        self.held.fetch_max(stored.held as u32, Ordering::Relaxed);
        if needed <= stored.held {
            return Ok(());
        }
        let view = self.views.latest().clone();
        check(needed, stored, &self.addresses, &view.links)
    }

    /// Returns the newest protocol that each peer is known to have spoken, by the data directory.
    pub(super) fn spoken_before_start(&self) -> Vec<Option<u32>> {
        let known = known_at_start(self.storage.disk().versions(), &self.addresses);
        self.addresses.iter().map(|address| known.get(address).copied()).collect()
    }

    /// Whether the store has ever held a value that can expire.
    pub(super) fn may_hold_expiries(&self) -> bool {
        self.storage.disk().versions().held > MinProtocol::V1
    }

    /// A node can go back to release 0.3.0 for as long as a peer may still run it.
    pub(super) fn may_migrate_elements(&self) -> bool {
        let stored = self.storage.disk().versions();
        let is_upgraded = |address| stored.peers.get(address).is_some_and(|newest| *newest >= MinProtocol::V5 as u32);
        match stored.held {
            MinProtocol::V1 | MinProtocol::V3 => false,
            MinProtocol::V4 => self.addresses.iter().all(is_upgraded),
            MinProtocol::V5 => true,
        }
    }
}

/// Returns the id of a peer that answers, but whose release may have no role reports.
pub(super) fn lacks_roles(link: &LinkView) -> Option<NodeId> {
    let is_older = link.protocol.is_some_and(|spoken| spoken.newest < MinProtocol::V5 as u32);
    link.node.filter(|_| is_older && link.away_since.is_none())
}

fn check(
    needed: MinProtocol,
    stored: StoredVersions,
    addresses: &[String],
    links: &[LinkView],
) -> Result<(), OlderPeer> {
    let known = last_spoken(&known_at_start(stored, addresses), addresses, links);
    let is_older = |address: &String| known.get(address).is_some_and(|newest| *newest < needed as u32);
    match addresses.iter().zip(links).find(|(address, _)| is_older(address)) {
        Some((address, link)) => Err(OlderPeer { node: link.node, address: address.clone(), needed }),
        None => Ok(()),
    }
}

/// Returns what the directory tells about the peers. A directory of release 0.1.0 was last used among peers of that release.
fn known_at_start(stored: StoredVersions, addresses: &[String]) -> KnownVersions {
    if stored.began_empty || !stored.peers.is_empty() || stored.held > MinProtocol::V1 {
        return stored.peers;
    }
    addresses.iter().map(|address| (address.clone(), FIRST_RELEASE_PROTOCOL)).collect()
}

/// Returns the version that each configured peer last spoke, since the start or else before it.
fn last_spoken(before: &KnownVersions, addresses: &[String], links: &[LinkView]) -> KnownVersions {
    let version = |address, link: &LinkView| link.protocol.map(|spoken| spoken.newest).or(before.get(address).copied());
    addresses.iter().zip(links).filter_map(|(address, link)| Some((address.clone(), version(address, link)?))).collect()
}

/// Says why a peer gets no ops, if it can't read some that this node holds. `held` is that of [`StoredVersions`].
pub(super) fn unreadable_for(link: &LinkView, held: MinProtocol) -> Option<String> {
    let node = link.node.filter(|_| link.protocol.is_some_and(|spoken| spoken.newest < held as u32))?;
    Some(format!(
        "node {node} runs an older release, which can't read this node's writes: upgrade it. It gets them all then, and \
         nothing is lost"
    ))
}

/// Notices when the versions and the caches of the peers must be stored again, or logged.
pub(super) struct PeerVersions {
    addresses: Arc<[String]>,
    known: KnownVersions,
    is_stored: bool,
    have_caches_changed: bool,
    /// The warnings that were logged and still apply.
    logged: BTreeSet<String>,
}

impl PeerVersions {
    pub(super) fn new(addresses: Arc<[String]>, stored: StoredVersions) -> Self {
        let is_stored = !stored.peers.is_empty();
        let known = known_at_start(stored, &addresses);
        Self {
            addresses,
            is_stored: is_stored || known.is_empty(),
            known,
            have_caches_changed: false,
            logged: BTreeSet::new(),
        }
    }

    /// Returns the newest protocol whose forms this node may write, by the same rule as
    /// [`check_peers_can_read`](VersionCheck::check_peers_can_read). `held` is that of [`StoredVersions`].
    pub(super) fn writable(&self, held: impl FnOnce() -> MinProtocol) -> MinProtocol {
        let oldest_peer = self.addresses.iter().filter_map(|address| self.known.get(address)).min();
        match oldest_peer {
            None | Some(5..) => MinProtocol::V5,
            Some(4) => held().max(MinProtocol::V4),
            Some(..4) => held().max(MinProtocol::V3),
        }
    }

    pub(super) fn note(&mut self, before: &View, view: &View) {
        self.have_caches_changed |=
            before.links.iter().zip(&view.links).any(|(before, link)| before.caches != link.caches);
        if before.links.iter().zip(&view.links).any(|(before, link)| before.protocol != link.protocol) {
            let known = last_spoken(&self.known, &self.addresses, &view.links);
            self.is_stored &= known == self.known;
            self.known = known;
        }
    }

    /// Logs once for each peer that it can't read what this node holds.
    pub(super) fn warn_of_older(&mut self, view: &View, held: MinProtocol) {
        let warnings: BTreeSet<String> = view.links.iter().filter_map(|link| unreadable_for(link, held)).collect();
        warnings.difference(&self.logged).for_each(|warning| tracing::warn!("{warning}"));
        self.logged = warnings;
    }

    /// Returns the versions if they changed since the last call.
    pub(super) fn take_changed(&mut self) -> Option<KnownVersions> {
        (!std::mem::replace(&mut self.is_stored, true)).then(|| self.known.clone())
    }

    /// Returns the caches of the peers that have some, if they changed since the last call.
    pub(super) fn take_changed_caches(&mut self, view: &watch::Sender<Arc<View>>) -> Option<BTreeMap<String, u16>> {
        let view = std::mem::take(&mut self.have_caches_changed).then(|| view.borrow().clone())?;
        let with_caches = self.addresses.iter().zip(&view.links).filter(|(_, link)| !link.caches.is_empty());
        Some(with_caches.map(|(address, link)| (address.clone(), link.caches.0)).collect())
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::replica::Protocol;

    use super::*;

    /// Returns the address of the peer, `a` or `b`, that a refusal names.
    fn older(began_empty: bool, stored: &[(&str, u32)], heard: [Option<u32>; 2]) -> Option<String> {
        let peers = stored.iter().map(|(address, version)| (address.to_string(), *version)).collect();
        let stored = StoredVersions { held: MinProtocol::V1, began_empty, peers };
        let links = heard.map(|newest| LinkView {
            protocol: newest.map(|newest| Protocol { oldest: 1, newest }),
            ..LinkView::default()
        });
        check(MinProtocol::V3, stored, &["a".into(), "b".into()], &links).err().map(|peer| peer.address)
    }

    #[test]
    fn the_last_version_of_each_peer_counts() {
        assert_eq!(older(false, &[("a", 3), ("b", 3)], [None, None]), None);
        assert_eq!(older(false, &[("a", 2), ("b", 3)], [Some(3), None]), None);
        assert_eq!(older(false, &[("a", 3), ("b", 3)], [None, Some(2)]).as_deref(), Some("b"));
        assert_eq!(older(true, &[("b", 2)], [Some(3), None]).as_deref(), Some("b"));
    }

    #[test]
    fn writable_protocol_is_that_of_the_oldest_known_peer() {
        let writable = |known: &[(&str, u32)], held| {
            let peers = known.iter().map(|(address, version)| (address.to_string(), *version)).collect();
            let stored = StoredVersions { held, began_empty: true, peers };
            PeerVersions::new(["a".into(), "b".into()].into(), stored).writable(|| held)
        };
        assert_eq!(writable(&[], MinProtocol::V1), MinProtocol::V5);
        assert_eq!(writable(&[("a", 6), ("removed", 3)], MinProtocol::V1), MinProtocol::V5);
        assert_eq!(writable(&[("a", 5), ("b", 4)], MinProtocol::V1), MinProtocol::V4);
        assert_eq!(writable(&[("a", 2), ("b", 4)], MinProtocol::V1), MinProtocol::V3);
        assert_eq!(writable(&[("a", 4)], MinProtocol::V5), MinProtocol::V5, "the peer can't read the log anyway");
    }

    #[test]
    fn unheard_peer_causes_no_refusal() {
        assert_eq!(older(true, &[], [None, None]), None);
        assert_eq!(older(false, &[("a", 3)], [None, None]), None, "b was added after the upgrade from 0.1.0");
    }

    #[test]
    fn peers_of_a_directory_of_the_first_release_are_older_until_heard() {
        assert_eq!(older(false, &[], [Some(3), None]).as_deref(), Some("b"));
        assert_eq!(older(false, &[], [Some(3), Some(3)]), None);
    }
}
