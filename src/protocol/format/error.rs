//! Decoding errors.

use crate::causality::{Dot, NodeId};
use crate::replica::Protocol;

/// The highest counter that decoders accept: far beyond any use, and low enough that additions can't overflow.
pub const MAX_COUNTER: u64 = i64::MAX as u64;

/// What an operator must know about two nodes that have no version of the protocol in common.
pub const UPGRADE_ADVICE: &str = "Nothing is lost: upgrade through each release, or upgrade all nodes at once";

/// The bytes could not be decoded, and nothing of them was used. `what` is the expected kind of record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// There are too few bytes for a frame.
    #[error("{what} is truncated: {bytes} bytes")]
    Short { what: &'static str, bytes: usize },
    /// The checksum does not match: something was changed or truncated.
    #[error("{what} does not match its checksum")]
    Checksum { what: &'static str },
    /// The checksum matches, but this program reads only the versions from `oldest` to `newest`.
    #[error("{what} has version {found}, {}", known(*found, *oldest, *newest))]
    Version { what: &'static str, found: u8, oldest: u8, newest: u8 },
    /// The sender and this node have no version of the protocol in common.
    #[error("node {node} speaks {found} of the protocol, this node {}. {UPGRADE_ADVICE}", Protocol::OWN)]
    Protocol { node: NodeId, found: Protocol },
    /// The checksum matches, but the payload is not a valid record of this kind.
    #[error("{what} is malformed: {problem}")]
    Malformed { what: &'static str, problem: String },
    /// The payload is an op that no correct node can have made.
    #[error("op {dot} is not well formed: {problem}")]
    IllFormedOp { dot: Dot, problem: &'static str },
}

/// Returns the part of the error message that says which versions this program reads. It names the newest one if `found` is too
/// new, and otherwise the oldest.
fn known(found: u8, oldest: u8, newest: u8) -> String {
    if found > newest {
        format!("the newest known here is {newest}")
    } else {
        format!("the oldest known here is {oldest}")
    }
}

impl FormatError {
    /// Whether a program of another version wrote the bytes, so that only such a program can read them.
    pub fn is_of_another_version(&self) -> bool {
        matches!(self, Self::Version { .. } | Self::Protocol { .. })
    }

    /// Whether the text of a peer's rejection is the message of [`Self::Protocol`]. All releases use these words in that message.
    pub fn is_text_of_protocol_error(refusal: &str) -> bool {
        refusal.contains(" of the protocol, this node version")
    }

    pub(super) fn malformed(what: &'static str, problem: impl ToString) -> Self {
        Self::Malformed { what, problem: problem.to_string() }
    }
}
