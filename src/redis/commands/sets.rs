//! Sets.

use causeway_protocol::types::CollectionType::Set;

use super::combinations::{Combination, SetOperation};
use super::{Call, elements, random};
use crate::error::{Result, SYNTAX, error};
use crate::wire::element_list::{Columns, DistinctElements, ElementList, Grouping};
use crate::wire::reply::Reply;

pub(super) fn sadd(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    Ok(call.keys.put_elements(&key, Set, call.args.clone().map(|member| (member, &[][..])))?.into())
}

pub(super) fn smove(call: &mut Call) -> Result<Reply> {
    let from = call.key()?;
    let to = call.key()?;
    let member = call.bytes()?;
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

/// Takes the remaining arguments as the keys of an operation, and returns its result.
fn result(call: &mut Call, operation: SetOperation) -> Result<ElementList> {
    let keys = call.all_keys()?;
    let combination = Combination::of_sets(call, operation, keys, 0)?;
    let mut members = DistinctElements::new(Columns::Names);
    combination.walk(call, |name, _| members.insert(call.supervisor, name, b"").map(|_| true))?;
    Ok(members.list)
}

pub(super) fn read_combined(call: &mut Call, operation: SetOperation) -> Result<Reply> {
    let mut members = result(call, operation)?;
    members.sort_numbers();
    Ok(members.grouped(Grouping::Set))
}

pub(super) fn store_combined(call: &mut Call, operation: SetOperation) -> Result<Reply> {
    let key = call.key()?;
    let members = result(call, operation)?;
    elements::store(call, &key, Set, &members)
}

pub(super) fn sintercard(call: &mut Call) -> Result<Reply> {
    let count = call.at_least(1, "numkeys should be greater than 0")?;
    if count > call.args.len() as u64 {
        return Err(error("Number of keys can't be greater than number of args"));
    }
    let keys = call.next_keys(count)?;
    let mut limit = 0;
    while let Some(option) = call.option() {
        limit = if option == "limit" { call.at_least(0, "LIMIT can't be negative") } else { Err(SYNTAX) }?;
    }
    Combination::of_sets(call, SetOperation::Intersection, keys, limit)?.count(call)
}
