//! The first record of an op log file: the state before the file, and the generation of keys that belongs to the log.

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Hlc, VersionVector};

const WHAT: &str = "base record";
const VERSION: u8 = 1;

/// The state at the position before an op log file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Base {
    /// The generation of keys that belongs to the log.
    #[n(0)]
    pub generation: u64,
    /// All ops before the file.
    #[n(1)]
    pub vector: VersionVector,
    /// The ops that the log no longer contained when the file was created.
    #[n(2)]
    pub log_start_vector: VersionVector,
    /// The highest clock reading before the file.
    #[n(3)]
    pub hlc: Hlc,
    /// Whether the file follows a state transfer: the positions before it belong to the received state, not to ops.
    #[n(4)]
    pub leaped: bool,
}

pub fn encode(base: &Base) -> Vec<u8> {
    dto::seal(VERSION, base)
}

pub fn decode(bytes: &[u8]) -> Result<Base, FormatError> {
    dto::open(WHAT, VERSION, bytes)
}
