//! The identity file of a data directory: which node owns the directory, and the format of its files. A node writes
//! this file first, and reads it first.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::NodeId;
use crate::replica::ClusterId;

const WHAT: &str = "identity";
const VERSION: u8 = 1;

/// The content of the identity file.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct StoredIdentity {
    /// The format version of the other files in the directory.
    #[n(0)]
    pub format: u32,
    #[n(1)]
    pub cluster: String,
    #[n(2)]
    pub node: NodeId,
    /// Random bits that identify the op log.
    #[n(3)]
    pub log: u64,
    // Do not reuse the numbers 4, 6 and 11: directories of earlier releases have them.
    /// For the address of each configured peer, the newest version of the protocol that the peer last spoke.
    #[cbor(n(5), skip_if = "BTreeMap::is_empty")]
    pub peer_versions: BTreeMap<String, u32>,
    /// Whether the node has never caught up with a peer.
    #[cbor(n(7), skip_if = "std::ops::Not::not")]
    pub is_new: bool,
    /// The cache databases of each configured peer whose settings are known, by its address, with a bit for each database.
    #[cbor(n(8), skip_if = "BTreeMap::is_empty")]
    pub peer_caches: BTreeMap<String, u16>,
    #[cbor(n(9), skip_if = "StoredRemovals::is_empty")]
    pub removals: StoredRemovals,
    /// For the address of each peer that has reported a limit for its caches, that limit in bytes.
    #[cbor(n(10), skip_if = "BTreeMap::is_empty")]
    pub peer_cache_bytes: BTreeMap<String, u64>,
    /// The session databases of each peer that has reported any, by its address, with a bit for each database.
    #[cbor(n(12), skip_if = "BTreeMap::is_empty")]
    pub peer_sessions: BTreeMap<String, u16>,
    /// Whether the directory was restored from a backup, and no node has started with it.
    #[cbor(n(13), default, skip_if = "std::ops::Not::not")]
    pub awaits_first_start: bool,
    /// Whether the node has created the directory, and has not loaded its cluster's data yet. Release 0.8.0 does not know this
    /// field and the following ones, and drops them when it writes the file.
    #[cbor(n(14), default, skip_if = "std::ops::Not::not")]
    pub is_loading: bool,
    #[n(15)]
    pub cluster_id: Option<ClusterId>,
    /// Whether the directory was restored from a backup that had no cluster id, and the directory has not got a cluster id since.
    #[cbor(n(16), default, skip_if = "std::ops::Not::not")]
    pub is_restored: bool,
    /// A bit for each session database in the node's last setting.
    #[n(17)]
    pub sessions: Option<u16>,
}

/// The [agreed removals](crate::replica::AgreedRemovals) of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct StoredRemovals {
    #[n(0)]
    pub others: BTreeSet<NodeId>,
    /// The addresses of the peers that have told this node that its removal is agreed.
    #[n(1)]
    pub refusing_peers: BTreeSet<String>,
}

impl StoredRemovals {
    fn is_empty(&self) -> bool {
        self.others.is_empty() && self.refusing_peers.is_empty()
    }
}

pub fn encode(identity: &StoredIdentity) -> Vec<u8> {
    dto::seal(VERSION, identity)
}

pub fn decode(bytes: &[u8]) -> Result<StoredIdentity, FormatError> {
    dto::open(WHAT, VERSION, bytes)
}
