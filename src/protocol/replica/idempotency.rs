//! The idempotency cache. If a client repeats a write with the same idempotency key, the replica answers with the op of
//! the first request and writes nothing.
//!
//! The cache holds the ops of this node's log that arrived in the last [`IDEMPOTENCY_TTL_MS`], at most [`MAX_KEYS`]; the oldest are
//! evicted first. An op travels with its key, so every node that has the op recognizes a repeated request. If two nodes accept the
//! same key before they have each other's op, there are two ops. On each node, the one that arrived first counts.
//!
//! A repeated request is answered when the op is durable. If the op's commit fails, the outcome of the repeated request is unknown,
//! too. The cache must not affect how ops are ordered or delivered: a peer's op is accepted whatever its key.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::effect::{AcceptedWrite, Effect, MonoMs, Now, RequestId, Write, WriteError, WriteResults};
use super::log::LogState;
use super::op::Op;
use crate::causality::{Dot, Hlc};
use crate::types::{Change, ExpiryChange, Key, Ttl};

/// How long the cache keeps an op. The time counts from the op's arrival, or after a restart from the op's timestamp.
pub const IDEMPOTENCY_TTL_MS: u64 = 10 * 60 * 1_000;

/// The maximum number of ops in the cache. Each takes about [`ENTRY_BYTES`]; an op with many results counts as several.
const MAX_KEYS: usize = 100_000;
const ENTRY_BYTES: usize = 250;

/// The memory for one item of a write's results (a counter's sum, or a key that was missing), without the text of the key.
const RESULT_BYTES: usize = 48;

/// The longest idempotency key. An op with a longer one is not cached.
pub const MAX_IDEMPOTENCY_KEY_BYTES: usize = 64;

/// The newest ops of a log that have an idempotency key, at most as many as the cache holds. At its start, a node fills the cache
/// from them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyedOps {
    ops: VecDeque<(Arc<str>, Hlc, IdempotencyEntry)>,
    weight: usize,
}

impl KeyedOps {
    /// Adds the next op of the log, if it has an idempotency key.
    pub fn record(&mut self, position: u64, op: &Op) {
        let Some(key) = key_of(op) else { return };
        let cached = IdempotencyEntry::of(position, op);
        self.weight += cached.weight();
        while self.weight > MAX_KEYS
            && let Some((_, _, oldest)) = self.ops.pop_front()
        {
            self.weight -= oldest.weight();
        }
        self.ops.push_back((key.clone(), op.hlc, cached));
    }
}

/// A cached op.
#[derive(Clone, Debug, PartialEq, Eq)]
struct IdempotencyEntry {
    dot: Dot,
    position: u64,
    hash: u128,
    results: Option<Arc<WriteResults>>,
}

impl IdempotencyEntry {
    fn of(position: u64, op: &Op) -> Self {
        let (hash, results) = match &op.request {
            Some(request) => (request.hash, WriteResults::of(&op.entries, &request.sums)),
            None => {
                let hashes = op.entries.iter().map(|entry| change_hash(&entry.key, &entry.value.clone().into()));
                (hashes.fold(0, u128::wrapping_add), None)
            }
        };
        Self { dot: op.dot, position, hash, results }
    }

    /// Returns how much the entry counts against [`MAX_KEYS`]: 1, or more if it stores many results for the response, such as the
    /// sums of counters.
    fn weight(&self) -> usize {
        let Some(results) = &self.results else { return 1 };
        let keys = results.sums.iter().map(|(key, _)| key).chain(&results.missing);
        1 + keys.map(|key| RESULT_BYTES + key.len()).sum::<usize>() / ENTRY_BYTES
    }
}

/// The cached ops, and the repeated requests that wait until the op of the original request is durable.
#[derive(Debug)]
pub(super) struct IdempotencyCache {
    entries: BTreeMap<Arc<str>, IdempotencyEntry>,
    weight: usize,
    /// When each idempotency key expires, in order of arrival.
    order: VecDeque<(MonoMs, Arc<str>)>,
    /// The ops that were read from the log at the start. They enter the cache at its first use, because only then is the time
    /// known.
    earlier: KeyedOps,
    waiting: Vec<WaitingRepeat>,
}

