//! The scores of sorted sets. A member's score is stored like a number in a hash field: as the newest written score, plus a
//! [counter shard](crate::types::CounterShard) for each origin that has incremented it.
//!
//! Rounding must not depend on the order of additions, and a single node must compute the same scores as Redis. So a counter shard
//! holds by how much its origin has changed the score, as two `f64` whose sum is exact, and readers round only once.
//!
//! The *score index* orders the members. Each node derives it for itself, like the [element counts](crate::types::ElementCounts):
//! code that stores the record of a member also stores its [`score_index_changes`]. A member's siblings count only if they belong to
//! the key's last [life](super::life) (the time from a first write until the expiry), and the member's record can't tell which life
//! that is. So the index lists a member once for each life in its record, and readers skip the scores that are not shown. Most
//! members have one life. The index then holds only the [sum](summed) of their siblings, so reading a range does not get slower as
//! each restart of a node adds a counter shard.

use std::collections::BTreeMap;

use super::number::{RecordResets, WrittenNumber, newer};
use crate::types::record::CollectionType::SortedSet;
use crate::types::record::{CounterShard, Meta, Name, Number, RecordChange, Score, Sibling, Siblings, Value};

/// A sum of `f64` without rounding: an expansion, as in Shewchuk, "Adaptive Precision Floating-Point Arithmetic", 1997. Its terms
/// don't overlap, and the smallest comes first.
#[derive(Default)]
struct ExactSum(Vec<f64>);

impl ExactSum {
    fn add(&mut self, mut term: f64) {
        self.0.retain_mut(|other| {
            let sum = term + *other;
            let rest = sum - term;
            (term, *other) = (sum, (term - (sum - rest)) + (*other - rest));
            *other != 0.0
        });
        self.0.push(term);
    }

    fn rounded(&self) -> f64 {
        self.0.iter().sum()
    }

    /// Returns the sum rounded to one `f64`, and leaves only the rounding error in `self`.
    fn take_rounded(&mut self) -> f64 {
        let rounded = self.rounded();
        self.add(-rounded);
        rounded
    }

    fn is_zero(&self) -> bool {
        self.0.iter().all(|term| *term == 0.0)
    }
}

/// The amount by which an origin has changed a score. The amount is `high + low`, added without rounding.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScoreChange {
    high: f64,
    low: f64,
}

impl PartialEq for ScoreChange {
    fn eq(&self, other: &Self) -> bool {
        self.to_total() == other.to_total()
    }
}

impl Eq for ScoreChange {}

impl ScoreChange {
    pub(crate) fn between(old: Score, new: Score) -> Self {
        Self { high: new.get(), low: -old.get() }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        let mut sum = ExactSum::default();
        self.add_to(&mut sum);
        other.add_to(&mut sum);
        let high = sum.take_rounded();
        Self { high, low: sum.rounded() }
    }

    /// Returns the sum of the totals of counter shards as one total, unless that would round it.
    pub(super) fn exact_sum(totals: impl Iterator<Item = Number>) -> Option<Number> {
        let mut sum = ExactSum::default();
        totals.for_each(|total| Self::of_total(total).add_to(&mut sum));
        let change = Self { high: sum.take_rounded(), low: sum.take_rounded() };
        sum.is_zero().then(|| change.to_total())
    }

    pub(crate) fn added_to(self, shard: CounterShard) -> CounterShard {
        CounterShard { total: Self::of_total(shard.total).plus(self).to_total(), ..shard }
    }

    fn negated(self) -> Self {
        Self { high: -self.high, low: -self.low }
    }

    fn add_to(self, sum: &mut ExactSum) {
        sum.add(self.high);
        sum.add(self.low);
    }

    /// Decodes the `total` field of a counter shard or of a reset, which for a score holds the bits of two `f64`. The stored format
    /// does not mark this use: only the record's address shows that the total is a score change.
    pub(crate) fn of_total(total: Number) -> Self {
        let bits = total.truncated();
        Self { high: f64::from_bits((bits >> 64) as u64), low: f64::from_bits(bits as u64) }
    }

