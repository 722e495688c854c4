//! Numbers that several nodes add to: counters, and fields of hashes.
//!
//! Each origin that added has one sibling, a *part*. Only that origin changes the part, so concurrent adds never conflict.
//! Readers see the sum of the parts, less what [resets](super::resets) undid, on top of a *base*: the newest whole number
//! that was written as a string.

use super::change::{Life, NextOp};
use super::entry::{Entry, Key};
use super::expiry::Ttl;
use super::key_state::{KeyValue, Port};
use super::keyspace::{Edit, Item, Keyspace, Result};
use super::legacy;
use super::lifetime::Lifetime;
use super::siblings::{Sibling, Siblings};
use super::value::{DataType, ShownValue, Value};
use crate::causality::{Dot, Hlc};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The counter of the op that began this part's *run*. The origin begins a new run after its part was removed.
    pub run: u64,
    /// The sum of what the origin added in this run. A [score](super::collection::sorted_set) keeps other numbers in this
    /// field and in `base`.
    pub total: i128,
    /// The base that the run's first op wrote, with that op's clock reading. An op writes one sibling for a key, so the
    /// part carries the base. It counts until a reset undoes any of the run.
    pub base: Option<(Hlc, i64)>,
    /// The string that was the base when the part was written. HTTP shows the two as one value.
    pub continues: Option<Dot>,
}

/// An addition to a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Add {
    pub amount: i128,
    /// `None` keeps the counter's expiry.
    pub ttl: Option<Ttl>,
    /// Whether the add continues what the Redis port shows, and replaces other values. If not, a live one refuses it.
    pub replaces_others: bool,
}

impl Add {
    /// Returns an add that values of other types refuse.
    pub fn new(amount: i64, ttl: Option<Ttl>) -> Self {
        Self { amount: amount.into(), ttl, replaces_others: false }
    }
}

/// A write or a delete that is followed by adds in the same op.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restart {
    /// The written number; `None` after a delete.
    pub base: Option<i64>,
    pub amount: i128,
}

impl Restart {
    /// Returns the restart that adds to `old`, which must be nothing or a whole number.
    pub(super) fn on(old: Option<&[u8]>, amount: i128) -> Self {
        Self { base: old.and_then(whole_number), amount }
    }

    pub(super) fn plus(self, more: i128) -> Self {
        Self { amount: self.amount + more, ..self }
    }

    pub(super) fn sum(self) -> i128 {
        self.amount + i128::from(self.base.unwrap_or(0))
    }
}

