//! Finds the *recorded* ops: those whose trace is sampled. This node's own recent writes are cached, so that they need not be
//! read from the log when they are sent and acknowledged.

use std::collections::VecDeque;
use std::sync::OnceLock;

use causeway_node::NodeHandle;
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format;
use causeway_protocol::replica::{Op, OpRange, TraceContext};
use causeway_storage::BatchLimit;
use parking_lot::Mutex;

/// An op whose trace is sampled, reduced to the fields that its spans need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SampledOp {
    pub(super) dot: Dot,
    pub(super) trace: TraceContext,
    pub(super) accepted: WallMs,
    pub(super) entries: usize,
    pub(super) messages: usize,
}

impl SampledOp {
    /// Returns `None` if the op has no trace, or its trace is not sampled.
    pub(super) fn of(op: &Op) -> Option<Self> {
        let trace = op.trace.filter(TraceContext::is_sampled)?;
        Some(Self {
            dot: op.dot,
            trace,
            accepted: op.hlc.wall(),
            entries: op.entries.len(),
            messages: op.messages().len(),
        })
    }

    fn of_outline(op: &format::op::OpOutline) -> Option<Self> {
        let trace = op.trace.filter(TraceContext::is_sampled)?;
        Some(Self {
            dot: op.dot,
            trace,
            accepted: op.hlc.wall(),
            entries: op.keys().len(),
            messages: op.message_count(),
        })
    }
}

/// How many of this node's recent ops the cache covers.
const MAX_CACHED: usize = 16_384;

/// The most ops that one read copies out of the cache. Writes wait while that read holds the cache's lock.
const MAX_BATCH: usize = 256;

/// How many ops are read from the log at a time.
const READ: BatchLimit = BatchLimit { ops: 256, bytes: 1 << 20 };

/// To make the span of a push, at most `MAX_SEARCHED` of its ops are searched for sampled ones. The span refers to at most
/// `MAX_LINKED` of the sampled ops.
const MAX_SEARCHED: u64 = 256;
const MAX_LINKED: usize = 33;

/// Finds the ops whose traces are sampled: in the cache of recent ops, or else in the log.
#[derive(Default)]
pub(super) struct RecordedOps {
    recent: Mutex<RecentOps>,
    handle: OnceLock<NodeHandle>,
}

impl RecordedOps {
    /// Sets the node whose log has the ops that are not in memory.
    pub(super) fn attach(&self, handle: NodeHandle) {
        // `set` fails only on a second call, and each node calls this once.
        let _ = self.handle.set(handle);
    }

    /// Adds a write of this node to the cache, which remembers whether its trace is sampled.
    pub(super) fn record(&self, op: &Op) {
        self.recent.lock().record(op);
    }

    /// Returns the first ops in these ranges whose traces are sampled, at most [`MAX_LINKED`].
    pub(super) fn first_of(&self, ranges: &[OpRange]) -> Vec<SampledOp> {
        let mut found = Vec::new();
        let mut left = MAX_SEARCHED;
        for range in ranges {
            let range = OpRange { last: range.last.min(range.first + left - 1), ..*range };
            left -= range.count().min(left);
            found.extend(self.in_range(range));
            if left == 0 || found.len() >= MAX_LINKED {
                break;
            }
        }
        found.truncate(MAX_LINKED);
        found
    }

    /// Returns those ops in a range whose traces are sampled. The iterator fetches them in batches, and holds no lock in between.
    pub(super) fn in_range(&self, mut range: OpRange) -> impl Iterator<Item = SampledOp> {
        let batches = std::iter::from_fn(move || {
            let rest = (range.count() > 0).then_some(range)?;
            let recent = self.recent.lock().start_of(rest);
            let (sampled, through) = recent.unwrap_or_else(|last| self.read(OpRange { last, ..rest }));
            range.first = through + 1;
            Some(sampled)
        });
        batches.flatten()
    }

    /// Reads the start of a range from the log. Returns the ops whose traces are sampled, and the last counter that the read has
    /// covered. Ops that are missing or can't be read get no spans.
    fn read(&self, range: OpRange) -> (Vec<SampledOp>, u64) {
        let Some(handle) = self.handle.get() else { return (Vec::new(), range.last) };
        match handle.disk().ops(&[range], READ) {
            Ok(stored) => {
                let through = stored.last().map_or(range.last, |op| op.dot.counter);
                let ops = stored.iter().filter_map(|op| format::op::outline(&op.bytes).ok());
                (ops.filter_map(|op| SampledOp::of_outline(&op)).collect(), through)
            }
            Err(error) => {
                tracing::debug!(%error, "ops can't be read for their spans");
                (Vec::new(), range.last)
            }
        }
    }
}

/// A range of one origin's ops, and those ops in it whose traces are sampled.
#[derive(Debug, Default)]
struct RecentOps {
    window: Option<OpRange>,
    sampled: VecDeque<SampledOp>,
}

impl RecentOps {
    fn record(&mut self, op: &Op) {
        let Dot { origin, counter } = op.dot;
        match &mut self.window {
            Some(window) if window.origin == origin && window.last + 1 == counter => window.last = counter,
            _ => {
                self.sampled.clear();
                self.window = Some(OpRange { origin, first: counter, last: counter });
            }
        }
        let Some(sampled) = SampledOp::of(op) else { return };
        if self.sampled.len() == MAX_CACHED
            && let (Some(oldest), Some(window)) = (self.sampled.pop_front(), &mut self.window)
        {
            window.first = oldest.dot.counter + 1;
        }
        self.sampled.push_back(sampled);
    }

    /// Looks up the first part of a range of ops in the cache. If the first op is cached, returns `Ok` with the sampled ops of that
    /// part, and the counter at which the part ends. Otherwise returns `Err` with the counter up to which the caller must read the
    /// log. In both cases, call it again for the rest of the range.
    fn start_of(&self, range: OpRange) -> Result<(Vec<SampledOp>, u64), u64> {
        let window = self.window.filter(|window| window.origin == range.origin).ok_or(range.last)?;
        if range.first > window.last || range.last < window.first {
            return Err(range.last);
        }
        if range.first < window.first {
            return Err(window.first - 1);
        }
        let last = range.last.min(window.last);
        let start = self.sampled.partition_point(|op| op.dot.counter < range.first);
        let found = self.sampled.range(start..).take_while(|op| op.dot.counter <= last).take(MAX_BATCH);
        let found: Vec<SampledOp> = found.copied().collect();
        let through = match found.last() {
            Some(op) if found.len() == MAX_BATCH => op.dot.counter,
            _ => last,
        };
        Ok((found, through))
    }
}
