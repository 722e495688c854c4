//! Streams. The layers that store and delete elements treat a stream as a list with explicit positions: first its entries by id,
//! then its [*notes*](notes), which hold its state and its consumer groups. A stream without entries still has a note, and so still
//! exists. `docs/internals/records.md` has examples.

mod id;
mod lanes;
mod notes;

pub use id::StreamId;
pub(crate) use lanes::{Lane, Lanes};
use minicbor::{Decoder, Encoder};
pub use notes::{ConsumerGroup, PendingEntry, StreamState};
pub(crate) use notes::{NoteKind, decode_note, encode_note, merged_note, name_hash};

/// The value of an entry: a sequence of CBOR items, which are the id of its *lane* (the entries that one process adds), its number
/// in the lane, and its fields and values.
#[derive(Clone, Copy)]
pub struct EntryContent<'a>(pub &'a [u8]);

impl<'a> EntryContent<'a> {
    /// Encodes a new entry. `lane`, the progress of the process that adds the entry, must already count it as its last entry.
    /// `words` are the fields and values.
    pub(crate) fn encode<'w>(lane: &Lane, words: impl Iterator<Item = &'w [u8]>) -> Vec<u8> {
        const INFALLIBLE: &str = "writing to memory can't fail";
        let mut to = Encoder::new(Vec::with_capacity(256));
        to.u64(lane.id).and_then(|to| to.u64(lane.count)).expect(INFALLIBLE);
        for word in words {
            to.bytes(word).expect(INFALLIBLE);
        }
        to.into_writer()
    }

    pub(crate) fn lane_and_number(self) -> Option<(u64, u64)> {
        let mut from = Decoder::new(self.0);
        Some((from.u64().ok()?, from.u64().ok()?))
    }

    /// Iterates over the fields, each followed by its value. A field may repeat.
    pub fn words(self) -> impl Iterator<Item = &'a [u8]> + Clone {
        let mut from = Decoder::new(self.0);
        let is_valid = from.u64().and_then(|_| from.u64()).is_ok();
        std::iter::from_fn(move || (is_valid && from.position() < self.0.len()).then(|| from.bytes().ok())?)
    }
}
