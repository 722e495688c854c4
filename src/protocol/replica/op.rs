//! Ops. An op is one accepted write request. Its changes of keys (its *entries*) are sent, stored and made visible together.

use std::sync::Arc;

use bytes::Bytes;

use crate::causality::{Dot, Hlc, Parents, WallMs};
use crate::types::{ElementEntry, Entry, KeyCause, Message, OpSize, Value};

/// One accepted write, as the log stores it and peers receive it. It never changes once it has a dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    pub dot: Dot,
    /// The last ops of the writing node's earlier incarnations, as its version vector listed them. Set only on the first op of an
    /// incarnation (counter 1). A node that has this op also has its parents.
    pub parents: Parents,
    /// The op's new dependencies: the counters of other nodes in the writer's version vector that have changed since the writer's
    /// previous op (`counter - 1`). Together with that previous op, they stand for all ops that the writer had. This op must not
    /// become visible before any of those ops.
    pub deps: Vec<Dot>,
    /// When the write was accepted. It is used for display, and for `resolve=newest`.
    pub hlc: Hlc,
    /// One entry for each key that the op writes. No key appears twice. The list is empty only if the op has pub/sub messages.
    pub entries: Vec<Entry>,
    /// The span of the client's request. It continues the trace on other nodes and after restarts.
    pub trace: Option<TraceContext>,
    /// The client's idempotency key for the request.
    pub idempotency_key: Option<Arc<str>>,
    /// The data with which a node answers a client that repeats the request. Set if the op has an idempotency key and
    /// [needs](Self::min_protocol) a protocol version above 1. For other ops, a node derives the answer from the op's `entries`.
    pub request: Option<Box<RequestRecord>>,
    pub publication: Option<Box<Publication>>,
    /// Whether a primary made this op for an ordered database. If so, `deps` lists the entries of the writer's version vector even
    /// if they have not changed since its previous op.
    pub is_ordered: bool,
    /// The encoding of this op, if the Raft log holds it in memory anyway. The store then writes these bytes, and makes no second copy.
    pub shared_encoding: Option<Box<Bytes>>,
}

/// The pub/sub messages of an op.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// The cluster time at which the messages were published. The op's `hlc` can't serve for this, because it follows a single
    /// clock, which may be wrong. `None` if the publishing node had reason to doubt its time: such messages are never dropped as
    /// too old.
    pub at: Option<WallMs>,
    /// Never empty.
    pub messages: Vec<Message>,
}

/// What a node needs to answer a client that repeats a request with the same idempotency key. The op must store this data, because
/// a node can't derive it from the op's changes if they set expiries or increment counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestRecord {
    /// The hash of the request's keys and changes.
    pub hash: u128,
    /// The counters' new values, as in the response: one for each key that the op increments.
    pub sums: Vec<i128>,
}

impl Op {
    /// An op whose encoding is longer than this can need as much memory as a large write, because a short element takes thirty
    /// times its encoded size in memory.
    pub const LONG_ENCODING_BYTES: usize = 2 << 20;

    /// Returns an op that makes these changes of keys, and has no dependencies or other optional parts.
    pub fn new(dot: Dot, hlc: Hlc, entries: Vec<Entry>) -> Self {
        Self {
            dot,
            parents: Parents::new(),
            deps: Vec::new(),
            hlc,
            entries,
            trace: None,
            idempotency_key: None,
            request: None,
            publication: None,
            is_ordered: false,
            shared_encoding: None,
        }
    }

    pub fn messages(&self) -> &[Message] {
        self.publication.as_ref().map_or(&[], |publication| &publication.messages)
    }

    /// Returns the total size in bytes of the op's entries and messages. Memory limits use this size.
    pub fn size(&self) -> usize {
        self.entries.iter().map(Entry::size).chain(self.messages().iter().map(Message::size)).sum()
    }

    /// Returns the op's [weight](OpSize::weight).
    pub fn weight(&self) -> usize {
        OpSize::of_entries(&self.entries).weight() + self.messages().iter().map(Message::size).sum::<usize>()
    }

    /// Returns the approximate memory that the op's entries and messages take.
    pub(super) fn memory_bytes(&self) -> usize {
        self.entries.iter().map(Entry::memory_bytes).chain(self.messages().iter().map(Message::size)).sum()
    }

    /// Whether the op only deletes keys or elements, or changes expiries.
    pub fn only_removes_or_touches(&self) -> bool {
        self.publication.is_none() && self.adding_entries().next().is_none()
    }

    /// Iterates over the op's changes of keys, except those that only delete or change an expiry.
    pub fn adding_entries(&self) -> impl Iterator<Item = &Entry> {
        // A write that only deletes elements still puts a `Value::Head` into the key's record, to represent the collection. That
        // value adds no data.
        let removes_elements = |entry: &Entry| {
            matches!(entry.value, Some(Value::Head(_)))
                && entry.changes_elements()
                && entry.elements.iter().all(ElementEntry::is_delete)
        };
        let touches = |entry: &Entry| entry.value.as_ref().is_none_or(Value::is_renewal);
        self.entries.iter().filter(move |entry| !(entry.is_delete() || touches(entry) || removes_elements(entry)))
    }

    /// Returns how many keys the op evicts from caches.
    pub fn evicted_keys(&self) -> usize {
        self.entries.iter().take_while(|entry| entry.cause == Some(KeyCause::Evict)).count()
    }

    /// Whether the op deletes a key or an element, whatever else it does.
    pub fn removes(&self) -> bool {
        let removes = |entry: &Entry| entry.is_delete() || entry.elements.iter().any(ElementEntry::is_delete);
        self.entries.iter().any(removes)
    }

    /// Returns the ops that a node must have before this one: its origin's previous op, its [parents](Self::parents) and its
    /// dependencies.
    pub(super) fn needs(&self) -> impl Iterator<Item = Dot> {
        let previous = (self.dot.counter > 1).then(|| self.dot.origin.dot(self.dot.counter - 1));
        previous.into_iter().chain(self.parents.iter().copied()).chain(self.deps.iter().copied())
    }
}

/// A W3C trace context: the span that an op belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    pub trace_id: [u8; 16],
    /// The span of the write.
    pub span_id: [u8; 8],
    /// The W3C trace flags; bit 0 is "sampled".
    pub flags: u8,
}

impl TraceContext {
    /// Whether spans of this trace are recorded.
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 == 1
    }
}
