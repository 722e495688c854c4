//! The value of a counter or a field: a *base*, plus its counter shards, minus what resets have undone. The base is the newest
//! number that was written as a string.
//!
//! The precision of the shards (integer or decimal) decides which strings count as numbers:
//!
//! ```text
//! siblings, the newest last                         shown
//! a1: "10", b1: whole shard 1                       11
//! a1: "10.5", b1: whole shard 1                     1, as beside any other text
//! a1: "10.5", b1: whole shard 1, c1: decimal 0.25   11.75
//! ```

use super::legacy;
use crate::causality::{Dot, Hlc};
use crate::types::record::{CompactBytes, CounterShard, Number, Precision, Reset, Sibling, Siblings};

#[derive(Clone, Copy)]
pub(super) struct WrittenNumber {
    pub(super) hlc: Hlc,
    /// The dot of the sibling that holds the number; `None` if no sibling does.
    pub(super) dot: Option<Dot>,
    pub(super) number: Number,
}

pub(super) fn newer(one: Option<WrittenNumber>, other: Option<WrittenNumber>) -> Option<WrittenNumber> {
    one.into_iter().chain(other).max_by_key(|written| (written.hlc, written.dot))
}

/// Returns the greatest precision of the counter shards among some siblings.
pub(crate) fn precision_of<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Precision {
    let shards = siblings.filter_map(|sibling| sibling.value.shard());
    shards.map(|shard| shard.total.precision()).fold(Precision::Whole, Precision::max)
}

/// The resets of a record, sorted by origin for binary search. A record has a counter shard for each process that has added, so a
/// scan of the record for each shard would take quadratic time.
pub(super) struct RecordResets<'a>(Vec<&'a Reset>);

impl<'a> RecordResets<'a> {
    pub(super) fn of(record: &'a Siblings) -> Self {
        let mut resets = Vec::from_iter(record.resets());
        resets.sort_by_key(|reset| reset.shard.origin);
        Self(resets)
    }

    /// Returns how much of a counter shard's total was deleted, according to the resets; `None` if no reset applies to the shard's
    /// [run](CounterShard::run), the series of increments that its total sums up. If several apply, uses the reset that recorded
    /// the newest version of the shard.
    pub(super) fn undone(&self, dot: Dot, shard: &CounterShard) -> Option<Number> {
        let first = self.0.partition_point(|reset| reset.shard.origin < dot.origin);
        let of_origin = self.0[first..].iter().take_while(|reset| reset.shard.origin == dot.origin);
        Some(of_origin.filter(|reset| reset.concerns(dot, shard)).max_by_key(|reset| reset.shard.counter)?.total)
    }

    /// Returns the number that an op set before it incremented the counter, as in `SET k 5` and `INCR k`. The op's counter shard
    /// [carries](CounterShard::base) that number. Returns `None` if it carries none, or if a reset has undone the number.
    pub(super) fn carried_base(&self, sibling: &Sibling) -> Option<WrittenNumber> {
        let shard = sibling.value.shard()?;
        let (hlc, number) = shard.base?;
        let base = WrittenNumber { hlc, dot: Some(sibling.dot.origin.dot(shard.run)), number };
        self.undone(sibling.dot, shard).is_none().then_some(base)
    }
}

/// Returns the base plus the sum of the counter shards among the siblings `members`. The base is the newest written number: either
/// `base`, or one that a sibling in `members` holds.
pub(super) fn sum<'a>(
    record: &Siblings,
    members: impl Iterator<Item = &'a Sibling> + Clone,
    mut base: Option<WrittenNumber>,
) -> Number {
    let precision = precision_of(members.clone());
    let resets = RecordResets::of(record);
    let mut sum = Number::ZERO;
    for member in members {
        if let Some(shard) = member.value.shard() {
            sum = sum + shard.total - resets.undone(member.dot, shard).unwrap_or(Number::ZERO);
            base = newer(base, resets.carried_base(member));
        } else if let Some(number) = member.value.base(precision) {
            base = newer(base, Some(WrittenNumber { hlc: member.hlc, dot: Some(member.dot), number }));
        } else if let Some(total) = legacy::old_shard(&member.value) {
            sum = sum + Number::Whole(total);
        }
    }
    sum + base.map_or(Number::ZERO, |base| base.number)
}

/// Computes the value of an element from those of its siblings that readers see (`shown`); not for sorted sets. The newest sibling
/// wins. If it is a number, the result includes all increments. `base` is an older number that is not in the record.
pub(super) fn element_value<'a>(
    record: &Siblings,
    shown: impl Iterator<Item = &'a Sibling> + Clone,
    base: Option<WrittenNumber>,
) -> Option<CompactBytes> {
    let newest = &shown.clone().max_by_key(|sibling| sibling.age())?.value;
    let has_shards = shown.clone().any(|sibling| sibling.value.is_shard());
    if has_shards && (newest.is_shard() || newest.base(precision_of(shown.clone())).is_some()) {
        return Some(sum(record, shown, base).to_string().as_bytes().into());
    }
    Some(newest.string().map(|string| string.clone().into_bytes().into()).unwrap_or_default())
}
