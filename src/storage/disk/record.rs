//! The keys and values of the engine's records.
//!
//! A client's key is stored as its bytes, with its siblings. The keys of other records begin with a byte that UTF-8
//! never has, so they come after all clients' keys.

use xxhash_rust::xxh3::xxh3_128;

use crate::causality::{Dot, Incarnation, NodeId, Origin};
use crate::format;
use crate::replica::Removal;
use crate::storage::StorageError;

/// Prefix of a client's key that has more than one value, in a record without content. All clients' keys come before
/// it.
pub(super) const CONFLICTS: &[u8] = &[0xfe];
/// The key of the checkpoint.
pub(super) const CHECKPOINT: &[u8] = b"\xffcheckpoint";
/// The key of the usage of all [value files](super::value_files).
pub(super) const FILE_USAGE: &[u8] = b"\xfffiles";
/// Prefix of an origin, in big endian.
pub(super) const ANCESTRY: &[u8] = b"\xffancestry/";

/// Prefix of a writer, a time, and the hash of a client's key, all in big endian. The record contains the client's key,
/// which may be too long for the engine's.
const REMOVAL: &[u8] = b"\xffremoval/";

/// Prefix of the op that wrote the value (node, incarnation and counter in big endian) and the client's key.
const VALUE: &[u8] = b"\xffvalue/";
/// The length of such a key without the client's key.
pub(super) const VALUE_BYTES: usize = VALUE.len() + 4 + 8 + 8;

pub(super) fn is_of_client(key: &[u8]) -> bool {
    key.first() < CONFLICTS.first()
}

/// The key of the record with an out-of-line value.
pub(super) fn value(Dot { origin, counter }: Dot, key: &str) -> Vec<u8> {
    let (node, incarnation) = (origin.node.0.to_be_bytes(), origin.incarnation.0.to_be_bytes());
    [VALUE, &node, &incarnation, &counter.to_be_bytes(), key.as_bytes()].concat()
}

/// The record of an incarnation's parents.
pub(super) fn ancestry(origin: Origin, parents: &[Dot]) -> (Vec<u8>, Option<Vec<u8>>) {
    (ancestry_key(origin), Some(format::ancestry::encode(parents)))
}

fn ancestry_key(origin: Origin) -> Vec<u8> {
    [ANCESTRY, &origin.node.0.to_be_bytes(), &origin.incarnation.0.to_be_bytes()].concat()
}

pub(super) fn read_ancestry_key(bytes: &[u8]) -> Result<Origin, StorageError> {
    let origin = bytes.strip_prefix(ANCESTRY).and_then(read_origin);
    origin.ok_or_else(|| StorageError::damaged("the ancestry", "a key in it is not an origin"))
}

fn read_origin(bytes: &[u8]) -> Option<Origin> {
    let (node, incarnation) = bytes.split_at_checked(4)?;
    let node = NodeId(u32::from_be_bytes(node.try_into().ok()?));
    Some(Origin::new(node, Incarnation(u64::from_be_bytes(incarnation.try_into().ok()?))))
}

/// The key of the record that says that a client's key has more than one value.
pub(super) fn conflict(key: &str) -> Vec<u8> {
    [CONFLICTS, key.as_bytes()].concat()
}

/// The key of a client's key in the index of removals.
pub(super) fn removal(removal: Removal, key: &str) -> Vec<u8> {
    let mut record = removal_prefix(removal);
    record.extend(xxh3_128(key.as_bytes()).to_be_bytes());
    record
}

pub(super) fn removal_prefix(Removal { writer, at }: Removal) -> Vec<u8> {
    [REMOVAL, &writer.0.to_be_bytes(), &at.0.to_be_bytes()].concat()
}