    pub(crate) fn to_total(self) -> Number {
        Number::Whole((u128::from(self.high.to_bits()) << 64 | u128::from(self.low.to_bits())).cast_signed())
    }

    /// Encodes the score to which a counter shard's increments are added, for the shard's field `base`.
    pub(crate) fn base(score: Score) -> Number {
        score.get().to_bits().cast_signed().into()
    }
}

/// Returns the score of a member, computed from the siblings that `counts` accepts.
pub(super) fn score(record: &Siblings, counts: impl Fn(&Sibling) -> bool) -> Option<Score> {
    if let [only @ Sibling { value: Value::Score(score), .. }] = record.as_slice() {
        return counts(only).then_some(*score);
    }
    // A fast path: most members of a leaderboard have only the counter shard of one origin.
    if let [only @ Sibling { value: Value::CounterShard(shard), .. }] = record.as_slice()
        && let CounterShard { total, base: None, packed_shards: None, .. } = **shard
        && only.meta().resets.is_empty()
        && let ScoreChange { high, low } = ScoreChange::of_total(total)
        && (high + low).is_finite()
    {
        return Score::new(high + low).filter(|_| counts(only));
    }
    let (score, is_exact) = rounded_score(record, &counts)?;
    // The last bit of a rounded sum can depend on the order of its terms, and nodes pack their counter shards differently. So an
    // inexact sum is computed again from the unpacked shards.
    if is_exact || !record.is_packed() { Some(score) } else { Some(rounded_score(&record.unpacked(), &counts)?.0) }
}

/// Returns the score of a member, and whether it is the exact sum of the counted siblings.
fn rounded_score(record: &Siblings, counts: &impl Fn(&Sibling) -> bool) -> Option<(Score, bool)> {
    let mut counted: Vec<_> = record.values().filter(|sibling| counts(sibling)).collect();
    if counted.is_empty() {
        return None;
    }
    // Add in the order of the dots, because the order of arrival differs from node to node.
    counted.sort_unstable_by_key(|sibling| sibling.dot);
    let mut sum = ExactSum::default();
    let mut newest = None;
    let resets = RecordResets::of(record);
    for sibling in counted {
        if let Value::Score(score) = sibling.value {
            let number = ScoreChange::base(score);
            newest = newer(newest, Some(WrittenNumber { hlc: sibling.hlc, dot: Some(sibling.dot), number }));
        } else if let Some(shard) = sibling.value.shard() {
            ScoreChange::of_total(shard.total).add_to(&mut sum);
            if let Some(total) = resets.undone(sibling.dot, shard) {
                ScoreChange::of_total(total).negated().add_to(&mut sum);
            }
            newest = newer(newest, resets.carried_base(sibling));
        }
    }
    let base = newest.map_or(0.0, |base| f64::from_bits(base.number.truncated() as u64));
    sum.add(base);
    // If the increments are added to an infinite score (`base`), this summation gives NaN. The score then stays infinite.
    let score = Score::new(sum.take_rounded()).or(Score::new(base)).unwrap_or(Score::ZERO);
    Some((score, sum.is_zero()))
}

/// Iterates over the names under which the score index lists a member of a sorted set. There is one for each [life](super::life) of
/// the key (from a first write until the expiry) in which one of the record's values was written. Some may be equal.
fn listings(member: &Name, record: &Siblings) -> impl Iterator<Item = Name> {
    let lives = record.values().map(|sibling| sibling.meta().since);
    let distinct = lives.clone().enumerate().filter(move |(at, life)| !lives.clone().take(*at).any(|it| it == *life));
    distinct.filter_map(|(_, life)| Some(member.by_score(score(record, |sibling| sibling.meta().since >= life)?)))
}

