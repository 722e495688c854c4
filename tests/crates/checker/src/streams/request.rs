//! What clients ask of a stream, and what they get. Groups and consumers are numbers.

use std::collections::{BTreeMap, BTreeSet};

use crate::data_types::{Millis, OpIdentity, OpMask};

/// Milliseconds and a sequence number.
pub type EntryId = (u64, u64);

/// The content of an entry. No two entries have the same.
pub type EntryTag = u32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamListing {
    pub end: Millis,
    pub last_id: EntryId,
    pub entries: BTreeMap<EntryId, EntryTag>,
    pub groups: BTreeMap<u8, GroupListing>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupListing {
    pub consumers: BTreeSet<u8>,
    pub pending: BTreeMap<EntryId, PendingRow>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingRow {
    pub consumer: u8,
    pub delivered: Millis,
    pub deliveries: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamReading {
    pub listing: StreamListing,
    /// For each group, what a read without limits would get.
    pub undelivered: BTreeMap<u8, EntryBatch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryBatch {
    pub entries: Vec<(EntryId, EntryTag)>,
    pub may_have_more: bool,
}

/// Commands choose an entry by its rank in their node's listing, so that they mostly find one.
#[derive(Clone, Copy, Debug)]
pub enum StreamCommand {
    /// `None` stands for `*`.
    Add(Option<EntryId>, EntryTag),
    DeleteEntry {
        rank: usize,
    },
    TrimToLength(usize),
    TrimBefore(EntryId),
    Del,
    /// A time to live, or `FOREVER`.
    Expire(Millis),
    List,
    /// With `MKSTREAM`. `None` stands for `$`.
    CreateGroup(u8, Option<EntryId>),
    InGroup(u8, GroupCommand),
}

#[derive(Clone, Copy, Debug)]
pub enum GroupCommand {
    /// `None` stands for `$`.
    SetId(Option<EntryId>),
    Destroy,
    Read {
        consumer: u8,
        count: usize,
        needs_ack: bool,
    },
    Ack {
        rank: usize,
    },
    Claim {
        rank: usize,
        consumer: u8,
    },
    DeleteConsumer(u8),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamReply {
    /// The command was refused, or its key, group or entry is missing.
    Nothing,
    Done,
    Id(EntryId),
    Count(usize),
    Batch(EntryBatch),
    Listing(StreamListing),
}

/// Where and when a request ran.
#[derive(Clone, Copy, Debug)]
pub struct StreamExecution {
    pub node: usize,
    /// `None` if the request wrote nothing.
    pub op: Option<OpIdentity>,
    /// The ops that the node had.
    pub past: OpMask,
    pub now: Millis,
}

impl StreamExecution {
    pub(super) fn bit(&self) -> OpMask {
        self.op.map_or(0, |op| 1 << op.number)
    }

    /// Returns the ops that the node has afterwards.
    pub(super) fn held(&self) -> OpMask {
        self.past | self.bit()
    }

    pub(super) fn is_in(&self, ops: OpMask) -> bool {
        self.bit() & ops != 0
    }
}
