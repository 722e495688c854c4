//! A backup: a node's whole state as of one commit, in one file.
//!
//! A backup consists of frames: a head, the keys in order, an end. Each frame is preceded by its length (4 bytes,
//! little endian). The end has a hash of all bytes before it, which reveals lost, repeated or moved frames.

use std::borrow::Cow;

use minicbor::bytes::ByteArray;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::Xxh3;

use super::state_transfer::{KeyDto, StateHead, read_keys, write_keys};
use super::{FormatError, dto, siblings};
use crate::causality::{NodeId, WallMs};
use crate::replica::ClusterId;
use crate::types::{Address, Siblings};

/// The media type of backups.
pub const CONTENT_TYPE: &str = "application/vnd.causeway.backup";

/// The maximum size of a frame. Most are far smaller, but the record of a large key must fit into one frame.
pub const MAX_FRAME_BYTES: usize = 1 << 30;

/// The maximum size of a backup's first frame. With this limit, the reader rejects a text file at once: four printable characters,
/// read as a length, exceed it.
const MAX_HEAD_BYTES: usize = 0x1fff_ffff;

const WHOLE: &str = "backup";
const FRAME: &str = "part of a backup";
const VERSION: u8 = 1;
const LENGTH_BYTES: usize = 4;
const NO_HEAD: &str = "it does not begin with its head";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupFrame {
    /// The first frame.
    Head(Box<BackupHead>),
    /// Records in order: each key, then its elements. At least one.
    Keys(Vec<(Address, Siblings)>),
    /// The last frame.
    End(BackupEnd),
}

/// Describes a backup.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct BackupHead {
    #[n(0)]
    pub cluster: String,
    /// The node that made the backup.
    #[n(1)]
    pub node: NodeId,
    /// When the node made the backup, in cluster time.
    #[n(2)]
    pub taken: WallMs,
    #[n(3)]
    pub state: StateHead,
    /// `None` in the backups of release 0.8.0 and older.
    #[n(4)]
    pub cluster_id: Option<ClusterId>,
}

/// The last frame of a backup. It lets a reader check that the backup is complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupEnd {
    /// The number of keys, without their elements.
    pub keys: u64,
    /// XXH3-128 of all bytes before the end.
    pub hash: u128,
}

