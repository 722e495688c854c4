//! A history: what the clients of one cluster saw, and what happened to its nodes, ordered by the end of each event.
//!
//! Histories of real processes are stored as JSON, one event a line. The simulation makes the same values in memory.
//! All events use one clock.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub type NodeId = u32;

pub type Key = Arc<str>;

/// Microseconds since some moment before the history began.
pub type Micros = u64;

/// The value of a write: a number that no other write of the history has. All keys of a write get the same value.
pub type Value = u64;

/// One incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Origin {
    pub node: NodeId,
    pub incarnation: u64,
}

/// The name that the product gave a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    pub origin: Origin,
    /// Counts from 1.
    pub counter: u64,
}

/// A version vector: for each origin the last included write, ordered by origin.
pub type Vector = Vec<Dot>;

/// A decoded causal context. Clients only pass it on, encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    /// The state that answers this client must include these.
    pub wait: Vector,
    /// A write with this context replaces all siblings that this vector includes,
    pub seen: Vector,
    /// and these.
    pub dots: Vec<Dot>,
    /// The length of its encoding.
    pub chars: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// A client's request ended, or the client gave up.
    Request(Request),
    /// A node started or stopped.
    Node(NodeEvent),
    /// A limited quantity was measured.
    Bound(Bound),
    /// The final state of a node, after all faults were healed and the cluster had come to rest.
    Final(Final),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client session. Its requests follow each other. If `context` is set, it comes from the session's previous
    /// answer, or from another session.
    pub session: u32,
    /// The node that received it.
    pub node: NodeId,
    pub start: Micros,
    /// When the client got the answer or gave up.
    pub end: Micros,
    /// The context that it carried.
    pub context: Option<Arc<Context>>,
    pub call: Call,
    pub outcome: Outcome,
}

/// The request of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    /// Reads keys from one state.
    Read { keys: Vec<Key>, resolve: Resolve },
    /// Writes and deletes keys atomically.
    Write {
        /// The value of each key written.
        value: Value,
        /// Keys that get the value.
        keys: Vec<Key>,
        deletes: Vec<Key>,
        replaces: Replaces,
    },
}

/// Which siblings a read shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resolve {
    /// The one that reached the node last.
    Arrival,
    /// The one with the highest clock reading: the same on every node.
    Newest,
    /// All, in order of arrival.
    All,
}

/// Which siblings a write replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Replaces {
    /// All that the node held.
    Held,
    /// Those that the context has seen. Only with a context.
    Seen,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A read was answered.
    Read {
        /// For each requested key, in that order.
        states: Vec<State>,
        /// The context of the state that was read.
        context: Arc<Context>,
    },
    /// A write was accepted.
    Written {
        dot: Dot,
        /// The context that includes the write. If the write replaced `Held`, this is the context of the node's state
        /// right after the write. If it replaced `Seen`, this is the context sent and the dot.
        context: Arc<Context>,
    },
    /// The client repeated a write with its idempotency key, because the first answer was lost. The node knew the key
    /// and wrote nothing more. This one request stands for both attempts; its start is that of the first.
    Repeated {
        dot: Dot,
        /// The context sent and the dot, whatever the write replaced.
        context: Arc<Context>,
    },
    /// The node refused the request: nothing was written.
    Refused { refusal: Refusal },
    /// The client got no answer, or one that says that the outcome is unknown.
    Unknown,
    /// As `Unknown`, but the network lost the answer, so the node is not to blame.
    Lost,
}

/// Why a node refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Refusal {
    /// The node did not include the request's context in time.
    ContextNotReached,
    /// A write with a context would add a sibling to a key that already has the maximum.
    TooManySiblings,
    /// A commit failed: the node refuses writes until it is restarted.
    ReadOnly,
    /// Too many requests wait, or the disk is too full.
    Overloaded,
    /// The node is not running, or it stopped before it accepted the request: nothing was written.
    Unreachable,
    /// A stored record can't be read.
    Unreadable,
    /// Anything else. This is always a violation.
    Other,
}

/// The state of one key in a read's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// How many siblings the key has; 0 if it does not exist.
    pub siblings: usize,
    /// The siblings that are shown: all in order of arrival, or the one that `resolve` selects.
    pub shown: Vec<Shown>,
}

/// A sibling that a read shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    /// `None` for a value that no client wrote.
    pub value: Option<Value>,
    /// Only if all siblings are listed.
    pub detail: Option<Detail>,
}

/// Details of a sibling, which only a list of all siblings has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    pub dot: Dot,
    /// The clock reading of the write, as a comparable number.
    pub written_at: u64,
    /// Its place in this node's order of arrival.
    pub arrival: u64,
}

/// A change of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvent {
    pub at: Micros,
    pub node: NodeId,
    pub what: What,
}

/// How a node changed. A node is down until its first `Up`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum What {
    /// The node runs and takes requests.
    Up(Volume),
    /// The node was killed, stopped or paused, or its disk began to fail. From now on it need not answer.
    Down,
}

/// The state of a volume when its node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Volume {
    /// The node's last volume: it has everything that the node acknowledged.
    Kept,
    /// An empty volume: the first start, or the volume was wiped.
    Empty,
    /// A copy of the node's own earlier volume, or of one that another process still uses (a duplicate node id). It has
    /// everything that this node acknowledged before the copy was taken.
    Copy { taken: Micros },
}

/// A quantity that must never exceed its limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    pub at: Micros,
    pub node: NodeId,
    /// The name of the quantity.
    pub what: Arc<str>,
    pub value: u64,
    pub limit: u64,
}

/// The final state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Final {
    pub node: NodeId,
    /// The version vector of its state.
    pub vector: Vector,
    /// The parents of each incarnation that has any. A node with an incarnation's first write also has its parents.
    pub ancestry: Vec<(Origin, Vec<Dot>)>,
    /// Every key that has a value, with all its siblings in order of arrival.
    pub keys: BTreeMap<Key, Vec<Shown>>,
}

/// Reads a history. An error names its line.
pub fn read(input: impl BufRead) -> io::Result<Vec<Event>> {
    let mut events = Vec::new();
    for (number, line) in (1..).zip(input.lines()) {
        let event = line.and_then(|line| serde_json::from_str(&line).map_err(io::Error::other));
        events.push(event.map_err(|error| io::Error::other(format!("line {number}: {error}")))?);
    }
    Ok(events)
}

/// Writes a history, one event a line.
pub fn write(events: &[Event], mut output: impl Write) -> io::Result<()> {
    for event in events {
        serde_json::to_writer(&mut output, event)?;
        output.write_all(b"\n")?;
    }
    output.flush()
}
