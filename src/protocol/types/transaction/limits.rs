//! The limits of a transaction, and why its commands fail.

use crate::causality::NodeId;
use crate::types::record::{DatabaseSet, Unreadable};

pub(super) type Result<T, E = KeyspaceError> = std::result::Result<T, E>;

/// Why a command failed. After any error but `WrongType`, the keyspace may hold some of the command's changes, and must be dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyspaceError {
    WrongType,
    /// The command exceeds this limit, whose value is the second field.
    OverLimit(Limit, usize),
    /// An ordered write is too large for a member. Holds the [weight](super::OpSize::weight) of the largest write for which all
    /// members have enough memory.
    TooLargeForMember(usize),
    /// A write command has done more units of work than this limit allows. Each lookup counts as one unit, and so does each record
    /// that the command iterates over.
    TooMuchWork(usize),
    Unreadable(String),
    Interrupted(Interruption),
    /// An insert into a list found no free position (sort key) between its two neighbours.
    NoPosition,
    /// The element's name is so long that it is stored under a hash, and another element of the collection has the same hash.
    NameCollision,
}

/// Why a [supervisor](super::Supervisor) has stopped a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    Work,
    Time,
    Memory,
}

impl From<Unreadable> for KeyspaceError {
    fn from(Unreadable(why): Unreadable) -> Self {
        Self::Unreadable(why)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    KeyBytes,
    ValueBytes,
    OpKeys,
    OpBytes,
}

#[derive(Clone, Copy, Debug)]
pub struct KeyspaceLimits {
    pub key_bytes: usize,
    /// The maximum size of a string, and of the name or the value of an element.
    pub value_bytes: usize,
    /// The maximum number of changed keys and messages in one op, counted together.
    pub op_keys: usize,
    pub op_bytes: usize,
}

impl KeyspaceLimits {
    pub const NONE: Self =
        Self { key_bytes: usize::MAX, value_bytes: usize::MAX, op_keys: usize::MAX, op_bytes: usize::MAX };
}

/// What a transaction knows of the op that its changes will become.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpSettings {
    /// A unique id of the op. It makes the positions of new list elements unique. The op's dot can't serve for that, because the
    /// dot of the first op of an incarnation is not known yet while the transaction runs.
    pub id: u64,
    pub node: NodeId,
    /// A unique id of this process. It changes when the node restarts.
    pub process: u64,
    /// The maximum number of elements that an op names one by one when it trims a collection. A larger trim becomes a bulk delete.
    pub max_trimmed: u64,
    /// The cache databases in which a client's delete is an [invalidation](crate::types::Invalidation): it also deletes the values
    /// that were written concurrently.
    pub invalidated: DatabaseSet,
    /// The databases in which a write may begin a session, by adding a [creation dot](crate::types::CreationDots).
    pub sessions: DatabaseSet,
}
