//! Unions, intersections and differences of sorted sets. The commands for plain [sets](super::sets) use the same walk.

use std::borrow::Cow;
use std::cmp::Ordering;

use causeway_protocol::types::CollectionType::{self, Set, SortedSet};
use causeway_protocol::types::{Elements, Item, Keyspace, KeyspaceError, Name, NameRange, Score};

use super::{Call, elements};
use crate::error::{Result, SYNTAX, error};
use crate::wire::element_list::{Columns, DistinctElements, ElementList};
use crate::wire::numbers::double;
use crate::wire::reply::Reply;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum SetOperation {
    Intersection,
    Union,
    Difference,
}

/// The way in which a union, an intersection or a difference delivers its result.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Output {
    Reply,
    Store,
    Count,
}

/// An input of a union, an intersection or a difference. The members of a plain set have the score 1.
struct Operand<'a> {
    key: Cow<'a, str>,
    kind: CollectionType,
    length: u64,
    weight: f64,
}

impl<'a> Operand<'a> {
    fn new(call: &Call, key: Cow<'a, str>, kind: CollectionType) -> Result<Self> {
        Ok(Self { length: call.keys.len(&key, kind)?, key, kind, weight: 1.0 })
    }

    /// Accepts a sorted set or a plain set.
    fn of_either_type(call: &Call, key: Cow<'a, str>) -> Result<Self> {
        let is_plain = call.keys.collection(&key, SortedSet).err() == Some(KeyspaceError::WrongType);
        Self::new(call, key, if is_plain { Set } else { SortedSet })
    }

    fn members<'c>(&self, call: &'c Call) -> Result<Elements<'c>> {
        Ok(call.keys.elements(&self.key, self.kind, &NameRange::of(self.kind))?)
    }

    fn weighted(&self, value: &[u8]) -> f64 {
        self.weight * Score::from_bytes(value).map_or(1.0, Score::get)
    }
}

/// Looks up the members of one operand in another operand. The caller must ask for the members in the order in which the store
/// keeps them.
enum MemberFinder<'a> {
    /// Scans the operand once, in order. `last` has the name and the weighted score of the member at which the scan has stopped.
    Walk {
        members: Elements<'a>,
        last: Option<(Vec<u8>, f64)>,
    },
    Lookups(Option<Item>),
}

impl MemberFinder<'_> {
    /// The most operands that are searched by a walk. Each open walk takes memory, so further operands use point lookups.
    const MAX_WALKS: usize = 8;

    /// Returns the weighted score that a name has in the operand.
    fn find(&mut self, call: &Call, operand: &Operand, name: &[u8]) -> Result<Option<f64>> {
        let (members, last) = match self {
            Self::Walk { members, last } => (members, last),
            Self::Lookups(item) => {
                return Ok(call
                    .keys
                    .element_of(&operand.key, item.as_ref(), name)?
                    .map(|value| operand.weighted(&value)));
            }
        };
        if last.as_ref().is_none_or(|(last, _)| by_address(last, name).is_lt()) {
            members.visit(|member| {
                let is_before = by_address(member.name, name).is_lt();
                if !is_before {
                    let (name, score) = last.get_or_insert_default();
                    member.name.clone_into(name);
                    *score = operand.weighted(member.value);
                }
                Result::<_>::Ok(is_before)
            })?;
        }
        Ok(last.as_ref().filter(|(last, _)| last == name).map(|(_, score)| *score))
    }
}

fn by_address(one: &[u8], other: &[u8]) -> Ordering {
    if one.len().min(other.len()) <= Name::SHORT_BYTES {
        one.cmp(other)
    } else {
        Name::new(Set, one).cmp(&Name::new(Set, other))
    }
}

pub(super) struct Combination<'a> {
    operation: SetOperation,
    operands: Vec<Operand<'a>>,
    aggregate: fn(f64, f64) -> f64,
    with_scores: bool,
    /// The count at which `SINTERCARD` or `ZINTERCARD` stops; 0 for no limit.
    limit: u64,
}

/// Replaces NaN with 0. NaN results from infinities that cancel each other, or that have the weight 0.
fn or_zero(number: f64) -> f64 {
    if number.is_nan() { 0.0 } else { number }
}

fn sum(one: f64, other: f64) -> f64 {
    or_zero(one + other)
}

impl<'a> Combination<'a> {
    /// Prepares a union, an intersection or a difference of plain sets. A union reads the sets in the order of `keys`.
    pub(super) fn of_sets(call: &Call, operation: SetOperation, keys: Vec<Cow<'a, str>>, limit: u64) -> Result<Self> {
        let mut operands = keys.into_iter().map(|key| Operand::new(call, key, Set)).collect::<Result<Vec<_>>>()?;
        if operation == SetOperation::Intersection {
            operands.sort_by_key(|operand| operand.length);
        }
        Ok(Self { operation, operands, aggregate: sum, with_scores: false, limit })
    }

