//! Code shared by the commands of all collection types.

use causeway_protocol::types::{
    CollectionType, CompactBytes, Element, Elements, MAX_SORTED_ELEMENTS, Name, NameRange, sort_in_redis_order,
};

use super::Call;
use super::scans::{ScanOptions, UNKNOWN_CURSOR, take_cursor};
use crate::error::Result;
use crate::wire::element_list::{Columns, ELEMENT_BYTES, ElementList, Grouping, ReplySize};
use crate::wire::numbers::double_text;
use crate::wire::reply::Reply;

/// The approximate memory overhead of an element that a scan has found, in addition to its name and value.
const SCANNED_BYTES: usize = 2 * size_of::<Element>();

/// Replies with all elements of a collection.
pub(super) fn all(call: &mut Call, kind: CollectionType, columns: Columns, grouping: Grouping) -> Result<Reply> {
    let key = call.key()?;
    Ok(ElementList::of_all(call.supervisor, kind, columns, call.keys.all_elements(&key, kind)?)?.grouped(grouping))
}

pub(super) fn count(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let key = call.key()?;
    Ok(call.keys.len(&key, kind)?.cast_signed().into())
}

pub(super) fn contains(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let key = call.key()?;
    let name = call.bytes()?;
    Ok(call.keys.element(&key, kind, name)?.is_some().into())
}

/// Looks up each element that the arguments name, and replies with an array. `reply` converts each value.
pub(super) fn look_up(
    call: &mut Call,
    kind: CollectionType,
    reply: fn(Option<CompactBytes>) -> Reply,
) -> Result<Reply> {
    let key = call.key()?;
    // Refuse before any lookup if the number of names alone puts the reply over its size limit.
    call.supervisor.check_reply(call.args.len().saturating_sub(1) * ELEMENT_BYTES)?;
    let item = call.keys.collection(&key, kind)?;
    if let Some(name) = fastrand::choice(call.args.clone()) {
        call.keys.expect_lookups(&key, item.as_ref(), call.args.len(), name)?;
    }
    let mut replies = Vec::with_capacity(call.args.len());
    let mut size = ReplySize::default();
    for name in call.args.clone() {
        let value = call.keys.element_of(&key, item.as_ref(), name)?;
        size.add(call.supervisor, 1, value.as_ref().map_or(0, |value| value.len()))?;
        replies.push(reply(value));
    }
    Ok(Reply::Array(replies))
}

pub(super) fn remove(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let key = call.key()?;
    let mut removed = 0_usize;
    for name in call.args.clone() {
        removed += usize::from(call.keys.remove_element(&key, kind, name)?);
    }
    Ok(removed.into())
}

/// Replaces the value of a key with a set or a sorted set of these members.
pub(super) fn store(call: &mut Call, key: &str, kind: CollectionType, members: &ElementList) -> Result<Reply> {
    call.keys.check_capacity_for(members.len())?;
    call.keys.overwrite(key, |keys| {
        keys.delete(key)?;
        keys.fill(key, kind, members.pairs().map(|(name, value)| (name.into(), value.into())))
    })?;
    Ok(members.len().into())
}

/// `HSCAN`, `SSCAN` and `ZSCAN`. A pattern that begins with plain text reads only the elements with that prefix.
pub(super) fn scan(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let key = call.key()?;
    let cursor = take_cursor(call)?;
    if call.keys.collection(&key, kind)?.is_none() {
        return Ok(Reply::array(["0".into(), Reply::Array(Vec::new())]));
    }
    let options = ScanOptions::take(call, Some(kind))?;
    // Redis returns a small collection in one page, whatever `COUNT` says, and some applications rely on that.
    let is_small = call.keys.is_at_most(&key, kind, MAX_SORTED_ELEMENTS)?;
    let mut range = NameRange::with_prefix(kind, &options.pattern.prefix());
    match call.server.cursors.find(cursor).and_then(|name| Name::from_bytes(&name)) {
        Some(last) if range.contains(&last) => range = range.after(last),
        _ if cursor == 0 || is_small => {}
        _ => return Err(UNKNOWN_CURSOR),
    }
    let limits = call.server.options.limits;
    let count = if is_small { MAX_SORTED_ELEMENTS } else { options.count.min(limits.entries) };
    let mut found = Vec::new();
    let mut bytes = 0;
    let mut last = None::<Name>;
    let mut cursor = 0;
    for (visited, element) in call.keys.elements(&key, kind, &range)?.enumerate() {
        let element = element?;
        if let Some(last) = last.filter(|_| visited >= count || bytes > limits.split_bytes()) {
            cursor = call.server.cursors.remember(last.as_bytes().into());
            break;
        }
        (bytes, last) =
            (bytes + SCANNED_BYTES + element.name.len() + element.value.len(), Some(element.address.clone()));
        found.extend(options.pattern.matches(&element.name).then_some(element));
    }
    if is_small {
        sort_in_redis_order(&mut found);
    }
    let items = if kind == CollectionType::SortedSet {
        Reply::array(found.iter().flat_map(|it| [it.name.clone(), double_text(it.score().get()).as_bytes().into()]))
    } else {
        let columns = Columns::of(kind, options.has_values);
        ElementList::of(call.supervisor, columns, Elements::new(found.into_iter().map(Ok)))?.grouped(Grouping::Flat)
    };
    Ok(Reply::array([cursor.to_string()[..].into(), items]))
}
