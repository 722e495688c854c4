//! A journal: what the nodes of one cluster were asked, and what they answered and stored, in the order of occurrence.

use crate::history::{Context, Dot, Key, NodeId, Vector};

/// Milliseconds: a duration, or a moment since the Unix epoch.
pub type Millis = u64;

/// Messages are numbered in the order of their publication.
pub type MessageId = u64;

/// The time to live and the end of a value that never expires.
pub const FOREVER: Millis = Millis::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// Machines with a copied volume share their node id.
    pub machine: usize,
    pub node: NodeId,
    /// The true time.
    pub at: Millis,
    /// The ops that the node had; for a write, before it.
    pub vector: Vector,
    pub fact: Fact,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The node turned a request into an op.
    Accepted {
        clock: Clock,
        write: Write,
    },
    /// The node answered the request of an op, or a repetition of it.
    Answered {
        dot: Dot,
        results: Results,
    },
    Read {
        clock: Clock,
        key: Key,
        shown: Vec<Visible>,
    },
    /// The keys that a commit wrote.
    Committed {
        keys: Vec<(Key, Vec<Sibling>)>,
    },
    /// The whole volume: at a start, after a state transfer, and at the end. `totals` counts keys, conflicts and values.
    Stored {
        keys: Vec<(Key, Vec<Sibling>)>,
        totals: [u64; 3],
    },
    /// A process started, and subscribers listen to it.
    Started,
    /// The node installed a state, and told its subscribers that messages may be missing.
    Installed,
    /// Subscribers heard these messages, in this order. Follows each commit. `dropped` counts since the start.
    Heard {
        clock: Clock,
        messages: Vec<MessageId>,
        dropped: u64,
    },
    /// All faults are healed, all grace periods are long over, and the cluster had time to come to rest.
    Settled {
        clock: Clock,
    },
}

/// A node's cluster time, and how far it may be from the true time, given the wall clocks that the node has heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clock {
    pub now: Millis,
    pub max_ahead: Option<Millis>,
    pub max_behind: Option<Millis>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub dot: Dot,
    pub hlc: u64,
    pub changes: Vec<(Key, Change)>,
    /// `None` if the write replaces all that the node holds.
    pub context: Option<Context>,
    pub idempotency_key: Option<Key>,
    pub messages: Vec<MessageId>,
}

/// What a request asks for. Durations are times to live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Set(Content, Life),
    Delete,
    Touch(Millis),
    /// Its key gets no other change.
    Add(i128),
    /// The node itself reaps these siblings as expired.
    Remove(Vec<Dot>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    For(Millis),
    /// The expiry of an earlier value, if that had one.
    Until(Option<Expiry>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Results {
    pub sums: Vec<(Key, i128)>,
    pub missing: Vec<Key>,
    pub expires: Option<Millis>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    Bytes(Vec<u8>),
    Counter(i128),
}

/// The greater of two expiries is the newer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    pub stamp: u64,
    pub end: Millis,
    pub ttl: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    pub dot: Dot,
    pub content: Content,
    pub expiry: Option<Expiry>,
}

/// A value as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Visible {
    pub content: Content,
    pub end: Millis,
}
