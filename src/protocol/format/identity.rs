//! The identity file of a data directory: which node owns the directory, and the format of its files. A node writes
//! this file first, and reads it first.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::NodeId;

const WHAT: &str = "identity";
const VERSION: u8 = 1;

/// The content of the identity file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredIdentity {
    /// The format version of the other files in the directory.
    pub format: u32,
    pub cluster: String,
    pub node: NodeId,
    /// Random bits that identify the op log.
    pub log: u64,
    /// Whether the directory began empty, under a release that speaks version 3 of the protocol.
    pub began_empty: bool,
    /// For the address of each configured peer, the newest version of the protocol that the peer last spoke.
    pub peer_versions: BTreeMap<String, u32>,
    /// Whether the directory never held a value that needs protocol 3, although its format allows them.
    pub is_plain: bool,
    /// Whether the node has never caught up with a peer. Releases before 0.5.0 drop this field.
    pub is_new: bool,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct IdentityDto<'a> {
    #[n(0)]
    format: u32,
    #[b(1)]
    cluster: &'a str,
    #[n(2)]
    node: u32,
    #[n(3)]
    log: u64,
    #[n(4)]
    began_empty: Option<bool>,
    #[n(5)]
    peer_versions: Option<BTreeMap<String, u32>>,
    #[n(6)]
    is_plain: Option<bool>,
    #[n(7)]
    is_new: Option<bool>,
}

pub fn encode(identity: &StoredIdentity) -> Vec<u8> {
    let StoredIdentity { format, cluster, node, log, began_empty, peer_versions, is_plain, is_new } = identity;
    let [began_empty, is_plain, is_new] = [began_empty, is_plain, is_new].map(|is_set| is_set.then_some(true));
    let peer_versions = (!peer_versions.is_empty()).then(|| peer_versions.clone());
    dto::seal(
        VERSION,
        &IdentityDto {
            format: *format,
            cluster,
            node: node.0,
            log: *log,
            began_empty,
            peer_versions,
            is_plain,
            is_new,
        },
    )
}

pub fn decode(bytes: &[u8]) -> Result<StoredIdentity, FormatError> {
    let IdentityDto { format, cluster, node, log, began_empty, peer_versions, is_plain, is_new } =
        dto::open(WHAT, VERSION, bytes)?;
    let (began_empty, peer_versions) = (began_empty.unwrap_or_default(), peer_versions.unwrap_or_default());
    Ok(StoredIdentity {
        format,
        cluster: cluster.to_owned(),
        node: NodeId(node),
        log,
        began_empty,
        peer_versions,
        is_plain: is_plain.unwrap_or_default(),
        is_new: is_new.unwrap_or_default(),
    })
}
