//! Decides whether clients may make a write that needs a newer protocol version. An older peer could not read such an op, and so
//! could not get any later op of this node either.
//!
//! Only a peer that is *known* to be older causes a rejection: a node needs no other node to accept a write. If a peer that has
//! never responded turns out to be older, it gets nothing from this node until it is upgraded. It then gets everything, like a peer
//! that was unreachable. A peer that is too old for [`Protocol::OWN`] is unreachable anyway, so it causes no rejection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{CacheSettings, DatabaseSet, LinkView, Protocol, View, Write};
use causeway_protocol::types::MinProtocol;
use causeway_storage::{Storage, StoredVersions};
use tokio::sync::watch;

use crate::channels::views::Views;

/// For the address of a peer, the newest version of the protocol that it last spoke.
type KnownVersions = BTreeMap<String, u32>;

/// A configured peer last spoke an older version than a write needs. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this write needs the new release on every node, but {} at {address} was last seen with an older one: upgrade it, or remove it",
    node.map_or("the node".to_owned(), |node| format!("node {node}")),
)]
pub struct OlderPeer {
    pub node: Option<NodeId>,
    pub address: String,
}

/// Checks that the peers can read the op that a write would make.
pub(crate) struct VersionCheck {
    storage: Arc<dyn Storage>,
    views: Arc<Views>,
    addresses: Arc<[String]>,
    /// A write that needs at most this protocol version passes without a check of the peers, which saves taking a lock. The value
    /// rises to the newest version of the ops that this node already stores ([`StoredVersions::held`]).
    allowed: AtomicU32,
}

impl VersionCheck {
    pub(crate) fn new(storage: Arc<dyn Storage>, views: Arc<Views>, addresses: Arc<[String]>) -> Self {
        Self { storage, views, addresses, allowed: Protocol::OWN.oldest.into() }
    }

    /// Applies only right after the node's start, and to a write that needs more than the oldest supported protocol version. Waits
    /// until each peer whose version is unknown has responded or is unreachable. So a new node learns that its cluster has older
    /// nodes before it accepts a write that they can't read.
    pub(crate) async fn wait_for_versions(&self, write: &Write) {
        let needs_check = |_: &_| write.min_protocol() as u32 > Protocol::OWN.oldest;
        let Some(left) = self.views.start_wait_left().filter(needs_check) else { return };
        let addresses = &self.addresses;
        let stored = known_at_start(self.storage.disk().versions());
        let is_settled = |(address, link): (&String, &LinkView)| {
            stored.contains_key(address) || link.protocol.is_some() || link.unreachable_since.is_some()
        };
        Box::pin(self.views.until(left, |view| addresses.iter().zip(&view.links).all(is_settled))).await;
    }

    /// Checks that no peer is known to be too old for the op.
    pub(crate) fn check_peers_can_read(&self, write: &Write) -> Result<(), OlderPeer> {
        let needed = write.min_protocol() as u32;
        if needed <= self.allowed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let stored = self.storage.disk().versions();
        self.allowed.fetch_max(stored.held as u32, Ordering::Relaxed);
        let view = self.views.latest().clone();
        check(needed, stored, &self.addresses, &view.links)
    }
}

/// Fails if a peer last spoke a protocol version below `needed`. The check always passes if this node already holds an op of that
/// version, because an older peer can't replicate past that op anyway.
fn check(needed: u32, stored: StoredVersions, addresses: &[String], links: &[LinkView]) -> Result<(), OlderPeer> {
    if needed <= stored.held as u32 {
        return Ok(());
    }
    let known = last_spoken(&known_at_start(stored), addresses, links);
    let is_older = |address: &String| known.get(address).is_some_and(|newest| *newest < needed);
    match addresses.iter().zip(links).find(|(address, _)| is_older(address)) {
        Some((address, link)) => Err(OlderPeer { node: link.node, address: address.clone() }),
        None => Ok(()),
    }
}

/// Returns the stored protocol versions of the peers. Leaves out a peer whose version is older than all that this node speaks. Such
/// a peer can reconnect only after an upgrade, so its stored version no longer matters.
fn known_at_start(stored: StoredVersions) -> KnownVersions {
    stored.peers.into_iter().filter(|(_, newest)| *newest >= Protocol::OWN.oldest).collect()
}

