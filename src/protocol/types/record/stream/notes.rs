//! The *notes* of a stream: the elements that hold its metadata. This file defines their names, their values, and how concurrent
//! values merge. Nodes store and send these bytes, so their meaning must stay the same in later releases.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_128;

use super::id::StreamId;
use super::lanes::Lanes;
use crate::types::record::CollectionType::Stream;
use crate::types::record::Name;

/// The first byte of a note's name. The rest of the name is what the note is *keyed by*. Below, `#group` and `#consumer` stand
/// for the [hashes](name_hash) of these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoteKind {
    /// The [`StreamState`].
    State = 1,
    /// The old [`Lanes`], which were moved out of the stream's state: all but the last lane of each node. (A *lane* is the entries
    /// that one process adds.) If the note is keyed by #group and the group's [epoch](ConsumerGroup::epoch), it holds how far that
    /// group has read each old lane instead.
    OldLanes = 2,
    /// The id of a process's *lane* (the entries that it adds to the stream), keyed by the process. This note tells the process
    /// when to begin a new lane: only that process writes it, so a delete of the stream removes it. The list of lanes in the
    /// `State` note can't tell that, because that note survives the delete if another node writes it concurrently.
    Writer = 3,
    /// A [`ConsumerGroup`], keyed by its name.
    Group = 4,
    /// The time at which a consumer was last seen, keyed by #group and the consumer's name.
    Consumer = 5,
    /// A [`PendingEntry`], keyed by #group and the entry's id.
    Pending = 6,
    /// An empty note, keyed by #group, #consumer and id. These notes index the pending entries of each consumer.
    ///
    /// A note of this kind that is keyed by #group alone holds the group's [creation](ConsumerGroup::creation) instead: the random
    /// number that tells it from other groups of the same name. It shares this kind so that release 0.4.0 also deletes it together
    /// with its group, and at no other time.
    Assignment = 7,
}

impl NoteKind {
    /// Returns the kind of the note with this name, or `None` if the name is that of a stream entry.
    pub(crate) fn of(name: &[u8]) -> Option<Self> {
        use NoteKind::*;
        let all = [State, OldLanes, Writer, Group, Consumer, Pending, Assignment];
        all.into_iter().find(|kind| name.first() == Some(&(*kind as u8)))
    }

    pub(crate) fn at(address: &Name) -> Option<Self> {
        address.is_note().then(|| Self::of(&address.as_bytes()[1..]))?
    }

    pub(crate) fn name(self, pieces: &[&[u8]]) -> Vec<u8> {
        let mut name = Vec::with_capacity(64);
        name.push(self as u8);
        for piece in pieces {
            name.extend_from_slice(piece);
        }
        name
    }

    /// Returns a range that has all notes, and no entry.
    pub(crate) fn addresses() -> RangeInclusive<Name> {
        Name::new(Stream, &[Self::State as u8])..=Name::new(Stream, &[u8::MAX])
    }
}

