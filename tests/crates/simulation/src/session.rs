//! Sessions: clients that send one request after the other, and pass on causal contexts as their steps say.

use std::collections::VecDeque;
use std::sync::Arc;

use causeway_checker::history;
use causeway_protocol::causality::CausalContext;
use causeway_protocol::format::context;

use crate::Micros;
use crate::schedule::{ClientStep, ContextFrom};

/// A causal context that a client holds.
#[derive(Clone, Debug)]
pub struct ClientContext {
    /// The context, as the client sends it.
    pub encoded: Arc<str>,
    /// The decoded context, for the checker.
    pub decoded: Arc<history::Context>,
}

impl ClientContext {
    /// Encodes a context, as a node answers it.
    pub fn new(context: &CausalContext) -> Self {
        let encoded: Arc<str> = context::encode(context).into();
        let chars = encoded.len();
        let vector = |vector: &causeway_protocol::causality::VersionVector| vector.entries().map(dot).collect();
        let decoded = history::Context {
            wait: vector(&context.wait),
            seen: vector(&context.seen.vector),
            dots: context.seen.dots.iter().copied().map(dot).collect(),
            chars,
        };
        Self { encoded, decoded: Arc::new(decoded) }
    }
}

pub fn dot(dot: causeway_protocol::causality::Dot) -> history::Dot {
    history::Dot { origin: origin(dot.origin), counter: dot.counter }
}

pub fn origin(origin: causeway_protocol::causality::Origin) -> history::Origin {
    history::Origin { node: origin.node.0, incarnation: origin.incarnation.0 }
}

#[derive(Default)]
pub struct Session {
    /// Its newest context, and the previous one.
    pub contexts: [Option<ClientContext>; 2],
    pub steps: VecDeque<ClientStep>,
    /// Whether its writes carry idempotency keys.
    pub names_writes: bool,
    pub request: Option<usize>,
}

impl Session {
    /// A new session. Every second one uses idempotency keys.
    pub fn new(number: usize) -> Self {
        Self { names_writes: number % 2 == 1, ..Self::default() }
    }

    pub fn remember(&mut self, context: ClientContext) {
        let [newest, before] = &mut self.contexts;
        *before = newest.replace(context);
    }
}

/// One request, as it is sent once. A repetition is a new `Request`.
#[derive(Clone)]
pub struct Request {
    pub step: ClientStep,
    pub context: Option<ClientContext>,
    /// The value that a write writes; unused for a read.
    pub value: u64,
    pub start: Micros,
    /// If this is a repetition: the outcome of the first attempt.
    pub first: Option<history::Outcome>,
    /// How many attempts preceded this one.
    pub repeats: u8,
    /// The run of the process that received it.
    pub boot: u64,
    /// Until when the node waits to include its context.
    pub deadline: Micros,
    pub answer_lost: bool,
    /// Whether its client has the answer, or gave up.
    pub is_done: bool,
}

pub fn context_of(sessions: &[Session], session: usize, from: ContextFrom) -> Option<ClientContext> {
    match from {
        ContextFrom::Nowhere => None,
        ContextFrom::Own => sessions[session].contexts[0].clone(),
        ContextFrom::Stale => sessions[session].contexts[1].clone(),
        ContextFrom::Session(other) => sessions[other].contexts[0].clone(),
    }
}