/// Returns the protocol version that each configured peer last spoke. For a peer that has not responded since this node's start,
/// returns the stored version from `before`.
fn last_spoken(before: &KnownVersions, addresses: &[String], links: &[LinkView]) -> KnownVersions {
    let version = |address, link: &LinkView| link.protocol.map(|spoken| spoken.newest).or(before.get(address).copied());
    addresses.iter().zip(links).filter_map(|(address, link)| Some((address.clone(), version(address, link)?))).collect()
}

/// Returns a message for operators if the peer's release can't read some ops that this node stores, so that the peer gets no ops.
/// `held` is the newest protocol version that these ops need.
pub fn unreadable_for(link: &LinkView, held: MinProtocol) -> Option<String> {
    let node = link.node.filter(|_| link.protocol.is_some_and(|spoken| spoken.newest < held as u32))?;
    Some(format!(
        "node {node} runs an older release, which can't read this node's writes: upgrade it. It then receives all of \
         them, and nothing is lost"
    ))
}

/// Tracks the peers' protocol versions, caches and session databases. Detects the changes that must be stored or logged.
pub(crate) struct PeerVersions {
    addresses: Arc<[String]>,
    known: KnownVersions,
    is_stored: bool,
    have_caches_changed: bool,
    have_sessions_changed: bool,
    /// The warnings that were logged and still apply.
    logged: BTreeSet<String>,
}

impl PeerVersions {
    pub(crate) fn new(addresses: Arc<[String]>, stored: StoredVersions) -> Self {
        Self {
            addresses,
            known: known_at_start(stored),
            is_stored: true,
            have_caches_changed: false,
            have_sessions_changed: false,
            logged: BTreeSet::new(),
        }
    }

    /// Some writes can be encoded in either a newer or an older protocol version. Returns the newest version that this node may use
    /// for them. A peer that has never responded is assumed to speak the oldest supported version. `held` returns the newest
    /// version that the stored ops already need.
    pub(crate) fn writable(&self, held: impl FnOnce() -> MinProtocol) -> u32 {
        self.writable_within(Protocol::OWN, held)
    }

    fn writable_within(&self, own: Protocol, held: impl FnOnce() -> MinProtocol) -> u32 {
        let spoken = |address| self.known.get(address).copied().unwrap_or(own.oldest);
        // Rust 1.95 miscompiles a `match` on `min()` here if `held` is a constant: the result can exceed the newest version.
        let common = self.addresses.iter().map(spoken).fold(own.newest, u32::min);
        if common < own.newest { common.max(held() as u32) } else { common }
    }

    pub(crate) fn record(&mut self, before: &View, view: &View) {
        self.have_caches_changed |=
            before.links.iter().zip(&view.links).any(|(before, link)| before.caches != link.caches);
        self.have_sessions_changed |=
            before.links.iter().zip(&view.links).any(|(before, link)| before.sessions != link.sessions);
        if before.links.iter().zip(&view.links).any(|(before, link)| before.protocol != link.protocol) {
            let known = last_spoken(&self.known, &self.addresses, &view.links);
            self.is_stored &= known == self.known;
            self.known = known;
        }
    }

    /// Logs a warning, once for each peer, if the peer's release can't read the ops that this node holds.
    pub(crate) fn warn_of_older(&mut self, view: &View, held: MinProtocol) {
        let warnings: BTreeSet<String> = view.links.iter().filter_map(|link| unreadable_for(link, held)).collect();
        warnings.difference(&self.logged).for_each(|warning| tracing::warn!("{warning}"));
        self.logged = warnings;
    }

