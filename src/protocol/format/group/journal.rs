//! The journal: what a member of a consensus group must remember through a crash.
//!
//! The file is a sequence of records, and then perhaps zeros. Each record is
//! `[length of the frame: u32][the same with all bits inverted][frame]`, with little-endian numbers. A new file is renamed into
//! place with its first record already written. So a crash can tear only the last record.

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::{Ballot, GroupEntry, GroupEntryId, GroupSnapshot, VoterId, long_ops};
use crate::format::{FormatError, dto};

const WHAT: &str = "record of the group's journal";
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 8;

/// The group id in the record of a node that is in no group. Only the voter id of such a record is used.
pub const NO_GROUP: u64 = 0;

/// One record of the journal. It has a member's whole Raft state, but omits the entries that earlier records already contain.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct JournalRecord {
    #[n(0)]
    pub group: u64,
    #[n(1)]
    pub own: VoterId,
    /// The member whose call made this node join the group.
    #[n(2)]
    pub inviter: VoterId,
    #[n(3)]
    pub ballot: Option<Ballot>,
    /// The Raft snapshot that replaces the entries whose ops are durable in this node's store.
    #[n(4)]
    pub applied: GroupSnapshot,
    /// The index of the first of `entries`. They replace all entries of earlier records from this index on.
    #[n(5)]
    pub first: u64,
    #[n(6)]
    pub entries: Vec<GroupEntry>,
    /// The last entry whose ops this node may show before its store has synced them. After a crash, the node must recover the
    /// entries up to this one. `None` if `applied` includes all such entries. Releases up to 0.8.0 ignore this field.
    #[n(7)]
    pub recovery_limit: Option<GroupEntryId>,
}

/// Encodes the record as a list of buffers. Long ops are shared, and not copied.
pub fn encode(record: &JournalRecord) -> Vec<Bytes> {
    let mut pieces = dto::seal_sharing(VERSION, record, long_ops(&record.entries));
    let length = pieces.iter().map(Bytes::len).sum::<usize>();
    let length = u32::try_from(length).expect("no setting allows an entry of 4 GiB");
    // Prepend the header to the first buffer, so that most records are written with one system call.
    pieces[0] = [&length.to_le_bytes()[..], &(!length).to_le_bytes(), &pieces[0]].concat().into();
    pieces
}

/// Returns the last record of the file, with the entries of all records merged into it. Fails if a record before the last one can't
/// be read, because the node may then have lost a vote or an entry that it has acknowledged.
pub fn decode(mut file: &[u8]) -> Result<JournalRecord, FormatError> {
    let mut state: Option<JournalRecord> = None;
    while !file.is_empty() {
        let (mut record, rest) = match first_record(file) {
            Ok(found) => found,
            Err(error) if state.is_none() || has_later_record(file) => return Err(error),
            Err(_) => break,
        };
        if let Some(JournalRecord { mut entries, first, .. }) = state {
            let kept = entries.partition_point(|entry| entry.id.index < record.first);
            entries.truncate(kept);
            // Keep the earlier entries only if this record's entries follow them without a gap. There can be a gap after a
            // snapshot.
            if entries.last().is_some_and(|last| last.id.index + 1 == record.first) {
                entries.append(&mut record.entries);
                record = JournalRecord { first, entries, ..record };
            }
        }
        state = Some(record);
        file = rest;
    }
    state.ok_or_else(|| FormatError::malformed(WHAT, "the file is empty"))
}

fn first_record(bytes: &[u8]) -> Result<(JournalRecord, &[u8]), FormatError> {
    let (frame, rest) = split_frame(bytes).ok_or_else(|| FormatError::malformed(WHAT, "its length is damaged"))?;
    Ok((dto::open(WHAT, VERSION, frame)?, rest))
}

fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let header = u64::from_le_bytes(*header);
    let length = header as u32;
    let inverted = (header >> 32) as u32;
    rest.split_at_checked(length as usize).filter(|_| inverted == !length)
}

fn has_later_record(bytes: &[u8]) -> bool {
    // Skip the payload of a partly written record if its length is intact, because a client's value in it could look like a record.
    let later = split_frame(bytes).map_or(&bytes[1..], |(_, rest)| rest);
    (0..later.len()).any(|start| split_frame(&later[start..]).is_some() && first_record(&later[start..]).is_ok())
}
