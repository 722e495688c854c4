//! A client's write: which siblings it replaces, and the op that it becomes.

use std::sync::Arc;

use super::deferred::{DeferredTask, Scans};
use super::effect::{Effect, Replaces, RequestId, Write, WriteResults};
use super::idempotency::request_hash;
use super::log::OpSource;
use super::op::{Op, Publication, RequestRecord};
use super::preparation::{Preparation, PreparedWrite};
use super::{KeyStates, Replica, protocol};
use crate::types::Message;

impl Replica {
    /// Stages, defers or rejects a client's write. `scans` holds the progress that the [scans](super::delete_scan) for its bulk
    /// deletes have made while the write was deferred.
    pub(super) fn write(
        &mut self,
        request: RequestId,
        mut write: Write,
        mut scans: Scans,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        if self.idempotency.repeat(self.now, request, &write, &self.log, effects) {
            return;
        }
        // Only a write with a causal context may be deferred. Any other write may have been computed from the current state, and
        // would be wrong after further ops.
        let may_wait = matches!(write.replaces, Replaces::Seen(_));
        let changes =
            if may_wait || write.once.is_some() { write.entries.clone() } else { std::mem::take(&mut write.entries) };
        let preparation =
            Preparation { replica: self, log: &self.log, own: &self.own, keys: &self.keys, base: None, states };
        match preparation.prepare(changes, &write, &mut scans) {
            Ok(Some(prepared)) => self.accept(Some(request), write, prepared, effects),
            Ok(None) => self.deferred.push(DeferredTask::Write(request, write), scans),
            Err(error) => effects.push(Effect::Written { request, outcome: Err(error) }),
        }
    }

    /// Makes the op and stages it. If `write` has an idempotency key, the caller must leave the changes in `write.entries`, because
    /// the op may store their hash. `request` is `None` for the clean-up of a cache, for which no client waits.
    pub(super) fn accept(
        &mut self,
        request: Option<RequestId>,
        write: Write,
        prepared: PreparedWrite,
        effects: &mut Vec<Effect>,
    ) {
        let Write { entries: changes, replaces, trace, once, messages, is_ordered, may_skip_sync, .. } = write;
        let PreparedWrite { entries, before, notes, sums, reaped_keys } = prepared;
        for (key, _) in notes.into_iter().filter(|(_, notes)| notes.lacks_resets) {
            effects.push(Effect::ResetsLeftOut { key });
        }
        self.statistics.expired_keys += reaped_keys;
        let (dot, parents) = self.own.next_dot(&self.log, &mut self.random);
        if is_ordered {
            debug_assert!(once.is_none(), "an ordered write has no idempotency key");
            self.own.depend_on_all(&self.log);
        }
        let deps = self.own.take_deps(&self.log);
        let hlc = self.own.clock.tick(self.now.wall);
        let idempotency_key = once.map(|once| once.key);
        let results = WriteResults::of(&entries, &sums);
        let is_recorded = idempotency_key.is_some() && protocol::needs_request_record(&entries);
        let record = is_recorded.then(|| Box::new(RequestRecord { hash: request_hash(&changes), sums }));
        let publication = self.publication(messages);
        let op = Arc::new(Op {
            dot,
            parents,
            deps,
            hlc,
            entries,
            trace,
            idempotency_key,
            request: record,
            publication,
            is_ordered,
            shared_encoding: None,
        });
        let source = request.map_or(OpSource::CleanUp, |request| OpSource::Client(request, replaces, results));
        self.stage(op, before, source, self.now, effects);
        if !may_skip_sync {
            self.log.require_sync();
        }
    }

    pub(super) fn publication(&self, messages: Vec<Message>) -> Option<Box<Publication>> {
        (!messages.is_empty()).then(|| Box::new(Publication { at: self.undisputed_time(), messages }))
    }
}
