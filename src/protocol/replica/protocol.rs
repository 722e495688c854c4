//! The versions of the protocol that a node speaks.
//!
//! Every [`Statement`](super::Statement) names its node's versions, and a node sends a peer only what the peer
//! understands. So nodes of different versions work together while a cluster is upgraded node by node.
//!
//! A new field that older nodes skip needs no new version. Anything else that an older node would not understand comes
//! with the next version; each op [says](super::Op::min_protocol) which version it needs. When a version is given up, the
//! oldest spoken version rises. Nodes without a common version refuse each other.

use std::fmt;

/// A range of protocol versions, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub oldest: u32,
    pub newest: u32,
}

impl Protocol {
    /// The versions that this program speaks.
    pub const OWN: Self = Self { oldest: 1, newest: 5 };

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
