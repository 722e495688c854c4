//! Staging: gives ops their position in the log and computes the new key states, ahead of the disk. Then handles the
//! result of the commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::apply::{ApplyError, KeptBytes, KeyBefore, OpBefore};
use super::deferred::{DeferredTask, Scans};
use super::delivery::ReceivedOp;
use super::effect::{
    AcceptedWrite, Append, Effect, Now, Replaces, RequestId, Totals, Visible, WriteError, WriteResults,
};
use super::message::Rejection;
use super::op::Op;
use super::overlay::StagedState;
use super::{KeyStates, Replica, Unreadable, lost_updates};
use crate::causality::{CausalContext, Dot, NodeId, WallMs};
use crate::types::{Entry, KeySummary, MinProtocol, Siblings};

/// One input stages ops with about this much memory, and defers the rest. A whole delivery buffer would hold up clients for
/// seconds, and take several times its memory until the commit.
const DELIVERED_BYTES: usize = 1 << 20;

/// A key without its values: enough for an op that replaces all of its siblings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SiblingDots {
    pub(super) dots: Vec<Dot>,
    pub(super) summary: KeySummary,
}

impl From<&Siblings> for SiblingDots {
    fn from(siblings: &Siblings) -> Self {
        Self { dots: siblings.dots().collect(), summary: siblings.summary() }
    }
}

/// An op between its staging and its commit.
#[derive(Debug)]
pub(super) struct Staged {
    position: u64,
    op: Arc<Op>,
    source: OpSource,
    received: WallMs,
    /// The totals after this op.
    totals: Totals,
    kept_bytes: usize,
}

#[derive(Debug)]
pub(super) enum OpSource {
    /// A client of this node, which waits for an answer. `Replaces` decides the causal context in the answer.
    Client(RequestId, Replaces, Option<Arc<WriteResults>>),
    /// A peer. Its push is answered once the log is durable up to some position (`PendingAnswer`).
    Peer(NodeId),
}

