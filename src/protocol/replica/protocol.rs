//! The versions of the protocol that a node speaks, and the version that an op needs.
//!
//! Every [`PeerState`](super::PeerState) names its node's versions. A release speaks its own version and that of the release before
//! it, so a cluster can be upgraded node by node. Nodes without a common version reject each other.
//!
//! A new field that older nodes skip needs no new version. Anything else that an older node would not understand comes with the
//! next version, and no node writes it while it knows of an older peer. Ops keep their bytes forever, so a node reads those of all
//! versions: each op [says](Op::min_protocol) which one it needs.

use std::fmt;

use super::effect::{Append, KeyUpdate, Write};
use super::op::Op;
use crate::types::{Entry, MinProtocol};

/// Every node accepts an op of this size, in all releases and with all settings.
pub const COMMON_OP_BYTES: usize = 63 << 20;

/// A range of protocol versions, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub oldest: u32,
    pub newest: u32,
}

impl Protocol {
    /// The versions that this program speaks. `oldest` is the newest version that release 0.8.0 speaks.
    pub const OWN: Self = Self { oldest: 8, newest: 9 };

    /// Whether the two ranges have a version in common.
    pub fn meets(self, other: Self) -> bool {
        self.oldest <= other.newest && other.oldest <= self.newest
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
        let of_op = match self.publication {
            _ if self.is_ordered => MinProtocol::V5,
            Some(_) => MinProtocol::V4,
            None => MinProtocol::V1,
        };
        self.entries.iter().map(Entry::min_protocol).fold(of_op, MinProtocol::max)
    }
}

impl Append {
    /// Returns the oldest version of the protocol whose stores can hold both the op and the records that result from it.
    pub fn min_protocol(&self) -> MinProtocol {
        let has_packed_shards = |update: &KeyUpdate| {
            update.siblings.is_packed() || update.elements.iter().any(|change| change.after.is_packed())
        };
        let of_records = if self.states.iter().any(has_packed_shards) { MinProtocol::V7 } else { MinProtocol::V1 };
        of_records.max(self.op.min_protocol())
    }
}

impl Write {
    /// Returns the oldest version of the protocol in which the write can be made.
    pub fn min_protocol(&self) -> MinProtocol {
        let of_messages = if self.messages.is_empty() { MinProtocol::V1 } else { MinProtocol::V4 };
        self.entries.iter().map(|(_, change)| change.min_protocol()).fold(of_messages, MinProtocol::max)
    }
}

/// Whether an op with an idempotency key must store the data for answering a repeated request ([`Op::request`]).
pub(super) fn needs_request_record(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.min_protocol() > MinProtocol::V1)
}

/// Whether an op's change to one key (`entry`), which replaces all siblings of that key, can be applied from their dots alone,
/// without reading their values.
pub(super) fn needs_only_dots(entry: &Entry) -> bool {
    entry.min_protocol() < MinProtocol::V4
}
