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
    /// An ordered write is too large for a member. Holds the weight of the largest write that all members have the memory for.
    TooLargeForMember(usize),
    /// A command that writes exceeds this limit on its units of work.
    TooMuchWork(usize),
    Unreadable(String),
    Interrupted(Interruption),
    /// No position is left between two elements of a list.
    NoPosition,
    /// The collection has another element whose long name has the same address.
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
    /// Bytes of a string, and of the name or the value of an element.
    pub value_bytes: usize,
    /// Changed keys and messages together.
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
    /// A number that only this op has. It makes the positions of new elements in lists unique. The op's dot would not do:
    /// an op that opens an incarnation has none yet.
    pub id: u64,
    pub node: NodeId,
    /// A number that only this run of the node has.
    pub process: u64,
    /// The most elements that a trim removes by name. A larger trim is a bulk removal.
    pub max_trimmed: u64,
    /// The databases in which a client's delete is an [invalidation](crate::types::Invalidation).
    pub invalidated: DatabaseSet,
    /// The databases in which a write may make a [birth](crate::types::CreationDots).
    pub sessions: DatabaseSet,
}
