//! The first record of an op log file. It describes the node's state before the file's first op, and names the current
//! *generation*: the complete copy of the keys, in its own directory, to which the log's ops apply.

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Hlc, VersionVector};

const WHAT: &str = "base record";
const VERSION: u8 = 1;

/// The node's state before the first op of a log file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Base {
    /// The number of the directory with the keys to which the log's ops apply. A node can have several such copies of its keys,
    /// called generations.
    #[n(0)]
    pub generation: u64,
    /// The node's version vector before the file's first op.
    #[n(1)]
    pub vector: VersionVector,
    /// The ops that the log no longer contained when the file was created.
    #[n(2)]
    pub log_start_vector: VersionVector,
    /// The highest reading of the hybrid logical clock before the file's first op.
    #[n(3)]
    pub hlc: Hlc,
    /// Whether the file follows a state transfer. A state transfer makes the log positions jump ahead, so the positions just before
    /// this file belong to the received keys, and have no ops in the log.
    #[n(4)]
    pub leaped: bool,
}

pub fn encode(base: &Base) -> Vec<u8> {
    dto::seal(VERSION, base)
}

pub fn decode(bytes: &[u8]) -> Result<Base, FormatError> {
    dto::open(WHAT, VERSION, bytes)
}