    fn take(call: &mut Call<'a, '_>, operation: SetOperation, output: Output) -> Result<Self> {
        let count = u64::try_from(call.integer()?).ok().filter(|count| *count > 0);
        let count = count.ok_or_else(|| format!("at least 1 input key is needed for '{}' command", call.spec.name))?;
        let keys = call.next_keys(count)?;
        let operands = keys.into_iter().map(|key| Operand::of_either_type(call, key)).collect::<Result<_>>()?;
        let mut all = Self { operation, operands, aggregate: sum, with_scores: false, limit: 0 };
        let has_scores = operation != SetOperation::Difference && output != Output::Count;
        while let Some(option) = call.option() {
            match &option[..] {
                "weights" if has_scores && call.args.len() >= all.operands.len() => {
                    for operand in &mut all.operands {
                        operand.weight = double(call.bytes()?).ok_or(error("weight value is not a float"))?;
                    }
                }
                "aggregate" if has_scores => {
                    all.aggregate = match call.option().as_deref() {
                        Some("sum") => sum,
                        Some("min") => |one, other| if other < one { other } else { one },
                        Some("max") => |one, other| if other > one { other } else { one },
                        _ => return Err(SYNTAX),
                    }
                }
                "withscores" if output == Output::Reply => all.with_scores = true,
                "limit" if output == Output::Count => all.limit = call.at_least(0, "LIMIT can't be negative")?,
                _ => return Err(SYNTAX),
            }
        }
        // An intersection walks over the smallest operand. Redis also adds the scores in this order.
        if operation != SetOperation::Difference {
            all.operands.sort_by_key(|operand| operand.length);
        }
        Ok(all)
    }

    /// Passes each member of the result to `take`, with its score. For an intersection, `take` can return `false` to stop the walk.
    /// For a union, `take` gets a member once for each operand that contains it.
    pub(super) fn walk(&self, call: &Call, mut take: impl FnMut(&[u8], f64) -> Result<bool>) -> Result<()> {
        let (walked, others) =
            self.operands.split_at(if self.operation == SetOperation::Union { self.operands.len() } else { 1 });
        let members: u64 = walked.iter().map(|operand| operand.length).sum();
        if self.limit == 0 {
            call.keys.expect_work(members + others.first().map_or(0, |other| other.length.min(members)))?;
        }
        let mut finders = Vec::with_capacity(others.len());
        for other in others {
            let is_dense = other.length <= Keyspace::RECORDS_PER_LOOKUP * members;
            finders.push(if is_dense && finders.len() < MemberFinder::MAX_WALKS {
                MemberFinder::Walk { members: other.members(call)?, last: None }
            } else {
                MemberFinder::Lookups(call.keys.collection(&other.key, other.kind)?)
            });
        }
        for operand in walked {
            operand.members(call)?.visit(|member| {
                let mut score = or_zero(operand.weighted(member.value));
                for (other, finder) in others.iter().zip(&mut finders) {
                    match (finder.find(call, other, member.name)?, self.operation) {
                        (Some(other), SetOperation::Intersection) => score = (self.aggregate)(score, other),
                        (None, SetOperation::Difference) => {}
                        _ => return Ok(true),
                    }
                }
                take(member.name, score)
            })?;
        }
        Ok(())
    }

    /// Replies with the size of an intersection, up to the limit.
    pub(super) fn count(&self, call: &Call) -> Result<Reply> {
        let mut found = 0;
        self.walk(call, |_, _| {
            found += 1;
            Ok(found != self.limit)
        })?;
        Ok(found.cast_signed().into())
    }

    /// Returns the result, unless it is too large for a reply.
    fn result(&self, call: &Call) -> Result<ElementList> {
        let as_score = |number| Score::new(number).unwrap_or(Score::ZERO);
        let mut members = DistinctElements::new(Columns::NamesAndScores);
        members.list.hides_scores = !self.with_scores;
        self.walk(call, |name, score| {
            if let Some(index) = members.insert(call.supervisor, name, &as_score(score).to_bytes())? {
                let earlier = members.list.score(index).get();
                members.list.set_score(index, as_score((self.aggregate)(earlier, score)));
            }
            Ok(true)
        })?;
        Ok(members.list)
    }
}

/// `ZUNION`, `ZINTER` and `ZDIFF`, their `…STORE` forms, and `ZINTERCARD`.
pub(super) fn combine(call: &mut Call, operation: SetOperation, output: Output) -> Result<Reply> {
    let target = (output == Output::Store).then(|| call.key()).transpose()?;
    let combination = Combination::take(call, operation, output)?;
    if output == Output::Count {
        return combination.count(call);
    }
    let mut members = combination.result(call)?;
    if let Some(key) = target {
        return elements::store(call, &key, SortedSet, &members);
    }
    members.sort_by_value();
    members.columns = Columns::of(SortedSet, combination.with_scores);
    Ok(members.listed(call.session.resp))
}