#[derive(Encode, Decode)]
enum BackupFrameDto<'a> {
    #[n(0)]
    Head(#[n(0)] Cow<'a, BackupHead>),
    #[n(1)]
    Keys(#[b(0)] Vec<KeyDto<'a>>),
    #[n(2)]
    End(#[n(0)] EndDto),
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct EndDto {
    #[n(0)]
    keys: u64,
    #[n(1)]
    hash: ByteArray<16>,
}

/// Decodes a frame, without the length before it.
pub fn decode_frame(bytes: &[u8]) -> Result<BackupFrame, FormatError> {
    match dto::open(FRAME, VERSION, bytes)? {
        BackupFrameDto::Head(head) => Ok(BackupFrame::Head(head.into_owned().into())),
        BackupFrameDto::Keys(keys) if keys.is_empty() => Err(FormatError::malformed(FRAME, "it has no keys")),
        BackupFrameDto::Keys(keys) => read_keys(FRAME, None, keys).map(BackupFrame::Keys),
        BackupFrameDto::End(EndDto { keys, hash }) => {
            Ok(BackupFrame::End(BackupEnd { keys, hash: u128::from_be_bytes(*hash) }))
        }
    }
}

/// Encodes a frame, without the length before it.
pub fn encode_frame(frame: &BackupFrame) -> Vec<u8> {
    match frame {
        BackupFrame::Head(head) => encode_head(head),
        BackupFrame::Keys(keys) => {
            let stored = keys.iter().map(|(key, found)| (key.clone(), siblings::encode(found)));
            encode_keys(&stored.collect::<Vec<_>>())
        }
        BackupFrame::End(end) => {
            dto::seal(VERSION, &BackupFrameDto::End(EndDto { keys: end.keys, hash: end.hash.to_be_bytes().into() }))
        }
    }
}

fn encode_head(head: &BackupHead) -> Vec<u8> {
    dto::seal(VERSION, &BackupFrameDto::Head(Cow::Borrowed(head)))
}

fn encode_keys(keys: &[(Address, impl AsRef<[u8]>)]) -> Vec<u8> {
    dto::seal(VERSION, &BackupFrameDto::Keys(write_keys(keys)))
}

/// Encodes a backup, frame by frame.
pub struct BackupWriter {
    hash: Xxh3,
    keys: u64,
}

impl BackupWriter {
    /// Begins a backup, and returns its first bytes.
    pub fn begin(head: &BackupHead) -> (Self, Vec<u8>) {
        let mut writer = Self { hash: Xxh3::new(), keys: 0 };
        // The size needs no check: even with the maximum number of incarnations, the first frame is smaller than `MAX_HEAD_BYTES`.
        let bytes = behind_length(encode_head(head));
        writer.hash.update(&bytes);
        (writer, bytes)
    }

    /// Encodes the next keys, at least one, each with its siblings as stored (see [`siblings::encode`]).
    pub fn keys(&mut self, keys: &[(Address, impl AsRef<[u8]>)]) -> Result<Vec<u8>, FormatError> {
        let frame = encode_keys(keys);
        if frame.len() > MAX_FRAME_BYTES {
            return Err(too_long(frame.len()));
        }
        let bytes = behind_length(frame);
        self.hash.update(&bytes);
        self.keys += count_keys(keys);
        Ok(bytes)
    }

    /// Ends the backup, and returns its last bytes: the end frame with its length.
    pub fn end(self) -> Vec<u8> {
        behind_length(encode_frame(&BackupFrame::End(BackupEnd { keys: self.keys, hash: self.hash.digest128() })))
    }
}

/// Counts the records of keys, without the records of their elements.
pub fn count_keys<T>(records: &[(Address, T)]) -> u64 {
    records.iter().filter(|(address, _)| address.element.is_none()).count() as u64
}

fn behind_length(frame: Vec<u8>) -> Vec<u8> {
    [&(frame.len() as u32).to_le_bytes()[..], &frame].concat()
}

fn too_long(bytes: usize) -> FormatError {
    FormatError::malformed(FRAME, format!("it has {bytes} bytes, which exceeds the limit"))
}

/// Decodes a backup while its bytes arrive, and checks it.
#[derive(Default)]
pub struct BackupReader {
    /// Received bytes; those from `start` on are not decoded yet.
    buffer: Vec<u8>,
    start: usize,
    /// The size of all decoded frames.
    position: u64,
    hash: Xxh3,
    place: ReadPhase,
    keys: u64,
    last: Option<Address>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ReadPhase {
    #[default]
    Start,
    Keys,
    End,
}

impl BackupReader {
    pub fn add(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// Decodes the next frame, or returns `None` if it needs more bytes.
    pub fn next_frame(&mut self) -> Result<Option<BackupFrame>, FormatError> {
        let rest = &self.buffer[self.start..];
        if self.place == ReadPhase::End && !rest.is_empty() {
            return Err(FormatError::malformed(WHOLE, "it has trailing bytes"));
        }
        let Some((length, behind)) = rest.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let length = u32::from_le_bytes(*length) as usize;
        if self.place == ReadPhase::Start && length > MAX_HEAD_BYTES {
            return Err(FormatError::malformed(WHOLE, NO_HEAD));
        }
        if length > MAX_FRAME_BYTES {
            return Err(too_long(length));
        }
        let Some(bytes) = behind.get(..length) else { return Ok(None) };
        let frame = decode_frame(bytes)?;
        self.check(&frame)?;
        let end = self.start + LENGTH_BYTES + length;
        self.hash.update(&self.buffer[self.start..end]);
        self.position += (end - self.start) as u64;
        self.start = end;
        Ok(Some(frame))
    }

    /// The size of all decoded frames in bytes.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The number of keys in the decoded frames.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Checks that the backup is complete, once no more bytes come.
    pub fn check_whole(&self) -> Result<(), FormatError> {
        let left = self.buffer.len() - self.start;
        match self.place {
            ReadPhase::End if left == 0 => Ok(()),
            _ => Err(FormatError::Short { what: WHOLE, bytes: self.position as usize + left }),
        }
    }

    fn check(&mut self, frame: &BackupFrame) -> Result<(), FormatError> {
        let wrong = |problem: String| Err(FormatError::malformed(WHOLE, problem));
        match (self.place, frame) {
            (ReadPhase::Start, BackupFrame::Head(_)) => self.place = ReadPhase::Keys,
            (ReadPhase::Start, _) => return wrong(NO_HEAD.to_owned()),
            (_, BackupFrame::Head(_)) => return wrong("it has a second head".to_owned()),
            (_, BackupFrame::Keys(keys)) => {
                if self.last.as_ref() >= keys.first().map(|(key, _)| key) {
                    return wrong("its parts are not in order".to_owned());
                }
                self.last = keys.last().map(|(key, _)| key.clone());
                self.keys += count_keys(keys);
            }
            (_, BackupFrame::End(end)) => {
                if end.keys != self.keys {
                    return wrong(format!("it should have {} keys, and has {}", end.keys, self.keys));
                }
                if end.hash != self.hash.digest128() {
                    return Err(FormatError::Checksum { what: WHOLE });
                }
                self.place = ReadPhase::End;
            }
        }
        Ok(())
    }
}
