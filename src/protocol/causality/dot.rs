//! Dots: the names of ops. A name is never used twice (see [`Incarnation`]).

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};

/// The integer id of a node, as its users configured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct NodeId(#[n(0)] pub u32);

/// A random id for one sequence of a node's ops. The op counter begins at 1 in each incarnation.
///
/// Each start of a node begins a new incarnation with its first write. Its bits never come from a clock or from stored
/// data, because a restored copy of a volume would repeat them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

/// Where an op was accepted: a node in one of its incarnations. Each origin counts its ops from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

/// The name of one op. In text (API, logs, `/status`): `NODE.INCARNATION.COUNTER`, the incarnation as 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The node and incarnation that accepted the op.
    pub origin: Origin,
    /// The number of the op at its origin; starts at 1, without gaps.
    pub counter: u64,
}

impl NodeId {
    /// Stands for the consensus group, which makes the ops of ordered databases. No member of a group has this id.
    pub const GROUP: Self = Self(u32::MAX);
}

impl Origin {
    pub fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self { node, incarnation }
    }

    /// The dot of op number `counter` of this origin.
    pub fn dot(self, counter: u64) -> Dot {
        Dot { origin: self, counter }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.node, self.incarnation.0)
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.origin, self.counter)
    }
}

/// A text that is not a dot.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a dot (expected NODE.INCARNATION.COUNTER, for example 0.00c0ffee00c0ffee.7)")]
pub struct ParseDotError(String);

impl FromStr for Dot {
    type Err = ParseDotError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut fields = text.split('.');
            let node = NodeId(fields.next()?.parse().ok()?);
            let incarnation = fields.next().filter(|hex| hex.len() == 16)?;
            let incarnation = Incarnation(u64::from_str_radix(incarnation, 16).ok()?);
            let counter = fields.next()?.parse().ok().filter(|counter| *counter > 0)?;
            fields.next().is_none().then(|| Origin::new(node, incarnation).dot(counter))
        };
        // Accept only the canonical spelling: `+1`, leading zeros or capitals would give a dot several names.
        parse().filter(|dot| dot.to_string() == text).ok_or_else(|| ParseDotError(text.to_owned()))
    }
}
