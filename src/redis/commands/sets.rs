//! Sets.

use std::borrow::Cow;

use causeway_protocol::types::CollectionType::Set;
use causeway_protocol::types::{Element, NameRange};

use super::elements;
use super::random;
use crate::call::Call;
use crate::element_list::{Columns, DistinctElements, ElementList, Grouping};
use crate::error::{Result, SYNTAX, error};
use crate::reply::Reply;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum SetOperation {
    Intersection,
    Union,
    Difference,
}

pub(super) fn sadd(call: &mut Call) -> Result<Reply> {
    let (key, mut added) = (call.key()?, 0_usize);
    for member in call.args.clone() {
        added += usize::from(call.keys.put_element(&key, Set, member, b"")?);
    }
    Ok(added.into())
}

pub(super) fn smismember(call: &mut Call) -> Result<Reply> {
    elements::look_up(call, Set, |value| value.is_some().into())
}

pub(super) fn smembers(call: &mut Call) -> Result<Reply> {
    elements::all(call, Set, Columns::Names, Grouping::Set)
}

pub(super) fn smove(call: &mut Call) -> Result<Reply> {
    let (from, to, member) = (call.key()?, call.key()?, call.bytes()?);
    if call.keys.collection(&from, Set)?.is_none() {
        return Ok(false.into());
    }
    call.keys.collection(&to, Set)?;
    if from == to {
        return Ok(call.keys.element(&from, Set, member)?.is_some().into());
    }
    let is_moved = call.keys.remove_element(&from, Set, member)?;
    if is_moved {
        call.keys.put_element(&to, Set, member, b"")?;
    }
    Ok(is_moved.into())
}

pub(super) fn srandmember(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    match call.args.len() {
        0 => Ok(random::sample(call, &key, Set, 1, Columns::Names)?.names().next().into()),
        1 => {
            let count = call.integer_between(-i64::MAX, i64::MAX)?;
            Ok(random::sample(call, &key, Set, count, Columns::Names)?.grouped(Grouping::Flat))
        }
        _ => Err(SYNTAX),
    }
}

pub(super) fn spop(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let count = if call.args.len() > 1 { Err(SYNTAX) } else { call.pop_count() }?;
    let popped = random::sample(call, &key, Set, count.unwrap_or(1).cast_signed(), Columns::Names)?;
    for member in popped.names() {
        call.keys.remove_element(&key, Set, member)?;
    }
    Ok(if count.is_some() { popped.grouped(Grouping::Set) } else { popped.names().next().into() })
}

/// Passes the members of the result to `take`, for as long as that returns `true`. A member of a union may come twice.
fn combine(
    call: &Call,
    operation: SetOperation,
    keys: &[Cow<'_, str>],
    mut take: impl FnMut(Element) -> Result<bool>,
) -> Result<()> {
    let sizes = keys.iter().map(|key| Ok(call.keys.len(key, Set)?)).collect::<Result<Vec<_>>>()?;
    let smallest = (0..keys.len()).min_by_key(|index| sizes[*index]).unwrap_or(0);
    let walked = match operation {
        SetOperation::Intersection => smallest..smallest + 1,
        SetOperation::Union => 0..keys.len(),
        SetOperation::Difference => 0..1,
    };
    let others = (0..keys.len()).filter(|index| !walked.contains(index));
    for key in &keys[walked.clone()] {
        'members: for member in call.keys.elements(key, Set, &NameRange::of(Set))? {
            let member = member?;
            for other in others.clone() {
                if call.keys.element(&keys[other], Set, &member.name)?.is_some()
                    == (operation == SetOperation::Difference)
                {
                    continue 'members;
                }
            }
            if !take(member)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Takes the remaining arguments as the keys of an operation, and returns its result.
fn result(call: &mut Call, operation: SetOperation) -> Result<ElementList> {
    let keys = call.all_keys()?;
    let mut members = DistinctElements::new(Columns::Names);
    combine(call, operation, &keys, |member| members.insert(call.turn, &member.name, b"").map(|_| true))?;
    Ok(members.list)
}

pub(super) fn read_combined(call: &mut Call, operation: SetOperation) -> Result<Reply> {
    let mut members = result(call, operation)?;
    members.sort_numbers();
    Ok(members.grouped(Grouping::Set))
}

pub(super) fn store_combined(call: &mut Call, operation: SetOperation) -> Result<Reply> {
    let (key, members) = (call.key()?, result(call, operation)?);
    call.keys.check_room_for(members.len())?;
    call.keys.delete(&key)?;
    for member in members.names() {
        call.keys.put_element(&key, Set, member, b"")?;
    }
    Ok(members.len().into())
}

pub(super) fn sintercard(call: &mut Call) -> Result<Reply> {
    let count = call.at_least(1, "numkeys should be greater than 0")?;
    if count > call.args.len() as u64 {
        return Err(error("Number of keys can't be greater than number of args"));
    }
    let (keys, mut limit) = (call.next_keys(count)?, 0);
    while let Some(option) = call.option() {
        limit = if option == "limit" { call.at_least(0, "LIMIT can't be negative") } else { Err(SYNTAX) }?;
    }
    let mut found = 0_u64;
    combine(call, SetOperation::Intersection, &keys, |_| {
        found += 1;
        Ok(found != limit)
    })?;
    Ok(found.cast_signed().into())
}
