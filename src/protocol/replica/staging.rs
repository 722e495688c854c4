//! Staging: gives ops their position in the log and computes the new key states, before the ops are durable. Then handles the
//! result of the commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::apply::{ApplyError, OpBefore};
use super::deferred::{DeferredTask, Scans, add_scans, advance_scans, scans_for};
use super::delivery::ReceivedOp;
use super::effect::{AcceptedWrite, Append, Effect, Now, Replaces, Visible, WriteError};
use super::log::{OpSource, StagedOp};
use super::message::Rejection;
use super::mixtures::is_mixture;
use super::op::Op;
use super::overlay::StagedState;
use super::preload::preload_first;
use super::{KeyStates, Replica, Unreadable};
use crate::causality::{CausalContext, Dot};

/// One arriving op can unblock many ops in the delivery buffer. The replica stages these until they take about this much memory,
/// and defers the rest. Staging a whole delivery buffer at once would hold up clients for seconds, and take several times the
/// buffer's memory until the commit.
const DELIVERED_BYTES: usize = 1 << 20;

impl Replica {
    /// Returns the staged state, for a caller that computes a write from the current values, as a transaction does. That write must
    /// be the next input, with the same `now`.
    pub fn staged_state(&mut self, now: Now) -> StagedState<'_> {
        self.set_time(now);
        self.staged()
    }

    pub(super) fn staged(&self) -> StagedState<'_> {
        StagedState {
            overlay: self.keys.overlay(),
            node: self.options.node,
            max_trimmed: self.options.max_trimmed_elements,
            position: self.log.staged().position,
            cluster_time: self.cluster_time(),
            sessions: self.confirmed_sessions(),
            invalidated: self.links.cache_agreement().undisputed,
        }
    }

    /// Reads the records that a peer's op needs. Returns `None` if the op must wait; `scans` then holds the progress of the
    /// [scans](super::delete_scan) for its bulk deletes.
    fn before_op(&self, op: &Op, scans: &mut Scans, states: &dyn KeyStates) -> Result<Option<OpBefore>, ApplyError> {
        let limits = self.options.scan_limits_of(op.dot);
        if self.keeps_too_much() || !advance_scans(scans, &self.keys.over(states), limits)? {
            return Ok(None);
        }
        let mut before = OpBefore::new(op.entries.len(), limits.kept_bytes);
        self.keys.prefetch(op.entries.iter().map(|entry| &entry.key));
        for entry in &op.entries {
            before.keys.push(self.keys.before_entry(entry, states, &mut before.kept)?);
        }
        add_scans(&op.entries, &mut before, std::mem::take(scans), &self.keys.over(states))?;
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
        let position = self.log.staged().position + 1;
        if !op.parents.is_empty() {
            // This op opens an incarnation, and names its node's earlier incarnations (its *parents*). A peer that has the new
            // incarnation also has the parents, so it may lack fewer ops than this node assumed. Decide again what to send.
            self.links.make_all_due();
        }
        self.own.record_dependency(op.dot);
        let mut states = Vec::with_capacity(keys.len());
        for (entry, mut key) in op.entries.iter().zip(keys) {
            key.least_packed = Some(self.options.min_packed_shards);
            self.statistics.record_entry(entry, &key, !matches!(source, OpSource::Peer(_)), effects);
            self.record_stale_key(&op, entry, &key, &source);
            let ended_before = key.siblings.is_ended().then(|| key.siblings.clone());
            let mut update = key.apply(&op, position, entry);
            if ended_before.is_some() || entry.creation_dots.is_some() {
                self.record_ending(op.dot, ended_before, &mut update);
            }
            if entry.may_change_sum() {
                update.sum = update.siblings.sum(self.cluster_time());
            }
            if matches!(source, OpSource::Peer(_))
                && is_mixture(op.dot, entry, &update, self.cluster_time())
                && !self.options.caches.databases.has_key(&entry.key)
            {
                self.statistics.record_lost_updates(entry, 1, effects);
            }
            self.keys.insert(position, &update);
            self.deferred.record(&update);
            states.push(update);
        }
        self.idempotency.record(received, position, &op);
        let append = Append { position, op, states };
        self.log.stage(&append, source, received.wall, kept.used);
        if append.op.dot.counter == 1 {
            self.links.record_incarnation(append.op.dot.origin.node, &self.log);
        }
        let Dot { origin, counter } = append.op.dot;
        let is_in_journal = self.in_journal.is_some_and(|last| last.origin == origin && counter <= last.counter);
        if !is_in_journal && !self.links.common_caches().may_lose(&append.op, !self.options.peers.is_empty()) {
            self.log.require_sync();
        }
        self.tentative.take_if(|layer| !layer.outlasts(&append.op));
        effects.push(Effect::Append(append));
    }

    /// Stages a peer's op whose dependencies are staged, and then the buffered ops that this makes deliverable.
    pub(super) fn deliver(
        &mut self,
        first: ReceivedOp,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        let scans = scans_for(&first.op.entries, Scans::new(), self.log.ancestry());
        self.deliver_scanned(first, scans, usize::MAX, states, effects)
    }

    /// Like [`deliver`](Self::deliver), but `scans` may hold [scans](super::delete_scan) that have already begun to read the
    /// records of the op's bulk deletes. Stages at most `most` ops, and defers the rest.
    fn deliver_scanned(
        &mut self,
        mut received: ReceivedOp,
        mut scans: Scans,
        mut most: usize,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        let mut ready = Vec::new();
        let mut bytes = 0;
        let mut loaded = BTreeMap::new();
        loop {
            let dot = received.op.dot;
            let has_capacity = most > 0 && bytes < DELIVERED_BYTES;
            if has_capacity && self.buffer.len() > 0 && loaded.get(&dot.origin) < Some(&dot.counter) {
                let ops = std::iter::once(&*received.op).chain(self.buffer.following(dot));
                loaded.insert(dot.origin, dot.counter + preload_first(ops, states) as u64 - 1);
            }
            let before = if has_capacity { self.before_op(&received.op, &mut scans, states) } else { Ok(None) };
            most = most.saturating_sub(1);
            bytes += received.op.memory_bytes();
            match before {
                Ok(Some(before)) => {
                    let ReceivedOp { op, from, at } = received;
                    self.own.clock.observe(op.hlc, at.wall);
                    self.stage(op, before, OpSource::Peer(from), at, effects);
                    self.take_deliverable(dot, &mut ready);
                }
                Ok(None) => self.deferred.push(DeferredTask::Op(received), scans),
                Err(ApplyError::KeepsTooMuch { .. }) => self.deferred.record_oversized(dot),
                // Drop this op and the unblocked ops in `ready`. This node has not acknowledged them, so their senders send them
                // again.
                Err(ApplyError::Unreadable(error)) => return Err(error),
            }
            let Some(next) = ready.pop() else { return Ok(()) };
            scans = scans_for(&next.op.entries, Scans::new(), self.log.ancestry());
            received = next;
        }
    }

    /// Moves to `ready` the buffered ops that waited only for the op `dot`.
    fn take_deliverable(&mut self, dot: Dot, ready: &mut Vec<ReceivedOp>) {
        for waiting in self.buffer.take_blocked_on(dot) {
            match self.log.first_missing(&waiting.op) {
                None => ready.push(waiting),
                Some(missing) => self.buffer.put_back(waiting, missing),
            }
        }
    }

    /// Whether the replica needs an [`Input::Resume`](super::Input). Other inputs may come first.
    pub fn has_deferred_work(&self) -> bool {
        self.deferred.has_tasks() && !self.keeps_too_much()
    }

    /// Whether the staged ops hold too many bytes of [concurrent values](super::apply) in memory. Staging an op rewrites a whole
    /// record, so the values that the op does not replace stay in memory, too. Beyond the limit, the ops of peers wait for the next
    /// commit.
    fn keeps_too_much(&self) -> bool {
        self.log.kept_bytes() > self.options.max_kept_bytes
    }

    pub(super) fn resume(&mut self, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        let Some((task, mut scans)) = self.deferred.pop() else { return };
        match task {
            DeferredTask::Op(received) if self.log.is_read_only() || self.log.has_staged(received.op.dot) => {}
            // If a key can't be read, the op is dropped. This node has not acknowledged it, so its sender sends it again.
            DeferredTask::Op(received) => {
                drop(self.deliver_scanned(received, scans, self.options.scan_slice_records, states, effects))
            }
            DeferredTask::Write(request, write) => {
                match advance_scans(&mut scans, &self.keys.over(states), self.options.scan_limits()) {
                    Ok(true) => self.write(request, write, scans, states, effects),
                    Ok(false) => self.deferred.push(DeferredTask::Write(request, write), scans),
                    Err(error) => effects.push(Effect::Written { request, outcome: Err(error.into()) }),
                }
            }
        }
    }

    /// Makes the committed ops up to the position `through` visible, and answers the requests that wait for them.
    pub(super) fn apply_through(&mut self, through: u64, effects: &mut Vec<Effect>) {
        // At most two effects for each op. Without this, the vector would be copied each time it grows.
        effects.reserve(2 * self.log.pending_ops());
        let mut origins = BTreeSet::new();
        let mut own_keys = 0;
        while let Some(StagedOp { op, source, received, .. }) = self.log.apply_next(through) {
            origins.insert(op.dot.origin);
            if op.dot.counter == 1 {
                // This op is the first of an incarnation, and names the earlier incarnations of its node (its *parents*). A peer
                // whose version vector lists the new incarnation also has the parents, which this node could not tell before. So
                // decide again what to send to each peer.
                self.links.make_all_due();
            }
            let from = match source {
                OpSource::Client(request, replaces, results) => {
                    own_keys += op.entries.len();
                    // Compute the causal context for the response. Ops are applied in log order, so the applied version vector now
                    // includes this op and those before it in the log, but no later op.
                    let context = match replaces {
                        Replaces::Held => CausalContext::of_state(self.log.applied().vector.clone()),
                        Replaces::Seen(context) => context.after_write(op.dot, self.log.ancestry()),
                    };
                    let outcome = Ok(AcceptedWrite { dot: op.dot, context, replayed: false, results });
                    effects.push(Effect::Written { request, outcome });
                    None
                }
                OpSource::CleanUp => {
                    own_keys += op.entries.len();
                    None
                }
                OpSource::Peer(node) => Some(node),
            };
            let is_late = from.is_some() && self.is_late(&op);
            self.statistics.late_messages += if is_late { op.messages().len() as u64 } else { 0 };
            let concurrent_with =
                self.statistics.ordered_ops.record(self.now, &op, &self.log.applied().vector, self.log.ancestry());
            effects.push(Effect::Visible(Visible { op, from, received, is_late, concurrent_with }));
        }
        self.keys.record_durable(through);
        self.idempotency.answer_repeats(self.log.applied().position, effects);
        self.links.record_own_keys(own_keys);
        self.links.record_ops(&self.log);
        self.links.make_due_for(self.now.mono, &origins);
        self.answer_durable(effects);
    }

    /// Whether an op has pub/sub messages that are too old. Returns `false` if this node doubts its time because its peers' clocks
    /// disagree, so that the node delivers the messages.
    fn is_late(&self, op: &Op) -> bool {
        let Some(published) = op.publication.as_ref().and_then(|publication| publication.at) else { return false };
        self.undisputed_time().is_some_and(|now| now.0.saturating_sub(published.0) > self.options.max_message_age_ms)
    }

    /// Handles a failed commit. Its ops may or may not be on the disk, so the replica drops all staged ops and fails their
    /// requests.
    pub(super) fn persist_failed(&mut self, effects: &mut Vec<Effect>) {
        for staged in self.log.fail() {
            if let OpSource::Client(request, ..) = staged.source {
                effects.push(Effect::Written { request, outcome: Err(WriteError::OutcomeUnknown) });
            }
        }
        self.idempotency.fail_repeats(effects);
        for answer in std::mem::take(&mut self.answers) {
            effects.push(Effect::Pushed { request: answer.request, outcome: Err(Rejection::ReadOnly) });
        }
        self.keys.clear();
        self.tentative = None;
        self.buffer.clear();
        self.deferred.restart();
    }
}
