//! Numbers that several nodes add to: counters, fields of hashes, and scores.
//!
//! Each origin that has added to a number has one sibling, a [`CounterShard`]. Only that origin changes the shard, so concurrent
//! increments never conflict. If the origin increments while another node deletes, its next shard still includes the deleted
//! amount. So a write that replaces another origin's shard records that shard's total in a [`Reset`], and readers subtract it.
//! In this example, a1 is an op of node a, and b1 and b2 are ops of node b:
//!
//! ```text
//! op   command          siblings after all ops so far              shown
//! b1   INCRBY n 100     b1: shard 100                              100
//! a1   DEL n            a1: tombstone, reset (b1, 100)             nothing
//! b2   INCR n           a1: tombstone, reset (b1, 100)             101 - 100
//!      (unaware of a1)  b2: shard 101, which includes b1's 100
//! ```

use std::sync::Arc;

use super::expiry::DAY_MS;
use super::number::{Number, Precision};
use super::packed_shards::PackedShards;
use crate::causality::{Dot, Hlc, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CounterShard {
    /// Identifies the shard's *run*: the series of increments that `total` sums up. It is the counter in the dot of the run's first
    /// op. An origin begins a new run after its shard was deleted or reaped.
    pub run: u64,
    /// The sum of what the origin added in this [run](Self::run). It is decimal once the origin has made a float increment, or has
    /// incremented the result of one. The shard of a sorted set's [score](crate::types::view::ScoreChange) uses this field and
    /// `base` differently: it stores the bits of floating-point numbers in them.
    pub total: Number,
    /// The start value of the counter, with the clock reading of the op that set it. It is present if the first op of the
    /// [run](Self::run) both set and incremented the counter, as a transaction with `SET n 5` and `INCR n` does. An op writes only
    /// one sibling for a key, so the shard has to carry the 5, too. Readers add the start value to the sum, unless a reset has
    /// undone an increment of the run. It is decimal if `total` is.
    pub base: Option<(Hlc, Number)>,
    /// If the counter began as a string, as with `SET n 5` and then `INCR n`: the dot of that string, as of this shard's write. HTTP
    /// shows that string and the shard as one value.
    pub continues: Option<Dot>,
    /// Whether the op that wrote the shard had a float increment. `total` is decimal then.
    pub is_float: bool,
    /// The packed shards, if this shard represents several. Only stores have such shards; ops never do.
    pub packed_shards: Option<Arc<PackedShards>>,
}

impl CounterShard {
    /// Returns a shard with the total 0 that begins a new [run](Self::run), a series of increments by one origin. `run` is the
    /// counter in the dot of the op that begins it.
    pub fn empty(run: u64) -> Self {
        Self { run, total: Number::ZERO, base: None, continues: None, is_float: false, packed_shards: None }
    }

    /// Returns the shard after an op that adds `amount`.
    pub fn plus(self, amount: Number) -> Self {
        let total = self.total + amount;
        Self { total, is_float: amount.precision() == Precision::Decimal, ..self }.widened(total.precision())
    }

    /// Returns the shard with its numbers converted to decimals if `precision` is decimal. A decimal stays a decimal.
    pub(crate) fn widened(self, precision: Precision) -> Self {
        let base = self.base.map(|(hlc, base)| (hlc, base.widened(precision)));
        Self { total: self.total.widened(precision), base, ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reset {
    /// The dot of the counter shard that was replaced.
    pub shard: Dot,
    /// See [`CounterShard::run`].
    pub run: u64,
    pub total: Number,
    /// When the shard was replaced.
    pub at: WallMs,
}

impl Reset {
    /// How long a reset is kept after its counter shard was replaced, unless the node [finds](crate::types::StableOps) earlier that
    /// no node needs the reset any more. If a partition lasts longer than this, deleted increments may count again afterwards.
    pub(super) const TTL_MS: u64 = 7 * DAY_MS;

    /// Whether the reset applies to `shard`, which the op `dot` wrote: both have the same origin and the same
    /// [run](CounterShard::run) of increments.
    pub(crate) fn concerns(&self, dot: Dot, shard: &CounterShard) -> bool {
        self.shard.origin == dot.origin && self.run == shard.run
    }

    /// Returns when the reset may be dropped. The reset stays longer if the record still has a counter shard to which it applies.
    pub(crate) fn kept_until(&self) -> WallMs {
        self.at.plus(Self::TTL_MS)
    }
}