/// Returns a member's record as the score index stores it. If the member's name is too long to be part of the record's storage key,
/// the siblings carry the whole name; the index leaves it out.
pub(super) fn for_index(member: &Name, record: &Siblings) -> Siblings {
    if member.short().is_some() {
        return record.clone();
    }
    let mut siblings = record.without_other_names().as_slice().to_vec();
    for sibling in &mut siblings {
        sibling.drop_name();
    }
    record.with(siblings)
}

/// If all values of a member's record belong to one [life](super::life) of the sorted set (from a first write until the expiry),
/// reduces the record to a single sibling: a copy of the newest value that holds the total score.
///
/// A bulk delete that covers all values of the member covers this sibling, too. A delete that covers only some of the values
/// rewrites the member's records in the score index.
fn summed(record: Siblings) -> Siblings {
    if record.len() <= 1 {
        return record;
    }
    let Some(newest) = record.values().max_by_key(|sibling| sibling.age()) else { return record };
    let since = newest.meta().since;
    if record.values().any(|sibling| sibling.meta().since != since) {
        return record;
    }
    let Some(score) = score(&record, |_| true) else { return record };
    let meta = Meta { since, written: newest.meta().written, ..Meta::default() }.shared();
    Sibling { value: Value::Score(score), meta, ..*newest }.into()
}

/// Returns the records of the score index that change with the record of an element, in order. An empty record means that the store
/// must delete it.
pub fn score_index_changes(name: &Name, before: &Siblings, after: &Siblings) -> BTreeMap<Name, Siblings> {
    score_index_diff(name, before, after).into_iter().map(|change| (change.name, change.after)).collect()
}

/// Like [`score_index_changes`], but the changes are in any order, and each also has the index record from before the change.
pub(crate) fn score_index_diff(member: &Name, before: &Siblings, after: &Siblings) -> Vec<RecordChange> {
    let mut changes: Vec<RecordChange> = Vec::new();
    if member.element_type() != Some(SortedSet) {
        return changes;
    }
    changes.reserve_exact(2);
    let before = summed(for_index(member, before));
    for name in listings(member, &before) {
        if changes.iter().all(|change| change.name != name) {
            changes.push(RecordChange { name, before: before.clone(), after: Siblings::default() });
        }
    }
    let after = summed(for_index(member, after));
    for name in listings(member, &after) {
        match changes.iter_mut().find(|change| change.name == name) {
            Some(change) => change.after = after.clone(),
            None => changes.push(RecordChange { name, before: Siblings::default(), after: after.clone() }),
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::causality::{Hlc, Incarnation, NodeId, Origin};

    fn number() -> impl Strategy<Value = f64> {
        let scaled = (-1e3..1e3, -30..30).prop_map(|(digits, power): (f64, i32)| digits * 10_f64.powi(power));
        prop_oneof![scaled, (-9..9).prop_map(f64::from), (-9..9).prop_map(|tenths| f64::from(tenths) / 10.0)]
    }

    proptest! {
        #[test]
        fn score_of_one_shard_is_its_rounded_sum(high in number(), low in number()) {
            let shard = CounterShard { total: ScoreChange { high, low }.to_total(), ..CounterShard::empty(1) };
            let dot = Origin::new(NodeId(0), Incarnation(1)).dot(1);
            let record = Siblings::from(Sibling::new(dot, Hlc(1), 1, Value::CounterShard(shard.into())));
            prop_assert_eq!(score(&record, |_| true), rounded_score(&record, &|_| true).map(|(score, _)| score));
        }

        #[test]
        fn base_and_shard_give_the_sum_of_one_node(base in number(), amounts in prop::collection::vec(number(), 1..200)) {
            let mut score = base;
            let mut total = Number::ZERO;
            for amount in amounts {
                let change = ScoreChange::default().plus(ScoreChange { high: score + amount, low: -score });
                score += amount;
                total = ScoreChange::of_total(total).plus(change).to_total();
                let mut sum = ExactSum::default();
                ScoreChange::of_total(total).add_to(&mut sum);
                sum.add(base);
                prop_assert_eq!(sum.rounded(), score);
            }
        }
    }
}
