//! Sorted sets. The record of a member holds its score as the record of a field holds a number: the newest written score,
//! plus a [part](crate::types::counter) for each origin that added.
//!
//! Rounding must not depend on the order of additions, and one node must get the scores of Redis. So a part holds by how much
//! its origin has changed the score, as two `f64` whose sum is exact, and readers round only once.
//!
//! The *score index* orders the members. It is local, like the [tally](crate::types::tally): whoever stores the record of a
//! member also stores its [`score_index_changes`]. Which siblings count depends on the key's life, which a member's record
//! can't tell. So the index lists a member once for each life in its record, and readers skip the scores that are not shown.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::draft::{ElementEdit, NewElement};
use super::{Collection, Element, Walk, name_of};
use crate::types::address::{Name, NameRange};
use crate::types::counter::{Part, Restart};
use crate::types::entry::Key;
use crate::types::keyspace::{Keyspace, Result};
use crate::types::meta::Meta;
use crate::types::records::{ElementRecords, KeyStates};
use crate::types::siblings::{Sibling, Siblings};
use crate::types::value::CollectionType::SortedSet;
use crate::types::value::Value;

/// An increment from or to a greater score writes the whole score, because its part could overflow.
const MAX_ADDED: f64 = 1e300;

/// An `f64` that is neither NaN nor -0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(u64);

const SIGN: u64 = 1 << 63;

impl Score {
    pub const ZERO: Self = Self(SIGN);
    pub(in crate::types) const BYTES: usize = 8;

    pub fn new(number: f64) -> Option<Self> {
        let bits = (number + 0.0).to_bits();
        (!number.is_nan()).then_some(Self(if bits & SIGN == 0 { bits | SIGN } else { !bits }))
    }

    pub fn get(self) -> f64 {
        f64::from_bits(if self.0 & SIGN == 0 { !self.0 } else { self.0 & !SIGN })
    }

    /// Returns bytes that have the order of the scores.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        self.0.to_be_bytes()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let score = Self(u64::from_be_bytes(bytes.try_into().ok()?));
        Self::new(score.get()).filter(|valid| *valid == score)
    }

    /// Returns the least bytes after those of this score and any member.
    pub(super) fn after(self) -> [u8; Self::BYTES] {
        (self.0 + 1).to_be_bytes()
    }

    /// Returns the score as the [base](Part::base) of a part.
    fn to_base(self) -> i64 {
        self.get().to_bits().cast_signed()
    }
}

impl Element {
    /// Returns the score of a member of a sorted set.
    pub fn score(&self) -> Score {
        Score::from_bytes(&self.value).unwrap_or(Score::ZERO)
    }
}

/// A sum of `f64` without rounding: an expansion, as in Shewchuk, "Adaptive Precision Floating-Point Arithmetic", 1997. Its
/// terms don't overlap, and the least comes first.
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

    /// Returns the [total](Part::total) of a part that is the sum of the terms.
    fn total(terms: impl IntoIterator<Item = f64>) -> i128 {
        let mut sum = Self::default();
        terms.into_iter().for_each(|term| sum.add(term));
        let high = sum.rounded();
        sum.add(-high);
        (u128::from(high.to_bits()) << 64 | u128::from(sum.rounded().to_bits())).cast_signed()
    }
}

fn terms(total: i128) -> [f64; 2] {
    [(total >> 64) as u64, total as u64].map(f64::from_bits)
}

pub(super) fn part_after(part: &Part, amount: i128) -> Value {
    Value::Part(Part { total: ExactSum::total(terms(part.total).into_iter().chain(terms(amount))), ..*part }.into())
}

impl Siblings {
    /// Returns the score that the siblings for which `counts` holds give to a member.
    pub(super) fn score_of(&self, counts: impl Fn(&Sibling) -> bool) -> Option<Score> {
        if let [only @ Sibling { value: Value::Score(score), .. }] = self.as_slice() {
            return counts(only).then_some(*score);
        }
        // The order of arrival differs from node to node.
        let mut counted: Vec<_> = self.iter().filter(|it| counts(it)).collect();
        counted.sort_unstable_by_key(|it| it.dot);
        let (mut sum, mut newest) = (ExactSum::default(), None);
        for Sibling { dot, hlc, value, .. } in &counted {
            if let Value::Score(score) = value {
                newest = newest.max(Some((*hlc, *dot, score.to_base())));
            } else if let Some(part) = value.part() {
                let undone = self.undone(*dot, part);
                let subtracted = undone.into_iter().flat_map(terms).map(|term| -term);
                terms(part.total).into_iter().chain(subtracted).for_each(|term| sum.add(term));
                let carried = part.base.filter(|_| undone.is_none());
                newest = newest.max(carried.map(|(hlc, base)| (hlc, dot.origin.dot(part.run), base)));
            }
        }
        let base = newest.map_or(0.0, |(_, _, base)| f64::from_bits(base.cast_unsigned()));
        sum.add(base);
        // With an infinite base, the sum is NaN.
        counted.first().map(|_| Score::new(sum.rounded()).or(Score::new(base)).unwrap_or(Score::ZERO))
    }

    /// Iterates over the addresses that the record of a member has in the score index. Some may come twice.
    fn indexed_as(&self, member: &Name) -> impl Iterator<Item = Name> {
        let since = |it: &Sibling| (it.value != Value::Tombstone).then(|| it.meta().since);
        let is_first = move |(at, it): &(usize, &Sibling)| {
            since(it).is_some() && self.iter().take(*at).all(|earlier| since(earlier) != since(it))
        };
        let lives = self.iter().enumerate().filter(is_first).map(move |(_, it)| since(it));
        lives.filter_map(move |life| self.score_of(|it| since(it) >= life)).map(|score| member.by_score(score))
    }

