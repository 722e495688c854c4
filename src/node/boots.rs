//! Which process this node is, and which process last answered on each link. A *boot* is a random number that a process
//! chooses at its start. Unlike names, node ids and origins, no other cluster has it, not even one restored from a backup.

use std::fmt;

use causeway_protocol::replica::LinkId;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};

use super::NodeHandle;

/// A boot. It is displayed as a hash, because the number also seeds hash tables that clients fill. `causeway copy` compares
/// the hashes of different nodes, so all releases must compute the same.
#[derive(Clone, Copy)]
pub struct BootId(u64);

impl fmt::Display for BootId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hash = digest(&SHA256, &self.0.to_be_bytes());
        hash.as_ref()[..8].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

pub(super) struct KnownBoots {
    own: BootId,
    peers: Vec<Mutex<Option<BootId>>>,
}

impl KnownBoots {
    pub(super) fn new(own: u64, peers: usize) -> Self {
        Self { own: BootId(own), peers: (0..peers).map(|_| Mutex::default()).collect() }
    }

    pub(super) fn note_answer(&self, link: LinkId, boot: u64) {
        *self.peers[link.0].lock() = Some(BootId(boot));
    }
}

impl NodeHandle {
    pub fn boot(&self) -> BootId {
        self.shared.peers.boots.own
    }

    /// Returns the boot of each peer in the configured order, if the peer has answered since this node's start.
    pub fn peer_boots(&self) -> Vec<Option<BootId>> {
        self.shared.peers.boots.peers.iter().map(|boot| *boot.lock()).collect()
    }
}
