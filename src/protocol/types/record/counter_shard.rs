//! Numbers that several nodes add to: counters, fields of hashes, and scores.
//!
//! Each origin that added has one sibling, a [`CounterShard`]. Only that origin changes the part, so concurrent adds never conflict.
//! If it adds while another node deletes, its next part still includes what was deleted. So whatever replaces another
//! origin's part records that part's total in a [`Reset`], and readers subtract it:
//!
//! ```text
//! op   command          siblings after all ops so far              shown
//! b1   INCRBY n 100     b1: part 100                               100
//! a1   DEL n            a1: tombstone, reset (b1, 100)             nothing
//! b2   INCR n           a1: tombstone, reset (b1, 100)             101 - 100
//!      (unaware of a1)  b2: part 101, in the run of b1
//! ```

use std::sync::Arc;

use super::expiry::DAY_MS;
use super::number::{Number, Precision};
use super::packed_shards::PackedShards;
use crate::causality::{Dot, Hlc, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CounterShard {
    /// The counter of the op that began this part's *run*. The origin begins a new run after its part was removed.
    pub run: u64,
    /// The sum of what the origin added in this run. It is decimal once the origin has made or continued a float
    /// increment. A [score](crate::types::view::ScoreChange) keeps the bits of other numbers in this field and in `base`.
    pub total: Number,
    /// The base that the run's first op wrote, with that op's clock reading. An op writes one sibling for a key, so the
    /// part carries the base. It counts until a reset undoes any of the run. It is decimal if `total` is.
    pub base: Option<(Hlc, Number)>,
    /// The string that was the base when the part was written. HTTP shows the two as one value.
    pub continues: Option<Dot>,
    /// Whether the op that wrote the part had a float increment. `total` is decimal then.
    pub is_float: bool,
    /// The packed parts, if this part stands for several. No op has such a part.
    pub packed_shards: Option<Arc<PackedShards>>,
}

impl CounterShard {
    /// Returns the part with which the op with this counter begins a run, before it adds.
    pub fn empty(run: u64) -> Self {
        Self { run, total: Number::ZERO, base: None, continues: None, is_float: false, packed_shards: None }
    }

    /// Returns the part after an op that adds `amount`.
    pub fn plus(self, amount: Number) -> Self {
        let total = self.total + amount;
        Self { total, is_float: amount.precision() == Precision::Decimal, ..self }.widened(total.precision())
    }

    /// Returns the same part with at least this precision.
    pub(crate) fn widened(self, precision: Precision) -> Self {
        let base = self.base.map(|(hlc, base)| (hlc, base.widened(precision)));
        Self { total: self.total.widened(precision), base, ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reset {
    /// The part that was replaced.
    pub shard: Dot,
    /// See [`CounterShard::run`].
    pub run: u64,
    pub total: Number,
    /// When the part was replaced.
    pub at: WallMs,
}

impl Reset {
    /// How long a reset is kept after its part has gone, unless it is [spent](crate::types::StableOps) earlier. After a longer
    /// partition, the increments that the reset had undone may return.
    pub(super) const TTL_MS: u64 = 7 * DAY_MS;

    /// Whether the reset undoes some of the part that the op `dot` wrote.
    pub(crate) fn concerns(&self, dot: Dot, shard: &CounterShard) -> bool {
        self.shard.origin == dot.origin && self.run == shard.run
    }

    /// Returns when the reset may be dropped, unless its part is there.
    pub(crate) fn kept_until(&self) -> WallMs {
        self.at.plus(Self::TTL_MS)
    }
}
