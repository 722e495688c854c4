//! The format of the [`Checkpoint`] in every commit.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Hlc, VersionVector};
use crate::replica::{Checkpoint, DatabaseSet, Suspects, Totals};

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
    #[cbor(n(6), skip_if = "BTreeMap::is_empty")]
    flushed: BTreeMap<usize, VersionVector>,
    #[n(7)]
    merged: Option<VersionVector>,
    /// The cache databases whose clean-up is postponed ([`Suspects::postponed`]), with a bit for each database.
    #[n(8)]
    postponed: Option<u16>,
}

pub fn encode(checkpoint: &Checkpoint) -> Vec<u8> {
    let Checkpoint { vector, position, hlc, totals, suspects } = checkpoint.clone();
    let Totals { keys, conflicts, siblings } = totals;
    let Suspects { flushed, merged, postponed } = suspects;
    let postponed = (!postponed.is_empty()).then_some(postponed.0);
    dto::seal(VERSION, &CheckpointDto { vector, position, hlc, keys, conflicts, siblings, flushed, merged, postponed })
}

pub fn decode(bytes: &[u8]) -> Result<Checkpoint, FormatError> {
    let CheckpointDto { vector, position, hlc, keys, conflicts, siblings, flushed, merged, postponed } =
        dto::open(WHAT, VERSION, bytes)?;
    let totals = Totals { keys, conflicts, siblings };
    let postponed = DatabaseSet(postponed.unwrap_or(0));
    Ok(Checkpoint { vector, position, hlc, totals, suspects: Suspects { flushed, merged, postponed } })
}
