//! Decides which counter shards of a record are [packed](crate::types::PackedShards) into one sibling. Readers must see no
//! difference.

use std::collections::BTreeMap;

use super::number::RecordResets;
use super::scores::ScoreChange;
use crate::types::record::{CollectionType, CounterShard, Meta, Name, Number, PackedShards, Sibling, Siblings, Value};

impl Siblings {
    /// Packs the old counter shards of this record. `element` is the stored name of the record's element, or `None` for the record
    /// of a key. A new packed sibling is created only for at least `least` shards, but any number of shards can join an existing
    /// one.
    pub fn pack(&mut self, element: Option<&Name>, least: usize) {
        if self.len() <= least && !self.is_packed() {
            return;
        }
        let is_score = element.is_some_and(|name| name.kind() == CollectionType::SortedSet);
        let (mut old, mut kept) = self.split_off_old_shards();
        let mut has_packed = false;
        while let Some(first) = old.first().copied() {
            let alike = Vec::from_iter(old.extract_if(.., |shard| shard.is_like(first)));
            let is_enough =
                alike.len() >= least || (alike.len() > 1 && alike.iter().any(|it| it.packed_shards().is_some()));
            match is_enough.then(|| packed(&alike, is_score)).flatten() {
                Some(packed_shards) => {
                    kept.push(packed_shards);
                    has_packed = true;
                }
                None => kept.extend(alike.into_iter().cloned()),
            }
        }
        if has_packed {
            *self = self.with(kept);
        }
    }

    /// Returns the counter shards that may be packed, and all other siblings. Each node's last shard stays unpacked: the node may
    /// add to it again.
    fn split_off_old_shards(&self) -> (Vec<&Sibling>, Vec<Sibling>) {
        let loose = self.shards().filter(|shard| shard.packed_shards().is_none());
        let last_of_node = BTreeMap::from_iter(loose.map(|shard| (shard.dot.origin.node, shard.dot)));
        let resets = RecordResets::of(self);
        let (old, others): (Vec<_>, Vec<_>) = self.iter().partition(|sibling| {
            let Some(shard) = sibling.value.shard() else { return false };
            let is_plain = shard.base.is_none() && sibling.meta().resets.is_empty();
            let is_last = last_of_node.get(&sibling.dot.origin.node) == Some(&sibling.dot);
            is_plain && !is_last && resets.undone(sibling.dot, shard).is_none()
        });
        (old, others.into_iter().cloned().collect())
    }
}

/// Packs counter shards into one sibling. The shards in `alike` must be [compatible](Sibling::is_like). Returns `None` if a
/// single shard can't hold their exact sum.
fn packed(alike: &[&Sibling], is_score: bool) -> Option<Sibling> {
    let totals = alike.iter().filter_map(|sibling| Some(sibling.value.shard()?.total));
    let total = if is_score { ScoreChange::exact_sum(totals)? } else { totals.fold(Number::ZERO, |sum, it| sum + it) };
    let mut shards = Vec::from_iter(alike.iter().flat_map(|sibling| sibling.unpacked().into_owned()));
    shards.sort_by_key(|shard| shard.arrival);
    let newest = shards.iter().max_by_key(|shard| shard.age())?;
    let written = shards.iter().map(|shard| shard.meta().written).max()?;
    let shard =
        CounterShard { total, packed_shards: Some(PackedShards::of(&shards).into()), ..newest.value.shard()?.clone() };
    Some(Sibling {
        arrival: shards.last()?.arrival,
        value: Value::CounterShard(shard.into()),
        meta: Meta { written, ..newest.meta().clone() }.shared(),
        ..*newest
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::scores::score;
    use super::*;
    use crate::causality::{Hlc, Incarnation, NodeId, Origin};
    use crate::types::record::Score;

    /// Returns a counter shard for each change of a score. Each is from a different start of one of three nodes.
    fn record_of(changes: &[(u64, ScoreChange)]) -> Siblings {
        let shard = |(number, (incarnation, change)): (u64, &(u64, ScoreChange))| {
            let dot = Origin::new(NodeId(number as u32 % 3), Incarnation(*incarnation)).dot(number + 1);
            Sibling::new(dot, Hlc(number), number, Value::CounterShard(change.added_to(CounterShard::empty(1)).into()))
        };
        Siblings::new((0..).zip(changes).map(shard).collect())
    }

    proptest! {
        /// A concurrent increment starts from an older score, so that the sum may have to be rounded.
        #[test]
        fn packing_changes_no_bit_of_a_score(
            increments in prop::collection::vec((any::<u64>(), -1e3..1e3, -8..8, prop::bool::weighted(0.1)), 6..40),
        ) {
            let mut shown = 0.0;
            let mut changes = Vec::new();
            for (incarnation, digits, power, is_concurrent) in increments {
                let old = if is_concurrent { 0.1 } else { shown };
                let new = old + digits * 10_f64.powi(power);
                let [old, new] = [old, new].map(|score| Score::new(score).expect("it is finite"));
                changes.push((incarnation, ScoreChange::between(old, new)));
                shown = score(&record_of(&changes), |_| true).expect("it has counter shards").get();
            }
            let record = record_of(&changes);
            let mut packed = record.clone();
            packed.pack(Some(&Name::new(CollectionType::SortedSet, b"member")), 2);
            prop_assert_eq!(score(&packed, |_| true), score(&record, |_| true));
            prop_assert_eq!(&*packed.unpacked(), &record);
        }
    }
}
