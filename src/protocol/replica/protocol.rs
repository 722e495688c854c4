//! The versions of the protocol that a node speaks, and all that the replica does differently for an older one.
//!
//! Every [`Statement`](super::Statement) names its node's versions, and a node sends a peer only what the peer
//! understands. So nodes of different versions work together while a cluster is upgraded node by node.
//!
//! A new field that older nodes skip needs no new version. Anything else that an older node would not understand comes
//! with the next version; each op [says](Op::min_protocol) which version it needs. When a version is given up, the
//! oldest spoken version rises. Nodes without a common version refuse each other.

use std::fmt;

use super::effect::{LinkView, OpRange, View, Write};
use super::op::Op;
use super::peer_progress::is_trimmed;
use crate::types::{Entry, MinProtocol};

/// Every node takes an op of this size, in all releases and with all settings.
pub const COMMON_OP_BYTES: usize = 63 << 20;

/// The forms that a node writes unless it knows of an older peer.
pub(super) const NEWEST_FORMS: MinProtocol = MinProtocol::V5;

/// A range of protocol versions, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub oldest: u32,
    pub newest: u32,
}

impl Protocol {
    /// The versions that this program speaks. Version 6 adds the calls of the consensus group, and caches.
    pub const OWN: Self = Self { oldest: 1, newest: 6 };

    /// The versions of a node whose statements name none: a build before release 0.1.0.
    pub const UNVERSIONED: Self = Self { oldest: 1, newest: 1 };

    /// Whether the two ranges have a version in common.
    pub fn meets(self, other: Self) -> bool {
        self.oldest <= other.newest && other.oldest <= self.newest
    }

    /// Whether a node that speaks these versions can take a peer's whole state.
    pub fn has_state_transfer(self) -> bool {
        self.newest >= 2
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { oldest, newest } = self;
        if oldest == newest { write!(to, "version {oldest}") } else { write!(to, "versions {oldest} to {newest}") }
    }
}

impl Op {
    /// Returns the oldest version of the protocol that a peer must speak to read the op.
    pub fn min_protocol(&self) -> MinProtocol {
        if self.is_ordered {
            return MinProtocol::V5;
        }
        let of_messages = if self.publication.is_some() { MinProtocol::V4 } else { MinProtocol::V1 };
        self.entries.iter().map(Entry::min_protocol).fold(of_messages, MinProtocol::max)
    }
}

impl Write {
    /// Returns the oldest version of the protocol in which the write can be made.
    pub fn min_protocol(&self) -> MinProtocol {
        let of_messages = if self.messages.is_empty() { MinProtocol::V1 } else { MinProtocol::V4 };
        self.entries.iter().map(|(_, change)| change.min_protocol()).fold(of_messages, MinProtocol::max)
    }
}

impl View {
    /// Whether the peer can get the ops `lacks` only by a state transfer, and its version has none.
    pub fn is_too_old(&self, link: &LinkView, lacks: &[OpRange]) -> bool {
        link.protocol.is_some_and(|protocol| !protocol.has_state_transfer())
            && is_trimmed(lacks, &self.floor, &self.ancestry)
    }
}

/// Returns the size of the largest op that all peers take.
pub(super) fn max_op_bytes(writable: MinProtocol, configured: usize) -> usize {
    if writable < MinProtocol::V5 { configured.min(COMMON_OP_BYTES) } else { configured }
}

/// The mark only serves reports. An older peer could read neither a marked op nor any later one.
pub(super) fn may_mark_ordered(writable: MinProtocol) -> bool {
    writable >= MinProtocol::V5
}

/// Whether an op with an idempotency key needs [`Op::request`].
pub(super) fn needs_request_record(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.min_protocol() > MinProtocol::V1)
}

/// Whether an entry can be applied without its key's values, if it replaces them all.
pub(super) fn needs_only_dots(entry: &Entry) -> bool {
    entry.min_protocol() < MinProtocol::V4
}