/// A repeated request whose op is not durable yet.
#[derive(Debug)]
struct WaitingRepeat {
    position: u64,
    request: RequestId,
    outcome: Result<AcceptedWrite, WriteError>,
}

impl IdempotencyCache {
    pub(super) fn new(earlier: KeyedOps) -> Self {
        Self { entries: BTreeMap::new(), weight: 0, order: VecDeque::new(), earlier, waiting: Vec::new() }
    }

    /// Adds an op that was just staged, if it has an idempotency key.
    pub(super) fn record(&mut self, now: Now, position: u64, op: &Op) {
        let Some(key) = key_of(op) else { return };
        self.forget_old(now);
        self.remember(
            key.clone(),
            MonoMs(now.mono.0.saturating_add(IDEMPOTENCY_TTL_MS)),
            IdempotencyEntry::of(position, op),
        );
    }

    fn find(&mut self, now: Now, key: &str) -> Option<IdempotencyEntry> {
        self.forget_old(now);
        self.entries.get(key).cloned()
    }

    fn remember(&mut self, key: Arc<str>, until: MonoMs, cached: IdempotencyEntry) {
        if self.entries.contains_key(&key) {
            return;
        }
        self.weight += cached.weight();
        while self.weight > MAX_KEYS && !self.order.is_empty() {
            self.forget_first();
        }
        self.entries.insert(key.clone(), cached);
        // Keep `order` sorted by expiry. An expiry that comes from another node's clock may be slightly earlier than the previous
        // one.
        let until = self.order.back().map_or(until, |(last, _)| until.max(*last));
        self.order.push_back((until, key));
    }

    fn forget_old(&mut self, now: Now) {
        for (key, hlc, cached) in std::mem::take(&mut self.earlier).ops {
            let age = now.wall.0.saturating_sub(hlc.wall().0);
            if age < IDEMPOTENCY_TTL_MS {
                self.remember(key, MonoMs(now.mono.0.saturating_add(IDEMPOTENCY_TTL_MS - age)), cached);
            }
        }
        while self.order.front().is_some_and(|(until, _)| *until <= now.mono) {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some((_, key)) = self.order.pop_front() {
            self.weight -= self.entries.remove(&key).map_or(0, |cached| cached.weight());
        }
    }

    /// Answers a write whose idempotency key is in the cache, as soon as the op of the original request is durable. Returns whether
    /// the key is in the cache.
    pub(super) fn repeat(
        &mut self,
        now: Now,
        request: RequestId,
        write: &Write,
        log: &LogState,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(once) = &write.once else { return false };
        let Some(IdempotencyEntry { dot, position, hash, results }) = self.find(now, &once.key) else {
            return false;
        };
        let outcome = if request_hash(&write.entries) == hash {
            // Don't return the node's whole version vector: it may include writes of others that this client never saw.
            let context = once.context.clone().after_write(dot, log.ancestry());
            Ok(AcceptedWrite { dot, context, replayed: true, results })
        } else {
            Err(WriteError::KeyReused { dot })
        };
        if position <= log.applied().position {
            effects.push(Effect::Written { request, outcome });
        } else {
            self.waiting.push(WaitingRepeat { position, request, outcome });
            if log.is_read_only() {
                self.fail_repeats(effects);
            }
        }
        true
    }

    /// Answers the repeated requests whose ops are durable now.
    pub(super) fn answer_repeats(&mut self, durable: u64, effects: &mut Vec<Effect>) {
        let ready = self.waiting.extract_if(.., |waiting| waiting.position <= durable);
        effects.extend(ready.map(|WaitingRepeat { request, outcome, .. }| Effect::Written { request, outcome }));
    }

    /// Answers all waiting requests: the outcome of their ops is unknown.
    pub(super) fn fail_repeats(&mut self, effects: &mut Vec<Effect>) {
        for WaitingRepeat { request, outcome, .. } in std::mem::take(&mut self.waiting) {
            let outcome = outcome.and(Err(WriteError::OutcomeUnknown));
            effects.push(Effect::Written { request, outcome });
        }
    }
}

fn key_of(op: &Op) -> Option<&Arc<str>> {
    op.idempotency_key.as_ref().filter(|key| key.len() <= MAX_IDEMPOTENCY_KEY_BYTES)
}

/// Hashes the keys and changes of a write regardless of their order, because the members of a JSON object have no order. No key
/// appears twice, so the sum of the hashes of all changes is enough. Two different writes collide with a probability of 2⁻¹²⁸. A
/// client that provokes a collision deceives only itself.
pub(super) fn request_hash(changes: &[(Key, Change)]) -> u128 {
    changes.iter().map(|(key, change)| change_hash(key, change)).fold(0, u128::wrapping_add)
}

/// Hashes one key and its change. Ops store the result, so the hash function must stay the same in later releases.
fn change_hash(key: &str, change: &Change) -> u128 {
    let (kind, amount, ttl) = match change {
        // All these kinds of change get the same hash. That is safe, because `Delete` is the only one that can come with an
        // idempotency key. The others come from transactions or from the node itself.
        Change::Delete
        | Change::Restart(..)
        | Change::HyperLogLog(_)
        | Change::Elements(..)
        | Change::ReapExpired(_)
        | Change::ReapSpent(_)
        | Change::Caused(..)
        | Change::Invalidating(..)
        | Change::OfSession(..) => (0, 0, None),
        Change::Set(_, ExpiryChange::Set(ttl)) => (1, 0, Some(*ttl)),
        Change::Touch(ttl) => (2, 0, Some(*ttl)),
        Change::Add(add) => (3, add.amount.truncated() as i64, add.ttl),
        Change::Set(_, ExpiryChange::Keep(expiry)) => (4, expiry.at.0.cast_signed(), None),
    };
    let ttl_ms = match ttl {
        None => 0,
        Some(Ttl::Millis(ttl_ms)) => ttl_ms,
        Some(Ttl::Unlimited) => u64::MAX,
    };
    let mut hasher = Xxh3::new();
    hasher.update([kind, amount.cast_unsigned(), ttl_ms, key.len() as u64].map(u64::to_le_bytes).as_flattened());
    hasher.update(key.as_bytes());
    if let Some(value) = change.value() {
        hasher.update(&value.bytes());
    }
    hasher.digest128()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Incarnation, NodeId, Origin, WallMs};
    use crate::types::Entry;