    /// Returns the record as the score index has it: without a long name.
    fn for_index(&self, member: &Name) -> Self {
        if member.short().is_some() {
            return self.clone();
        }
        let nameless = |it: &Sibling| Sibling { meta: Meta { name: None, ..it.meta().clone() }.shared(), ..it.clone() };
        self.with(self.iter().map(nameless).collect())
    }
}

/// Returns the records of the score index that change with the record of an element, in order. An empty record is removed.
pub fn score_index_changes(name: &Name, before: &Siblings, after: &Siblings) -> BTreeMap<Name, Siblings> {
    let mut changes = BTreeMap::new();
    if name.kind() == SortedSet && !name.is_clearing() {
        let record = after.for_index(name);
        changes.extend(before.indexed_as(name).map(|address| (address, Siblings::default())));
        changes.extend(after.indexed_as(name).map(|address| (address, record.clone())));
    }
    changes
}

impl Collection {
    pub(super) fn walk_by_score<'a>(&self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        let is_indexed = self.cleared < Some(self.since);
        let index = if is_indexed { records.elements(key, range) } else { self.sorted(key, records, range) };
        let (collection, key) = (self.clone(), Key::from(key));
        Box::new(index.map(move |record| {
            let (indexed, record) = record?;
            let is_shown = |(score, _): &(Score, Name)| record.score_of(|it| collection.has(it)) == Some(*score);
            let Some((score, address)) = indexed.score_and_member().filter(is_shown) else {
                return Ok((indexed, None));
            };
            let record = if address.short().is_some() { record } else { records.element(&key, &address)? };
            let (name, value) = (name_of(&address, &record), score.to_bytes().into());
            Ok((indexed, Some(Element { address, name, value })))
        }))
    }

    /// Sorts the members in memory. The index lacks a score of which a clearing hides a part, until the cleanup removes that.
    fn sorted<'a>(&self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> ElementRecords<'a> {
        let mut sorted = BTreeMap::new();
        for record in records.elements(key, &NameRange::of(SortedSet)) {
            let (member, record) = match record {
                Ok(record) => record,
                Err(error) => return Box::new(std::iter::once(Err(error))),
            };
            let address = record.score_of(|it| self.has(it)).map(|score| member.by_score(score));
            sorted.extend(address.filter(|it| range.contains(it)).map(|it| (it, record.for_index(&member))));
        }
        if range.is_reverse { Box::new(sorted.into_iter().rev().map(Ok)) } else { Box::new(sorted.into_iter().map(Ok)) }
    }
}

impl Keyspace<'_> {
    pub fn score(&self, key: &str, member: &[u8]) -> Result<Option<Score>> {
        Ok(self.element(key, SortedSet, member)?.as_deref().and_then(Score::from_bytes))
    }

    /// Writes a score, and returns whether the member is new.
    pub fn put_score(&mut self, key: &str, member: &[u8], score: Score) -> Result<bool> {
        let written = NewElement::written(Some(&score.to_bytes()), None);
        self.change_element(key, SortedSet, member, |_, _| Some(written)).map(|had| !had)
    }

    /// Adds to a member's score as much as makes it `sum`. A missing member has the score 0.
    pub fn raise_score(&mut self, key: &str, member: &[u8], sum: Score) -> Result<()> {
        let raise = |old: Option<&[u8]>, earlier: Option<ElementEdit>| {
            let old = old.and_then(Score::from_bytes);
            let change = [sum.get(), -old.unwrap_or(Score::ZERO).get()];
            let plus = |total: i128| ExactSum::total(terms(total).into_iter().chain(change));
            let edit = match earlier {
                _ if change.iter().any(|term| term.abs() > MAX_ADDED) => ElementEdit::Write,
                None => ElementEdit::Add(plus(0)),
                Some(ElementEdit::Add(earlier)) => ElementEdit::Add(plus(earlier)),
                Some(ElementEdit::Restart(it)) => ElementEdit::Restart(Restart { amount: plus(it.amount), ..it }),
                Some(ElementEdit::Write) => {
                    ElementEdit::Restart(Restart { base: old.map(Score::to_base), amount: plus(0) })
                }
            };
            Some(NewElement { value: Some(Arc::from(sum.to_bytes())), edit, cause: None })
        };
        self.change_element(key, SortedSet, member, raise).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = f64> {
        let scaled = (-1e3..1e3, -30..30).prop_map(|(digits, power): (f64, i32)| digits * 10_f64.powi(power));
        prop_oneof![scaled, (-9..9).prop_map(f64::from), (-9..9).prop_map(|tenths| f64::from(tenths) / 10.0)]
    }

    proptest! {
        #[test]
        fn bytes_have_the_order_of_the_scores(one in any::<f64>(), other in prop::num::f64::ANY) {
            let Some((low, high)) = Score::new(one).zip(Score::new(other)) else { return Ok(()) };
            prop_assert_eq!(Some(low.to_bytes().cmp(&high.to_bytes())), one.partial_cmp(&other));
            prop_assert_eq!((Score::from_bytes(&high.to_bytes()), high.get()), (Some(high), other));
        }

        #[test]
        fn base_and_part_give_the_sum_of_one_node(base in number(), amounts in prop::collection::vec(number(), 1..200)) {
            let (mut score, mut total) = (base, 0);
            for amount in amounts {
                let change = ExactSum::total([score + amount, -score]);
                (score, total) = (score + amount, ExactSum::total(terms(total).into_iter().chain(terms(change))));
                let mut sum = ExactSum::default();
                terms(total).into_iter().chain([base]).for_each(|term| sum.add(term));
                prop_assert_eq!(sum.rounded(), score);
            }
        }
    }
}
