//! Describes the next op before it is staged: its dot and its time. From these, a write derives the expiries, counter shards and
//! resets of its new siblings.

use std::borrow::Cow;
use std::cmp::Reverse;

use super::change::{ExpiryChange, Restart};
use crate::causality::{Dot, Hlc, Origin, WallMs};
use crate::types::record::{CounterShard, Entry, Expiry, Key, Reset, Sibling, Siblings, Ttl, Value};
use crate::types::view::precision_of;

/// The siblings that a write replaces in one record, and the resets that the write's new sibling must hold.
#[derive(Default)]
pub(crate) struct Replacement {
    pub(crate) dots: Vec<Dot>,
    pub(crate) resets: Vec<Reset>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct NextOp {
    /// The origin of the op's dot; `None` if the op is the first of a new incarnation.
    pub(crate) origin: Option<Origin>,
    /// The counter of the op's dot.
    pub(crate) counter: u64,
    pub(crate) hlc: Hlc,
    /// The current time, by the clock that the cluster's members agree on (cluster time).
    pub(crate) now: WallMs,
    /// The op drops the resets whose retention time (one week) ended before this time. It lags behind `now` while this node may
    /// still lack increments from peers, because such an increment may need an old reset.
    pub(crate) resets_end: WallMs,
}

impl NextOp {
    /// Returns a new expiry that takes precedence over `replaced` when the two are merged, even if the writer of `replaced` had a
    /// clock that was ahead.
    pub(crate) fn expiry(self, ttl: Ttl, replaced: Expiry) -> Expiry {
        let stamp = self.hlc.max(Hlc(replaced.stamp.0.saturating_add(1)));
        Expiry::new(stamp, self.now, ttl)
    }

    /// Returns the expiry for a write that replaces the key's whole value. The old expiry goes away with the old value, so the new
    /// one needs no later timestamp than the old one.
    pub(crate) fn expiry_of(self, expiry: ExpiryChange) -> Expiry {
        match expiry {
            ExpiryChange::Set(Ttl::Unlimited) => Expiry::UNSET,
            ExpiryChange::Set(ttl) => self.expiry(ttl, Expiry::UNSET),
            ExpiryChange::Keep(expiry) => expiry,
        }
    }

    pub(crate) fn is_own(self, dot: Dot) -> bool {
        Some(dot.origin) == self.origin
    }

    /// Returns an [`Entry`] that writes `value`. Its list of replaced siblings is still empty, and is filled later from the
    /// client's causal context.
    pub(crate) fn set(self, key: Key, value: Value, expiry: ExpiryChange) -> Entry {
        Entry { expiry: self.expiry_of(expiry), ..Entry::new(key, Some(value), Vec::new()) }
    }

    /// Returns the record, with its packed counter shards unpacked if the shard of this op's origin may be among them. An origin has
    /// at most one counter shard in a record.
    pub(super) fn with_own_shard(self, record: &Siblings) -> Cow<'_, Siblings> {
        let is_loose = record.iter().any(|sibling| self.is_own_shard(sibling) && sibling.packed_shards().is_none());
        if is_loose { Cow::Borrowed(record) } else { record.unpacked() }
    }

    /// Returns the counter shard to which this op adds: that of the op's origin among the siblings that readers see (`shown`), or
    /// else a new one.
    ///
    /// If any of those shards is decimal (has float increments), the result is decimal, too. The reason: readers add increments to a
    /// string such as `10.5` only while some shard is decimal, and a concurrent delete may remove the other shards.
    pub(crate) fn own_shard<'a>(self, shown: impl Iterator<Item = &'a Sibling> + Clone) -> CounterShard {
        let own = shown.clone().filter(|sibling| self.is_own(sibling.dot)).find_map(|own| own.value.shard());
        own.cloned().unwrap_or(CounterShard::empty(self.counter)).widened(precision_of(shown))
    }

    pub(crate) fn restarted_shard(self, Restart { base, amount }: Restart) -> Value {
        let base = base.map(|number| (self.hlc, number));
        Value::CounterShard(CounterShard { base, ..CounterShard::empty(self.counter) }.plus(amount).into())
    }

    /// Whether the sibling is a counter shard of exactly this origin. An incarnation never takes over the shard of an earlier one:
    /// a process that runs on a copy of the disk could take it over, too, and its total would then count twice.
    pub(crate) fn is_own_shard(self, sibling: &Sibling) -> bool {
        self.is_own(sibling.dot) && sibling.value.shard().is_some()
    }

    /// Replaces siblings for a client's write, and adds resets that undo the counter shards among them.
    pub(super) fn replace(self, record: &Siblings, is_replaced: impl Fn(&Sibling) -> bool) -> Replacement {
        self.replace_undoing(record, &is_replaced, &is_replaced)
    }

    pub(super) fn replace_all(self, record: &Siblings) -> Replacement {
        self.replace(record, |_| true)
    }

    /// Like [`replace`](Self::replace), but adds no resets for counter shards. If a shard's origin concurrently adds to it, the
    /// shard returns with its whole total.
    pub(super) fn discard(self, record: &Siblings, is_garbage: impl Fn(&Sibling) -> bool) -> Replacement {
        self.replace_undoing(record, is_garbage, |_| false)
    }

    /// Returns the dots and the resets with which a write replaces the siblings that `is_replaced` accepts. Each counter shard among
    /// them that `is_undone` also accepts gets a reset, which cancels the shard's increments so far. The result also carries over
    /// the resets of the replaced siblings, and keeps only the newest reset for each origin.
    ///
    /// If several shards are packed into one sibling, each predicate must give the same answer for all of them.
    pub(super) fn replace_undoing(
        self,
        record: &Siblings,
        is_replaced: impl Fn(&Sibling) -> bool,
        is_undone: impl Fn(&Sibling) -> bool,
    ) -> Replacement {
        let Replacement { mut dots, mut resets } = Replacement::default();
        for replaced in record.iter().filter(|sibling| is_replaced(sibling)) {
            // Reserve exactly: most records have one sibling, and a large write has one such vector for each element.
            dots.reserve_exact(record.unpacked_len() - dots.len());
            for reset in &replaced.meta().resets {
                if self.resets_end < reset.kept_until() || record.has_shard_of(reset) {
                    resets.push(*reset);
                }
            }
            for sibling in &*replaced.unpacked() {
                dots.push(sibling.dot);
                // This origin's own counter shard needs no reset: only this origin adds to it, so no concurrent increment can bring
                // it back.
                let Some(shard) = sibling.value.shard().filter(|_| !self.is_own(sibling.dot)) else { continue };
                if is_undone(replaced) {
                    resets.push(Reset { shard: sibling.dot, run: shard.run, total: shard.total, at: self.now });
                } else {
                    // This op removes the counter shard without a new reset. A concurrent increment at the shard's origin can bring
                    // the shard back, and its existing resets must then still apply. So copy them into this op: the older
                    // tombstones that hold them may be reaped as soon as all members have those tombstones.
                    resets.extend(record.resets().filter(|reset| reset.concerns(sibling.dot, shard)));
                }
            }
        }
        resets.sort_by_key(|reset| (reset.shard.origin, Reverse((reset.shard.counter, reset.at))));
        resets.dedup_by_key(|reset| reset.shard.origin);
        Replacement { dots, resets }
    }
}