    const START: Now = Now { mono: MonoMs(1_000), wall: WallMs(50_000_000) };

    fn later(ms: u64) -> Now {
        Now { mono: MonoMs(START.mono.0 + ms), wall: WallMs(START.wall.0 + ms) }
    }

    fn op(key: &str, counter: u64, wall: WallMs) -> Op {
        let entries = vec![Entry::new("k".into(), Some("v".into()), vec![])];
        let dot = Origin::new(NodeId(0), Incarnation(7)).dot(counter);
        Op { idempotency_key: Some(key.into()), ..Op::new(dot, Hlc::at(wall), entries) }
    }

    fn found(idempotency: &mut IdempotencyCache, now: Now, key: &str) -> Option<u64> {
        idempotency.find(now, key).map(|cached| cached.dot.counter)
    }

    #[test]
    fn the_oldest_keys_free_capacity() {
        let mut idempotency = IdempotencyCache::new(KeyedOps::default());
        let mut earlier = KeyedOps::default();
        let count = MAX_KEYS as u64 + 2;
        for counter in 1..=count {
            let op = op(&counter.to_string(), counter, START.wall);
            idempotency.record(START, counter, &op);
            earlier.record(counter, &op);
        }
        for mut idempotency in [idempotency, IdempotencyCache::new(earlier)] {
            for (counter, cached) in [(1, false), (2, false), (3, true), (count, true)] {
                assert_eq!(found(&mut idempotency, START, &counter.to_string()).is_some(), cached, "{counter}");
            }
            assert_eq!((idempotency.entries.len(), idempotency.order.len()), (MAX_KEYS, MAX_KEYS));
        }
    }

