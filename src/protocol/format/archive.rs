//! The op files of a continuous backup.
//!
//! A file consists of frames: a header, batches of ops, and an end frame once the next file exists. Each frame is preceded by its
//! length and the complement of that length, each in 4 bytes, little endian. The complement reveals a damaged length, which could
//! otherwise look like a frame that a crash has cut short.

use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::{Dot, VersionVector, WallMs};
use crate::replica::Op;
use crate::types::Entry;
use crate::types::key_name::database_of;

pub const PREFIX_BYTES: usize = 8;

const WHAT: &str = "part of an op file";
const VERSION: u8 = 1;

/// The longest pause between two ops of one `FLUSHDB` or `FLUSHALL`. An op after a longer pause counts as another flush.
const MAX_FLUSH_PAUSE_MS: u64 = 10_000;
/// Replaces [`MAX_FLUSH_PAUSE_MS`] for two ops that have no database in common. They are probably two separate flushes, because the
/// ops of one `FLUSHALL` usually end in the middle of a database.
const MAX_PAUSE_BETWEEN_DATABASES_MS: u64 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum OpFileFrame {
    #[n(0)]
    Head(#[n(0)] OpFileHead),
    #[n(1)]
    Batch(#[n(0)] ArchivedBatch),
    #[n(2)]
    End,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct OpFileHead {
    #[n(0)]
    pub cluster: String,
    /// The state of the archive before the first batch of this file.
    #[n(1)]
    pub start: ArchivedMoment,
    /// Whether the file continues the ops of the previous file. If not, the archive has a gap here.
    #[n(2)]
    pub follows: bool,
    /// The length of the previous file without its end frame; 0 if that is unknown.
    #[n(3)]
    pub previous_bytes: u64,
    /// The number of the newest finished full backup, counting only those made since the last gap in the archive's ops.
    #[n(4)]
    pub backup: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct ArchivedMoment {
    #[n(0)]
    pub vector: VersionVector,
    /// The cluster time at which a node sent the last op of `vector`, or responded that it had no further op.
    #[n(1)]
    pub time: WallMs,
    /// The *horizon*: `vector` includes all ops that a majority of the members had at this time. 0 if no such time is known.
    #[n(2)]
    pub horizon: WallMs,
}

/// The ops of one response to `GET /backup/ops`. The other fields describe the ops, so that a search need not decompress them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ArchivedBatch {
    /// The state of the archive after these ops.
    #[n(0)]
    pub end: ArchivedMoment,
    /// For each origin, the first op and the counter of the last.
    #[n(1)]
    pub ranges: Vec<(Dot, u64)>,
    /// A summary of the deleted keys for each op that belongs to a `FLUSHDB` or `FLUSHALL`.
    #[n(2)]
    pub flushes: Vec<KeyDeletes>,
    /// [`EncodedOps`](super::fetched_ops::EncodedOps), compressed as one Zstandard frame.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub compressed: Vec<u8>,
}

impl ArchivedBatch {
    pub fn has(&self, dot: Dot) -> bool {
        self.ranges
            .iter()
            .any(|(first, last)| first.origin == dot.origin && (first.counter..=*last).contains(&dot.counter))
    }
}

/// A summary of the keys that were deleted by one op, or by all ops of one `FLUSHDB` or `FLUSHALL`.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct KeyDeletes {
    /// The dot of the op that deleted the keys; if there were several ops, that of the first.
    #[n(0)]
    pub dot: Dot,
    /// The times of the first and the last op, by their writer's clock.
    #[n(1)]
    pub times: (WallMs, WallMs),
    /// The databases of the deleted keys, with a bit for each database.
    #[n(2)]
    pub databases: u16,
    #[n(3)]
    pub keys: u64,
    /// The least and the greatest key.
    #[n(4)]
    pub bounds: (String, String),
}

impl KeyDeletes {
    /// Returns a summary of the keys that the op deletes; `None` if there are none. `filter` gets the op's change to each key, and
    /// chooses the changes that count.
    pub fn of(op: &Op, filter: impl Fn(&Entry) -> bool) -> Option<Self> {
        let keys = op.entries.iter().filter(|entry| filter(entry) && entry.deletes_key()).map(|entry| &*entry.key);
        Some(Self {
            bounds: (keys.clone().min()?.to_owned(), keys.clone().max()?.to_owned()),
            dot: op.dot,
            times: (op.hlc.wall(), op.hlc.wall()),
            databases: keys.clone().fold(0, |bits, key| bits | 1 << database_of(key)),
            keys: keys.count() as u64,
        })
    }

    pub fn of_flush(op: &Op) -> Option<Self> {
        Self::of(op, Entry::is_of_flush)
    }

    /// Merges `next` into this summary if it continues the same `FLUSHDB` or `FLUSHALL`, and returns whether it does. These
    /// commands delete keys in ascending order, so the keys of `next` must follow all keys so far.
    pub fn extend(&mut self, next: &Self) -> bool {
        let max_pause_ms =
            if self.databases & next.databases == 0 { MAX_PAUSE_BETWEEN_DATABASES_MS } else { MAX_FLUSH_PAUSE_MS };
        let continues = next.dot.origin == self.dot.origin
            && next.bounds.0 > self.bounds.1
            && next.times.0 <= self.times.1.plus(max_pause_ms);
        if continues {
            self.times.1 = next.times.1;
            self.databases |= next.databases;
            self.keys += next.keys;
            self.bounds.1.clone_from(&next.bounds.1);
        }
        continues
    }
}

impl OpFileFrame {
    /// Encodes the frame, preceded by its length and the complement of that length.
    pub fn encode(&self) -> Vec<u8> {
        let frame = dto::seal(VERSION, self);
        let length = u32::try_from(frame.len()).expect("an op is far smaller than 4 GiB");
        [&length.to_le_bytes()[..], &(!length).to_le_bytes(), &frame].concat()
    }

    /// Returns the length of a frame from the bytes that precede it: the length, and its complement as a check.
    pub fn length(prefix: [u8; PREFIX_BYTES]) -> Result<u64, FormatError> {
        let both = u64::from_le_bytes(prefix);
        let length = both as u32;
        if !length == (both >> 32) as u32 { Ok(length.into()) } else { Err(FormatError::Checksum { what: WHAT }) }
    }

    pub fn decode(frame: &[u8]) -> Result<Self, FormatError> {
        dto::open(WHAT, VERSION, frame)
    }
}