pub(crate) fn name_hash(name: &[u8]) -> [u8; 16] {
    xxh3_128(name).to_be_bytes()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct StreamState {
    #[n(0)]
    pub last_id: StreamId,
    #[n(1)]
    pub max_deleted_id: StreamId,
    #[n(2)]
    pub(crate) lanes: Lanes,
    /// How many times a client has set the number of added entries, with `XSETID`.
    #[n(3)]
    pub(crate) epoch: u64,
    /// The correction that `XSETID` makes to `entries-added`: the number that clients see, minus the number of entries that all
    /// processes have really added (the sum of the counts in `lanes`).
    #[n(4)]
    pub(crate) added_offset: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct ConsumerGroup {
    /// The greatest id that the group has delivered, or was set to.
    #[n(0)]
    pub last_id: StreamId,
    /// A client has told the group to skip all entries up to this id.
    #[n(1)]
    pub(crate) floor: StreamId,
    #[n(2)]
    pub(crate) positions: Lanes,
    /// The upper 32 bits are the [random number](Self::creation) that tells the group from others of the same name. The lower 32
    /// bits count [how often](Self::moves) a client has set the group's last delivered id (`XGROUP SETID`).
    #[n(3)]
    pub(crate) epoch: u64,
    /// The number of entries that the group has read, as Redis counts its `entries-read`.
    #[n(4)]
    pub(crate) entries_read: Option<i64>,
}

/// An entry that was delivered, and is not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PendingEntry {
    #[n(0)]
    pub consumer: ByteVec,
    /// The cluster time of the last delivery.
    #[n(1)]
    pub delivered_ms: u64,
    #[n(2)]
    pub deliveries: u64,
    /// If several nodes have concurrently delivered the entry to different consumers, the newest delivery wins, and this field has
    /// the other consumers. The entry is still in their [indexes](NoteKind::Assignment) of pending entries. Only a merge fills this
    /// field.
    #[n(3)]
    pub(crate) rivals: Vec<ByteVec>,
}

impl StreamState {
    fn merged(self, other: Self) -> Self {
        let (epoch, added_offset) = (self.epoch, self.added_offset).max((other.epoch, other.added_offset));
        Self {
            last_id: self.last_id.max(other.last_id),
            max_deleted_id: self.max_deleted_id.max(other.max_deleted_id),
            lanes: self.lanes.merged(&other.lanes),
            epoch,
            added_offset,
        }
    }
}

impl ConsumerGroup {
    pub(crate) fn first_epoch(creation: u32) -> u64 {
        u64::from(creation) << u32::BITS
    }

    /// Returns a random number that distinguishes the group from other groups of the same name, or 0 if it has none.
    pub(crate) fn creation(&self) -> u32 {
        (self.epoch >> u32::BITS) as u32
    }

    /// Returns how many times a client has set the group's last delivered id. A merge keeps the version of the group with the
    /// higher number, so `XGROUP SETID` wins against concurrent reads.
    fn moves(&self) -> u32 {
        self.epoch as u32
    }

    /// `self` and `other` are concurrent values of one consumer group, and `other` has delivered the stream entry `id`. Returns
    /// whether `self` has read past that entry, too. An id does not say which *lane* its entry is in, that is, which process added
    /// it. So `self` must be past `id` in every lane that may contain the entry.
    pub(crate) fn has_passed(&self, id: StreamId, other: &Self) -> bool {
        let mut possible = other.positions.iter().filter(|lane| (lane.first..=lane.last).contains(&id));
        self.moves() == other.moves()
            && self.floor < id
            && id <= self.last_id
            && possible
                .all(|lane| self.positions.get(lane.id).map_or(self.positions.has_old_lanes, |own| id <= own.last))
    }

    pub(crate) fn merged(self, other: Self) -> Self {
        match self.moves().cmp(&other.moves()) {
            Ordering::Greater => self,
            Ordering::Less => other,
            Ordering::Equal => Self {
                last_id: self.last_id.max(other.last_id),
                floor: self.floor.max(other.floor),
                positions: self.positions.merged(&other.positions),
                epoch: self.epoch.max(other.epoch),
                entries_read: self.entries_read.max(other.entries_read),
            },
        }
    }
}

impl PendingEntry {
    pub fn new(consumer: &[u8], delivered_ms: u64, deliveries: u64) -> Self {
        Self { consumer: consumer.to_vec().into(), delivered_ms, deliveries, rivals: Vec::new() }
    }

    fn merged(mut self, newer: Self) -> Self {
        self.rivals.push(self.consumer);
        self.rivals.extend(newer.rivals);
        Self { rivals: self.rivals, ..newer }
    }
}

pub(crate) fn encode_note(note: &impl Encode<()>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    minicbor::encode(note, &mut bytes).expect("writing to memory can't fail");
    bytes
}

pub(crate) fn decode_note<T: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> Option<T> {
    minicbor::decode(bytes).ok()
}

/// Merges the concurrent values of a note, which come oldest first. Returns `None` if the caller must use the newest value
/// unchanged. This function does not merge the note of a consumer group. Only a transaction can do that, because it must also read
/// a second note, which says whether the group still exists.
pub(crate) fn merged_note(kind: NoteKind, values: &[&[u8]]) -> Option<Vec<u8>> {
    fn reduce<T: Encode<()> + for<'b> Decode<'b, ()>>(values: &[&[u8]], merge: fn(T, T) -> T) -> Option<Vec<u8>> {
        Some(encode_note(&values.iter().copied().filter_map(decode_note).reduce(merge)?))
    }
    match kind {
        NoteKind::State => reduce(values, StreamState::merged),
        NoteKind::OldLanes => reduce(values, |one: Lanes, other| one.merged(&other)),
        NoteKind::Pending => reduce(values, PendingEntry::merged),
        NoteKind::Writer | NoteKind::Group | NoteKind::Consumer | NoteKind::Assignment => None,
    }
}