    #[test]
    fn keys_are_evicted_in_arrival_order() {
        let mut idempotency = IdempotencyCache::new(KeyedOps::default());
        idempotency.record(START, 1, &op("a", 1, START.wall));
        idempotency.record(later(5), 2, &op("b", 2, START.wall));
        // The first op with a key counts, and a later one does not extend its time.
        idempotency.record(later(7), 3, &op("a", 3, START.wall));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS - 1), "a"), Some(1));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS), "a"), None);
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS + 4), "b"), Some(2));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS + 5), "b"), None);
        idempotency.record(later(IDEMPOTENCY_TTL_MS + 6), 4, &op("a", 4, START.wall));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS + 7), "a"), Some(4));
    }

    #[test]
    fn recovered_entries_age_by_op_timestamp() {
        let mut earlier = KeyedOps::default();
        let ago = |ms: u64| WallMs(START.wall.0 - ms);
        earlier.record(1, &op("too old", 1, ago(IDEMPOTENCY_TTL_MS)));
        earlier.record(2, &op("a", 2, ago(IDEMPOTENCY_TTL_MS - 10)));
        earlier.record(3, &op("of a fast clock", 3, later(60_000).wall));
        earlier.record(4, &op("behind it", 4, ago(IDEMPOTENCY_TTL_MS - 20)));
        let mut idempotency = IdempotencyCache::new(earlier.clone());
        assert_eq!(found(&mut idempotency, START, "too old"), None);
        assert_eq!(found(&mut idempotency, later(9), "a"), Some(2));
        assert_eq!(found(&mut idempotency, later(10), "a"), None);
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS - 1), "of a fast clock"), Some(3));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS - 1), "behind it"), Some(4));
        assert_eq!(found(&mut idempotency, later(IDEMPOTENCY_TTL_MS), "behind it"), None);

        // If the logged op's key had expired at the start, the next op with that key counts.
        let mut idempotency = IdempotencyCache::new(earlier);
        idempotency.record(START, 5, &op("too old", 5, START.wall));
        idempotency.record(START, 6, &op("a", 6, START.wall));
        assert_eq!(found(&mut idempotency, START, "too old"), Some(5));
        assert_eq!(found(&mut idempotency, START, "a"), Some(2));
    }

    #[test]
    fn oversized_idempotency_key_is_not_cached() {
        let longest = "k".repeat(MAX_IDEMPOTENCY_KEY_BYTES);
        let longer = "k".repeat(MAX_IDEMPOTENCY_KEY_BYTES + 1);
        let mut idempotency = IdempotencyCache::new(KeyedOps::default());
        idempotency.record(START, 1, &op(&longer, 1, START.wall));
        idempotency.record(START, 2, &op(&longest, 2, START.wall));
        assert_eq!(found(&mut idempotency, START, &longer), None);
        assert_eq!(found(&mut idempotency, START, &longest), Some(2));
    }

    #[test]
    fn change_hash_covers_kind_amount_and_ttl() {
        let ttls = [Ttl::Unlimited, Ttl::Millis(1), Ttl::Millis(2)];
        let add = |amount, ttl| Change::Add(crate::types::Add::new(amount, ttl));
        let with_ttl =
            ttls.map(|ttl| [Change::Set("1".into(), ExpiryChange::Set(ttl)), Change::Touch(ttl), add(1, Some(ttl))]);
        let all = [with_ttl.as_flattened(), &[add(1, None), add(-1, None), Change::Delete]].concat();
        let hashes: BTreeMap<_, _> = all.iter().map(|change| (change_hash("k", change), change)).collect();
        assert_eq!(hashes.len(), all.len());
    }

    #[test]
    fn request_hash_covers_all_entries_in_any_order() {
        let of = |entries: &[(&str, Option<&str>)]| {
            let entries: Vec<(Key, Change)> =
                entries.iter().map(|(key, value)| ((*key).into(), value.map(Into::into).into())).collect();
            request_hash(&entries)
        };
        let all: [&[(&str, Option<&str>)]; 9] = [
            &[("a", Some("b"))],
            &[("a", Some(""))],
            &[("a", None)],
            &[("ab", Some(""))],
            &[("", Some("ab"))],
            &[("a", Some("1")), ("b", Some("2"))],
            &[("a", Some("2")), ("b", Some("1"))],
            &[("a", Some("1")), ("b", None)],
            &[("a", Some("1")), ("b", Some("2")), ("c", None)],
        ];
        for (place, one) in all.iter().enumerate() {
            let reversed: Vec<_> = one.iter().rev().copied().collect();
            assert_eq!(of(one), of(&reversed), "{one:?}");
            for other in &all[place + 1..] {
                assert_ne!(of(one), of(other), "{one:?}, {other:?}");
            }
        }
    }
}
