//! Ops. An op is one accepted write request. All of its entries travel, persist and become visible together.

use std::sync::Arc;

use super::expiry::Expiry;
use super::value::Value;
use crate::causality::{Dot, Hlc, Parents};

/// A key: 1 to `Limits::key_bytes` bytes of UTF-8.
pub type Key = Arc<str>;

/// One accepted write, as the log stores it and peers receive it. It never changes once it has a dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// The name of the op.
    pub dot: Dot,
    /// Every entry of the op's own node in the writer's version vector. Set only on the first op of an incarnation
    /// (counter 1). A node that has this op also has its parents.
    pub parents: Parents,
    /// The other entries of the writer's version vector that changed since its previous op. Together with that op
    /// (`counter - 1`) they stand for everything that the writer held. The op must not become visible before any of it.
    pub deps: Vec<Dot>,
    /// When the write was accepted. For people, and for `resolve=newest`.
    pub hlc: Hlc,
    /// The keys written: at least one, none twice.
    pub entries: Vec<Entry>,
    /// The span of the client's request. It continues the trace on other nodes and after restarts.
    pub trace: Option<TraceContext>,
    /// The client's idempotency key for the request.
    pub idempotency_key: Option<Arc<str>>,
    /// Set if the op is [extended](Self::is_extended) and has an idempotency key.
    pub request: Option<Box<RequestRecord>>,
}

/// What a node needs to answer a repeated request, and can't derive from the entries of an extended op.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestRecord {
    /// The hash of the request's keys and changes.
    pub hash: u128,
    /// The sums in the answer, one for each entry that adds to a counter.
    pub sums: Vec<i128>,
}

impl Op {
    /// Whether the op needs [`Feature::ExtendedValues`](super::Feature::ExtendedValues).
    pub fn is_extended(&self) -> bool {
        self.entries.iter().any(|entry| entry.expiry.is_set() || entry.value.as_ref().is_some_and(Value::is_extended))
    }

    /// Returns the ops that must be there before this one: its origin's previous op, its parents and its dependencies.
    pub(super) fn needs(&self) -> impl Iterator<Item = Dot> {
        let previous = (self.dot.counter > 1).then(|| self.dot.origin.dot(self.dot.counter - 1));
        previous.into_iter().chain(self.parents.iter().copied()).chain(self.deps.iter().copied())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Key,
    /// The new value; `None` for a delete or a touch.
    pub value: Option<Value>,
    /// The siblings that the entry replaces. Their dots are enough: the op depends on everything that its writer held,
    /// so every replaced op was delivered before.
    pub replaces: Vec<Dot>,
    /// The expiry of the new value, and of the siblings in `touches`.
    pub expiry: Expiry,
    /// The siblings that get `expiry`, unless they are gone or have a greater one.
    pub touches: Vec<Dot>,
}

impl Entry {
    /// Returns a write without an expiry, or a delete.
    pub fn new(key: Key, value: Option<Value>, replaces: Vec<Dot>) -> Self {
        Self { key, value, replaces, expiry: Expiry::UNSET, touches: Vec::new() }
    }

    /// Whether the entry changes only expiries.
    pub fn is_touch(&self) -> bool {
        self.value.is_none() && self.expiry.is_set()
    }

    pub fn is_add(&self) -> bool {
        matches!(self.value, Some(Value::Counter(_)))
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
