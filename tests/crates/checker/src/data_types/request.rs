//! What a node was asked to do with one key, and what it answered.

use std::ops::{Bound, Range};

use super::reading::{Millis, NamedValue, Scalar, ValueKind, ValueReading};
use crate::history::Dot;

/// A set of ops, with one bit for each. Ops are numbered in the order in which nodes accepted them.
pub type OpMask = u128;

/// A Redis command. Durations are times to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisCommand {
    /// `SET`. Without a time to live, it is `SET … KEEPTTL`.
    Set {
        value: Scalar,
        ttl: Option<Millis>,
        only_if_absent: bool,
    },
    IncrBy(i64),
    GetDel,
    Del,
    Expire(Millis),
    Persist,
    /// `HSET`, `SADD` or `ZADD`.
    Put(ValueKind, usize, Scalar),
    /// `HDEL`, `SREM` or `ZREM`.
    Remove(ValueKind, usize),
    /// `HINCRBY` or `ZINCRBY`.
    Raise(ValueKind, usize, i64),
    /// `HGET`, `SISMEMBER` or `ZSCORE`.
    Get(ValueKind, usize),
    /// `GET`, or all elements and their number; and `PEXPIRETIME`.
    Read,
    /// The key is the destination of `COPY` or `RENAME`. The oracle of the source judges the value, as the reply to a read.
    CopyOf(ValueReading),
    Ranked(ValueKind, RankedCommand),
}

/// A command that depends on the order of a list or a sorted set. A rank counts modulo the length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RankedCommand {
    /// `LPUSH` or `RPUSH` of a new name.
    Push(Side, usize),
    /// `LINSERT` of a new name.
    Insert { rank: usize, side: Side, name: usize },
    /// `LSET`. The element keeps its name.
    Replace(usize, Scalar),
    /// `LPOP`, `RPOP`, `ZPOPMIN` or `ZPOPMAX`.
    Pop(Side),
    /// `LREM` or `ZREMRANGEBYRANK`.
    Trim(RankRange),
    /// `LTRIM`, which removes all other ranks.
    Keep(RankRange),
    /// `LRANGE` or `ZRANGE`.
    Range(RankRange),
    /// `ZRANK` of a name.
    Rank(usize),
    /// `ZRANGE … BYSCORE`, read from one side.
    Scores(Bound<i64>, Bound<i64>, Side),
    /// `ZRANGE … BYLEX`, read from one side.
    Names(Bound<usize>, Bound<usize>, Side),
}

/// An end of a list or a sorted set. In this crate, *end* means expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    First,
    Last,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RankRange {
    pub first: usize,
    pub count: usize,
}

impl RankRange {
    /// Returns the ranks in a collection of this length.
    pub fn within(self, len: usize) -> Range<usize> {
        let first = self.first % len.max(1);
        first..len.min(first + self.count)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedisReply {
    Flag(bool),
    Value(Option<Scalar>),
    Whole(Option<ValueReading>),
    /// The elements that a ranked command read, removed, or took as its pivot.
    Elements(Vec<NamedValue>),
    Rank(Option<usize>),
    WrongType,
    NotANumber,
}

/// A `context` holds the ops that the client has seen. Without one, a write replaces all that its node holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRequest {
    /// The commands of a pipeline or a `MULTI` that went into one op.
    Commands(Vec<(RedisCommand, RedisReply)>),
    Put {
        value: Scalar,
        ttl: Millis,
        context: Option<OpMask>,
    },
    Delete {
        context: Option<OpMask>,
    },
    /// `is_missing` is the answer.
    Touch {
        ttl: Millis,
        is_missing: bool,
    },
    /// `sum` is the answer; `None` if the node refused.
    Add {
        amount: i64,
        ttl: Option<Millis>,
        sum: Option<i64>,
    },
    /// The node itself reaped what is expired or hidden.
    Reaping,
}

impl KeyRequest {
    pub(super) fn has_copy(&self) -> bool {
        let Self::Commands(commands) = self else { return false };
        commands.iter().any(|(command, _)| matches!(command, RedisCommand::CopyOf(_)))
    }
}

/// A request, and the circumstances in which a node carried it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Execution {
    pub request: KeyRequest,
    /// `None` if the node wrote nothing for this key.
    pub op: Option<OpIdentity>,
    /// The ops that the node had.
    pub past: OpMask,
    /// The node's cluster time.
    pub now: Millis,
    pub release: Release,
    /// The bounds for the ops of all keys in `past`. A copy carries times from one key to another.
    pub clocks: ClockBounds,
}

/// No op of a set has a later time, or has set an end with a later stamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockBounds {
    pub(super) time: Millis,
    pub(super) stamp: u64,
}

/// The release whose forms a node writes: that of its oldest peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// A hash is one value, and a delete of a counter does not record which increments it had seen.
    V0_2,
    /// The delete of a whole collection may be a *clearing*, which hides elements by their time.
    V0_3,
    Current,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpIdentity {
    /// The op's bit in an [`OpMask`].
    pub number: usize,
    pub dot: Dot,
    /// Milliseconds in the upper 48 bits, and a counter in the lower 16.
    pub hlc: u64,
}
