//! The records of the op log, byte by byte.
//!
//! `[length: 4][CRC-32: 4][kind: 1][payload]`, numbers little endian. The length is that of kind and payload. The
//! checksum covers length, kind and payload, and starts from the segment's salt. The salt is random, so nothing that a
//! client writes can look like a record.

use causeway_protocol::causality::{Dot, Hlc, Incarnation, NodeId, Origin};
use causeway_protocol::replica::Totals;
use causeway_protocol::types::{Decimal, Number};

use crate::{EntryFact, EntryNote, EntrySum, StoredOp};

/// The size of a record's header: the length and the checksum.
pub(super) const HEADER_BYTES: usize = 8;
const OP: u8 = 1;
const COMMIT: u8 = 2;
const BASE: u8 = 3;
const OP_WITH_NOTES: u8 = 4;
/// A commit that began while earlier commits were not synced. It has one more number: the offset at which the unsynced commits
/// begin.
const COMMIT_AFTER_UNSYNCED: u8 = 5;

/// An encoded [`EntryNote`], as nine numbers of eight bytes: the index of the entry in its op, the low and the high half of a
/// counter's sum, and two dots of three numbers each. A missing dot is all zeros.
pub(super) type NoteBytes = [[u8; 8]; 9];
/// This flag and the next two give the kind of an [`EntryNote`]. They are stored in the upper 32 bits of the note's first number. A
/// note with an integer sum has no flag.
const DECIMAL_FLAG: u64 = 1 << 32;
const ENDED_FLAG: u64 = 2 << 32;
const REVEALED_FLAG: u64 = 4 << 32;
const COMMIT_BYTES: usize = 1 + 6 * 8;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum LogRecord<'a> {
    Op {
        position: u64,
        /// `format::op` bytes.
        bytes: &'a [u8],
        notes: &'a [NoteBytes],
    },
    /// Ends a commit, which consists of the ops since the previous commit record. Ops without a commit record after them are ignored.
    Commit(CommitRecord),
    /// The store's state before this segment of the log, as `format::base` bytes. Only the first record of a segment can be a base.
    Base(&'a [u8]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitRecord {
    /// The offset of the commit's first op in the segment.
    pub(super) start: u64,
    /// The offset up to which the segment was synced when the commit began. It usually equals `start`.
    pub(super) synced: u64,
    /// The position of the commit's last op.
    pub(crate) position: u64,
    /// The highest reading of the hybrid logical clock, as of the end of this commit.
    pub(crate) hlc: Hlc,
    /// The numbers of keys, conflicts and siblings after the commit.
    pub(crate) totals: Totals,
}

/// Writes the head of an op's record, which is everything before the op's own bytes.
pub(super) fn write_op_head(buffer: &mut Vec<u8>, salt: u32, op: &StoredOp) {
    write(buffer, salt, &op.bytes, |buffer| {
        buffer.push(if op.notes.is_empty() { OP } else { OP_WITH_NOTES });
        buffer.extend_from_slice(&op.position.to_le_bytes());
        if !op.notes.is_empty() {
            buffer.extend_from_slice(&(op.notes.len() as u32).to_le_bytes());
        }
        op.notes.iter().for_each(|note| write_note(buffer, note));
    });
}

fn write_note(buffer: &mut Vec<u8>, &EntryNote { entry, fact }: &EntryNote) {
    let (flag, sum, dots) = match fact {
        EntryFact::Sum(EntrySum { sum: Number::Whole(whole), previous }) => (0, whole, previous),
        EntryFact::Sum(EntrySum { sum: Number::Decimal(decimal), previous }) => (DECIMAL_FLAG, decimal.units, previous),
        EntryFact::Ended { hidden } => (ENDED_FLAG, 0, hidden.map(|dot| [dot; 2])),
        EntryFact::Revealed => (REVEALED_FLAG, 0, None),
    };
    let numbers = |Dot { origin, counter }| [origin.node.0.into(), origin.incarnation.0, counter];
    let [first, second] = dots.map_or([[0; 3]; 2], |dots| dots.map(numbers));
    let all = [[u64::from(entry) | flag, sum as u64, (sum >> 64) as u64], first, second];
    buffer.extend(all.into_iter().flatten().flat_map(u64::to_le_bytes));
}

