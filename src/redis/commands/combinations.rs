//! Unions, intersections and differences of sorted sets. The commands for plain [sets](super::sets) use the same walk.

use std::borrow::Cow;
use std::sync::Arc;

use causeway_protocol::types::CollectionType::{self, Set, SortedSet};
use causeway_protocol::types::{Element, KeyspaceError, NameRange, Score};

use super::sorted_sets;
use crate::call::Call;
use crate::element_list::{Columns, DistinctElements, ElementList};
use crate::error::{Result, SYNTAX, error};
use crate::numbers::double;
use crate::reply::Reply;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum SetOperation {
    Intersection,
    Union,
    Difference,
}

/// What a union, an intersection or a difference does with its result.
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

    fn weighted(&self, value: &[u8]) -> f64 {
        self.weight * Score::from_bytes(value).map_or(1.0, Score::get)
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
    /// Combines plain sets. Their union is walked in the order of the keys.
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

    /// Passes the members of the result to `take`, for as long as that returns `true`. A member of a union comes once for each
    /// operand that has it.
    pub(super) fn walk(&self, call: &Call, mut take: impl FnMut(Arc<[u8]>, f64) -> Result<bool>) -> Result<()> {
        let (walked, others) =
            self.operands.split_at(if self.operation == SetOperation::Union { self.operands.len() } else { 1 });
        for operand in walked {
            'members: for member in call.keys.elements(&operand.key, operand.kind, &NameRange::of(operand.kind))? {
                let Element { name, value, .. } = member?;
                let mut score = or_zero(operand.weighted(&value));
                for other in others {
                    match (call.keys.element(&other.key, other.kind, &name)?, self.operation) {
                        (Some(value), SetOperation::Intersection) => {
                            score = (self.aggregate)(score, other.weighted(&value))
                        }
                        (None, SetOperation::Difference) => {}
                        _ => continue 'members,
                    }
                }
                if !take(name, score)? {
                    return Ok(());
                }
            }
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

    /// Returns the result in the order of its scores, unless it is too large for a reply.
    fn result(&self, call: &Call) -> Result<ElementList> {
        let as_score = |number| Score::new(number).unwrap_or(Score::ZERO);
        let mut members = DistinctElements::new(Columns::NamesAndScores);
        members.list.hides_scores = !self.with_scores;
        self.walk(call, |name, score| {
            if let Some(index) = members.insert(call.turn, &name, &as_score(score).to_bytes())? {
                let earlier = members.list.score(index).get();
                members.list.set_score(index, as_score((self.aggregate)(earlier, score)));
            }
            Ok(true)
        })?;
        members.list.sort_by_value();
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
        return sorted_sets::store(call, &key, &members);
    }
    members.columns = Columns::of(SortedSet, combination.with_scores);
    Ok(members.listed(call.session.resp))
}
