//! What a node was asked to do with one key, and what it answered.

use super::reading::{Millis, Scalar, ValueKind, ValueReading};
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
    /// `HSET` or `SADD`.
    Put(ValueKind, usize, Scalar),
    /// `HDEL` or `SREM`.
    Remove(ValueKind, usize),
    HIncrBy(usize, i64),
    /// `HGET` or `SISMEMBER`.
    Get(ValueKind, usize),
    /// `GET`, `HGETALL` with `HLEN`, or `SMEMBERS` with `SCARD`; and `PEXPIRETIME`.
    Read,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisReply {
    Flag(bool),
    Value(Option<Scalar>),
    Whole(Option<ValueReading>),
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
    /// The node itself removed what is expired or hidden.
    Removal,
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
    /// Whether the node wrote the forms of release 0.2.0.
    pub is_old: bool,
    /// Whether the key had more elements than one op can remove.
    pub is_large: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpIdentity {
    /// The op's bit in an [`OpMask`].
    pub number: usize,
    pub dot: Dot,
    /// Milliseconds in the upper 48 bits, and a counter in the lower 16.
    pub hlc: u64,
}
