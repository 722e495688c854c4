//! The last contact with each peer: which process responded, and why an attempt failed. Also counts the bytes exchanged with each
//! peer.
//!
//! A *boot* is a random number that a process chooses at its start. Another cluster may have the same name, node ids and origins,
//! but never the same boot, even if it was restored from a backup.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{LinkId, LinkView};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};

/// How long a removed node counts as running after its last push. A running node repeats a rejected push several times a second.
const REMOVED_SENDER_LIFETIME: Duration = Duration::from_secs(10);

/// The random number that identifies one process. Only its hash is displayed, because the number must stay secret: it also seeds
/// hash tables whose keys clients choose. `causeway copy` compares the displayed hashes of different nodes, so all releases must
/// compute the same hash.
#[derive(Clone, Copy)]
pub struct BootId(u64);

impl fmt::Display for BootId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hash = digest(&SHA256, &self.0.to_be_bytes());
        hash.as_ref()[..8].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Names a peer in a sentence: by its id, or else by its address.
pub fn peer_name(link: &LinkView, address: &str) -> String {
    link.node.map_or_else(|| format!("the peer at {address}"), |peer| format!("node {peer}"))
}

pub struct Contacts {
    own_boot: BootId,
    peers: Vec<Mutex<LastContact>>,
    traffic: Vec<Arc<PeerTraffic>>,
    /// When each removed node last pushed to this one.
    removed_senders: Mutex<BTreeMap<NodeId, Instant>>,
}

#[derive(Default)]
struct LastContact {
    boot: Option<BootId>,
    /// When this node noticed the last three restarts of the peer. The oldest is first.
    restarts: [Option<Instant>; 3],
    failure: Option<String>,
    is_incompatible: bool,
}

/// The bytes that this node and one peer have exchanged since the start.
#[derive(Default)]
pub struct PeerTraffic {
    sent: AtomicU64,
    received: AtomicU64,
}

impl PeerTraffic {
    pub fn add(&self, sent: usize, received: usize) {
        self.sent.fetch_add(sent as u64, Relaxed);
        self.received.fetch_add(received as u64, Relaxed);
    }

    pub fn sent(&self) -> u64 {
        self.sent.load(Relaxed)
    }

    pub fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }
}

impl Contacts {
    pub(crate) fn new(own_boot: u64, peers: usize) -> Self {
        Self {
            own_boot: BootId(own_boot),
            peers: (0..peers).map(|_| Mutex::default()).collect(),
            traffic: (0..peers).map(|_| Arc::default()).collect(),
            removed_senders: Mutex::default(),
        }
    }

    pub(crate) fn record_removed_sender(&self, node: NodeId) {
        self.removed_senders.lock().insert(node, Instant::now());
    }

    /// Returns the removed nodes that still push to this one.
    pub fn removed_senders(&self, now: Instant) -> Vec<NodeId> {
        let senders = self.removed_senders.lock();
        senders.iter().filter(|(_, heard)| now - **heard < REMOVED_SENDER_LIFETIME).map(|(node, _)| *node).collect()
    }

    pub(crate) fn record_answer(&self, link: LinkId, boot: u64) {
        let mut contact = self.peers[link.0].lock();
        if contact.boot.replace(BootId(boot)).is_some_and(|before| before.0 != boot) {
            contact.restarts[0] = Some(Instant::now());
            contact.restarts.rotate_left(1);
        }
        contact.is_incompatible = false;
    }

    /// Whether the peer has restarted three times within this time.
    pub fn restarts_often(&self, link: LinkId, within: Duration) -> bool {
        self.peers[link.0].lock().restarts[0].is_some_and(|oldest| oldest.elapsed() < within)
    }

    /// Records that a peer has no version of the protocol in common with this node. Returns `true` unless that was recorded already.
    pub fn record_incompatible(&self, link: LinkId) -> bool {
        !std::mem::replace(&mut self.peers[link.0].lock().is_incompatible, true)
    }

    /// Whether the peer has rejected this node's protocol, and has not responded to a push since.
    pub fn is_incompatible(&self, link: LinkId) -> bool {
        self.peers[link.0].lock().is_incompatible
    }

    /// Records why the last attempt to reach a peer failed, in a sentence; `None` if it succeeded.
    pub fn tried(&self, link: LinkId, failure: Option<String>) {
        self.peers[link.0].lock().failure = failure;
    }

    pub fn failure(&self, link: LinkId) -> Option<String> {
        self.peers[link.0].lock().failure.clone()
    }

    pub fn traffic(&self, link: LinkId) -> &Arc<PeerTraffic> {
        &self.traffic[link.0]
    }

    pub fn own_boot(&self) -> BootId {
        self.own_boot
    }

    /// Returns the [`BootId`] of each peer's process, in the configured order; `None` for a peer that has not responded since this
    /// node's start.
    pub fn peer_boots(&self) -> Vec<Option<BootId>> {
        self.peers.iter().map(|peer| peer.lock().boot).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_sender_counts_for_ten_seconds() {
        let contacts = Contacts::new(0, 0);
        contacts.record_removed_sender(NodeId(2));
        let heard = contacts.removed_senders.lock()[&NodeId(2)];
        assert_eq!(contacts.removed_senders(heard + Duration::from_millis(9_999)), [NodeId(2)]);
        assert_eq!(contacts.removed_senders(heard + Duration::from_secs(10)), []);
    }
}