pub(super) fn read_note(bytes: &NoteBytes) -> EntryNote {
    let [entry, low, high, dots @ ..] = bytes.map(u64::from_le_bytes);
    let dots = [0, 3].map(|at| Origin::new(NodeId(dots[at] as u32), Incarnation(dots[at + 1])).dot(dots[at + 2]));
    let previous = (dots[0].counter > 0).then_some(dots);
    let units = i128::from(high) << 64 | i128::from(low);
    let fact = match entry & !u64::from(u32::MAX) {
        ENDED_FLAG => EntryFact::Ended { hidden: previous.map(|[dot, _]| dot) },
        REVEALED_FLAG => EntryFact::Revealed,
        DECIMAL_FLAG => EntryFact::Sum(EntrySum { sum: Number::Decimal(Decimal { units }), previous }),
        _ => EntryFact::Sum(EntrySum { sum: Number::Whole(units), previous }),
    };
    EntryNote { entry: entry as u32, fact }
}

pub(super) fn write_base(buffer: &mut Vec<u8>, salt: u32, base: &[u8]) {
    write(buffer, salt, &[], |buffer| {
        buffer.push(BASE);
        buffer.extend_from_slice(base);
    });
}

pub(super) fn write_commit(buffer: &mut Vec<u8>, salt: u32, commit: &CommitRecord) {
    let Totals { keys, conflicts, siblings } = commit.totals;
    write(buffer, salt, &[], |buffer| {
        let synced = Some(commit.synced).filter(|synced| *synced < commit.start);
        buffer.push(if synced.is_some() { COMMIT_AFTER_UNSYNCED } else { COMMIT });
        for number in [commit.start, commit.position, commit.hlc.0, keys, conflicts, siblings].into_iter().chain(synced)
        {
            buffer.extend_from_slice(&number.to_le_bytes());
        }
    });
}

/// Writes a record to `buffer`. If the record ends with a [frame](causeway_protocol::format::frame), the length and the checksum
/// cover that frame, but the caller must write the frame itself.
fn write(buffer: &mut Vec<u8>, salt: u32, frame: &[u8], body: impl FnOnce(&mut Vec<u8>)) {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    body(buffer);
    let length =
        u32::try_from(buffer.len() - start - HEADER_BYTES + frame.len()).expect("a request is much smaller than 4 GiB");
    let checksum = with_frame(checksum(salt, length, &buffer[start + HEADER_BYTES..]), frame);
    buffer[start..start + 4].copy_from_slice(&length.to_le_bytes());
    buffer[start + 4..start + HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
}

/// The length of the record that has this header.
pub(super) fn length(header: &[u8; HEADER_BYTES]) -> usize {
    let [l0, l1, l2, l3, ..] = *header;
    HEADER_BYTES + u32::from_le_bytes([l0, l1, l2, l3]) as usize
}

/// Parses a record; `None` if it is not valid.
pub(super) fn parse(bytes: &[u8], salt: u32) -> Option<LogRecord<'_>> {
    let (header, body) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let [l0, l1, l2, l3, c0, c1, c2, c3] = *header;
    let length = u32::from_le_bytes([l0, l1, l2, l3]);
    let is_whole =
        length as usize == body.len() && checksum(salt, length, body) == u32::from_le_bytes([c0, c1, c2, c3]);
    if is_whole { read(body) } else { None }
}