    /// Returns the peers' protocol versions if they have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> Option<KnownVersions> {
        (!std::mem::replace(&mut self.is_stored, true)).then(|| self.known.clone())
    }

    /// Returns the peers' settings for cache databases, as far as they are known, if they have changed since the last call.
    pub(crate) fn take_changed_caches(
        &mut self,
        view: &watch::Sender<Arc<View>>,
    ) -> Option<BTreeMap<String, CacheSettings>> {
        let view = std::mem::take(&mut self.have_caches_changed).then(|| view.borrow().clone())?;
        let peers = self.addresses.iter().zip(&view.links);
        Some(peers.filter_map(|(address, link)| Some((address.clone(), link.caches?))).collect())
    }

    /// Returns the session databases of the peers if they changed since the last call.
    pub(crate) fn take_changed_sessions(
        &mut self,
        view: &watch::Sender<Arc<View>>,
    ) -> Option<BTreeMap<String, DatabaseSet>> {
        let view = std::mem::take(&mut self.have_sessions_changed).then(|| view.borrow().clone())?;
        Some(self.addresses.iter().cloned().zip(view.links.iter().map(|link| link.sessions)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The version of the release before, one that is too old, and the next version.
    const OLDER: u32 = Protocol::OWN.oldest;
    const TOO_OLD: u32 = OLDER - 1;
    const NEWER: u32 = OLDER + 1;

    fn stored(peers: &[(&str, u32)]) -> StoredVersions {
        let peers = peers.iter().map(|(address, version)| (address.to_string(), *version)).collect();
        StoredVersions { held: MinProtocol::V1, peers }
    }

    fn link(newest: Option<u32>) -> LinkView {
        LinkView { protocol: newest.map(|newest| Protocol { oldest: 1, newest }), ..LinkView::default() }
    }

    /// Returns the address of the peer, `a` or `b`, for which a write that needs [`NEWER`] is refused.
    fn refused_for(peers: &[(&str, u32)], heard: [Option<u32>; 2]) -> Option<String> {
        check(NEWER, stored(peers), &["a".into(), "b".into()], &heard.map(link)).err().map(|peer| peer.address)
    }

    #[test]
    fn the_last_version_of_each_peer_counts() {
        assert_eq!(refused_for(&[("a", NEWER), ("b", NEWER)], [None, None]), None);
        assert_eq!(refused_for(&[("a", OLDER), ("b", NEWER)], [Some(NEWER), None]), None);
        assert_eq!(refused_for(&[("a", NEWER), ("b", NEWER)], [None, Some(OLDER)]).as_deref(), Some("b"));
        assert_eq!(refused_for(&[("b", OLDER)], [Some(NEWER), None]).as_deref(), Some("b"));
    }

    #[test]
    fn peer_that_is_unheard_removed_or_too_old_causes_no_refusal() {
        assert_eq!(refused_for(&[], [None, None]), None);
        assert_eq!(refused_for(&[("a", NEWER), ("removed", OLDER)], [None, None]), None);
        assert_eq!(refused_for(&[("a", TOO_OLD)], [None, None]), None);
    }

    #[test]
    fn writable_version_is_the_newest_that_all_peers_must_speak() {
        let writable = |peers: &[(&str, u32)]| {
            let own = Protocol { oldest: OLDER, newest: NEWER };
            PeerVersions::new(["a".into(), "b".into()].into(), stored(peers)).writable_within(own, || MinProtocol::V1)
        };
        assert_eq!(writable(&[("a", NEWER), ("b", NEWER + 1)]), NEWER);
        assert_eq!(writable(&[("a", NEWER), ("b", OLDER)]), OLDER);
        assert_eq!(writable(&[("a", NEWER), ("b", TOO_OLD)]), OLDER);
        assert_eq!(writable(&[("a", NEWER)]), OLDER, "b was never heard");
    }

    #[test]
    fn form_that_the_store_already_holds_passes_the_gate() {
        let held = MinProtocol::V8;
        let own = Protocol { oldest: held as u32 - 1, newest: held as u32 };
        let addresses = ["a".to_owned()];
        let links = [link(Some(own.oldest))];
        assert!(check(own.newest, stored(&[]), &addresses, &links).is_err());
        assert!(check(own.newest, StoredVersions { held, ..stored(&[]) }, &addresses, &links).is_ok());
        assert_eq!(PeerVersions::new(addresses.into(), stored(&[])).writable_within(own, || held), own.newest);
    }

    #[test]
    fn peer_that_cannot_read_the_log_is_named() {
        let peer = LinkView { node: Some(NodeId(2)), ..link(Some(MinProtocol::V4 as u32)) };
        assert_eq!(unreadable_for(&peer, MinProtocol::V4), None);
        assert!(
            unreadable_for(&peer, MinProtocol::V5).is_some_and(|why| why.starts_with("node 2 runs an older release"))
        );
    }
}
