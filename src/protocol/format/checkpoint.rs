//! The format of the [`Checkpoint`] in every commit.

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Hlc, VersionVector};
use crate::replica::{Checkpoint, Totals};

const WHAT: &str = "checkpoint";
const VERSION: u8 = 1;

#[derive(Encode, Decode)]
#[cbor(map)]
struct CheckpointDto {
    #[n(0)]
    vector: VersionVector,
    #[n(1)]
    position: u64,
    #[n(2)]
    hlc: Hlc,
    #[n(3)]
    keys: u64,
    #[n(4)]
    conflicts: u64,
    #[n(5)]
    siblings: u64,
}

pub fn encode(checkpoint: &Checkpoint) -> Vec<u8> {
    let Checkpoint { vector, position, hlc, totals: Totals { keys, conflicts, siblings } } = checkpoint.clone();
    dto::seal(VERSION, &CheckpointDto { vector, position, hlc, keys, conflicts, siblings })
}

pub fn decode(bytes: &[u8]) -> Result<Checkpoint, FormatError> {
    let CheckpointDto { vector, position, hlc, keys, conflicts, siblings } = dto::open(WHAT, VERSION, bytes)?;
    Ok(Checkpoint { vector, position, hlc, totals: Totals { keys, conflicts, siblings } })
}