/// Parses a whole number in its shortest form, as Redis does: without blanks, a plus sign or leading zeros.
pub fn whole_number(bytes: &[u8]) -> Option<i64> {
    let (sign, digits) = match bytes {
        [b'0'] | [b'1'..=b'9', ..] => (1, bytes),
        [b'-', b'1'..=b'9', ..] => (-1, &bytes[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, digit| {
        number.checked_mul(10)?.checked_add(sign * i64::from(char::from(*digit).to_digit(10)?))
    })
}

impl Value {
    pub(super) fn part(&self) -> Option<&Part> {
        if let Self::Part(part) = self { Some(part) } else { None }
    }

    pub(super) fn whole_number(&self) -> Option<i64> {
        whole_number(self.string()?.as_bytes())
    }

    fn is_part(&self) -> bool {
        matches!(self, Self::Part(_) | Self::OldPart(_))
    }
}

impl Entry {
    pub fn is_add(&self) -> bool {
        self.value.as_ref().is_some_and(Value::is_part)
    }
}

impl Siblings {
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &Sibling> + Clone {
        self.iter().filter(|sibling| sibling.value.is_part())
    }

    /// Iterates over the parts that continue a string.
    pub(super) fn continuing(&self, string: Dot) -> impl Iterator<Item = &Sibling> {
        self.iter().filter(move |it| it.value.part().is_some_and(|part| part.continues == Some(string)))
    }

    pub(super) fn is_continued(&self, string: &Sibling) -> bool {
        string.value.string().is_some() && self.continuing(string.dot).next().is_some()
    }

    /// Returns the sum of the parts among `members`, on top of the newest base among them and `other_base`.
    pub(super) fn sum_of<'a>(
        &self,
        members: impl Iterator<Item = &'a Sibling>,
        other_base: Option<(Hlc, i64)>,
    ) -> i128 {
        let (mut sum, mut base) = (0_i128, other_base.map(|(hlc, number)| (hlc, None, number)));
        for Sibling { dot, hlc, value, .. } in members {
            if let Some(part) = value.part() {
                let undone = self.undone(*dot, part);
                sum = sum.wrapping_add(part.total).wrapping_sub(undone.unwrap_or(0));
                let carried = part.base.filter(|_| undone.is_none());
                base = base.max(carried.map(|(hlc, number)| (hlc, Some(dot.origin.dot(part.run)), number)));
            } else {
                sum = sum.wrapping_add(legacy::amount(value));
                base = base.max(value.whole_number().map(|number| (*hlc, Some(*dot), number)));
            }
        }
        sum.wrapping_add(base.map_or(0, |(_, _, number)| number.into()))
    }
}

/// Returns the string that is the base of a key's parts. On HTTP, a string that no add knew is a value of its own.
fn base_of(siblings: &Siblings, port: Port) -> Option<&Sibling> {
    siblings.iter().find(|it| it.value.part().is_some())?;
    let numbers = siblings.iter().filter(|it| it.value.whole_number().is_some());
    numbers
        .filter(|it| (port == Port::Redis && !it.meta().is_apart) || siblings.is_continued(it))
        .max_by_key(|it| it.age())
}

/// Returns the counter of a key; and its old parts as a second one if there is a base, to which they are never added.
pub(super) fn values(siblings: &Siblings, port: Port) -> [Option<KeyValue<'_>>; 2] {
    if siblings.parts().next().is_none() {
        return [None, None];
    }
    let (base, continued) = (base_of(siblings, port), base_of(siblings, Port::Http).map(|base| base.dot));
    let carries_base = |it: &Sibling| {
        it.value.part().is_some_and(|part| part.base.is_some() && siblings.undone(it.dot, part).is_none())
    };
    let has_base = base.is_some() || siblings.iter().any(carries_base);
    let head = |it: &Sibling| match it.value {
        Value::Part(_) | Value::Renewal(DataType::Counter) => Some(Lifetime::of_head(it)),
        Value::OldPart(_) if !has_base => legacy::head(it),
        _ if Some(it.dot) != continued => None,
        _ => {
            // A wrong clock can misplace a string, which must stay in the life of its parts.
            let own = Lifetime::of_plain(it);
            let part = siblings.continuing(it.dot).map(Lifetime::of_head).max_by_key(|part| (part.since, part.written));
            Some(part.map_or(own, |part| Lifetime { since: part.since, written: own.written.min(part.written), ..own }))
        }
    };
    let old_head = |it: &Sibling| legacy::head(it).filter(|_| it.value.is_part());
    let unknown = base.filter(|base| Some(base.dot) != continued);
    [counter(siblings, head, unknown), has_base.then(|| counter(siblings, old_head, None)).flatten()]
}

/// `unknown` is a base that no add knew. It joins the last life of the heads as a whole, or not at all. So both ports agree
/// on which parts are hidden.
fn counter<'a>(
    siblings: &'a Siblings,
    head: impl Fn(&Sibling) -> Option<Lifetime>,
    unknown: Option<&Sibling>,
) -> Option<KeyValue<'a>> {
    let own = Lifetime::last(siblings.iter().filter_map(&head))?;
    let joined = unknown.and_then(|base| {
        // A touch of both keeps them in one life, whatever the clocks say.
        let is_touched = base.expiry.is_set() && base.expiry == own.expiry;
        let plain = if is_touched { own } else { Lifetime::of_plain(base) };
        let both = Lifetime::last([own, plain].into_iter())?;
        (both.since == own.since.min(plain.since)).then_some((base.dot, both))
    });
    let (base, life) = joined.unzip();
    let is_member = |it: &&Sibling| Some(it.dot) == base || head(it).is_some_and(|head| head.since >= own.since);
    let members: Vec<_> = siblings.iter().filter(is_member).collect();
    members.iter().find(|it| it.value.is_part())?;
    let sum = siblings.sum_of(members.iter().copied(), None);
    KeyValue::new(Some(ShownValue::Counter(sum)), members, life.unwrap_or(own))
}

impl NextOp {
    /// Returns this origin's part after an add. `previous` is its present one, if that is shown.
    pub(super) fn part(self, previous: Option<&Sibling>, amount: i128, continues: Option<Dot>) -> Value {
        let part = match previous.and_then(|it| it.value.part()) {
            Some(part) => Part { total: part.total.wrapping_add(amount), continues, ..*part },
            None => Part { run: self.counter, total: amount, base: None, continues },
        };
        Value::Part(part.into())
    }

    pub(super) fn restarted_part(self, Restart { base, amount }: Restart) -> Value {
        let base = base.map(|number| (self.hlc, number));
        Value::Part(Part { run: self.counter, total: amount, base, continues: None }.into())
    }

    /// An incarnation never takes over the part of an earlier one: a copy of the disk could do the same, and the part
    /// would count twice.
    pub(super) fn is_own_part(self, sibling: &Sibling) -> bool {
        self.is_own(sibling.dot) && sibling.value.part().is_some()
    }
}

/// An add met a live value of another type under this key.
pub(crate) struct NotACounter(pub(crate) Key);

impl Keyspace<'_> {
    /// Adds to `old`, which is nothing, a counter, or a string that is a [whole number](whole_number).
    pub fn add(&mut self, key: &str, old: Option<Item>, amount: i128) -> Result<()> {
        let restart = || Restart::on(old.as_ref().map(|old| old.value.bytes()).as_deref(), amount);
        let edit = match self.edit_of(key) {
            Edit::Nothing => Edit::Add(amount),
            Edit::Add(earlier) => Edit::Add(earlier + amount),
            Edit::Restart(earlier) => Edit::Restart(earlier.plus(amount)),
            Edit::Set | Edit::Write | Edit::Elements(_) => Edit::Restart(restart()),
        };
        let sum = match old.as_ref().map(|old| &old.value) {
            Some(ShownValue::Counter(sum)) => sum + amount,
            _ => restart().sum(),
        };
        self.draft(key, Some(Item { value: ShownValue::Counter(sum), life: Life::kept(old.as_ref()) }), edit)
    }
}
