//! The first record of an op log file: the state before the file, and the generation of keys that belongs to the log.

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Dot, Hlc, VersionVector};

const WHAT: &str = "base record";
const VERSION: u8 = 1;

/// The state at the position before an op log file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    /// The generation of keys that belongs to the log.
    pub generation: u64,
    /// All ops before the file.
    pub vector: VersionVector,
    /// The ops that the log no longer contained when the file was created.
    pub floor: VersionVector,
    /// The highest clock reading before the file.
    pub hlc: Hlc,
    /// Whether the file follows a state transfer: the positions before it belong to the received state, not to ops.
    pub leaped: bool,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct BaseDto {
    #[n(0)]
    generation: u64,
    #[n(1)]
    vector: Vec<Dot>,
    #[n(2)]
    floor: Vec<Dot>,
    #[n(3)]
    hlc: u64,
    #[n(4)]
    leaped: bool,
}

pub fn encode(base: &Base) -> Vec<u8> {
    let Base { generation, vector, floor, hlc, leaped } = base;
    let (vector, floor) = (dto::write_vector(vector), dto::write_vector(floor));
    dto::seal(VERSION, &BaseDto { generation: *generation, vector, floor, hlc: hlc.0, leaped: *leaped })
}

pub fn decode(bytes: &[u8]) -> Result<Base, FormatError> {
    let BaseDto { generation, vector, floor, hlc, leaped } = dto::open(WHAT, VERSION, bytes)?;
    let (vector, floor) = (dto::read_vector(WHAT, vector)?, dto::read_vector(WHAT, floor)?);
    Ok(Base { generation, vector, floor, hlc: Hlc(hlc), leaped })
}