impl Replica {
    /// Returns the state for a write that depends on present values. It must be the next input, with the same `now`.
    pub fn staged_state(&mut self, now: Now) -> StagedState<'_> {
        self.set_time(now);
        StagedState {
            overlay: &self.overlay,
            node: self.options.node,
            max_trimmed: self.options.max_trimmed_elements,
            position: self.position,
            cluster_time: self.cluster_time(),
            writable: self.writable,
        }
    }

    /// Returns the siblings of a key as of the last staged op.
    pub(super) fn staged_siblings(&self, key: &str, states: &dyn KeyStates) -> Result<Siblings, Unreadable> {
        match self.overlay.get(key) {
            Some(siblings) => Ok(siblings.clone()),
            None => states.siblings(key),
        }
    }

    /// Returns the dots of a key's siblings as of the last staged op.
    pub(super) fn staged_dots(&self, key: &str, states: &dyn KeyStates) -> Result<SiblingDots, Unreadable> {
        self.dot_cache.get(key).map_or_else(|| Ok((&self.staged_siblings(key, states)?).into()), Ok)
    }

    /// Returns a key as it is before an op. If the op replaces all of its siblings, nothing is read, unless the
    /// key may have a tally.
    pub(super) fn before(
        &self,
        key: &str,
        summary: KeySummary,
        replaces_all: bool,
        states: &dyn KeyStates,
    ) -> Result<KeyBefore, Unreadable> {
        let is_known = replaces_all && !summary.has_new_forms;
        let siblings = if is_known { Siblings::default() } else { self.staged_siblings(key, states)? };
        Ok(KeyBefore::new(summary, siblings, Vec::new()))
    }

    /// Returns a key as it is before an entry of a peer's op.
    fn before_entry(
        &self,
        entry: &Entry,
        states: &dyn KeyStates,
        kept: &mut KeptBytes,
    ) -> Result<KeyBefore, ApplyError> {
        if entry.min_protocol() < MinProtocol::V4 {
            let SiblingDots { dots, summary } = self.staged_dots(&entry.key, states)?;
            let replaces_all = dots.iter().all(|dot| entry.replaces.contains(dot));
            return Ok(self.before(&entry.key, summary, replaces_all, states)?);
        }
        KeyBefore::read_named(entry, &self.overlay.over(states), kept)
    }

    /// Reads what a peer's op needs. Returns `None` if the op must wait, with the scans that it has then.
    fn before_op(&self, op: &Op, scans: &mut Scans, states: &dyn KeyStates) -> Result<Option<OpBefore>, ApplyError> {
        if self.keeps_too_much() || !self.advance(scans, states)? {
            return Ok(None);
        }
        let mut before = OpBefore::new(op.entries.len(), self.options.max_kept_bytes);
        self.dot_cache.prefetch(op.entries.iter().map(|entry| &entry.key));
        for entry in &op.entries {
            before.keys.push(self.before_entry(entry, states, &mut before.kept)?);
        }
        self.add_scans(&op.entries, &mut before, std::mem::take(scans), states)?;
        Ok(Some(before))
    }

    /// Appends an op to the log.
    pub(super) fn stage(
        &mut self,
        op: Arc<Op>,
        OpBefore { keys, kept }: OpBefore,
        source: OpSource,
        received: Now,
        effects: &mut Vec<Effect>,
    ) {
        self.position += 1;
        if !op.parents.is_empty() {
            Arc::make_mut(&mut self.ancestry).insert(op.dot.origin, &op.parents);
            // A peer may have this incarnation already, and so its parents.
            self.make_all_links_due();
        }
        self.ancestry.advance(&mut self.staged, op.dot);
        if op.dot.origin.node != self.options.node {
            self.changed.insert(op.dot.origin, op.dot.counter);
        }
        let mut states = Vec::with_capacity(keys.len());
        for (entry, key) in op.entries.iter().zip(keys) {
            effects.extend(self.pops.note(entry, &key.elements, matches!(source, OpSource::Client(..))));
            if let OpSource::Peer(_) = source {
                self.late_entries += entry.late_ids(&key.elements);
                let lost = lost_updates::count(entry, &key);
                self.lost_updates += lost;
                effects.extend((lost > 0).then(|| Effect::LostUpdate { key: entry.key.clone() }));
            }
            let mut update = key.apply(&op, self.position, entry);
            if entry.may_change_sum() {
                update.sum = update.siblings.sum(self.cluster_time());
            }
            self.staged_totals.remove(update.before.values);
            self.staged_totals.add(update.siblings.value_count());
            self.dot_cache.replace(&entry.key, &update.siblings);
            self.overlay.insert(self.position, &update);
            self.deferred.note(&update);
            states.push(update);
        }
        self.kept_bytes += kept.used;
        effects.push(Effect::Append(Append { position: self.position, op: op.clone(), states }));
        self.idempotency.note(received, self.position, &op);
        let (totals, received) = (self.staged_totals, received.wall);
        self.pending.push_back(Staged { position: self.position, op, source, received, totals, kept_bytes: kept.used });
    }

    /// Stages a peer's op whose dependencies are staged, and then the buffered ops that this makes deliverable.
    pub(super) fn deliver(
        &mut self,
        first: ReceivedOp,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        let scans = self.scans_for(&first.op.entries, Scans::new());
        self.deliver_scanned(first, scans, usize::MAX, states, effects)
    }

    /// Like [`deliver`](Self::deliver), for an op whose scans may have begun. It defers the ops after the first `most`.
    pub(super) fn deliver_scanned(
        &mut self,
        mut received: ReceivedOp,
        mut scans: Scans,
        mut most: usize,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        let mut ready = Vec::new();
        let mut bytes = 0;
        loop {
            let dot = received.op.dot;
            let has_room = most > 0 && bytes < DELIVERED_BYTES;
            let before = if has_room { self.before_op(&received.op, &mut scans, states) } else { Ok(None) };
            most = most.saturating_sub(1);
            bytes += received.op.memory_bytes();
            match before {
                Ok(Some(before)) => {
                    let ReceivedOp { op, from, at } = received;
                    self.clock.observe(op.hlc, at.wall);
                    self.stage(op, before, OpSource::Peer(from), at, effects);
                    self.take_deliverable(dot, &mut ready);
                }
                Ok(None) => self.deferred.push(DeferredTask::Op(received), scans),
                Err(ApplyError::KeepsTooMuch { .. }) => {
                    self.deferred.oversized.insert(dot);
                }
                // This op and the `ready` ones are dropped. They were not acknowledged, so they come again.
                Err(ApplyError::Unreadable(error)) => return Err(error),
            }
            let Some(next) = ready.pop() else { return Ok(()) };
            scans = self.scans_for(&next.op.entries, Scans::new());
            received = next;
        }
    }

    /// Moves the buffered ops to `ready` that waited only for the op `dot`.
    fn take_deliverable(&mut self, dot: Dot, ready: &mut Vec<ReceivedOp>) {
        for waiting in self.buffer.take_blocked_on(dot) {
            match self.first_missing(&waiting.op) {
                None => ready.push(waiting),
                Some(missing) => self.buffer.put_back(waiting, missing),
            }
        }
    }

    /// Returns the first op that must be staged before `op`; `None` if `op` can be staged now.
    pub(super) fn first_missing(&self, op: &Op) -> Option<Dot> {
        op.needs().find(|dot| !self.ancestry.covers(&self.staged, *dot))
    }

    /// Everything up to `through` is durable: makes it visible and answers the waiting requests.
    pub(super) fn persisted(&mut self, through: u64, effects: &mut Vec<Effect>) {
        // At most two effects for each op. Without this, the vector would be copied each time it grows.
        effects.reserve(2 * self.pending.len());
        let mut origins = BTreeSet::new();
        while let Some(staged) = self.pending.pop_front_if(|staged| staged.position <= through) {
            let Staged { op, source, received, totals, kept_bytes, .. } = staged;
            self.kept_bytes -= kept_bytes;
            self.applied_totals = totals;
            self.ancestry.advance(&mut self.applied, op.dot);
            origins.insert(op.dot.origin);
            if op.dot.counter == 1 {
                // It becomes clear what a peer lacks that has this incarnation.
                self.make_all_links_due();
            }
            let from = match source {
                OpSource::Client(request, replaces, results) => {
                    // Ops are applied in log order, so `applied` is the vector at this op's position in the log.
                    let context = match replaces {
                        Replaces::Held => CausalContext::of_state(self.applied.clone()),
                        Replaces::Seen(context) => context.after_write(op.dot, &self.ancestry),
                    };
                    effects.push(Effect::Written {
                        request,
                        outcome: Ok(AcceptedWrite { dot: op.dot, context, replayed: false, results }),
                    });
                    None
                }
                OpSource::Peer(node) => Some(node),
            };
            let is_late = from.is_some() && self.is_late(&op);
            self.late_messages += if is_late { op.messages().len() as u64 } else { 0 };
            let concurrent_with = self.ordered_ops.note(self.now, &op, &self.ancestry);
            effects.push(Effect::Visible(Visible { op, from, received, is_late, concurrent_with }));
        }
        self.overlay.drop_through(through);
        self.durable = self.durable.max(through);
        self.answer_repeats(effects);
        self.make_links_due(&origins);
        self.answer_durable(effects);
    }

    /// Whether an op has messages that are too old. A node that can't trust its time delivers them.
    fn is_late(&self, op: &Op) -> bool {
        let Some(published) = op.publication.as_ref().and_then(|publication| publication.at) else { return false };
        self.undisputed_time().is_some_and(|now| now.0.saturating_sub(published.0) > self.options.max_message_age_ms)
    }

    /// A commit failed. Its ops may be on disk or not, and nothing staged after them can be kept.
    pub(super) fn persist_failed(&mut self, effects: &mut Vec<Effect>) {
        self.read_only = true;
        for staged in std::mem::take(&mut self.pending) {
            if let OpSource::Client(request, ..) = staged.source {
                effects.push(Effect::Written { request, outcome: Err(WriteError::OutcomeUnknown) });
            }
        }
        self.fail_repeats(effects);
        for answer in std::mem::take(&mut self.answers) {
            effects.push(Effect::Pushed { request: answer.request, outcome: Err(Rejection::ReadOnly) });
        }
        self.overlay.clear();
        self.dot_cache.clear();
        self.buffer.clear();
        self.deferred.restart();
        self.kept_bytes = 0;
        self.staged = self.applied.clone();
        self.staged_totals = self.applied_totals;
        self.position = self.durable;
    }
}

impl Totals {
    /// Adds a key with so many siblings to the counts.
    pub fn add(&mut self, siblings: usize) {
        self.keys += u64::from(siblings > 0);
        self.conflicts += u64::from(siblings > 1);
        self.siblings += siblings as u64;
    }

    pub fn remove(&mut self, siblings: usize) {
        self.keys -= u64::from(siblings > 0);
        self.conflicts -= u64::from(siblings > 1);
        self.siblings -= siblings as u64;
    }
}