fn read(body: &[u8]) -> Option<LogRecord<'_>> {
    let (kind, payload) = body.split_first()?;
    match *kind {
        OP => {
            let (position, bytes) = payload.split_first_chunk()?;
            Some(LogRecord::Op { position: u64::from_le_bytes(*position), bytes, notes: &[] })
        }
        OP_WITH_NOTES => {
            let (position, rest) = payload.split_first_chunk()?;
            let (count, rest) = rest.split_first_chunk()?;
            let notes: &[NoteBytes] = rest.as_chunks().0.as_chunks().0.get(..u32::from_le_bytes(*count) as usize)?;
            Some(LogRecord::Op { position: u64::from_le_bytes(*position), bytes: &rest[size_of_val(notes)..], notes })
        }
        BASE => Some(LogRecord::Base(payload)),
        COMMIT | COMMIT_AFTER_UNSYNCED => {
            let (numbers, []) = payload.as_chunks::<8>() else { return None };
            let (numbers, further) = numbers.split_first_chunk()?;
            let [start, position, hlc, keys, conflicts, siblings] = numbers.map(u64::from_le_bytes);
            let synced = match (*kind, further) {
                (COMMIT, []) => start,
                (COMMIT_AFTER_UNSYNCED, [synced]) => u64::from_le_bytes(*synced),
                _ => return None,
            };
            let totals = Totals { keys, conflicts, siblings };
            Some(LogRecord::Commit(CommitRecord { start, synced, position, hlc: Hlc(hlc), totals }))
        }
        _ => None,
    }
}

/// Whether `bytes` contains the record of a commit that began when the segment was already synced beyond `offset`.
pub(super) fn has_commit_synced_beyond(offset: u64, bytes: &[u8], salt: u32) -> bool {
    [(COMMIT, COMMIT_BYTES), (COMMIT_AFTER_UNSYNCED, COMMIT_BYTES + 8)].into_iter().any(|(kind, length)| {
        bytes.windows(HEADER_BYTES + length).any(|window| {
            let may_be = window[..4] == (length as u32).to_le_bytes() && window[HEADER_BYTES] == kind;
            may_be && matches!(parse(window, salt), Some(LogRecord::Commit(commit)) if commit.synced > offset)
        })
    })
}

/// Extends the CRC-32 `checksum` with the bytes of `frame`, which must be a valid frame. For a long frame, this needs only its
/// length: a frame ends with its own CRC-32, and the CRC-32 of any data followed by its own CRC-32 is a fixed constant.
fn with_frame(checksum: u32, frame: &[u8]) -> u32 {
    const RESIDUE: u32 = 0x2144_df1c;
    const LONG_BYTES: usize = 16 << 10;
    let mut hasher = crc32fast::Hasher::new_with_initial(checksum);
    match frame.len() {
        ..LONG_BYTES => hasher.update(frame),
        length => hasher.combine(&crc32fast::Hasher::new_with_initial_len(RESIDUE, length as u64)),
    }
    hasher.finalize()
}

fn checksum(salt: u32, length: u32, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(salt);
    hasher.update(&length.to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_match_golden_bytes() {
        for (sum, flag) in [(Number::Whole(-2), 0), (Number::Decimal(Decimal { units: -2 }), 1)] {
            let mut golden = NoteBytes::default();
            golden[..3].copy_from_slice(&[[7, 0, 0, 0, flag, 0, 0, 0], (-2_i64).to_le_bytes(), [0xff; 8]]);
            let sum = EntryNote { entry: 7, fact: EntryFact::Sum(EntrySum { sum, previous: None }) };
            let mut written = Vec::new();
            write_note(&mut written, &sum);
            assert_eq!(written, golden.as_flattened());
            assert_eq!(read_note(&golden), sum);
        }
    }

    #[test]
    fn endings_match_golden_bytes() {
        let dot = Origin::new(NodeId(1), Incarnation(2)).dot(3);
        for (fact, numbers) in [
            (EntryFact::Ended { hidden: Some(dot) }, [2 << 32 | 7, 0, 0, 1, 2, 3, 1, 2, 3]),
            (EntryFact::Ended { hidden: None }, [2 << 32 | 7, 0, 0, 0, 0, 0, 0, 0, 0]),
            (EntryFact::Revealed, [4 << 32 | 7, 0, 0, 0, 0, 0, 0, 0, 0]),
        ] {
            let golden = numbers.map(u64::to_le_bytes);
            let mut written = Vec::new();
            write_note(&mut written, &EntryNote { entry: 7, fact });
            assert_eq!(written, golden.as_flattened());
            assert_eq!(read_note(&golden), EntryNote { entry: 7, fact });
        }
    }
}
